using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Shards;

namespace Flotilla.Cli.Compatibility;

/// <summary><c>flotilla kvserver</c>: a compatibility command that runs a node with one shard.</summary>
internal sealed class KvServerCommand : CliCommand
{
    private const int BootstrapHttpPort = 9000;
    private const int HttpBelowRpc = 1000;

    private static readonly Flag<HostPort> Address = new(
        "--address", "HOST:RPC", "RPC address for other nodes and gRPC clients", Readers.Address)
    { OneDash = true };
    private static readonly Flag<string> Id = new(
        "--id", "ID", "The node's name, unique in the cluster", Readers.NodeName)
    { OneDash = true };
    private static readonly Flag<bool> Bootstrap = new(
        "--bs", "true|false",
        "Bootstrap a new cluster. Nodes without this flag wait until they are added",
        Readers.OnOff, "false")
    { Alone = "true", OneDash = true };
    private static readonly Flag<HostPort> Http = new(
        "--http", "HOST:PORT", "HTTP address [default: port 9000 with --bs, otherwise the RPC port minus 1000]", Readers.Address)
    { OneDash = true };
    private static readonly Flag<string> DataDir = new(
        "--data-dir", "DIR", "Data directory [default: data/ID]", Readers.SomeText)
    { OneDash = true };

    public KvServerCommand()
        : base(
            "kvserver",
            "Runs a node of a single-shard cluster. The first node bootstraps the cluster, and the others wait until they are added.",
            "flotilla kvserver --address localhost:10001 --id node1 --bs true", "bootstraps a cluster; HTTP on localhost:9000",
            "flotilla kvserver --address localhost:10002 --id node2",
            "waits to be added: curl localhost:9000/AddVoter/localhost:10002/node2")
    {
        Use(Address, Id, Bootstrap, Http, DataDir, NodeFlags.Insecure, NodeCommand.ExitWithInput);
        Use(NodeFlags.Tuning);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation) => NodeCommand.SayAndRunAsync(invocation, Read(invocation));

    /// <summary>The node's options. Throws <see cref="UsageException"/> for invalid settings.</summary>
    internal static NodeOptions Read(Invocation invocation)
    {
        var rpc = invocation.Get(Address);
        var id = invocation.Get(Id);
        var bootstraps = invocation.Get(Bootstrap);
        var options = new NodeOptions
        {
            NodeId = new NodeId(id),
            Http = invocation.TryGet(Http, out var http)
                ? http
                : rpc with { Port = bootstraps ? BootstrapHttpPort : DefaultHttpPortFor(rpc) },
            Rpc = rpc,
            RpcFlag = $"{Address.Name} HOST:PORT",
            DataDir = invocation.TryGet(DataDir, out var directory) ? directory : Path.Combine("data", id),
            InitialCluster = bootstraps ? [new ClusterMember(new NodeId(id), rpc.ToString())] : [],
            Shards = 1,
            Insecure = invocation.Get(NodeFlags.Insecure),
        };
        NodeFlags.CheckReach(invocation, ("--http", options.Http), ("--address", rpc));
        return NodeFlags.Tune(invocation, options);
    }

    private static int DefaultHttpPortFor(HostPort rpc) => rpc.Port > HttpBelowRpc
        ? rpc.Port - HttpBelowRpc
        : throw new UsageException(
            $"--address {rpc}: the default HTTP port (the RPC port minus {HttpBelowRpc}) is not valid: give --http HOST:PORT");
}
