using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Node.Compatibility;
using Flotilla.Shards;
using Flotilla.Topology;

namespace Flotilla.Cli.Compatibility;

/// <summary><c>flotilla shard</c>: a compatibility command that runs a process for one shard.</summary>
internal sealed class ShardCommand : CliCommand
{
    private const int MaxShard = 1 << 20;
    private const int MaxNode = 1000;

    private static readonly Flag<int> Shard = new("--shard-id", "S", "The shard's number", Readers.Number(1, MaxShard));
    private static readonly Flag<int> Node = new(
        "--node-id", "N",
        "Number of the node within its shard. The node's name is S-N. Node 1 creates the shard, and the others wait until they are added",
        Readers.Number(1, MaxNode));
    private static readonly Flag<int> Port = new("--port", "PORT", "HTTP port, on the host of --raft-addr", Readers.Number(0, 65535));
    private static readonly Flag<HostPort> RaftAddress = new(
        "--raft-addr", "HOST:PORT", "RPC address for other nodes and gRPC clients", Readers.Address);
    private static readonly Flag<IReadOnlyList<HostPort>> PeerShards = new(
        "--peer-shards", "HOST:PORT,…",
        "HTTP addresses of nodes in other shards, whose cluster this node joins. "
            + "If there is none, the first node of shard 1 bootstraps a cluster",
        Readers.Addresses);
    private static readonly Flag<HostPort?> Join = new(
        "--join", "HOST:RPC|off",
        "Join the cluster of the node with this RPC address, as a member of the shard",
        Readers.OrOff<HostPort>(Readers.Address), "off");
    private static readonly Flag<string> DataDir = new("--data-dir", "DIR", "Data directory [default: data/unified_S_N]", Readers.SomeText);

    public ShardCommand()
        : base(
            "shard",
            "Runs a node that belongs to one shard. Several shards, each with its own nodes, form a cluster.",
            "flotilla shard --shard-id 1 --node-id 1 --port 8011 --raft-addr localhost:18011 --peer-shards localhost:8021,localhost:8031",
            "bootstraps a cluster; HTTP on localhost:8011",
            "flotilla shard --shard-id 1 --node-id 2 --port 8012 --raft-addr localhost:18012",
            "waits to be added: curl -d 'nodeid=2&addr=localhost:18012' localhost:8011/raft/join",
            "flotilla shard --shard-id 2 --node-id 1 --port 8021 --raft-addr localhost:18021 --peer-shards localhost:8011,localhost:8031",
            "starts another shard")
    {
        UseUnderscored(Shard, Node, Port, RaftAddress, PeerShards, Join, DataDir);
        Use(NodeFlags.Insecure, NodeCommand.ExitWithInput);
        Use(NodeFlags.Tuning);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation) => NodeCommand.SayAndRunAsync(invocation, Read(invocation));

    /// <summary>The node's options. Throws <see cref="UsageException"/> for invalid settings.</summary>
    internal static NodeOptions Read(Invocation invocation)
    {
        var rpc = invocation.Get(RaftAddress);
        var http = rpc with { Port = invocation.Get(Port) };
        if (http.Port == rpc.Port && http.Port != 0)
        {
            throw new UsageException($"--port {http.Port} is the port of --raft-addr {rpc}: each needs one of its own");
        }

        var peers = invocation.TryGet(PeerShards, out var given) ? given : [];
        var join = invocation.Get(Join);
        var membership = new SingleShard(
            new ShardId(invocation.Get(Shard)), invocation.Get(Node), [.. peers.Where(peer => peer != http)]);

        // Only node 1 of shard 1 may bootstrap a cluster, and only if it is not told to join one.
        var bootstraps = join is null && membership.IsFirst && membership.Shard == SingleShard.First;
        NodeFlags.CheckReach(invocation, ("--port", http), (RaftAddress.Name, rpc));
        return NodeFlags.Tune(invocation, new NodeOptions
        {
            NodeId = membership.Name,
            Http = http,
            Rpc = rpc,
            HttpFlag = $"{Port.Name} PORT",
            RpcFlag = $"{RaftAddress.Name} HOST:PORT",
            DataDir = invocation.TryGet(DataDir, out var directory)
                ? directory
                : Path.Combine("data", $"unified_{membership.Shard}_{membership.Number}"),
            InitialCluster = bootstraps ? [new ClusterMember(membership.Name, rpc.ToString())] : [],
            Shards = 1,
            Join = join,
            Single = membership,
            Insecure = invocation.Get(NodeFlags.Insecure),
        });
    }
}
