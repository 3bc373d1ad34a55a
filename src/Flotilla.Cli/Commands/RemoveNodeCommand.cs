using System.CommandLine;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla remove-node</c>.</summary>
internal sealed class RemoveNodeCommand : CliCommand
{
    private static readonly Toggle Revoke = new(
        "--revoke", "Also revoke all certificates issued for this name so far. The node needs a new certificate to rejoin");

    private static readonly Toggle DryRun = new("--dry-run", "Show what would happen to each shard, without changing anything");

    private readonly Argument<string> _node = new("ID") { Description = "The node's name" };

    public RemoveNodeCommand()
        : base(
            "remove-node",
            "Removes a node from its shards, and waits until the removal is complete. "
                + "Unless the node is down, its replicas are first moved to other nodes.",
            "flotilla remove-node n1", "removes n1 from every shard",
            "flotilla remove-node n1 --dry-run", "only shows whether each shard would keep its number of replicas",
            "flotilla remove-node n1 --shard 2", "removes n1 only from shard 2",
            "flotilla remove-node n1 --revoke", "also revokes its certificates, for a machine that was sold or stolen")
    {
        Add(_node);
        Use(ChangeRun.Shard, ChangeRun.Wait, Revoke, DryRun);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var node = NodeArgument.Read(invocation.Argument(_node));
        var shard = ChangeRun.ShardOf(invocation);
        var revokes = invocation.Get(Revoke);
        if (revokes && shard is not null)
        {
            throw new UsageException("--revoke is for a node that leaves every shard: leave out --shard");
        }

        if (invocation.Get(DryRun))
        {
            return await DryRunAsync(invocation, node, shard, revokes);
        }

        var doneMessage = shard is not null
            ? $"{node} is not a member of shard {shard}"
            : $"{node} is not a member of any shard{(revokes ? ", and its certificates are refused" : "")}";
        if (revokes)
        {
            return await ChangeRun.FollowAsync(invocation, new RevokingRemoval(invocation.Shell, node).RequestAsync, doneMessage);
        }

        var exit = await ChangeRun.FollowAsync(
            invocation, (client, wait, cancel) => client.RemoveNodeAsync(node, shard, wait, cancel), doneMessage);
        var hasLeftCluster = exit == ExitCode.Done && shard is null;
        if (hasLeftCluster && Readers.IsHttps(invocation.WrittenAnywhere(CommonFlags.Endpoint)))
        {
            await invocation.Shell.Err.WriteLineAsync(
                $"With --auth on and no unfinished upgrade, the certificate of {node} is now refused until you add the node again. "
                    + $"If others may get its key, revoke it for good: flotilla remove-node {node} --revoke");
        }

        return exit;
    }

    private static async Task<int> DryRunAsync(Invocation invocation, string node, int? shard, bool revokes)
    {
        var shell = invocation.Shell;
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var result = await client.PlanNodeRemovalAsync(node, shard, revokes, shell.Stop);
        if (result.Error is { Code: "unknown_route" })
        {
            await shell.Err.WriteLineAsync("failed: --dry-run needs a node of release 1.10.0 or later. Nothing was changed.");
            return ExitCode.Of(CallOutcome.Failed);
        }

        if (result.Document is not { Shards: not null } plan)
        {
            return CommonFlags.Explain(invocation, result.Outcome, result.Error);
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, plan);
            return ExitCode.Done;
        }

        var lines = plan.Shards.Select(static change => $"shard {change.Shard}: {change.Detail}")
            .DefaultIfEmpty($"{node} has no replica to remove")
            .Concat((plan.Warnings ?? []).Select(static warning => $"warning: {warning}"))
            .Append("This was a dry run: nothing was changed.");
        foreach (var line in lines)
        {
            await shell.Out.WriteLineAsync(Printable.Field(line));
        }

        return ExitCode.Done;
    }

    /// <summary>
    /// The removal of a node from all shards with <c>--revoke</c>. The request is repeated until the removal is done, but it revokes the
    /// node's certificates only once: meanwhile, the operator may already have issued a new one.
    /// </summary>
    private sealed class RevokingRemoval(Shell shell, string node)
    {
        private bool _hasRevoked;

        public async ValueTask<DocumentResult<ChangeDocument>> RequestAsync(FlotillaClient client, TimeSpan wait, CancellationToken cancel)
        {
            if (_hasRevoked)
            {
                // This request does not revoke again, but the final output must still report the revocation.
                var removed = await client.RemoveNodeAsync(node, shard: null, wait, cancel);
                return removed.Document is { } document ? removed with { Document = document with { Revoked = true } } : removed;
            }

            var result = await client.RemoveNodeAndRevokeAsync(node, wait, cancel);
            if (result.Document is { Done: true, Shards.Count: 0 })
            {
                await shell.Err.WriteLineAsync($"No node {node} is known. Check the name, unless it is a router.", CancellationToken.None);
            }
            else if (result.Document is { Revoked: true, Done: false })
            {
                _hasRevoked = true;
                await shell.Err.WriteLineAsync($"the certificates of {node} are refused from now on", CancellationToken.None);
            }

            return result;
        }
    }
}
