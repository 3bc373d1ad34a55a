using System.Buffers;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>Writes the SST file of one commit. The first write creates it.</summary>
internal sealed class SortedFile : IDiskBatch, IDisposable
{
    private readonly string _folder;
    private readonly RocksHandle _writer;
    private readonly ArrayBufferWriter<byte> _lastKey = new();

    public SortedFile(string folder, string name, RocksHandle options)
    {
        _folder = folder;
        Path = System.IO.Path.Combine(folder, name);
        using var fileOptions = new RocksHandle(Rocks.CreateFileOptions, Rocks.FreeFileOptions);
        _writer = new RocksHandle(() => Rocks.CreateWriter(fileOptions, options), Rocks.FreeWriter, options);
    }

    public string Path { get; }

    public bool IsEmpty { get; private set; } = true;

    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        nint error = 0;
        AdvanceToKey(key);
        Rocks.Put(OpenedWriter(), key, key.Length, value, value.Length, ref error);
        RocksErrors.Check(error, _folder);
    }

    public void Delete(ReadOnlySpan<byte> key)
    {
        nint error = 0;
        AdvanceToKey(key);
        Rocks.Delete(OpenedWriter(), key, key.Length, ref error);
        RocksErrors.Check(error, _folder);
    }

    public void DeleteRange(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end)
    {
        if (from.SequenceCompareTo(end) < 0)
        {
            nint error = 0;
            Rocks.DeleteRange(OpenedWriter(), from, from.Length, end, end.Length, ref error);
            RocksErrors.Check(error, _folder);
        }
    }

    /// <summary>Completes and syncs the file.</summary>
    public void Finish()
    {
        nint error = 0;
        Rocks.Finish(_writer, ref error);
        RocksErrors.Check(error, _folder);
    }

    public void Dispose() => _writer.Dispose();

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
        if (IsEmpty)
        {
            nint error = 0;
            Rocks.OpenFile(_writer, Path, ref error);
            RocksErrors.Check(error, _folder);
            IsEmpty = false;
        }

        return _writer;
    }
}
