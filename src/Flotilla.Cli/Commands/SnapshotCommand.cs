using System.CommandLine;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla snapshot</c>.</summary>
internal sealed class SnapshotCommand : CliCommand
{
    private readonly Argument<string?> _shard = new("SHARD")
    {
        Description = "The shard's number [default: every shard]",
        Arity = ArgumentArity.ZeroOrOne,
    };

    public SnapshotCommand()
        : base(
            "snapshot",
            "Makes shard leaders save their state, so that old log entries can be deleted. Leaders also do this automatically.",
            "flotilla snapshot", "every shard",
            "flotilla snapshot 2", "only shard 2")
    {
        Add(_shard);
        Use(ChangeRun.Wait);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation)
    {
        int? shard = invocation.Argument(_shard) is { } text ? ShardCommands.Number(text) : null;
        return ChangeRun.FollowAsync(
            invocation,
            (client, wait, cancel) => client.SnapshotAsync(shard, wait, cancel),
            $"{NodeArgument.Shards(shard)}: snapshots taken");
    }
}
