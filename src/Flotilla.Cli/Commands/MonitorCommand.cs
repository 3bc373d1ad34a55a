using System.Globalization;
using Flotilla.Backup.Transport;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Server;
using Spectre.Console;
using Spectre.Console.Rendering;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla monitor</c>.</summary>
internal sealed class MonitorCommand : CliCommand
{
    private static readonly Flag<TimeSpan> Interval = new(
        "--interval", "TIME", "Time between two samples", Readers.Time(TimeSpan.FromMilliseconds(50), TimeSpan.FromHours(1)), "1s");
    private static readonly Flag<int> Count = new("--count", "N", "Exit after this many samples", Readers.Number(1, int.MaxValue));

    public MonitorCommand()
        : base(
            "monitor",
            "Shows the cluster live: roles, terms, log indexes and committed entries per second.",
            "flotilla monitor", "until Ctrl-C",
            "flotilla monitor --interval 500ms --count 10 --output json", "ten samples as JSON lines")
    {
        Use(Interval, Count);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        var json = CommonFlags.Json(invocation);
        var interval = invocation.Get(Interval);
        var samplesLeft = invocation.TryGet(Count, out var count) ? count : int.MaxValue;
        var options = CommonFlags.ClientOptions(invocation);

        // A short timeout: the monitor should show an outage, not wait for its end.
        using var client = new FlotillaClient(
            options with { Timeout = options.Timeout < TimeSpan.FromSeconds(2) ? options.Timeout : TimeSpan.FromSeconds(2) });
        if (json || !shell.OutIsTerminal)
        {
            var isFirst = true;
            return await LoopAsync(client, interval, samplesLeft, async sample =>
            {
                if (json)
                {
                    Json.WriteLine(shell.Out, sample);
                }
                else
                {
                    WriteLines(shell, sample, isFirst);
                }

                isFirst = false;
                await shell.Out.FlushAsync(CancellationToken.None);
            }, shell.Stop);
        }

        var console = AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(shell.Out) });
        console.Profile.Width = shell.Width;
        var exit = ExitCode.Done;
        await console.Live(new Text("looking …")).AutoClear(false).StartAsync(async live =>
        {
            exit = await LoopAsync(client, interval, samplesLeft, async sample =>
            {
                live.UpdateTarget(View(sample, console));
                live.Refresh();
                await shell.Out.FlushAsync(CancellationToken.None);
            }, shell.Stop);
        });
        return exit;
    }

    private static async Task<int> LoopAsync(
        FlotillaClient client, TimeSpan interval, int samplesLeft, Func<MonitorSample, Task> show, CancellationToken stop)
    {
        ClusterOverview? previous = null;
        var previousAt = 0L;
        var hasAnyAnswer = false;
        var time = client.Options.TimeProvider;
        try
        {
            while (true)
            {
                var now = time.GetTimestamp();
                var result = RefusedException.Check(await ClusterOverview.CollectAsync(client, stop));
                var rates = new Dictionary<int, double>();
                if (result.Document is { } overview)
                {
                    hasAnyAnswer = true;
                    foreach (var shard in overview.Shards)
                    {
                        var earlier = previous?.Shards.FirstOrDefault(s => s.Id == shard.Id);
                        rates[shard.Id] = EntriesPerSecond(earlier, shard, time.GetElapsedTime(previousAt, now));
                    }

                    (previous, previousAt) = (overview, now);
                }

                await show(
                    new MonitorSample(
                        time.GetUtcNow().ToString("O", CultureInfo.InvariantCulture), result.Document, rates, result.Error?.Message));
                samplesLeft--;
                if (samplesLeft == 0)
                {
                    return hasAnyAnswer ? ExitCode.Done : ExitCode.Unavailable;
                }

                var untilNextSample = interval - time.GetElapsedTime(now);
                await Task.Delay(untilNextSample > TimeSpan.Zero ? untilNextSample : TimeSpan.Zero, time, stop);
            }
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            // Ctrl-C is the normal way to end the monitor.
            return hasAnyAnswer ? ExitCode.Done : ExitCode.Unavailable;
        }
    }

    /// <summary>How fast a shard has committed entries between two samples; 0 if that is unknown.</summary>
    private static double EntriesPerSecond(ShardOverview? earlier, ShardOverview current, TimeSpan elapsed)
    {
        // There is no rate without an earlier commit index, or if only a lagging replica has answered this time.
        if (earlier is null or { Replicas.Count: 0 } || current.CommitIndex < earlier.CommitIndex)
        {
            return 0;
        }

        return Math.Round((current.CommitIndex - earlier.CommitIndex) / elapsed.TotalSeconds, 1);
    }

    private static void WriteLines(Shell shell, MonitorSample sample, bool isFirst)
    {
        if (isFirst)
        {
            shell.Out.WriteLine("#time\tshard\tnode\trole\tterm\tcommit\tapplied\tlast\tlag\tentries/s");
        }

        if (sample.Overview is null)
        {
            shell.Err.WriteLine($"{sample.Time} unavailable: {sample.Error}");
            return;
        }

        foreach (var shard in sample.Overview.Shards)
        {
            foreach (var replica in shard.Replicas)
            {
                shell.Out.WriteLine(string.Create(
                    CultureInfo.InvariantCulture,
                    $"{sample.Time}\t{shard.Id}\t{Printable.Field(replica.Node)}\t{Printable.Field(replica.Role)}\t{replica.Term}\t"
                    + $"{replica.CommitIndex}\t{replica.LastApplied}\t{replica.LastLogIndex}\t{replica.Lag}\t"
                    + $"{sample.EntriesPerSecond.GetValueOrDefault(shard.Id):0.#}"));
            }
        }
    }

    private static Rows View(MonitorSample sample, IAnsiConsole console)
    {
        var width = console.Profile.Width;
        var time = DateTimeOffset.Parse(sample.Time, CultureInfo.InvariantCulture).ToLocalTime()
            .ToString("T", CultureInfo.InvariantCulture);
        if (sample.Overview is not { } overview)
        {
            var message = $"{time}  unavailable: {Printable.Field(sample.Error ?? "")}";
            return new Rows(new Text(Prose.Wrap(message, width), new Style(Color.Red)));
        }

        // The table with a column for each node is shown if it fits the terminal. Otherwise the shard table of `status` is shown.
        var shards = ReplicaTable(overview, sample.EntriesPerSecond);
        var neededWidth = ((IRenderable)shards).Measure(RenderOptions.Create(console), int.MaxValue).Max;
        return new Rows(
            StatusCommand.Nodes(overview).ToTable(width),
            neededWidth <= width ? shards : StatusCommand.Shards(overview, sample.EntriesPerSecond).ToTable(width),
            new Text($"{time}   Ctrl-C ends"));
    }

    private static Text CellOf(ReplicaOverview? replica)
    {
        if (replica is null)
        {
            return new Text("-", new Style(Color.Grey));
        }

        var color = replica.Role switch { "leader" => Color.Green, "candidate" => Color.Yellow, _ => Color.Default };
        var text = string.Create(
            CultureInfo.InvariantCulture, $"{Printable.Field(replica.Role)} t{replica.Term} {replica.CommitIndex}/{replica.LastApplied}");
        return new Text(text, new Style(color));
    }

    /// <summary>A row for each shard and a column for each node, with what its replica does.</summary>
    private static Table ReplicaTable(ClusterOverview overview, IReadOnlyDictionary<int, double> entriesPerSecond)
    {
        var nodes = overview.Nodes.Select(n => n.Id).ToList();
        var table = new Table { Border = TableBorder.Rounded, Title = new TableTitle("shards: role term commit/applied") };
        table.AddColumns("shard", "mode", "leader", "entries/s", "keys");
        foreach (var node in overview.Nodes)
        {
            var name = Printable.Field(node.Answers ? node.Id : $"{node.Id} (silent)");
            table.AddColumn(new TableColumn(new Text(name, new Style(node.Answers ? Color.Default : Color.Red))));
        }

        foreach (var shard in overview.Shards)
        {
            var cells = new List<Text>
            {
                new(shard.Id.ToString(CultureInfo.InvariantCulture)),
                new(Printable.Field(shard.ModeText())),
                new(Printable.Field(shard.Leader ?? "none"), new Style(shard.Leader is null ? Color.Red : Color.Green)),
                new(DashIfUnknown(shard, entriesPerSecond.GetValueOrDefault(shard.Id).ToString("N0", CultureInfo.InvariantCulture))),
                new(DashIfUnknown(shard, (shard.Approximate ? "~" : "") + shard.Keys.ToString("N0", CultureInfo.InvariantCulture))),
            };
            foreach (var node in nodes)
            {
                var replica = shard.Replicas.FirstOrDefault(r => string.Equals(r.Node, node, StringComparison.Ordinal));
                cells.Add(CellOf(replica));
            }

            table.AddRow(cells);
        }

        return table;

        // A shard's numbers are unknown while none of its replicas responds.
        static string DashIfUnknown(ShardOverview shard, string number) => shard.Replicas.Count == 0 ? "-" : number;
    }
}
