using Flotilla.Machines.Disk;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Storage.Blocks;

namespace Flotilla.Storage.Snapshots;

/// <summary>
/// The snapshots of all groups of a node, one file each, in a separate directory. This class does not interpret their content.
/// Thread-safe. It holds its lock during no disk operation except those on file names. Overview: <c>docs/internals/storage.md</c>. Format:
/// <see cref="SnapshotFormat"/>.
/// <para>A <i>retired</i> snapshot is no longer needed, and is deleted once no reader has <i>pinned</i> it. A <i>parked</i> snapshot is
/// partly received, and waits for its transfer to resume.</para>
/// </summary>
/// <remarks>
/// Why log and snapshot together always have the whole state:
/// <list type="number">
/// <item>A file is synced before it gets its final name. So a file with the extension <c>.snap</c> is complete, unless it was
/// damaged later.</item>
/// <item>Callers release or reset the log only up to a complete snapshot or a checkpoint, and the newest of these is never
/// deleted. So at a start there is one that reaches the start of the log. <see cref="Recover"/> checks this.</item>
/// <item>Deletions are not synced. If a crash restores a deleted snapshot, it holds committed state, and is deleted again.</item>
/// </list>
/// </remarks>
public sealed class SnapshotStore
{
    /// <summary>The largest block, 4 MiB. A reader holds one block in memory.</summary>
    public const int MaxBlockBytes = BlockFormat.MaxBlockBytes;

    private readonly IDisk _disk;
    private readonly Lock _lock = new();
    private readonly SortedDictionary<ulong, List<SnapshotFile>> _files = [];
    private readonly Dictionary<GroupId, PartialSnapshot> _partials = [];
    private readonly Leftovers _leftovers;
    private readonly Func<GroupId, LogIndex> _checkpointOf;
    private SplitMix64 _ids;

    private SnapshotStore(IDisk disk, SnapshotOptions options)
    {
        _disk = disk;
        _checkpointOf = options.CheckpointOf;
        _leftovers = new Leftovers(disk);
        _ids = new SplitMix64(options.IdSeed ?? Machine.Current.UniqueNumber());
    }

    /// <summary>The groups with a snapshot, ordered by id.</summary>
    public IReadOnlyList<GroupId> Groups
    {
        get
        {
            lock (_lock)
            {
                return [.. _files.Keys.Select(static id => new GroupId(id)).Where(group => LatestFile(group) is not null)];
            }
        }
    }

    /// <summary>
    /// The size of all complete snapshots in bytes, including replaced ones that are not deleted yet. The log's writer reads this property,
    /// so it must not block while a large file is deleted.
    /// </summary>
    public long DiskBytes
    {
        get
        {
            // If another thread holds the lock, return the previous result.
            if (_lock.TryEnter())
            {
                field = _files.Values.Sum(static files => files.Sum(static file => file.Info.Bytes));
                _lock.Exit();
            }

            return field;
        }
    }

    /// <summary>
    /// Opens the directory, deletes unfinished files, and finds the snapshots. Verifies their headers, lengths and footers. Their
    /// blocks are verified when they are read.
    /// </summary>
    /// <exception cref="SnapshotCorruptException">The newest snapshot of a group is damaged.</exception>
    /// <exception cref="SnapshotFormatException">The newest snapshot of a group has another format version.</exception>
    /// <exception cref="IOException">The disk failed.</exception>
    public static SnapshotStore Open(IDisk disk, SnapshotOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(disk);
        options ??= new SnapshotOptions();
        var store = new SnapshotStore(disk, options);
        SnapshotCatalog.Load(disk, store._files, options);
        return store;
    }

    /// <summary>The newest snapshot of a group (the highest index), or null.</summary>
    public SnapshotInfo? Latest(GroupId group)
    {
        lock (_lock)
        {
            return LatestFile(group)?.Info;
        }
    }

    /// <summary>The snapshot with this id; null if it is not here. If it is here, a peer need not send it.</summary>
    public SnapshotInfo? Find(GroupId group, ulong id)
    {
        lock (_lock)
        {
            return FilesOf(group).Find(file => file.Info.Id == id && !file.IsRetired)?.Info;
        }
    }

    /// <summary>
    /// Starts a snapshot of a group's state after the entry with <paramref name="index"/> (at least 1) and
    /// <paramref name="term"/>.
    /// </summary>
    public SnapshotWriter Create(GroupId group, LogIndex index, Term term)
    {
        ArgumentOutOfRangeException.ThrowIfZero(index.Value, nameof(index));
        var draft = new SnapshotInfo(group, index, term, NextId(), 0);
        var name = draft.FileName + SnapshotCatalog.UnfinishedExtension;
        return new SnapshotWriter(this, draft, name, OpenNew(name, spaceBytes: 0));
    }

    /// <summary>
    /// Opens a snapshot for reading, and pins it until the reader is disposed. Throws <see cref="IOException"/> if it was deleted
    /// meanwhile.
    /// </summary>
    public SnapshotReader OpenRead(SnapshotInfo info)
    {
        ArgumentNullException.ThrowIfNull(info);
        var file = Pin(info);
        return new SnapshotReader(OpenPinned(file), file.Info, Damaged(file.Info), () => Unpin(file));
    }

    /// <summary>
    /// Opens a snapshot for sending, and pins it until the source is disposed. Throws <see cref="IOException"/> if it was deleted
    /// meanwhile.
    /// </summary>
    public SnapshotSource OpenSource(SnapshotInfo info)
    {
        ArgumentNullException.ThrowIfNull(info);
        var file = Pin(info);
        return new SnapshotSource(OpenPinned(file), file.Info, () => Unpin(file));
    }

    /// <summary>
    /// Starts to receive a snapshot. If this process has received a part of the same one before, the transfer continues
    /// (<see cref="SnapshotReceiver.NextOffset"/>). The received part of another snapshot of the group is deleted.
    /// </summary>
    /// <exception cref="SnapshotRefusedException">The announced size is impossible.</exception>
    /// <exception cref="InvalidOperationException">The group has another receiver that is not disposed.</exception>
    public SnapshotReceiver BeginReceive(GroupId group, LogIndex index, Term term, ulong id, long totalBytes)
    {
        var info = new SnapshotInfo(group, index, term, id, totalBytes);
        if (totalBytes < SnapshotFormat.MinFileBytes || index == LogIndex.Zero)
        {
            throw new SnapshotRefusedException(
                $"No snapshot can be {info}: a file has at least {SnapshotFormat.MinFileBytes} bytes, and includes one entry at least.");
        }

        var (partial, displaced) = Claim(info);
        if (displaced is not null)
        {
            Abandon(displaced.Name);
        }

        try
        {
            var file = partial.NextOffset == 0 ? OpenNew(partial.Name, totalBytes) : _disk.Open(partial.Name);
            return new SnapshotReceiver(this, partial, file);
        }
        catch (IOException)
        {
            Abandon(partial.Name);
            Forget(partial);
            throw;
        }
    }

    /// <summary>
    /// Deletes the replaced snapshots of a group: all complete ones except <see cref="Latest"/>. One that is being read or sent
    /// is deleted after that. If deleting fails, a later call or the next start tries again.
    /// </summary>
    public void Retire(GroupId group)
    {
        lock (_lock)
        {
            var latest = LatestFile(group);
            foreach (var file in FilesOf(group))
            {
                file.IsRetired |= file != latest;
            }
        }

        DeleteRetired(group);
        _leftovers.DeleteAgain();
    }

    /// <summary>
    /// Deletes an unneeded snapshot, or the received part of it, as <see cref="Retire"/> does. Does nothing if it is not here.
    /// Never deletes the newest snapshot of a group before a checkpoint replaces it, because the log may start behind it.
    /// </summary>
    /// <param name="info">The snapshot.</param>
    /// <param name="isUnused">The replica was never told about the snapshot, so it may be deleted even if it is the newest.</param>
    public void Drop(SnapshotInfo info, bool isUnused = false)
    {
        ArgumentNullException.ThrowIfNull(info);
        PartialSnapshot? parked;
        lock (_lock)
        {
            var file = FileOf(info);
            if (file is not null && (isUnused || IsSuperseded(file)))
            {
                file.IsRetired = true;
            }

            parked = ParkedOf(info.Group);
        }

        if (parked is not null && parked.Info == info)
        {
            Forget(parked);
            Abandon(parked.Name);
        }

        DeleteRetired(info.Group);
    }

    /// <summary>
    /// Deletes all snapshots of a group that is no longer hosted here, including partly received ones. One that is being read or
    /// sent is deleted after that. If deleting fails, the next start deletes it, given <see cref="SnapshotOptions.Retired"/>.
    /// </summary>
    public void Remove(GroupId group)
    {
        PartialSnapshot? parked;
        lock (_lock)
        {
            foreach (var file in FilesOf(group))
            {
                file.IsRetired = true;
            }

            parked = ParkedOf(group);
        }

        if (parked is not null)
        {
            Forget(parked);
            Abandon(parked.Name);
        }

        DeleteRetired(group);
    }

    /// <summary>
    /// Adds the newest snapshot to the recovered log of a group. The state is that snapshot (or empty without one), and the log
    /// continues after it. A crash may have come after the installation of a snapshot and before the reset of the log. The log
    /// then ends before the snapshot's last entry, or has a different entry there, and Raft resets it (hazards 24 and 27).
    /// </summary>
    /// <param name="group">The group.</param>
    /// <param name="recovered">The result of <see cref="Wal.Recovered"/>.</param>
    /// <exception cref="SnapshotMissingException">There is a gap between the snapshot and the log.</exception>
    /// <exception cref="SnapshotCorruptException">Snapshot and log contradict each other.</exception>
    public RaftRecovery Recover(GroupId group, RaftRecovery recovered)
    {
        ArgumentNullException.ThrowIfNull(recovered);
        var latest = Latest(group);
        SnapshotFit.Check(_disk, group, latest, recovered.Base);
        return recovered with { Snapshot = latest?.Meta };
    }

    /// <summary>
    /// Moves a complete and synced file to its final name. The result is durable when this returns. If it throws, the file is
    /// deleted.
    /// </summary>
    internal SnapshotInfo Publish(string name, SnapshotInfo info)
    {
        if (ReviveExisting(info) is { } existing)
        {
            Abandon(name);
            return existing;
        }

        try
        {
            _disk.Rename(name, info.FileName);
        }
        catch (IOException)
        {
            Abandon(name);
            throw;
        }

        try
        {
            _disk.SyncDirectory();
        }
        catch (IOException)
        {
            // It is unknown whether the name is durable, so the file must not be used.
            Abandon(info.FileName);
            throw;
        }

        lock (_lock)
        {
            if (!_files.TryGetValue(info.Group.Value, out var files))
            {
                files = [];
                _files.Add(info.Group.Value, files);
            }

            files.Add(new SnapshotFile(info));
        }

        return info;
    }

    /// <summary>
    /// Deletes a file that is not a complete snapshot. If this fails, the next <see cref="Retire"/> and the next start try again.
    /// </summary>
    internal void Abandon(string name) => _leftovers.Delete(name);

    /// <summary>Drops a partial snapshot whose file no longer exists.</summary>
    internal void Forget(PartialSnapshot partial)
    {
        lock (_lock)
        {
            if (_partials.GetValueOrDefault(partial.Info.Group) == partial)
            {
                _ = _partials.Remove(partial.Info.Group);
            }
        }
    }

    /// <summary>Keeps a partial snapshot for a later receiver.</summary>
    internal void Park(PartialSnapshot partial)
    {
        lock (_lock)
        {
            partial.IsInUse = false;
        }
    }

    private ulong NextId()
    {
        lock (_lock)
        {
            return _ids.Next();
        }
    }

    private IDiskFile OpenNew(string name, long spaceBytes)
    {
        _leftovers.Keep(name);
        var file = _disk.Open(name);
        try
        {
            if (spaceBytes > _disk.FreeBytes)
            {
                throw new IOException($"No space for {spaceBytes} bytes at {_disk.PathOf(name)}: {_disk.FreeBytes} are free.");
            }

            file.Preallocate(spaceBytes);
            return file;
        }
        catch (IOException)
        {
            file.Dispose();
            Abandon(name);
            throw;
        }
    }

    // Returns the parked part of this snapshot, or a new one. Also returns the partial snapshot that it replaces.
    private (PartialSnapshot Partial, PartialSnapshot? Displaced) Claim(SnapshotInfo info)
    {
        lock (_lock)
        {
            var parked = _partials.GetValueOrDefault(info.Group);
            if (parked is { IsInUse: true })
            {
                throw new InvalidOperationException($"The snapshot {parked.Info} is being received; dispose of that receiver first.");
            }

            if (parked is not null && parked.Info == info)
            {
                parked.IsInUse = true;
                return (parked, null);
            }

            var partial = new PartialSnapshot(info, info.FileName + SnapshotCatalog.ReceivedExtension);
            _partials[info.Group] = partial;
            return (partial, parked);
        }
    }

    // If the store has this snapshot already, cancels its retirement and returns it. A second copy must not replace the existing file.
    private SnapshotInfo? ReviveExisting(SnapshotInfo info)
    {
        lock (_lock)
        {
            var existing = FileOf(info);
            if (existing is not null)
            {
                existing.IsRetired = false;
            }

            return existing?.Info;
        }
    }

    private SnapshotFile Pin(SnapshotInfo info)
    {
        lock (_lock)
        {
            // A replaced snapshot may still be read while it exists.
            var file = FileOf(info) ?? throw new IOException($"The snapshot {info} is not here: it was superseded by a newer one.");
            file.Pins++;
            return file;
        }
    }

    private IDiskFile OpenPinned(SnapshotFile file)
    {
        try
        {
            return _disk.Open(file.Info.FileName);
        }
        catch (IOException)
        {
            Unpin(file);
            throw;
        }
    }

    private void Unpin(SnapshotFile file)
    {
        lock (_lock)
        {
            file.Pins--;
        }

        DeleteRetired(file.Info.Group);
    }

    // Holds the lock, so that no file is pinned between the check and the deletion.
    private void DeleteRetired(GroupId group)
    {
        lock (_lock)
        {
            _ = FilesOf(group).RemoveAll(TryDeleteRetired);
        }
    }

    // Deletes a file if it is retired and not pinned. Returns true if the file is gone.
    private bool TryDeleteRetired(SnapshotFile file) => file.IsRetired && file.Pins == 0 && _leftovers.TryDelete(file.Info.FileName);

    // Whether the group's checkpoint in RocksDB, or another of its snapshots, is at least as new as this snapshot.
    private bool IsSuperseded(SnapshotFile file)
    {
        var info = file.Info;
        return info.Index <= _checkpointOf(info.Group)
            || FilesOf(info.Group).Exists(other => other != file && !other.IsRetired && other.Info.Index >= info.Index);
    }

    private PartialSnapshot? ParkedOf(GroupId group) => _partials.GetValueOrDefault(group) is { IsInUse: false } parked ? parked : null;

    private SnapshotFile? FileOf(SnapshotInfo info) => FilesOf(info.Group).Find(file => file.Info == info);

    private List<SnapshotFile> FilesOf(GroupId group) => _files.TryGetValue(group.Value, out var files) ? files : [];

    // Two snapshots with the same index hold the same state. In that case, this returns the one that was added later.
    private SnapshotFile? LatestFile(GroupId group)
    {
        SnapshotFile? latest = null;
        foreach (var file in FilesOf(group))
        {
            if (!file.IsRetired && (latest is null || file.Info.Index >= latest.Info.Index))
            {
                latest = file;
            }
        }

        return latest;
    }

    private Func<long, string, IOException> Damaged(SnapshotInfo info) =>
        (offset, what) => SnapshotFit.Corrupt(_disk, info.FileName, offset, what);
}
