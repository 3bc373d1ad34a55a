using System.Buffers;
using Flotilla.Machines.Disk;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Backup;

/// <summary>
/// Writes a backup under a temporary name, and renames the file when it is complete and durable. So the final name never holds
/// half a backup, and an older backup stays until then. Disposing an unfinished backup deletes it.
/// </summary>
internal sealed class BackupFile : IDisposable
{
    private readonly string _path;
    private readonly string _partial;
    private readonly FileStream _file;
    private readonly BackupHead _head;
    private readonly ArrayBufferWriter<byte> _buffer = new(BackupFormat.MaxContentBytes + BackupFormat.FrameOverheadBytes);
    private readonly BackupFrameWriter _frames;
    private (long Length, uint Checksum, BackupFoot Counts) _shardFrom;
    private readonly HashSet<int> _shards = [];
    private int _shard;
    private BackupFoot _counts;
    private bool _isComplete;

    private BackupFile(string path, FileStream file, BackupHead head)
    {
        _path = path;
        _partial = file.Name;
        _file = file;
        _head = head;
        _frames = new BackupFrameWriter(head.ChecksumBehind());
    }

    /// <summary>Bytes written.</summary>
    public long Bytes => _file.Position;

    /// <summary>Shards with at least one block in the file.</summary>
    public int Shards => _shards.Count;

    /// <summary>The file has collections or hidden records, so earlier releases must refuse it.</summary>
    public bool HasCollections { get; set; }

    /// <summary>Begins a backup. If the name is a symbolic link, the backup replaces the file behind the link.</summary>
    /// <exception cref="IOException">
    /// The file can't be written, the name belongs to something other than a file, or another backup to this name is running.
    /// </exception>
    public static BackupFile Create(string path, BackupHead head)
    {
        path = Destination(path);
        var backup = new BackupFile(path, OpenPartial(path + ".partial"), head);
        try
        {
            backup._file.SetLength(0);
            backup._file.Write(head.EncodeStart());
            return backup;
        }
        catch
        {
            backup.Dispose();
            throw;
        }
    }

    /// <summary>Begins a shard, or another image of a shard.</summary>
    public void Begin(BackupShard shard)
    {
        _shardFrom = (_file.Position, _frames.Checksum, _counts);
        _shard = shard.Shard;
        Write(BackupFrameKind.Shard, shard.Encode());
    }

    /// <summary>Adds a block to the shard.</summary>
    public void Add(ReadOnlySpan<byte> block)
    {
        Write(BackupFrameKind.Block, block);
        _counts = _counts with { Blocks = _counts.Blocks + 1 };
    }

    /// <summary>Ends the shard.</summary>
    public void End(BackupShardEnd end)
    {
        Write(BackupFrameKind.ShardEnd, end.Encode());
        _shards.Add(_shard);
        _counts = _counts with { Shards = _counts.Shards + 1, Records = _counts.Records + end.Records };
    }

    /// <summary>Removes the shard that was begun last.</summary>
    public void Drop()
    {
        (var length, _frames.Checksum, _counts) = _shardFrom;
        _file.SetLength(length);
        _file.Position = length;
    }

    /// <summary>Removes all shards.</summary>
    public void Clear()
    {
        (_shardFrom, HasCollections) = ((_head.EncodeStart().Length, _head.ChecksumBehind(), default), false);
        _shards.Clear();
        Drop();
    }

    /// <summary>Ends the file, syncs it and gives it its final name.</summary>
    public void Complete()
    {
        Write(BackupFrameKind.Foot, (_counts with { Bytes = _file.Position }).Encode());
        if (HasCollections)
        {
            RandomAccess.Write(_file.SafeFileHandle, (_head with { Format = BackupFormat.WithCollections }).EncodeStart(), 0);
        }

        _file.Flush(flushToDisk: true);
        File.Move(_partial, _path, overwrite: true);
        _isComplete = true;
        new FileDisk(Path.GetDirectoryName(_path)!).SyncDirectory();
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        if (!_isComplete)
        {
            // Delete the file while it is still locked: afterwards it could belong to another backup.
            File.Delete(_partial);
        }

        _file.Dispose();
    }

    /// <summary>The name to replace at the end. A device or a pipe is refused, because the rename would delete it.</summary>
    private static string Destination(string path)
    {
        path = Path.GetFullPath(path);
        if (Directory.Exists(path))
        {
            throw new IOException($"{path} is a directory: name the file in it");
        }

        if (SpecialFile.IsAt(path, followLinks: true))
        {
            throw new IOException($"{path} is not a regular file, and a backup would replace it: give the name of a file");
        }

        if (new FileInfo(path).LinkTarget is not null)
        {
            try
            {
                path = File.ResolveLinkTarget(path, returnFinalTarget: true)!.FullName;
            }
            catch (IOException problem)
            {
                throw new IOException($"the target of the symbolic link {path} does not exist: give the name of the file itself", problem);
            }
        }

        var folder = Path.GetDirectoryName(path);
        return Directory.Exists(folder)
            ? path
            : throw new IOException($"there is no folder {folder}: make it first, or name a file elsewhere");
    }

    private static FileStream OpenPartial(string partial)
    {
        const int wouldBlock = 11;
        if (SpecialFile.IsAt(partial, followLinks: false))
        {
            throw new IOException($"{partial} is needed as the name of the temporary file: remove what is there");
        }

        try
        {
            // An exclusive lock, where the file system has locks: two backups under one name would mix.
            return new FileStream(partial, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None, 1 << 20);
        }
        catch (IOException problem) when (problem.HResult == wouldBlock)
        {
            throw new IOException($"{partial} is being written by another backup: wait until that ends, or name another file", problem);
        }
        catch (UnauthorizedAccessException problem)
        {
            throw new IOException(
                $"the temporary file {partial} can't be written: no permission for the folder or the file",
                problem);
        }
    }

    private void Write(BackupFrameKind kind, ReadOnlySpan<byte> content)
    {
        _buffer.ResetWrittenCount();
        _frames.Write(_buffer, kind, content);
        _file.Write(_buffer.WrittenSpan);
    }
}
