using System.CommandLine;
using System.Globalization;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Topology;

namespace Flotilla.Cli.Commands;

/// <summary>
/// <c>flotilla ring</c>. The "ring" is the consistent hashing that assigns the slots of the key space to shards. It has versions, and an
/// upgrade moves each slot to the shard that the newest version chooses.
/// </summary>
internal sealed class RingCommand : CliCommand
{
    private static readonly Toggle Yes = new("--yes", "Do not ask for confirmation");
    private static readonly Toggle Pause = new(
        "--pause", "Pause the upgrade, so that no more slot moves start");

    private readonly Argument<string?> _step = new("upgrade")
    {
        Description = "Upgrade to the newest version of the ring, or resume a paused upgrade",
        Arity = ArgumentArity.ZeroOrOne,
    };

    public RingCommand()
        : base(
            "ring",
            "Shows how the slots are distributed over the shards, or upgrades the hash ring of an older cluster. "
                + "An upgrade first shows how much data will move and whether it fits on the nodes, and asks for confirmation.",
            "flotilla ring", "shows the slots of each shard, and any moves in progress",
            "flotilla ring upgrade", "shows what will move, and asks for confirmation",
            "flotilla ring upgrade --pause", "pauses the moves until the next `flotilla ring upgrade`")
    {
        Add(_step);
        Use(Yes, Pause, ChangeRun.Wait);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var step = invocation.Argument(_step);
        if (step is not (null or "upgrade"))
        {
            throw new UsageException($"there is no ring command '{step}': use 'upgrade', or nothing to show the ring");
        }

        if (step is null && (invocation.Get(Pause) || invocation.Get(Yes)))
        {
            throw new UsageException("--pause and --yes apply only to: flotilla ring upgrade");
        }

        if (invocation.Get(Pause))
        {
            return await ChangeRun.FollowAsync(
                invocation,
                static (client, wait, cancel) => client.SetRingAsync(null, true, wait, cancel),
                "moves are paused; to resume: flotilla ring upgrade");
        }

        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var result = await client.StatusAsync(invocation.Shell.Stop);
        if (result.Document is not { Nodes: not null, Shards: not null } status)
        {
            return CommonFlags.Explain(invocation, result.Outcome, result.Error);
        }

        if (step is null)
        {
            Show(invocation, status);
            return ExitCode.Done;
        }

        var outlook = await RingOutlook.CollectAsync(client, status, invocation.Shell.Stop);
        return await ConfirmUpgradeAsync(invocation, outlook) ? await UpgradeAsync(invocation) : ExitCode.Failed;
    }

    private static Task<int> UpgradeAsync(Invocation invocation)
    {
        // End a pause only with the first request that succeeds: another operator may pause the moves while this command waits.
        var hasEndedPause = false;
        return ChangeRun.FollowAsync(
            invocation,
            async (client, wait, cancel) =>
            {
                bool? paused = hasEndedPause ? null : false; // Null leaves the setting as it is.
                var answer = await client.SetRingAsync(Ring.Newest, paused, wait, cancel);
                if (answer.Document is not null)
                {
                    hasEndedPause = true;
                }

                return answer;
            },
            $"every slot is where version {Text(Ring.Newest)} of the ring places it");
    }

    private static void Show(Invocation invocation, StatusDocument status)
    {
        var shell = invocation.Shell;
        if (CommonFlags.Json(invocation))
        {
            var shards = status.Shards.Select(static shard => new RingDocument(
                shard.Id, shard.State, shard.Ring ?? Ring.First, shard.Slots, shard.Ranges.Count, SlotsMovingOut(shard),
                shard.Paused == true));
            Json.WriteLine(shell.Out, shards.ToArray());
            return;
        }

        var grid = new Grid("ring", "shard", "state", "ring", "slots", "share", "ranges", "moving out");
        foreach (var shard in status.Shards)
        {
            var share = string.Create(CultureInfo.InvariantCulture, $"{100.0 * shard.Slots / Slot.Count:0.0} %");
            grid.Add(
                Text(shard.Id), shard.State, Text(shard.Ring ?? Ring.First), Text(shard.Slots), share,
                Text(shard.Ranges.Count), Text(SlotsMovingOut(shard)));
        }

        grid.Write(shell);
        if (status.Shards.Any(static shard => shard.Paused == true))
        {
            shell.Err.WriteLine("moves are paused; to resume: flotilla ring upgrade");
        }
        else if (status.Shards.Any(static shard => (shard.Ring ?? Ring.First) < Ring.Newest))
        {
            shell.Err.WriteLine(
                $"version {Text(Ring.Newest)} of the ring gives shards more equal shares in fewer ranges: flotilla ring upgrade");
        }
    }

    /// <summary>Shows what will move, and asks for confirmation unless nothing moves or <c>--yes</c> is given.</summary>
    private static async Task<bool> ConfirmUpgradeAsync(Invocation invocation, RingOutlook outlook)
    {
        var shell = invocation.Shell;
        if (outlook.Moving == 0)
        {
            return true;
        }

        shell.Err.WriteLine("shard\tslots then\tslots in\tslots out\trecords in\trecords out\tbytes in\tbytes out");
        foreach (var (shard, slots, incoming, outgoing) in outlook.Shards)
        {
            shell.Err.WriteLine(string.Create(
                CultureInfo.InvariantCulture,
                $"{shard}\t{slots}\t{incoming.Slots}\t{outgoing.Slots}\t{incoming.Records}\t{outgoing.Records}\t"
                    + $"{incoming.Bytes}\t{outgoing.Bytes}"));
        }

        shell.Err.WriteLine("node\tbytes needed\tbytes free\tfits");
        foreach (var node in outlook.Nodes)
        {
            shell.Err.WriteLine(string.Create(
                CultureInfo.InvariantCulture,
                $"{node.Node}\t{node.Needs}\t{(node.Free is { } free ? free : "-")}\t{node.Fits}"));
        }

        if (invocation.Get(Yes))
        {
            return true;
        }

        var question = $"{Text(outlook.Moving)} of {Text(Slot.Count)} slots move while clients read and write. ";
        return await Consent.AskAsync(shell, question, "Nothing was changed.");
    }

    private static int SlotsMovingOut(ShardDocument shard) =>
        shard.Moves?.Where(static move => move.Direction is "out").Sum(static move => move.Slots) ?? 0;

    private static string Text(int number) => number.ToString(CultureInfo.InvariantCulture);
}

/// <summary>
/// A shard on the ring: the ring version, the number of slots and of slot ranges, and the number of slots that are moving away.
/// </summary>
internal sealed record RingDocument(
    int Shard, string State, int Ring, int Slots, int Ranges, int MovingOut, bool Paused);
