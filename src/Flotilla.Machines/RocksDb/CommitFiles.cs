using System.Buffers;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>
/// Writes the SST files of one commit. Their key ranges do not overlap, and their names sort in the order of their keys. A file is created
/// by its first write, so none is empty.
/// </summary>
internal sealed class CommitFiles(string folder, RocksSettings settings) : IDiskBatch, IDisposable
{
    /// <summary>The end of a file's name until RocksDB has ingested it.</summary>
    public const string Suffix = ".part";

    private readonly Guid _id = Guid.NewGuid();
    private readonly List<string> _names = [];
    private readonly ArrayBufferWriter<byte> _lastKey = new();
    private byte[]? _lastFinishedKey;
    private RocksHandle? _writer;
    private bool _hasDeletedRange;
    private bool _isShortLived = true;

    /// <summary>The names of the files so far, in the order of their keys.</summary>
    public IReadOnlyList<string> Names => _names;

    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        nint error = 0;
        AdvanceToKey(key);
        Rocks.Put(OpenedWriter(), key, key.Length, value, value.Length, ref error);
        RocksErrors.Check(error, folder);
    }

    public void Delete(ReadOnlySpan<byte> key)
    {
        nint error = 0;
        AdvanceToKey(key);
        Rocks.Delete(OpenedWriter(), key, key.Length, ref error);
        RocksErrors.Check(error, folder);
    }

    public void DeleteRange(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end)
    {
        if (from.SequenceCompareTo(end) >= 0)
        {
            return;
        }

        if (_lastFinishedKey is not null && from.SequenceCompareTo(_lastFinishedKey) <= 0)
        {
            throw new ArgumentException("A deleted range must begin after the commit's earlier files.", nameof(from));
        }

        nint error = 0;
        _hasDeletedRange = true;
        Rocks.DeleteRange(OpenedWriter(), from, from.Length, end, end.Length, ref error);
        RocksErrors.Check(error, folder);
    }

    public void BeginFile()
    {
        // A deleted range may reach beyond the last key, and would then overlap the next file.
        if (!_hasDeletedRange)
        {
            Finish();
            _isShortLived = false;
        }
    }

    /// <summary>Completes and syncs the file that is being written, if there is one.</summary>
    public void Finish()
    {
        if (_writer is null)
        {
            return;
        }

        nint error = 0;
        Rocks.Finish(_writer, ref error);
        RocksErrors.Check(error, folder);
        _writer.Dispose();
        _writer = null;
        _lastFinishedKey = _lastKey.WrittenSpan.ToArray();
    }

    public void Dispose() => _writer?.Dispose();

    // Checks that the key is above the previous key, as an SST file requires, and remembers it.
    private void AdvanceToKey(ReadOnlySpan<byte> key)
    {
        if (key.SequenceCompareTo(_lastKey.WrittenSpan) <= 0)
        {
            throw new ArgumentException("The keys of a commit must rise.", nameof(key));
        }

        _lastKey.ResetWrittenCount();
        _lastKey.Write(key);
    }

    private RocksHandle OpenedWriter()
    {
        if (_writer is null)
        {
            nint error = 0;
            using var options = new RocksHandle(Rocks.CreateOptions, Rocks.FreeOptions);
            Rocks.ParseOptions(options, settings.TextForFile(_isShortLived), options, ref error);
            RocksErrors.Check(error, folder);
            using var fileOptions = new RocksHandle(Rocks.CreateFileOptions, Rocks.FreeFileOptions);
            _writer = new RocksHandle(() => Rocks.CreateWriter(fileOptions, options), Rocks.FreeWriter, options);
            _names.Add($"{_id:N}-{_names.Count:D4}{Suffix}");
            Rocks.OpenFile(_writer, Path.Combine(folder, _names[^1]), ref error);
            RocksErrors.Check(error, folder);
        }

        return _writer;
    }
}
