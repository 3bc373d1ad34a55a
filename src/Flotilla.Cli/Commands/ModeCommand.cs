using System.CommandLine;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Server;
using Flotilla.Server.Console;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla mode</c>.</summary>
internal sealed class ModeCommand : CliCommand
{
    private static readonly Toggle Force = new(
        "--force", "Switch away from async mode even if some replicas do not respond. Writes that only those replicas hold are lost");

    private static readonly Toggle DryRun = new(
        "--dry-run", "Show what the mode would reject and what it could lose, without changing anything");

    private readonly Argument<string?> _mode = new("MODE")
    {
        Description = "raft, sync, chain, quorum or async [default: show the modes]",
        Arity = ArgumentArity.ZeroOrOne,
    };

    public ModeCommand()
        : base(
            "mode",
            "Shows or switches the replication mode of each shard. Clients can keep reading and writing during a switch. "
                + "The mode decides which replicas must have a write on disk before it is acknowledged. Mode raft waits for a majority. "
                + "Modes sync and chain wait for every in-sync replica; in chain, each replica forwards the write to the next. "
                + "Mode quorum has no leader, and waits for a majority. Mode async waits for one replica.",
            "flotilla mode", "shows the mode and the in-sync replicas of every shard",
            "flotilla mode sync", "shows what would be rejected or could be lost, then switches all shards",
            "flotilla mode sync --dry-run", "shows the consequences without switching",
            "flotilla mode raft --shard 2", "switches only shard 2",
            "flotilla mode raft --force", "leaves async mode even though replicas are lost")
    {
        Add(_mode);
        Use(ChangeRun.Shard, ChangeRun.Wait, Force, DryRun);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shard = ChangeRun.ShardOf(invocation);
        if (invocation.Argument(_mode) is not { } mode)
        {
            return await ShowAsync(invocation, shard);
        }

        if (!ShardModes.TryParse(mode, out _))
        {
            throw new UsageException($"'{mode}' is not a mode: raft, sync, chain, quorum or async");
        }

        if (await PrintConsequencesAsync(invocation, mode, shard) is { } exit)
        {
            return exit;
        }

        return await ChangeRun.FollowAsync(
            invocation,
            (client, wait, cancel) => client.SetModeAsync(mode, shard, invocation.Get(Force), wait, cancel),
            $"{NodeArgument.Shards(shard)}: mode {mode}");
    }

    /// <summary>Prints how the mode would affect clients now. Returns an exit code if the command ends here.</summary>
    private static async Task<int?> PrintConsequencesAsync(Invocation invocation, string mode, int? shard)
    {
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var (shell, isDryRun) = (invocation.Shell, invocation.Get(DryRun));
        var result = await client.ConfigAsync(shell.Stop);
        if (result.Document is not { } config)
        {
            // Without --dry-run, try the switch anyway. If that fails too, it reports its own error.
            return isDryRun ? CommonFlags.Explain(invocation, result.Outcome, result.Error) : null;
        }

        if (isDryRun && shard is not null && config.Shards.All(existing => existing.Id != shard))
        {
            await shell.Err.WriteLineAsync($"flotilla mode: there is no shard {shard}");
            return ExitCode.NotFound;
        }

        var effects = ModeOutlook.Of(config, mode, shard, invocation.Get(Force));
        if (!isDryRun)
        {
            foreach (var effect in effects)
            {
                shell.Tell(Printable.Field(effect));
            }

            return null;
        }

        // A dry run also names the limits of a mode that the shards have already.
        effects = [.. effects.Union(ModeOutlook.LimitsOf(mode), StringComparer.Ordinal)];
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, effects);
            return ExitCode.Done;
        }

        foreach (var effect in effects.Count == 0 ? ["Nothing is refused or lost."] : effects)
        {
            await shell.Out.WriteLineAsync(Printable.Field(effect));
        }

        return ExitCode.Done;
    }

    private static async Task<int> ShowAsync(Invocation invocation, int? selectedShard)
    {
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var result = await client.ConfigAsync(invocation.Shell.Stop);
        if (result.Document is not { } config)
        {
            return CommonFlags.Explain(invocation, result.Outcome, result.Error);
        }

        ModeDocument[] modes =
        [
            .. config.Shards.Where(s => selectedShard is null || s.Id == selectedShard).Select(s => new ModeDocument(
                s.Id, s.Mode, s.Voters, s.InSync,
                s is { Mode: "chain", Leader: not null } ? ShardOverview.InSyncOf(s.Mode, s.Leader, s.InSync) : null,
                s.Open)),
        ];
        if (selectedShard is not null && modes.Length == 0)
        {
            await invocation.Shell.Err.WriteLineAsync($"flotilla mode: there is no shard {selectedShard}");
            return ExitCode.NotFound;
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(invocation.Shell.Out, modes);
            return ExitCode.Done;
        }

        foreach (var shown in modes)
        {
            var missing = shown.Voters.Except(shown.InSync, StringComparer.Ordinal).ToArray();
            var order = shown.Chain is { } chain ? $" {string.Join(" → ", chain)}" : "";
            var notOpen = shown.Open == false ? ", not open at this moment: it replicates as in raft" : "";
            var outOfSync = missing.Length > 0 ? $", out of sync: {string.Join(", ", missing)}" : "";
            await invocation.Shell.Out.WriteLineAsync(Printable.Field($"shard {shown.Shard}: {shown.Mode}{order}{notOpen}{outOfSync}"));
        }

        foreach (var effect in modes.SelectMany(shown => ModeOutlook.Of(config, shown.Mode, shown.Shard)))
        {
            invocation.Shell.Tell(Printable.Field(effect));
        }

        return ExitCode.Done;
    }
}

/// <summary>
/// How a shard replicates. <c>Chain</c> is the order of the replicas in mode chain, while there is a leader. <c>Open</c> is set only in
/// the leaderless modes quorum and async: true if any replica serves requests now, and false while the shard still replicates as in raft.
/// </summary>
internal sealed record ModeDocument(
    int Shard, string Mode, IReadOnlyList<string> Voters, IReadOnlyList<string> InSync, IReadOnlyList<string>? Chain, bool? Open);
