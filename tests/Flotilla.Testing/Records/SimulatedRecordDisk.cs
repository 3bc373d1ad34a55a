using System.IO.Compression;
using Flotilla.Data;
using Flotilla.Machines.Disk;
using Version = Flotilla.Data.Version;

namespace Flotilla.Testing.Records;

/// <summary>
/// A tree that stands for RocksDB. The same contract tests run against both. Each commit is a file, so it meets the faults of its disk at
/// every step. One thread.
/// </summary>
public sealed class SimulatedRecordDisk : IRecordDisk
{
    private const string Unfinished = "commit.part";
    private const string CompressedSuffix = ".zip";
    private const int MaxFiles = 32;

    private readonly BTree _values = new();
    private readonly IDisk _disk;
    private readonly List<string> _files;
    private long _fileBytes;
    private long _uncompressedBytes;
    private long _mergedBytes;

    /// <summary>Opens the values in a folder.</summary>
    public SimulatedRecordDisk(IDisk disk)
    {
        _disk = disk;
        _files = [.. disk.List().Where(static name => name != Unfinished)];
        foreach (var name in _files)
        {
            using var file = disk.Open(name);
            var bytes = new byte[file.Length];
            _ = file.Read(0, bytes);
            Apply(name, bytes);
        }

        disk.SyncDirectory();
    }

    /// <summary>Called before a key is read, and after each value of a range, but not for views and commits. It may throw.</summary>
    public Action? OnRead { get; set; }

    /// <summary>The factor by which <see cref="Bytes"/> pretends that the files have shrunk. They still take their full space.</summary>
    public double Compression { get; set; } = 1;

    /// <summary>Whether the files are really compressed. That costs time, so only some tests want it.</summary>
    public bool Shrinks { get; init; }

    /// <inheritdoc/>
    public long Bytes => (long)(_fileBytes * Compression);

    /// <inheritdoc/>
    public long ReservedBytes { get; set; }

    /// <inheritdoc/>
    public CompactionBacklog Backlog { get; set; }

    /// <inheritdoc/>
    public IOException? CompactionFailure { get; set; }

    /// <summary>Whether compactions hang, so that they write nothing.</summary>
    public bool CompactionsHang { get; set; }

    /// <inheritdoc/>
    public long MeasureFiles() => CompactionsHang ? Bytes : Bytes + ++_mergedBytes;

    /// <inheritdoc/>
    public long MeasureCompacting() => 0;

    /// <inheritdoc/>
    public double MeasureCompression() => _uncompressedBytes == 0 ? Compression : Compression * _fileBytes / _uncompressedBytes;

    /// <inheritdoc/>
    public long MeasureRange(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end)
    {
        var bytes = 0L;
        new View(_values).Read(from, end, (key, value) =>
        {
            bytes += key.Length + value.Length;
            return true;
        });
        return (long)(bytes * MeasureCompression());
    }

    /// <inheritdoc/>
    public byte[]? Find(ReadOnlySpan<byte> key)
    {
        OnRead?.Invoke();
        return new View(_values).Find(key);
    }

    /// <inheritdoc/>
    public void Read(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end, Func<ReadOnlySpan<byte>, ReadOnlySpan<byte>, bool> visit) =>
        new View(_values).Read(from, end, (key, value) =>
        {
            var goesOn = visit(key, value);
            OnRead?.Invoke();
            return goesOn;
        });

    /// <inheritdoc/>
    public IDiskView TakeView() => new View(_values.Snapshot());

    /// <inheritdoc/>
    public void Commit(Action<IDiskBatch> write)
    {
        (var batch, var onRead, OnRead) = (new Batch(new View(_values)), OnRead, null);
        write(batch);
        OnRead = onRead;
        if (_files.Count >= MaxFiles)
        {
            Compact([], [], default);
        }

        Write(batch, isWhole: false);
    }

    /// <inheritdoc/>
    public void Compact(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end, CancellationToken cancellation)
    {
        var all = new Batch(new View(_values));
        new View(_values).Read([], [byte.MaxValue], (key, value) =>
        {
            all.Put(key, value);
            return true;
        });
        try
        {
            Write(all, isWhole: true);
            _files[..^1].ForEach(_disk.Delete);
            _files.RemoveRange(0, _files.Count - 1);
        }
        catch (IOException)
        {
            // The old files stay.
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        // No file stays open.
    }

    private static uint ChecksumOf(ReadOnlySpan<byte> bytes) => Topology.Crc32C.Compute(0, bytes);

    private static byte[] Compress(byte[] bytes)
    {
        using var compressed = new MemoryStream();
        using (var stream = new DeflateStream(compressed, CompressionLevel.Fastest))
        {
            stream.Write(bytes);
        }

        return compressed.ToArray();
    }

    private static byte[] Expand(byte[] bytes)
    {
        using var stream = new DeflateStream(new MemoryStream(bytes), CompressionMode.Decompress);
        using var expanded = new MemoryStream();
        stream.CopyTo(expanded);
        return expanded.ToArray();
    }

    // file = isWhole:u8  (keyBytes:i32  key  valueBytes:i32 (-1: deleted)  value) …  checksum:u32
    private void Write(Batch batch, bool isWhole)
    {
        using var content = new MemoryStream();
        using var writer = new BinaryWriter(content);
        writer.Write(isWhole);
        foreach (var (key, value) in batch.Deleted.Select(static key => (key, (byte[]?)null)).Concat(batch.Written))
        {
            writer.Write([.. BitConverter.GetBytes(key.Length), .. key, .. BitConverter.GetBytes(value?.Length ?? -1), .. value ?? []]);
        }

        writer.Write(ChecksumOf(content.ToArray()));
        var (bytes, name) = (content.ToArray(), $"{(_files is [.., var last] ? int.Parse(last[..6], provider: null) + 1 : 1):D6}.sst");
        if (Shrinks)
        {
            bytes = Compress(bytes);
            name += CompressedSuffix;
        }

        _disk.Delete(Unfinished);
        try
        {
            using var file = _disk.Open(Unfinished);
            file.Write(0, bytes);
            file.Sync();
        }
        catch (IOException)
        {
            _disk.Delete(Unfinished);
            throw;
        }

        _disk.Rename(Unfinished, name);
        _disk.SyncDirectory();
        _files.Add(name);
        Apply(name, bytes);
    }

    private void Apply(string name, byte[] file)
    {
        var bytes = name.EndsWith(CompressedSuffix, StringComparison.Ordinal) ? Expand(file) : file;
        if (bytes.Length < 5 || ChecksumOf(bytes.AsSpan(..^4)) != BitConverter.ToUInt32(bytes.AsSpan(^4)))
        {
            throw new DamagedRecordsException($"The records are damaged: {_disk.PathOf(name)}.");
        }

        using var reader = new BinaryReader(new MemoryStream(bytes));
        if (reader.ReadBoolean())
        {
            _values.Clear();
            _fileBytes = 0;
            _uncompressedBytes = 0;
        }

        _fileBytes += file.Length;
        _uncompressedBytes += bytes.Length;
        while (reader.BaseStream.Position < bytes.Length - 4)
        {
            var (key, length) = (reader.ReadBytes(reader.ReadInt32()), reader.ReadInt32());
            _values.Remove(key);
            if (length >= 0)
            {
                _values.Put(key, reader.ReadBytes(length), Version.None, 0);
            }
        }
    }

    private sealed class View(IRecordView values) : IDiskView
    {
        public byte[]? Find(ReadOnlySpan<byte> key) => values.TryGet(key, out var record) ? record.Value.ToArray() : null;

        public void Read(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end, Func<ReadOnlySpan<byte>, ReadOnlySpan<byte>, bool> visit)
        {
            var reader = new Reader(end.ToArray(), visit);
            values.Visit(from, ref reader);
        }

        public void Dispose()
        {
            // A snapshot of a tree need not be released.
        }
    }

    private readonly struct Reader(byte[] end, Func<ReadOnlySpan<byte>, ReadOnlySpan<byte>, bool> visit) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs) =>
            key.SequenceCompareTo(end) < 0 && visit(key, value);
    }

    private sealed class Batch(IDiskView before) : IDiskBatch
    {
        private byte[] _last = [];

        public List<byte[]> Deleted { get; } = [];

        public List<(byte[] Key, byte[]? Value)> Written { get; } = [];

        public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => Written.Add((Next(key), value.ToArray()));

        public void Delete(ReadOnlySpan<byte> key) => Deleted.Add(Next(key));

        public void DeleteRange(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end) => before.Read(from, end, (key, _) =>
        {
            Deleted.Add(key.ToArray());
            return true;
        });

        public void BeginFile()
        {
            // A commit of several files is as atomic as one file.
        }

        private byte[] Next(ReadOnlySpan<byte> key) =>
            _last = key.SequenceCompareTo(_last) > 0 ? key.ToArray() : throw new ArgumentException("The keys must rise.", nameof(key));
    }
}
