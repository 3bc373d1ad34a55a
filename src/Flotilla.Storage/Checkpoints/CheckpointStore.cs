using Flotilla.Machines.Disk;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Storage.Blocks;

namespace Flotilla.Storage.Checkpoints;

/// <summary>
/// The register checkpoint files of a node, at most one per Raft group, in the same folder as the snapshots.
/// <para>In the replication modes <c>quorum</c> and <c>async</c>, writes bypass Raft, and the write-ahead log stores them as numbered
/// <i>register records</i>. A register checkpoint holds the state that a group's records produce up to one number, so that the log can
/// <i>release</i> (drop) those records.</para>
/// <para>This class does not interpret the content. Thread-safe. Format: <see cref="CheckpointFormat"/>.</para>
/// </summary>
/// <remarks>
/// <para>Invariants. Callers ensure the first and the third:</para>
/// <list type="number">
/// <item>A checkpoint is started only when the last record that it includes is durable in the log. So a file never holds more
/// than the log did.</item>
/// <item>The file is written under another name, synced, renamed over the previous file, and the directory is synced.</item>
/// <item>Only then does <see cref="Wal.ReleaseRegisters"/> let the log drop the records that the file includes.</item>
/// <item>A failed write, sync or rename affects only this checkpoint. The records stay in the log, and the next checkpoint starts
/// a new file, because a repeated sync may report success although the data is lost (hazard 9).</item>
/// </list>
/// <para>So there are these cases at a start, and <see cref="Recover"/> checks them. The log has dropped the records up to the number
/// RELEASED, and its last record has the number LAST. The file includes the records up to THROUGH.</para>
/// <code>
/// case                                  recovery
/// no file, and nothing is released      the log alone
/// THROUGH is from RELEASED to LAST      the file, then the log's records after THROUGH (a crash may have left earlier ones)
/// no file, or THROUGH below RELEASED    refused: acknowledged writes would be missing
/// THROUGH above LAST                    refused: the file belongs to another log, or to a group that was deleted from this log
/// </code>
/// </remarks>
public sealed class CheckpointStore
{
    private readonly IDisk _disk;
    private readonly Lock _lock = new();
    private readonly SortedDictionary<ulong, CheckpointInfo> _files = [];
    private readonly Leftovers _leftovers;
    private SplitMix64 _ids;

    private CheckpointStore(IDisk disk, ulong idSeed)
    {
        _disk = disk;
        _leftovers = new Leftovers(disk);
        _ids = new SplitMix64(idSeed);
    }

    /// <summary>The groups with a checkpoint, ordered by id.</summary>
    public IReadOnlyList<GroupId> Groups
    {
        get
        {
            lock (_lock)
            {
                return [.. _files.Keys.Select(static group => new GroupId(group))];
            }
        }
    }

    /// <summary>
    /// Opens the directory. Deletes unfinished files and the checkpoints of retired groups. Verifies header, length and footer of
    /// the others; their blocks are verified when they are read.
    /// </summary>
    /// <param name="disk">The folder, which may hold other files.</param>
    /// <param name="idSeed">
    /// A seed for the ids of files, different at each start, so that simulations can be repeated. Null uses random ids.
    /// </param>
    /// <param name="retired">Groups whose files are deleted without reading them.</param>
    /// <exception cref="CheckpointCorruptException">A checkpoint is damaged.</exception>
    /// <exception cref="CheckpointFormatException">A checkpoint has another format version.</exception>
    /// <exception cref="IOException">The disk failed.</exception>
    public static CheckpointStore Open(IDisk disk, ulong? idSeed = null, IReadOnlySet<GroupId>? retired = null)
    {
        ArgumentNullException.ThrowIfNull(disk);
        var store = new CheckpointStore(disk, idSeed ?? Machine.Current.UniqueNumber());
        var found = new List<GroupId>();
        foreach (var name in disk.List())
        {
            var isCheckpoint = CheckpointInfo.TryParse(name, out var group);
            var isOfRetiredGroup = isCheckpoint && retired?.Contains(group) == true;
            if (CheckpointInfo.IsUnfinished(name) || isOfRetiredGroup)
            {
                disk.Delete(name);
            }
            else if (isCheckpoint)
            {
                found.Add(group);
            }
        }

        // If the process died between a rename and the sync of the directory, the new name may be in the page cache only. This is
        // harmless. The log had not released anything yet, so the previous checkpoint, which a crash would restore, is as good.
        foreach (var group in found)
        {
            store._files.Add(group.Value, store.Inspect(group));
        }

        return store;
    }

    /// <summary>A group's checkpoint, or null.</summary>
    public CheckpointInfo? Find(GroupId group)
    {
        lock (_lock)
        {
            return _files.GetValueOrDefault(group.Value);
        }
    }

    /// <summary>
    /// The checkpoint from which a group's registers are recovered, followed by later records of the log. Null if the log alone
    /// has all records. After a crash the log may still have records that the checkpoint includes: skip them up to
    /// <see cref="CheckpointInfo.Through"/>.
    /// </summary>
    /// <param name="group">The group.</param>
    /// <param name="log">The result of <see cref="Wal.RegisterNumbers"/>.</param>
    /// <exception cref="CheckpointMissingException">There is a gap between the checkpoint and the log's records.</exception>
    /// <exception cref="CheckpointCorruptException">The checkpoint includes more records than the log ever had.</exception>
    public CheckpointInfo? Recover(GroupId group, (ulong Released, ulong Last) log)
    {
        var found = Find(group);
        if ((found?.Through ?? 0) < log.Released)
        {
            var what = found is null ? "it is not there" : $"it goes up to {found.Through} only: an older one was put in its place";
            throw new CheckpointMissingException(
                $"A checkpoint is missing: the register records of group {group} in the log begin after number {log.Released}, "
                + $"so {_disk.PathOf(CheckpointInfo.NameOf(group))} must hold those before, but {what}. "
                + $"Without it, writes that were acknowledged in mode quorum or async would be lost. "
                + $"Put the file back if it was moved. Otherwise: {Rebuilding.Advice}");
        }

        if (found is not null && found.Through > log.Last)
        {
            throw Corrupt(
                group,
                0,
                $"it goes up to register record {found.Through}, but the log has had {log.Last} only: "
                + "it is of another log, or of a group that was forgotten");
        }

        return found;
    }

    /// <summary>
    /// Starts a checkpoint up to register record <paramref name="through"/>, which must be durable in the log. Each group can
    /// have one writer at a time.
    /// </summary>
    public CheckpointWriter Create(GroupId group, ulong through)
    {
        ArgumentOutOfRangeException.ThrowIfZero(through);
        _leftovers.DeleteAgain();
        ulong id;
        lock (_lock)
        {
            id = _ids.Next();
        }

        var draft = new CheckpointInfo(group, through, id, 0);
        return new CheckpointWriter(this, draft, _disk.Open(draft.UnfinishedName));
    }

    /// <summary>Opens a group's checkpoint for reading. Throws <see cref="IOException"/> if there is none.</summary>
    /// <exception cref="CheckpointCorruptException">Its header is damaged.</exception>
    public CheckpointReader OpenRead(GroupId group)
    {
        var info = Find(group) ?? throw new IOException($"There is no checkpoint of group {group}.");
        var file = _disk.Open(info.FileName);
        try
        {
            var headerChecksum = ReadHeader(file, group, out _);
            var blocks = new BlockReader(
                file, CheckpointFormat.HeaderBytes, headerChecksum, (offset, what) => Corrupt(group, offset, what));
            return new CheckpointReader(file, blocks);
        }
        catch (IOException)
        {
            file.Dispose();
            throw;
        }
    }

    /// <summary>Durably deletes the checkpoint of a group that is no longer hosted here, if there is one.</summary>
    /// <exception cref="IOException">The file may still be there.</exception>
    public void Remove(GroupId group)
    {
        lock (_lock)
        {
            _ = _files.Remove(group.Value);
        }

        if (_disk.List().Contains(CheckpointInfo.NameOf(group), StringComparer.Ordinal))
        {
            _disk.Delete(CheckpointInfo.NameOf(group));
        }

        _disk.SyncDirectory();
    }

    /// <summary>Moves a complete and synced file to its final name. The result is durable when this returns.</summary>
    internal void Publish(CheckpointInfo info)
    {
        _leftovers.Keep(info.FileName);
        try
        {
            _disk.Rename(info.UnfinishedName, info.FileName);
        }
        catch (IOException)
        {
            Abandon(info.UnfinishedName);
            throw;
        }

        lock (_lock)
        {
            _files[info.Group.Value] = info;
        }

        // If this sync fails, a crash may restore the previous file. It is as good, because the log has not released anything
        // yet.
        _disk.SyncDirectory();
    }

    /// <summary>Deletes an unneeded file. If this fails, the next checkpoint and the next start try again.</summary>
    internal void Abandon(string name) => _leftovers.Delete(name);

    private CheckpointInfo Inspect(GroupId group)
    {
        using var file = _disk.Open(CheckpointInfo.NameOf(group));
        _ = ReadHeader(file, group, out var info);
        return BlockFormat.HasFooter(file, CheckpointFormat.HeaderBytes, out var at)
            ? info
            : throw Corrupt(group, at, "it does not end in a valid footer: it was truncated or extended");
    }

    // Verifies the header, and returns its checksum, which seeds the checksum of the first block.
    private uint ReadHeader(IDiskFile file, GroupId group, out CheckpointInfo info)
    {
        Span<byte> header = stackalloc byte[CheckpointFormat.HeaderBytes];
        header = header[..file.Read(0, header)];
        if (!CheckpointFormat.TryReadHeader(header, file.Length, out var version, out info, out var checksum))
        {
            throw Corrupt(group, 0, "its header is damaged");
        }

        if (version != CheckpointFormat.Version)
        {
            throw new CheckpointFormatException(
                $"{_disk.PathOf(CheckpointInfo.NameOf(group))} is of checkpoint format {version}; "
                + $"this program reads format {CheckpointFormat.Version}. "
                + "Nothing was changed. Start the node with the version that wrote it.");
        }

        return info.Group == group ? checksum : throw Corrupt(group, 0, $"it says that it is {info}, which is not what its name says");
    }

    private CheckpointCorruptException Corrupt(GroupId group, long offset, string what) =>
        new(
            $"The checkpoint is damaged: {_disk.PathOf(CheckpointInfo.NameOf(group))}, offset {offset}: {what}. "
            + $"A crash can't cause this. {Rebuilding.Advice}");
}
