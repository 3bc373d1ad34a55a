using System.CommandLine;
using Flotilla.Client;
using Flotilla.Contracts.Http;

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
            "Transfers the leadership of a shard to another node. "
                + "After 10 s, the cluster may move the leadership again, usually to the node that leads the most shards.",
            "flotilla transfer-leader 1 n2", "makes n2 the leader of shard 1",
            "flotilla transfer-leader 1", "makes any other replica the leader of shard 1")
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
        if (node is null)
        {
            return ChangeRun.FollowAsync(invocation, new TransferToAny(shard).RequestAsync, $"shard {shard} has another leader");
        }

        return ChangeRun.FollowAsync(
            invocation,
            (client, wait, cancel) => client.TransferLeadershipAsync(shard, node, wait, cancel),
            $"{node} leads shard {shard}");
    }

    /// <summary>
    /// A leadership transfer without a target node. The request is repeated only while the original leader still leads, because a new
    /// leader that received it would transfer the leadership again.
    /// </summary>
    private sealed class TransferToAny(int shard)
    {
        private string? _firstLeader;

        public async ValueTask<DocumentResult<ChangeDocument>> RequestAsync(FlotillaClient client, TimeSpan wait, CancellationToken cancel)
        {
            var config = await client.ConfigAsync(cancel);
            if (config.Document is null)
            {
                return new(config.Outcome, null, config.Error);
            }

            var shardInfo = config.Document.Shards.FirstOrDefault(candidate => candidate.Id == shard);
            var leader = shardInfo?.Leader;
            _firstLeader ??= leader;

            // The request is also sent for an unknown shard, so that the server reports the error.
            var firstLeaderStillLeads = leader is not null && leader == _firstLeader;
            if (shardInfo is null || firstLeaderStillLeads)
            {
                return await client.TransferLeadershipAsync(shard, node: null, wait, cancel);
            }

            if (leader is not null)
            {
                return Progress(isDone: true, $"{leader} leads");
            }

            await Task.Delay(wait, client.Options.TimeProvider, cancel);
            return Progress(isDone: false, "it is electing a leader");
        }

        private DocumentResult<ChangeDocument> Progress(bool isDone, string detail) =>
            new(CallOutcome.Ok, new ChangeDocument(null, isDone, [new(shard, isDone, detail)]), null);
    }
}
