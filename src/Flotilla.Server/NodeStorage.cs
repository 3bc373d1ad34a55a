using Flotilla.Node;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Storage;
using Flotilla.Storage.Identity;
using Flotilla.Storage.Records;
using Flotilla.Topology.Gossip;

namespace Flotilla.Server;

/// <summary>Opens and closes the files of a node: its data directory, its log and its records.</summary>
internal sealed class NodeStorage(NodeOptions options) : IDisposable
{
    private RollbackFiles? _rollback;
    private Wal? _wal;

    /// <summary>The data directory, which is locked against other processes. A node that joins does not know its cluster yet.</summary>
    public DataDirectory Directory { get; } = OpenDirectory(options);

    /// <summary>Reads whether the data directory is known to be rolled back, and accepts that if the operator has said so.</summary>
    public void CheckRollback()
    {
        _rollback = Directory.Rollback;
        if (options.AcceptRollback)
        {
            _rollback.Accept();
        }
    }

    /// <summary>Computes the first state of the cluster from the flags of its first start, with the node addresses of this start.</summary>
    /// <exception cref="NodeFailedException">This release computes another cluster from these flags.</exception>
    public Genesis ComputeGenesis()
    {
        var genesis = Directory.Identity.Genesis.Compute();
        if (genesis.ClusterId != Directory.ClusterId)
        {
            // The node's Raft groups would differ from those in its log, and would start empty.
            throw new NodeFailedException(
                $"{Directory.Path} belongs to cluster {Directory.ClusterId:x16}, and this release "
                    + $"computes {genesis.ClusterId:x16} from the same flags. "
                    + "Nothing was changed. Start the node with the release that wrote it.");
        }

        return genesis with { Members = [.. genesis.Members.Select(WithCurrentAddress)] };
    }

    /// <summary>Refuses to go on with data of an old format level while the cluster still serves at such a level.</summary>
    /// <param name="genesis">The result of <see cref="ComputeGenesis"/>.</param>
    /// <param name="cancellation">Ends the check.</param>
    /// <exception cref="NodeFailedException">A peer serves at an old level.</exception>
    public async Task CheckConversionAsync(Genesis genesis, CancellationToken cancellation)
    {
        var identity = Directory.Identity;
        if (identity.Level >= FormatLevel.Oldest)
        {
            return;
        }

        var gossiped = GossipedNodes(Directory).Select(static node => new ClusterMember(new NodeId(node.Node), node.Addresses.Rpc ?? ""));
        var peers = gossiped.Concat(genesis.Members).Concat(identity.Known);
        if (await ConversionCheck.RefusalAsync(options, identity, peers, cancellation) is { } refusal)
        {
            throw new NodeFailedException(refusal);
        }
    }

    /// <summary>Reads the log and the records, and builds the node from them. Call the two checks first.</summary>
    /// <param name="genesis">The result of <see cref="ComputeGenesis"/>.</param>
    /// <param name="startup">Learns what is being read.</param>
    /// <param name="problems">Collects the problems of the node.</param>
    /// <param name="obstacles">Receives the failures of the node's periodic tasks.</param>
    /// <param name="build">Builds the node, which loads its replicas.</param>
    public async Task<NodeShell> LoadAsync(
        Genesis genesis, NodeStartup startup, ProblemRegistry problems, Obstacles obstacles, Func<NodeState, NodeShell> build)
    {
        var directory = Directory;
        var disk = directory.WalDisk;
        startup.Activity = "reading its log";
        var wal = await OnOwnThreadAsync(() => directory.OpenLog(options.Wal));
        _wal = wal;
        startup.Activity = "loading its records";
        return await OnOwnThreadAsync(() =>
        {
            // From here on the files get formats that old releases can't read.
            if (directory.Identity.Level < FormatLevel.Oldest)
            {
                directory.BeginConversion();
            }

            var records = directory.OpenRecords();
            directory.ImportSnapshots(wal, records, MemoryBudget.OfProcess.CheckpointBytes);
            return build(StateOf(directory.Identity, records));
        });

        NodeState StateOf(NodeIdentity identity, RecordStores records) => new(
            genesis, identity.Genesis, identity.Known, identity.HasEntered, directory.Incarnation, directory.BootNumber,
            wal, directory.OpenCheckpoints(wal), () => disk.FreeBytes, directory.Topology,
            identity.LateShards, directory.Host, identity.Retired, directory.Retire)
        {
            Rollback = _rollback!,
            Records = records,
            MemberBudgets = directory.MemberBudgets,
            Deleted = identity.Deleted,
            KeepDeleted = directory.Delete,
            Level = identity.Level,
            WasConverted = identity.WasConverted,
            KeepLevel = directory.ReachLevel,
            AssignedBootstrapId = identity.AssignedBootstrapId,
            KeepBootstrapId = directory.AssignBootstrapId,
            IsInPlace = () => directory.IsInPlace,
            UsedBytes = () => directory.UsedBytes,
            TotalBytes = () => directory.TotalBytes,
            Obstacles = obstacles,
            Problems = problems,
        };
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _wal?.Dispose();
        Directory.Dispose();
    }

    private static DataDirectory OpenDirectory(NodeOptions options)
    {
        // A node either joins a running cluster (Enters), or is one of the initial nodes that bootstrap a new cluster.
        if (!options.Enters && options.InitialCluster.All(m => m.Node != options.NodeId))
        {
            throw new NodeFailedException(
                $"Node {options.NodeId} is not in the initial cluster ({string.Join(", ", options.InitialCluster.Select(m => m.Node))}). "
                    + $"Add {options.NodeId}={options.Rpc} to --initial-cluster on every node, "
                    + "start this one under one of those ids, or let it join a running cluster with --join HOST:RPC.");
        }

        if (options.Enters && AddressCheck.IsAny(options.Rpc.Host))
        {
            throw new NodeFailedException(
                $"Other nodes can't connect to {options.Rpc}. Set --rpc to an address of this machine that they can reach.");
        }

        var flags = options.Enters ? null : Bootstrapper.FlagsOf(options);
        _ = flags?.Compute(); // Fail on invalid flags before anything is written.
        var directory = DataDirectory.Open(new DataDirectoryOptions
        {
            Path = options.DataDir,
            Node = options.NodeId,
            Genesis = flags,
            ClusterId = 0,
        });
        try
        {
            var identity = directory.Identity;

            // A node that bootstrapped a cluster by itself, and has never known another node, can't join a different cluster.
            var hasBootstrappedAlone = identity is { ClusterId: not 0, HasEntered: false, Genesis.Members: [_] };
            if (options.Join is { } contact && hasBootstrappedAlone && !KnowsOthers(directory))
            {
                throw new NodeFailedException(
                    $"{directory.Path} belongs to another cluster, which node {options.NodeId} bootstrapped, so the node "
                    + $"can't join the cluster of {contact}. Start it without --join, or with an empty data directory.");
            }

            return directory;
        }
        catch
        {
            directory.Dispose();
            throw;
        }
    }

    /// <summary>True if the cluster had other nodes at the last run. Then <c>--join</c> is the present address of one of them.</summary>
    private static bool KnowsOthers(DataDirectory directory) => GossipedNodes(directory).Any(node => node.Node != directory.NodeId.Value);

    private static IEnumerable<NodeRecord> GossipedNodes(DataDirectory directory) =>
        TableCodec.Decode(directory.Topology.Read(), directory.ClusterId, out _).Nodes.Select(static node => node.Record);

    /// <summary>Runs a long read on a dedicated thread, so that the few threads of the pool stay free to answer health probes.</summary>
    private static async Task<T> OnOwnThreadAsync<T>(Func<T> read)
    {
        using var thread = Machine.Current.StartThread("start");
        await thread; // Continues on that thread.
        return read();
    }

    private ClusterMember WithCurrentAddress(ClusterMember member)
    {
        foreach (var current in options.InitialCluster)
        {
            if (current.Node == member.Node)
            {
                return current;
            }
        }

        return member;
    }
}
