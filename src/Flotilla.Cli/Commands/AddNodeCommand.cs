using System.CommandLine;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla add-node</c>.</summary>
internal sealed class AddNodeCommand : CliCommand
{
    private readonly Argument<string> _node = new("ID")
    {
        Description = "The name of the node. The node must already be running with --join",
    };
    private readonly Argument<string> _address = new("HOST:RPC") { Description = "The RPC address of the node" };

    public AddNodeCommand()
        : base(
            "add-node",
            "Adds a node to the cluster. If all nodes have zones, the cluster rebalances replicas onto the new node. "
                + "Otherwise, the command copies every shard to the node and waits until the node is a voter.",
            "flotilla add-node n4 127.0.0.1:50054", "without zones, every shard gets one more replica",
            "flotilla add-node n4 127.0.0.1:50054 --shard 2", "shard 2 gets one more replica")
    {
        Add(_node);
        Add(_address);
        Use(ChangeRun.Shard, ChangeRun.Wait);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation)
    {
        var node = NodeArgument.Read(invocation.Argument(_node));
        if (!HostPort.TryParse(invocation.Argument(_address), out var address, out var problem))
        {
            throw new UsageException($"HOST:RPC: {problem}");
        }

        var shard = ChangeRun.ShardOf(invocation);
        return ChangeRun.FollowAsync(
            invocation,
            (client, wait, cancel) => client.AddNodeAsync(node, address, shard, wait, cancel),
            change => change.Admitted == true
                ? $"{node} gets its share of the replicas from now on"
                : $"{node} votes in {NodeArgument.Shards(shard)}");
    }
}
