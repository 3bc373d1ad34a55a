using Flotilla.Cli.Flags;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Server;
using Flotilla.Server.Status;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla recover</c>.</summary>
internal sealed class RecoverCommand : CliCommand
{
    private static readonly TimeSpan WaitTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);

    private static readonly Flag<int> Shard = new("--shard", "N", "The shard that has lost its majority", Readers.Number(1, 1_000_000));
    private static readonly Toggle AllShards =
        new("--all-shards", "Recover every shard that has no leader, and all slots without an owner");
    private static readonly Toggle Discard =
        new("--discard", "If no replica of the shard is left, give up its records, and let the other shards take its slots")
        { IsOnlyTyped = true };
    private static readonly Toggle Yes = new("--yes", "Do not ask for confirmation");

    public RecoverCommand()
        : base(
            "recover",
            "Recovers a shard that has permanently lost its majority (quorum). "
                + "The surviving replica with the newest log becomes the only member, and each slot continues with its newest copy. "
                + "The command shows which slots lose what, and asks for confirmation first.",
            "flotilla recover --shard 2", "shows what would be lost, and asks for confirmation",
            "flotilla recover --all-shards --yes", "recovers every shard that has no leader, without asking")
    {
        Use(Shard, AllShards, Discard, Yes, ChangeRun.Wait);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        var hasShard = invocation.TryGet(Shard, out var givenShard);
        if (hasShard == invocation.Get(AllShards))
        {
            throw new UsageException("give either --shard N or --all-shards");
        }

        if (invocation.Get(Discard) && !hasShard)
        {
            throw new UsageException("--discard gives up all records of a shard, so name that shard with --shard N");
        }

        using var client = new FlotillaClient(
            CommonFlags.ClientOptions(invocation) with
            {
                ReadAttemptTimeout = TimeSpan.FromSeconds(10),
                Timeout = TimeSpan.FromSeconds(12),
            });
        int[] shards = [givenShard];
        if (!hasShard)
        {
            var config = await client.ConfigAsync(shell.Stop);
            if (config.Document is null)
            {
                return CommonFlags.Explain(invocation, config.Outcome, config.Error);
            }

            shards = await ShardsToRecoverAsync(client, config.Document, shell.Stop);
            if (shards.Length == 0)
            {
                await shell.Err.WriteLineAsync("Every shard has a leader: nothing to recover.");
                return ExitCode.Done;
            }
        }

        // Check all shards before changing any. A shard that can't be recovered does not stop the others.
        (int Shard, string? Plan)[] withoutPlans = [.. shards.Select(static shard => (shard, (string?)null))];
        var (recoverable, _, checkExit) = await RequestForEachAsync(invocation, client, withoutPlans, confirm: false);
        if (recoverable.Count == 0)
        {
            return checkExit;
        }

        if (!invocation.Get(Yes) && !await Consent.AskAsync(shell, "Are those nodes lost for good? ", "Nothing was changed."))
        {
            return ExitCode.Failed;
        }

        var (recovered, isDone, recoveryExit) = await RequestForEachAsync(invocation, client, recoverable, confirm: true);
        if (!isDone && !await WaitForRepairAsync(invocation, client, [.. recovered.Select(static one => one.Shard)]))
        {
            await shell.Err.WriteLineAsync(
                $"not done after {Readers.Show(invocation.Get(ChangeRun.Wait))}: "
                + "the recovery continues by itself, and flotilla status says what it waits for");
            return ExitCode.Unavailable;
        }

        var exit = recoveryExit != ExitCode.Done ? recoveryExit : checkExit;

        // The exit code for "unavailable" promises that nothing was changed.
        return exit == ExitCode.Unavailable && recovered.Count > 0 ? ExitCode.Failed : exit;
    }

    private static async Task<int[]> ShardsToRecoverAsync(FlotillaClient client, ConfigDocument config, CancellationToken stop)
    {
        // A surviving node that led a shard is still named as its leader, so also select the shards that lack a majority.
        var deadNodes = config.Nodes.Where(static node => !node.Alive).Select(static node => node.Id).ToHashSet(StringComparer.Ordinal);
        var leaderless = config.Shards.Where(shard => shard.Leader is null || !ClusterProblems.HasMajority(shard, deadNodes)).ToList();
        if (leaderless.Count > 0 || config.Shards is not [var first, ..])
        {
            return [.. leaderless.Select(static shard => shard.Id)];
        }

        return await NeedsRepairAsync(client, first.Id, stop) ? [first.Id] : [];
    }

    // The recovery of a shard that has a leader repairs the slots of the whole cluster. Its dry run is refused if they need no repair.
    private static async Task<bool> NeedsRepairAsync(FlotillaClient client, int shard, CancellationToken stop) =>
        (await client.RecoverAsync(shard, confirm: false, WaitTimeout, stop)).Error?.Code != "bad_request";

    // Returns false if the time is up. It sends only dry runs, because a second confirmation could recover a shard again.
    private static async Task<bool> WaitForRepairAsync(Invocation invocation, FlotillaClient client, int[] recovered)
    {
        var shell = invocation.Shell;
        var started = shell.Time.GetTimestamp();
        while (shell.Time.GetElapsedTime(started) < invocation.Get(ChangeRun.Wait))
        {
            var shards = (await client.ConfigAsync(shell.Stop)).Document?.Shards ?? [];
            var allLead = shards.All(shard => shard.Leader is not null || !recovered.Contains(shard.Id));
            var withLeader = shards.FirstOrDefault(static shard => shard.Leader is not null);
            if (allLead && withLeader is not null && !await NeedsRepairAsync(client, withLeader.Id, shell.Stop))
            {
                await shell.Out.WriteLineAsync("The slots are repaired.");
                return true;
            }

            await Task.Delay(PollInterval, shell.Time, shell.Stop);
        }

        return false;
    }

    /// <summary>
    /// Asks what the recovery of each shard would do, or with <paramref name="confirm"/> carries it out. A "plan" is the server's token
    /// for the recovery that it has described; sending it back confirms exactly that recovery. Returns the shards that succeeded, each with
    /// its plan if the server has sent one, whether all of them are done, and the exit code for the failures.
    /// </summary>
    private static async Task<(List<(int Shard, string? Plan)> Succeeded, bool IsDone, int Exit)> RequestForEachAsync(
        Invocation invocation, FlotillaClient client, IReadOnlyList<(int Shard, string? Plan)> shards, bool confirm)
    {
        var shell = invocation.Shell;
        var succeeded = new List<(int Shard, string? Plan)>();
        var exit = ExitCode.Done;
        var isDone = true;

        // Each response describes the slots of the whole cluster, so only the last one is shown.
        IReadOnlyList<string> aboutSlots = [];
        foreach (var (shard, plan) in shards)
        {
            var result = await RequestAsync(shard, plan);
            if (result.Document is not { } change)
            {
                var failure = CommonFlags.Explain(invocation, result.Outcome, result.Error, "flotilla status shows the shard's members");

                // An unknown outcome is the most important one to report, so a later failure does not replace it.
                if (exit != ExitCode.Unknown)
                {
                    exit = failure;
                }

                continue;
            }

            succeeded.Add((shard, change.Shards is [var shown] ? shown.Plan : null));
            isDone &= change.Done;
            aboutSlots = change.Warnings ?? [];
            foreach (var progress in change.Shards)
            {
                await (confirm ? shell.Out : shell.Err).WriteLineAsync(Printable.Field($"shard {progress.Shard}: {progress.Detail}."));
            }
        }

        foreach (var sentence in aboutSlots)
        {
            await shell.Err.WriteLineAsync(Printable.Field(sentence));
        }

        return (succeeded, isDone, exit);

        ValueTask<DocumentResult<ChangeDocument>> RequestAsync(int shard, string? plan)
        {
            var isRepairOfSlots = confirm && plan is null;
            if (invocation.Get(Discard) && !isRepairOfSlots)
            {
                return client.DiscardShardAsync(shard, plan, WaitTimeout, shell.Stop);
            }

            return plan is null
                ? client.RecoverAsync(shard, confirm, WaitTimeout, shell.Stop)
                : client.ConfirmRecoveryAsync(shard, plan, WaitTimeout, shell.Stop);
        }
    }
}
