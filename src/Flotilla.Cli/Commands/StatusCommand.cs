using System.Globalization;
using Flotilla.Cli.Output;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla status</c>.</summary>
internal sealed class StatusCommand : CliCommand
{
    /// <summary>The columns of the shard table that a narrow terminal may hide.</summary>
    private static readonly string[] Dispensable = ["commit", "term", "slots", "state"];

    public StatusCommand()
        : base(
            "status",
            "Shows nodes and shards: leaders, modes, records, replicas that are down or behind, and warnings.",
            "flotilla status", "prints tables of nodes and shards",
            "flotilla status --output json", "prints everything as one JSON document") =>
        Use(CommonFlags.Client);

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        var json = CommonFlags.Json(invocation);
        using var client = new FlotillaClient(CommonFlags.WithAttemptTimeout(CommonFlags.ClientOptions(invocation)));
        var result = await ClusterOverview.CollectAsync(client, shell.Stop, waitsForSlowNodes: true);
        if (result.Document is not { } overview)
        {
            return CommonFlags.Explain(invocation, result.Outcome, result.Error);
        }

        if (overview.Shards.Count == 0)
        {
            // A router or node that has just started and has not heard from the cluster yet.
            await shell.Err.WriteLineAsync(
                $"unavailable: {(overview.Router ? "router" : "node")} {overview.Asked} has not learned yet which shards there are; "
                    + "try again in a moment, or ask another with --endpoint");
            return ExitCode.Unavailable;
        }

        if (json)
        {
            Json.WriteLine(shell.Out, overview);
            return ExitCode.Done;
        }

        var hasMoves = overview.Shards.Any(static shard => shard.Moves.Count > 0);
        WriteTables(shell, overview, hasMoves ? await TryReadTimeAsync(client.Options, shell.Stop) : null);
        WriteProblems(invocation, overview.Problems);
        return ExitCode.Done;
    }

    /// <summary>The cluster's time, from which the durations of slot moves count; null if the cluster does not tell it promptly.</summary>
    private static async Task<long?> TryReadTimeAsync(FlotillaClientOptions options, CancellationToken stop)
    {
        await using var time = new ClusterTime(options with { Timeout = TimeSpan.FromSeconds(1) }, warn: static _ => { });
        return (await time.StartAsync(stop)).Document?.TimeMs;
    }

    /// <summary>Writes the tables of nodes and shards, and each other table that has something to show.</summary>
    private static void WriteTables(Shell shell, ClusterOverview overview, long? nowMs)
    {
        Nodes(overview).Write(shell);
        shell.Out.WriteLine();
        Shards(overview).Write(shell);
        if (overview.Placement is { } placement)
        {
            shell.Out.WriteLine();
            Placement(placement).Write(shell);
        }

        if (overview.Shards.Any(static s => s.Databases is not null))
        {
            shell.Out.WriteLine();
            Databases(overview).Write(shell);
        }

        if (overview.Quotas is [_, ..] quotas)
        {
            shell.Out.WriteLine();
            QuotaGrid.Of(quotas).Write(shell);
        }

        if (overview.Shards.Any(static s => s.Transactions is not null))
        {
            shell.Out.WriteLine();
            Transactions(overview).Write(shell);
        }

        if (overview.Shards.Any(static s => s.Moves.Count > 0))
        {
            shell.Out.WriteLine();
            Moves(overview, nowMs).Write(shell);
        }

        if (overview.Shards.Any(static s => s.Transfers is not null))
        {
            shell.Out.WriteLine();
            Transfers(overview).Write(shell);
        }

        if (overview.LastBackup is ({ } atMs, { } ageMs, { } bytes))
        {
            var backup = new Grid("backups", "last backup", "hours ago", "bytes");
            backup.Add($"{DateTimeOffset.FromUnixTimeMilliseconds(atMs):u}", Text(ageMs / TimeSpan.MillisecondsPerHour), Text(bytes));
            shell.Out.WriteLine();
            backup.Write(shell);
        }
        else if (overview.LastBackup is not null && shell.OutIsTerminal)
        {
            shell.Out.WriteLine("No backup is recorded.");
        }
    }

    /// <summary>Writes each problem to standard error, with the command that fixes it if there is one.</summary>
    private static void WriteProblems(Invocation invocation, IReadOnlyList<StatusProblem> problems)
    {
        var shell = invocation.Shell;
        foreach (var problem in problems)
        {
            var command = problem.Command is { } line ? CommonFlags.Reaching(invocation, line) : null;
            if (!shell.ErrIsTerminal)
            {
                shell.Err.WriteLine((problem with { Command = command }).ToString());
                continue;
            }

            // On a terminal the command gets its own line, so that it is easy to copy.
            var commands = problem.Check is { } check ? $"\n  Look first:\n    {check}\n  Last resort:\n    {command}" : $"\n    {command}";
            shell.Err.WriteLine(Prose.Wrap(problem.Text, shell.Width, indent: 2) + (command is null ? "" : commands));
        }
    }

    /// <summary>The nodes as rows.</summary>
    internal static Grid Nodes(ClusterOverview overview)
    {
        string[] columns = ["node", "http", "rpc", "alive", "leads", "replicas", "keys", "memory", "release", "on disk", "hits"];
        var hasZones = overview.Nodes.Any(static node => node.Zone is not null);
        var grid = new Grid(
            $"cluster {overview.ClusterId}, asked {(overview.Router ? "router" : "node")} {overview.Asked}, "
                + $"format level {overview.FormatLevel}",
            hasZones ? [.. columns, "zone"] : columns)
        {
            Spare = ["release", "rpc", "hits", "on disk"],
            Caption = "memory: working memory in use, as a share of its limit; hits: reads that needed no disk",
        };
        foreach (var node in overview.Nodes)
        {
            var alive = (node.Alive, node.Answers) switch
            {
                (true, true) => "yes",
                (true, false) => "no answer",
                (false, true) => "partitioned",
                _ => "no",
            };
            var storage = node.Memory?.Storage;
            string[] cells =
            [
                node.Id, node.Http ?? "-", node.Rpc ?? "-", alive, Text(node.Leads),
                node.Answers ? Text(node.Replicas) : "-",
                node.Answers ? About(node.Keys, node.Approximate) : "-",
                node.Memory is { Budget: > 0 } memory ? $"{memory.Used * 100 / memory.Budget}%" : "-",
                node.Release ?? "-",
                storage is null ? "-" : $"{MebibytesRoundedUp(storage.OnDisk)} MiB",
                storage is null ? "-" : HitRate(storage),
            ];
            grid.Add(hasZones ? [.. cells, node.Zone ?? "-"] : cells);
        }

        return grid;
    }

    /// <summary>The shards as rows.</summary>
    /// <param name="overview">What they report.</param>
    /// <param name="entriesPerSecond">Committed entries a second by shard, for a last column; null for none.</param>
    internal static Grid Shards(ClusterOverview overview, IReadOnlyDictionary<int, double>? entriesPerSecond = null)
    {
        string[] columns = ["shard", "state", "mode", "leader", "term", "voters", "in sync", "slots", "keys", "commit", "lag"];
        var grid = new Grid("shards", entriesPerSecond is null ? columns : [.. columns, "entries/s"])
        {
            Spare = overview.Shards.All(static s => s.InSync is null) ? ["in sync", .. Dispensable] : Dispensable,
        };
        foreach (var shard in overview.Shards)
        {
            var hasAnswered = shard.Replicas.Count > 0;
            string[] cells =
            [
                Text(shard.Id), shard.State, shard.ModeText(), shard.Leader ?? "-", Text((long)shard.Term), shard.MembersText(),
                shard.InSyncText(),
                Text(shard.Slots), hasAnswered ? About(shard.Keys, shard.Approximate) : "-",
                hasAnswered ? Text((long)shard.CommitIndex) : "-", shard.LagText(),
            ];
            grid.Add(entriesPerSecond is null ? cells : [.. cells, Text((long)entriesPerSecond.GetValueOrDefault(shard.Id))]);
        }

        return grid;
    }

    /// <summary>
    /// The moves of slots as rows. Each move appears once, as its source reports it, or as its target does if the source says nothing.
    /// </summary>
    internal static Grid Moves(ClusterOverview overview, long? nowMs)
    {
        var grid = new Grid("slot moves", "from", "to", "stage", "slots", "records", "sent", "for");
        var reports = overview.Shards.SelectMany(static shard => shard.Moves.Select(move => WithSourceAndTarget(shard.Id, move))).ToList();
        var reportedBySource = reports.Where(static r => IsOutgoing(r.Move)).Select(static r => (r.From, r.To)).ToHashSet();
        var rows = reports.Where(r => IsOutgoing(r.Move) || !reportedBySource.Contains((r.From, r.To)));
        foreach (var (from, to, move) in rows.OrderBy(static r => (r.From, r.To)))
        {
            grid.Add(
                Text(from), Text(to), move.Stage, Text(move.Slots),
                move.RecordsTotal is { } all ? $"{Text(move.Records)} of ~{Text(all)}" : Text(move.Records),
                move.Bytes is { } bytes ? Size(bytes) : "-",
                Age(nowMs - move.BeganMs));
        }

        return grid;
    }

    // Obstacles and a pause are not shown here, because the list of problems has them.
    private static Grid Placement(PlacementDocument placement)
    {
        var grid = new Grid("replica placement", "placement");
        grid.Add(FaultTolerance.Describe(placement));
        foreach (var step in placement.Next.DefaultIfEmpty("Nothing is being copied."))
        {
            grid.Add(step);
        }

        return grid;
    }

    private static Grid Transfers(ClusterOverview overview)
    {
        var grid = new Grid("data transfers", "shard", "to", "done", "rate", "time left");
        foreach (var shard in overview.Shards)
        {
            foreach (var transfer in shard.Transfers ?? [])
            {
                grid.Add(Text(shard.Id), transfer.To, transfer.DoneText, transfer.RateText, transfer.LeftText);
            }
        }

        return grid;
    }

    private static Grid Databases(ClusterOverview overview)
    {
        var grid = new Grid("Redis databases", "database", "shard", "keys", "size");
        var rows = overview.Shards.SelectMany(static shard => (shard.Databases ?? []).Select(one => (shard.Id, Database: one)));
        foreach (var (shard, database) in rows.OrderByDescending(static row => row.Database.Bytes))
        {
            grid.Add(database.Name, Text(shard), Text(database.Keys), Size(database.Bytes));
        }

        return grid;
    }

    private static Grid Transactions(ClusterOverview overview)
    {
        var grid = new Grid("transactions of several shards", "shard", "committed", "conflicts", "open", "oldest", "waits for");
        foreach (var shard in overview.Shards)
        {
            if (shard.Transactions is var (committed, conflicts, open, oldestMs, waitsFor))
            {
                grid.Add(
                    Text(shard.Id), Text(committed), Text(conflicts), Text(open),
                    oldestMs is null ? "-" : string.Create(CultureInfo.InvariantCulture, $"{oldestMs / 1000.0:0.0}s"),
                    waitsFor is null ? "-" : $"shard {waitsFor}");
            }
        }

        return grid;
    }

    private static string Size(long bytes) => string.Create(CultureInfo.InvariantCulture, $"{bytes / 1048576.0:0.0} MiB");

    private static long MebibytesRoundedUp(long bytes) => (bytes + (1 << 20) - 1) >> 20;

    private static string HitRate(StorageDocument storage)
    {
        var reads = storage.Hits + storage.Misses;
        return reads > 0 ? $"{storage.Hits * 100 / reads}%" : "-";
    }

    // A shard's report of a move names only the other shard, and the direction.
    private static (int From, int To, MoveDocument Move) WithSourceAndTarget(int reportingShard, MoveDocument move) =>
        IsOutgoing(move) ? (reportingShard, move.Shard, move) : (move.Shard, reportingShard, move);

    private static bool IsOutgoing(MoveDocument move) => string.Equals(move.Direction, "out", StringComparison.Ordinal);

    // Clocks of machines differ, so the age may come out negative.
    private static string Age(long? ageMs) =>
        ageMs is { } ms ? string.Create(CultureInfo.InvariantCulture, $"{Math.Max(0, ms) / 1000.0:0.0}s") : "-";

    /// <summary>
    /// Formats a number of keys. <c>~</c> marks an approximate number: in the modes quorum and async, recent writes are stored apart from
    /// the other records, and a key may be in both places.
    /// </summary>
    internal static string About(long keys, bool approximate) => approximate ? $"~{Text(keys)}" : Text(keys);

    private static string Text(long number) => number.ToString(CultureInfo.InvariantCulture);
}
