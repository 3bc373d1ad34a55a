using System.CommandLine;
using System.Globalization;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Scaling;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Raft;

namespace Flotilla.Cli.Compatibility;

/// <summary><c>flotilla worker</c>: a compatibility command that runs a node, which waits until a master adds it.</summary>
internal sealed class WorkerCommand : CliCommand
{
    /// <summary>A worker's HTTP port is its RPC port plus this number.</summary>
    internal const int HttpAboveRpc = 10_000;

    // Errors name the setting that changes an address. A worker has no flags for its addresses, only the argument PORT.
    private const string PortHint = "PORT (HTTP is 10000 above it)";

    private static readonly Flag<string> NodeName = new(
        "--node-id", "ID", "The node's name, unique in the cluster [default: wPORT]", Readers.NodeName);
    private static readonly Flag<string> DataDir = new("--data-dir", "DIR", "Data directory [default: data/worker_PORT]", Readers.SomeText);

    private readonly Argument<string> _port = new("PORT") { Description = "RPC port on this machine; the HTTP port is 10000 higher" };

    public WorkerCommand()
        : base(
            "worker",
            "Runs a node that waits until a master or `flotilla add-node` adds it to a cluster.",
            "flotilla worker 8001", "HTTP on localhost:18001, data in data/worker_8001")
    {
        Add(_port);
        Use(NodeName, DataDir, NodeCommand.HealAfter, NodeCommand.ExitWithInput);
        Use(NodeFlags.Tuning);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation)
    {
        var rpc = AddressOf(invocation.Argument(_port)!);
        return NodeCommand.SayAndRunAsync(invocation, NodeFlags.Tune(invocation, new NodeOptions
        {
            NodeId = new NodeId(invocation.TryGet(NodeName, out var name) ? name : $"w{rpc.Port}"),
            Http = HttpOf(rpc),
            Rpc = rpc,
            HttpFlag = PortHint,
            RpcFlag = PortHint,
            DataDir = invocation.TryGet(DataDir, out var directory) ? directory : Path.Combine("data", $"worker_{rpc.Port}"),
            InitialCluster = [],
            HealAfter = invocation.Get(NodeCommand.HealAfter),
        }));
    }

    /// <summary>Reads a port of this machine.</summary>
    internal static HostPort AddressOf(string text) =>
        int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var port) && port is > 0 and <= 65535 - HttpAboveRpc
            ? new HostPort("localhost", port)
            : throw new UsageException($"'{text}' is not a port from 1 to {65535 - HttpAboveRpc}");

    /// <summary>The HTTP address of a worker.</summary>
    internal static HostPort HttpOf(HostPort rpc) => rpc with { Port = rpc.Port + HttpAboveRpc };
}
