using System.Text;
using Flotilla.Machines.Disk;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Storage.Checkpoints;
using Flotilla.Storage.Identity;
using Flotilla.Storage.Records;
using Flotilla.Storage.Snapshots;

namespace Flotilla.Storage;

/// <summary>What a node expects of its data directory.</summary>
public sealed record DataDirectoryOptions
{
    /// <summary>The path. The directory is created if it is missing.</summary>
    public required string Path { get; init; }

    /// <summary>The node that opens the directory.</summary>
    public required NodeId Node { get; init; }

    /// <summary>
    /// The start flags. They count only at the first start; <see cref="DataDirectory.IgnoredFlags"/> reports later differences.
    /// Null for a node that joins a cluster and gets them from there.
    /// </summary>
    public required GenesisFlags? Genesis { get; init; }

    /// <summary>The cluster id that <see cref="Genesis"/> computes, stored at the first start. 0 if it is not known yet.</summary>
    public required ulong ClusterId { get; init; }

    /// <summary>Refuses the directory of any other cluster. Null (the default) accepts every cluster.</summary>
    public ulong? ExpectedClusterId { get; init; }
}

/// <summary>
/// A node's data directory, locked for this process. It holds the node's identity, its write-ahead log, its records and the
/// checkpoints of its registers, and this class opens each of them.
/// <para>The <i>incarnation</i> is a random id that tells this directory from any other directory of the same node. The <i>boot
/// number</i> counts the starts: opening the directory durably increments it. The <i>genesis</i> is the configuration with which the
/// cluster first started. A <i>format level</i> is a version of the data formats.</para>
/// </summary>
/// <remarks>Contents: <c>identity.json</c>, <c>topology</c>, <c>promises</c>, <c>lock</c>, <c>pid</c>, <c>wal/</c>,
/// <c>records/</c>, <c>snapshots/</c>, <c>budgets</c>.</remarks>
public sealed class DataDirectory : IDisposable
{
    /// <summary>The file that a running node keeps open and locked.</summary>
    public const string LockName = "lock";

    /// <summary>The file with the process id of the last start.</summary>
    public const string PidName = "pid";

    private const string WalFolder = "wal";
    private const string SnapshotFolder = "snapshots";
    private const string RecordFolder = "records";

    private readonly IDisposable _lock;
    private readonly IDirectory _disk;
    private IRecordDisk? _records;

    private DataDirectory(
        string path,
        IDisposable locked,
        IDirectory disk,
        IDisk walDisk,
        IDisk snapshotDisk,
        NodeIdentity identity,
        IReadOnlyList<string> ignoredFlags)
    {
        Path = path;
        _lock = locked;
        _disk = disk;
        WalDisk = walDisk;
        SnapshotDisk = snapshotDisk;
        Identity = identity;
        IgnoredFlags = ignoredFlags;
    }

    /// <summary>The full path.</summary>
    public string Path { get; }

    /// <summary>The node's identity, as on the disk, with the boot number of this start.</summary>
    public NodeIdentity Identity { get; private set; }

    /// <summary>The node.</summary>
    public NodeId NodeId => Identity.Node;

    /// <summary>The random id of this data directory.</summary>
    public Incarnation Incarnation => Identity.Incarnation;

    /// <summary>The boot number of this start.</summary>
    public ulong BootNumber => Identity.BootNumber;

    /// <summary>The cluster id; 0 while it is not known.</summary>
    public ulong ClusterId => Identity.ClusterId;

    /// <summary>One sentence for each start flag without effect, because the first start had another value.</summary>
    public IReadOnlyList<string> IgnoredFlags { get; }

    /// <summary>The folder of the log.</summary>
    public IDisk WalDisk { get; }

    /// <summary>The cluster's topology, as gossip last reported it.</summary>
    public HintFile Topology => new(_disk, "topology");

    /// <summary>The memory that other nodes last reported.</summary>
    public HintFile MemberBudgets => new(_disk, "budgets");

    /// <summary>The files that detect whether this node or a peer was restored from an old copy of its directory.</summary>
    public RollbackFiles Rollback => new(_disk, Incarnation);

    /// <summary>The folder to which this start has moved the data of a rolled-back directory; null if it was not rolled back.</summary>
    public string? MovedAside { get; private init; }

    /// <summary>Whether the directory is still where this process opened it. False after it was deleted or replaced.</summary>
    /// <exception cref="IOException">The check itself has failed.</exception>
    public bool IsInPlace => _disk.IsLocked(LockName);

    /// <summary>The length of all files in the directory.</summary>
    public long UsedBytes => _disk.UsedBytes;

    /// <summary>The size of the directory's file system.</summary>
    public long TotalBytes => _disk.TotalBytes;

    /// <summary>The folder of the register checkpoints, and of the snapshot files of old format levels.</summary>
    public IDisk SnapshotDisk { get; }

    /// <summary>Locks and opens a data directory, or creates it.</summary>
    /// <exception cref="DataDirectoryException">The directory is in use, damaged or not writable, or belongs to another node or
    /// cluster. The message tells the operator what to do.</exception>
    public static DataDirectory Open(DataDirectoryOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        var path = System.IO.Path.GetFullPath(options.Path);
        IDirectory disk;
        IDisposable locked;
        try
        {
            disk = Machine.Current.OpenDirectory(path);
            locked = Lock(disk, path, options.Node);
        }
        catch (IOException e) when (e is not DataDirectoryException)
        {
            throw NotUsable(path, e);
        }

        try
        {
            // If an earlier run found that the directory was restored from an old copy, its data is moved away first.
            var aside = RollbackFiles.MoveAside(disk, [WalFolder, SnapshotFolder, RecordFolder]);
            var walDisk = disk.Folder(WalFolder);
            var snapshotDisk = disk.Folder(SnapshotFolder);
            disk.SyncDirectory();
            var identity = IdentityOf(disk, walDisk, snapshotDisk, path, options, out var ignoredFlags);
            return new DataDirectory(path, locked, disk, walDisk, snapshotDisk, identity, ignoredFlags) { MovedAside = aside };
        }
        catch (IOException e)
        {
            locked.Dispose();
            if (e is DataDirectoryException)
            {
                throw;
            }

            throw NotUsable(path, e);
        }
    }

    /// <summary>
    /// Opens the log. The log must exist if this incarnation ever had one. Otherwise a node without its log could vote twice
    /// (hazard 17).
    /// </summary>
    public Wal OpenLog(WalOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        if (!Identity.HasLog && SnapshotDisk.List().Count > 0)
        {
            throw new DataDirectoryException(
                $"{SnapshotDisk.PathOf("")} holds snapshots, but this node has had no log yet: they are another node's, or another "
                + "directory's. Move them away.");
        }

        var wal = Wal.Open(WalDisk, options with { Owner = Incarnation.Value, MustExist = Identity.HasLog });
        try
        {
            if (!Identity.HasLog)
            {
                SaveIdentity(Identity with { HasLog = true });
            }
        }
        catch (IOException)
        {
            wal.Dispose();
            throw;
        }

        // The last run may have stopped before these groups were fully removed. This becomes durable with the next write.
        foreach (var group in wal.Groups.Where(Identity.Doomed.Contains).ToArray())
        {
            wal.Forget(group);
        }

        return wal;
    }

    /// <summary>Opens the records, which stay open as long as this directory. The next commit deletes those of deleted replicas.</summary>
    /// <exception cref="DamagedRecordsException">A file is damaged.</exception>
    public RecordStores OpenRecords()
    {
        var folder = _disk.Folder(RecordFolder);
        _disk.SyncDirectory();
        _records = folder.OpenRecords();
        var stores = new RecordStores(_records, Incarnation);

        // These groups were deleted or retired, but the last run may have stopped before it had erased their data.
        foreach (var group in Identity.Doomed)
        {
            stores.Remove(group);
        }

        return stores;
    }

    /// <summary>
    /// Turns the snapshot files of an old format level into checkpoints. Call it after <see cref="ReachLevel"/> has shut out the releases
    /// that need these files.
    /// </summary>
    /// <param name="wal">The log.</param>
    /// <param name="records">The records.</param>
    /// <param name="memoryBytes">About how many bytes of records may wait in memory.</param>
    /// <exception cref="SnapshotCorruptException">A snapshot is damaged.</exception>
    /// <exception cref="SnapshotMissingException">There is a gap between a snapshot and the log.</exception>
    /// <exception cref="SnapshotFormatException">A snapshot has a format version that this program does not know.</exception>
    public void ImportSnapshots(Wal wal, RecordStores records, long memoryBytes)
    {
        ArgumentNullException.ThrowIfNull(records);
        ArgumentNullException.ThrowIfNull(wal);
        var snapshots = SnapshotCatalog.KeepNewest(
            SnapshotDisk, snapshot => Identity.Doomed.Contains(snapshot.Group) || snapshot.Index <= records.StateOf(snapshot.Group)?.Index);
        if (snapshots.Count == 0)
        {
            return;
        }

        foreach (var snapshot in snapshots)
        {
            SnapshotFit.Check(SnapshotDisk, snapshot.Group, snapshot, wal.Recovered(snapshot.Group).Base);
        }

        // First free the disk space that the imports of earlier starts still occupy.
        records.Reclaim();
        var commitBytes = memoryBytes / Machine.Current.ProcessorCount;
        _ = Machine.Current.Map(snapshots, snapshot =>
        {
            SnapshotImport.Run(SnapshotDisk, snapshot, records, commitBytes);
            return snapshot;
        });
    }

    /// <summary>
    /// Opens the register checkpoints, which hold the writes of the modes <c>quorum</c> and <c>async</c>. Checks that they fit the
    /// log (<see cref="CheckpointStore.Recover"/>), and deletes those of deleted replicas.
    /// </summary>
    /// <exception cref="CheckpointMissingException">A checkpoint is missing.</exception>
    /// <exception cref="CheckpointCorruptException">A checkpoint is damaged.</exception>
    /// <exception cref="CheckpointFormatException">A checkpoint has a format version that this program does not know.</exception>
    public CheckpointStore OpenCheckpoints(Wal wal)
    {
        ArgumentNullException.ThrowIfNull(wal);
        var groupsToErase = Identity.Doomed;
        var checkpoints = CheckpointStore.Open(SnapshotDisk, retired: groupsToErase);
        foreach (var group in wal.Groups.Union(checkpoints.Groups).Where(group => !groupsToErase.Contains(group)))
        {
            _ = checkpoints.Recover(group, wal.RegisterNumbers(group));
        }

        return checkpoints;
    }

    /// <summary>
    /// Durably records that this node, which was waiting to join a cluster, starts a new cluster instead. Only allowed while the
    /// directory belongs to no cluster.
    /// </summary>
    /// <param name="clusterId">The cluster id, computed from the flags.</param>
    /// <param name="genesis">The initial flags of the cluster.</param>
    public void BeginCluster(ulong clusterId, GenesisFlags genesis) => StoreCluster(clusterId, genesis, [], hasEntered: false);

    /// <summary>Durably stores the cluster that a new node enters. Only allowed while the cluster is not known.</summary>
    /// <param name="clusterId">The cluster id, computed from the flags.</param>
    /// <param name="genesis">The initial flags of the cluster.</param>
    /// <param name="known">The cluster's nodes with their present addresses, to find them again after a restart.</param>
    public void JoinCluster(ulong clusterId, GenesisFlags genesis, IReadOnlyList<ClusterMember> known) =>
        StoreCluster(clusterId, genesis, known, hasEntered: true);

    /// <summary>Durably stores the bootstrap id of an upgraded cluster. For one thread at a time, like <see cref="Host"/>.</summary>
    /// <exception cref="IOException">It is unknown whether the disk has the change.</exception>
    public void AssignBootstrapId(ulong id) => SaveIdentity(Identity with { AssignedBootstrapId = id });

    private void StoreCluster(ulong clusterId, GenesisFlags genesis, IReadOnlyList<ClusterMember> known, bool hasEntered)
    {
        ArgumentOutOfRangeException.ThrowIfZero(clusterId);
        ArgumentNullException.ThrowIfNull(genesis);
        ArgumentNullException.ThrowIfNull(known);
        if (ClusterId != 0)
        {
            throw new InvalidOperationException("The data directory belongs to a cluster already.");
        }

        SaveIdentity(Identity with
        {
            ClusterId = clusterId,
            Genesis = genesis with { Members = [.. genesis.Members.OrderBy(static m => m.Node)] },
            Known = known,
            HasEntered = hasEntered,
            Level = Math.Max(genesis.Level, FormatLevel.Oldest),
        });
    }

    /// <summary>
    /// Durably stores that this node hosts a shard which was added later. Must return before the replica takes part. For one
    /// thread at a time.
    /// </summary>
    /// <exception cref="IOException">It is unknown whether the disk has the change.</exception>
    public void Host(LateShard shard)
    {
        ArgumentNullException.ThrowIfNull(shard);
        SaveIdentity(Identity with { LateShards = [.. Identity.LateShards, shard] });
    }

    /// <summary>
    /// Durably stores that a shard is retired, and that this node never hosts it again. Must return before its data is deleted.
    /// Otherwise a restart could take the rest of the data for a live shard. For one thread at a time, also with
    /// <see cref="Host"/>.
    /// </summary>
    /// <exception cref="IOException">It is unknown whether the disk has the change.</exception>
    public void Retire(RetiredShard shard)
    {
        ArgumentNullException.ThrowIfNull(shard);
        SaveIdentity(Identity with
        {
            Retired = [.. Identity.Retired, shard],
            LateShards = [.. Identity.LateShards.Where(late => late.Group != shard.Group)],
            Deleted = [.. Identity.Deleted.Where(deleted => deleted.Group != shard.Group)],
        });
    }

    /// <summary>
    /// Durably stores that a removed replica is being deleted, or has been. Must return before its data is deleted. For one thread at a
    /// time.
    /// </summary>
    /// <exception cref="IOException">It is unknown whether the disk has the change.</exception>
    public void Delete(DeletedReplica replica)
    {
        ArgumentNullException.ThrowIfNull(replica);
        SaveIdentity(Identity with
        {
            Deleted = [.. Identity.Deleted.Where(deleted => deleted.Group != replica.Group), replica],
            LateShards = [.. Identity.LateShards.Where(late => late.Group != replica.Group)],
        });
    }

    /// <summary>
    /// Durably stores that this directory has reached a format level, which earlier releases can't read. For one thread at a
    /// time, also with the methods above.
    /// </summary>
    /// <exception cref="IOException">It is unknown whether the disk has the change.</exception>
    public void ReachLevel(int level) => SaveIdentity(Identity with { Level = Math.Max(Identity.Level, level) });

    /// <summary>Durably stores that old data is being converted. From then on, the releases that wrote it refuse the directory.</summary>
    /// <exception cref="IOException">It is unknown whether the disk has the change.</exception>
    public void BeginConversion() => SaveIdentity(Identity with { Level = FormatLevel.Oldest, WasConverted = true });

    /// <summary>Closes the records, and unlocks the directory.</summary>
    public void Dispose()
    {
        _records?.Dispose();
        _lock.Dispose();
    }

    /// <summary>
    /// Reads and checks the identity in a directory, and durably increments the boot number. Creates an identity in an empty
    /// directory. This is <see cref="Open"/> without the lock, on any disk.
    /// </summary>
    internal static NodeIdentity IdentityOf(
        IDisk disk, IDisk walDisk, IDisk snapshotDisk, string path, DataDirectoryOptions options, out IReadOnlyList<string> ignoredFlags)
    {
        ignoredFlags = [];
        NodeIdentity identity;
        if (IdentityFile.Exists(disk))
        {
            identity = IdentityFile.Read(disk);
            CheckNodeAndCluster(identity, path, options);
            if (options.Genesis is { } currentFlags && identity.ClusterId != 0)
            {
                ignoredFlags = identity.Genesis.Differences(currentFlags);
            }

            identity = identity with { BootNumber = checked(identity.BootNumber + 1) };
        }
        else if (walDisk.List().Count + snapshotDisk.List().Count > 0)
        {
            throw new DataDirectoryException(
                $"{path} holds a {(walDisk.List().Count > 0 ? "log" : "snapshot")} but no {IdentityFile.Name}, so nobody can tell whose "
                + "it is. Put the file back, or: " + Rebuilding.Advice);
        }
        else
        {
            var genesis = options.Genesis ?? GenesisFlags.Unknown;
            genesis = genesis with { Members = [.. genesis.Members.OrderBy(static m => m.Node)] };
            var incarnation = new Incarnation(Machine.Current.UniqueNumber());
            identity = new NodeIdentity(options.Node, incarnation, options.ClusterId, BootNumber: 1, HasLog: false, genesis)
            {
                Level = genesis.Level,
            };
        }

        IdentityFile.Write(disk, identity);
        return identity;
    }

    private static void CheckNodeAndCluster(NodeIdentity identity, string path, DataDirectoryOptions options)
    {
        if (identity.Node != options.Node)
        {
            throw new DataDirectoryException(
                $"{path} belongs to node {identity.Node}, not to {options.Node}. Start it with that node id, or give this node another "
                + "data directory.");
        }

        if (options.ExpectedClusterId is { } expected && identity.ClusterId != expected)
        {
            throw new DataDirectoryException(
                $"{path} belongs to cluster {identity.ClusterId:x}, not to {expected:x}. Start the node with the flags of its own "
                + "cluster, or give it another data directory.");
        }
    }

    private static IDisposable Lock(IDirectory disk, string path, NodeId node)
    {
        var pid = new HintFile(disk, PidName);
        var locked = disk.TryLock(LockName) ?? throw new DataDirectoryException(
            $"{path} is in use by pid {ReadPid(pid)}. Stop that process, or give node {node} another data directory.");
        try
        {
            pid.Write(Encoding.ASCII.GetBytes($"{Machine.Current.Process.Id}"), isDurable: false);
            return locked;
        }
        catch (IOException)
        {
            locked.Dispose();
            throw;
        }
    }

    private static string ReadPid(HintFile pid)
    {
        try
        {
            return Encoding.ASCII.GetString(pid.Read()).Trim() is { Length: > 0 } number ? number : "?";
        }
        catch (IOException)
        {
            return "?";
        }
    }

    private static DataDirectoryException NotUsable(string path, IOException e) => new(
        $"The data directory {path} can't be used: {e.Message} Give the node a directory that it may write to, "
            + "on a disk with free space.", e);

    private void SaveIdentity(NodeIdentity identity)
    {
        IdentityFile.Write(_disk, identity);
        Identity = identity;
    }
}
