using Flotilla.Cli.Flags;
using Flotilla.Client;
using Flotilla.Server;
using Flotilla.Server.Status;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla recover</c>.</summary>
internal sealed class RecoverCommand : CliCommand
{
    private static readonly TimeSpan WaitTimeout = TimeSpan.FromSeconds(5);

    private static readonly Flag<int> Shard = new("--shard", "N", "The shard that has lost its majority", Readers.Number(1, 1_000_000));
    private static readonly Toggle AllShards = new("--all-shards", "Recover every shard that has no leader");
    private static readonly Toggle Yes = new("--yes", "Do not ask for confirmation");

    public RecoverCommand()
        : base(
            "recover",
            "Recovers a shard that has permanently lost its majority (quorum). "
                + "The surviving replica with the newest log becomes the only member. "
                + "The command shows what may be lost, and asks for confirmation first.",
            "flotilla recover --shard 2", "shows what would be lost, and asks for confirmation",
            "flotilla recover --all-shards --yes", "recovers every shard that has no leader, without asking")
    {
        Use(Shard, AllShards, Yes);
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

        using var client = new FlotillaClient(
            CommonFlags.ClientOptions(invocation) with
            {
                ReadAttemptTimeout = TimeSpan.FromSeconds(10),
                Timeout = TimeSpan.FromSeconds(12),
            });
        int[] shards = [givenShard];
        if (invocation.Get(AllShards))
        {
            var config = await client.ConfigAsync(shell.Stop);
            if (config.Document is null)
            {
                return CommonFlags.Explain(invocation, config.Outcome, config.Error);
            }

            // A surviving node that led a shard is still named as its leader, so also select the shards that lack a majority.
            var deadNodes = config.Document.Nodes
                .Where(static node => !node.Alive)
                .Select(static node => node.Id)
                .ToHashSet(StringComparer.Ordinal);
            shards = [.. config.Document.Shards
                .Where(shard => shard.Leader is null || !ClusterProblems.HasMajority(shard, deadNodes)).Select(static shard => shard.Id)];
            if (shards.Length == 0)
            {
                await shell.Err.WriteLineAsync("Every shard has a leader: nothing to recover.");
                return ExitCode.Done;
            }
        }

        // Check all shards before changing any. A shard that can't be recovered does not stop the others.
        (int Shard, string? Plan)[] withoutPlans = [.. shards.Select(static shard => (shard, (string?)null))];
        var (recoverable, checkExit) = await RequestForEachAsync(invocation, client, withoutPlans, confirm: false);
        if (recoverable.Count == 0)
        {
            return checkExit;
        }

        if (!invocation.Get(Yes) && !await Consent.AskAsync(shell, "Are those nodes lost for good? ", "Nothing was changed."))
        {
            return ExitCode.Failed;
        }

        var (recovered, recoveryExit) = await RequestForEachAsync(invocation, client, recoverable, confirm: true);
        var exit = recoveryExit != ExitCode.Done ? recoveryExit : checkExit;

        // The exit code for "unavailable" promises that nothing was changed.
        return exit == ExitCode.Unavailable && recovered.Count > 0 ? ExitCode.Failed : exit;
    }

    /// <summary>
    /// Asks what the recovery of each shard would do, or with <paramref name="confirm"/> carries it out. A "plan" is the server's token
    /// for the recovery that it has described; sending it back confirms exactly that recovery. Returns the shards that succeeded, each with
    /// its plan if the server has sent one, and the exit code for the failures.
    /// </summary>
    private static async Task<(List<(int Shard, string? Plan)> Succeeded, int Exit)> RequestForEachAsync(
        Invocation invocation, FlotillaClient client, IReadOnlyList<(int Shard, string? Plan)> shards, bool confirm)
    {
        var succeeded = new List<(int Shard, string? Plan)>();
        var exit = ExitCode.Done;
        foreach (var (shard, plan) in shards)
        {
            var result = plan is null
                ? await client.RecoverAsync(shard, confirm, WaitTimeout, invocation.Shell.Stop)
                : await client.ConfirmRecoveryAsync(shard, plan, WaitTimeout, invocation.Shell.Stop);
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
            foreach (var progress in change.Shards)
            {
                var line = Printable.Field($"shard {progress.Shard}: {progress.Detail}.");
                await (confirm ? invocation.Shell.Out : invocation.Shell.Err).WriteLineAsync(line);
            }
        }

        return (succeeded, exit);
    }
}
