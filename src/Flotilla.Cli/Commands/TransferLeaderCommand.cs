using System.CommandLine;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla transfer-leader</c>.</summary>
internal sealed class TransferLeaderCommand : CliCommand
{
    private readonly Argument<string> _shard = new("SHARD") { Description = "The shard's number" };
    private readonly Argument<string?> _node = new("NODE")
    {
        Description = "The new leader [default: the replica with the newest log]",
        Arity = ArgumentArity.ZeroOrOne,
    };

    public TransferLeaderCommand()
        : base(
            "transfer-leader",
            "Makes another node the leader of a shard. "
                + "After 10 s the nodes may move it again, usually to the node that leads most shards.",
            "flotilla transfer-leader 1 n2", "n2 leads shard 1",
            "flotilla transfer-leader 1", "another node leads shard 1")
    {
        Add(_shard);
        Add(_node);
        Use(ChangeRun.Wait);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation)
    {
        var shard = ShardCommands.Number(invocation.Argument(_shard));
        var node = invocation.Argument(_node) is { } name ? NodeArgument.Read(name) : null;
        return ChangeRun.FollowAsync(
            invocation,
            (client, wait, cancel) => client.TransferLeadershipAsync(shard, node, wait, cancel),
            node is null ? $"shard {shard} has another leader" : $"{node} leads shard {shard}");
    }
}
