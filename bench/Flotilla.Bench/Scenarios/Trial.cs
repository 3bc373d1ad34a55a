using System.Diagnostics;
using Flotilla.Bench.Loads;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Scenarios;

/// <summary>One round of a scenario on one cluster: its sizes, and the means to measure and report.</summary>
internal sealed class Trial(Scenario scenario, Cluster cluster, bool hasDetails, Action<string, Figure[]> report)
{
    public Cluster Cluster => cluster;

    /// <summary>The cluster, in a scenario without peers.</summary>
    public NodeCluster Nodes => (NodeCluster)cluster;

    public int Clients => (int)scenario.Sizes[Size.Clients];

    public int Pipeline => (int)scenario.Sizes.GetValueOrDefault(Size.Pipeline, 1);

    public int Records => (int)scenario.Sizes[Size.Records];

    public string Value => new('v', (int)scenario.Sizes[Size.ValueBytes]);

    /// <summary>A value for a <see cref="RespTemplate"/> that differs in each command, and can't be compressed.</summary>
    public string RandomValue => $"<random:{Value.Length}>";

    /// <summary>A value for a <see cref="RespTemplate"/> that is another JSON document in each command.</summary>
    public string JsonValue => $"<json:{Value.Length}>";

    public TimeSpan Duration => TimeSpan.FromSeconds(scenario.Sizes[Size.Seconds]);

    /// <summary>Runs something in the background while work is done, then stops it and returns its result.</summary>
    public static async Task<T> WhileAsync<T>(Func<CancellationToken, Task<T>> background, Func<Task> work)
    {
        using var stop = new CancellationTokenSource();
        var running = background(stop.Token);
        try
        {
            await work();
        }
        finally
        {
            await stop.CancelAsync();
            await Task.WhenAny(running);
        }

        return await running;
    }

    /// <summary>Reports figures, the main one first. A scenario with one step leaves its name empty.</summary>
    public void Report(string step, params Figure[] figures) => report(step, figures);

    /// <summary>Reports the usual figures of a load, and further ones.</summary>
    public void Report(string step, Measurement load, params Figure[] further) => report(step, [.. load.Figures, .. further]);

    /// <summary>Reports how long work takes, and the memory and disk of the largest node afterwards.</summary>
    public async Task TimeAsync(string step, Func<Task> work)
    {
        var clock = Stopwatch.StartNew();
        await work();
        Report(step, new Figure("s", clock.Elapsed.TotalSeconds), PeakMemory(), await DiskAsync("records"));
    }

    public Figure PeakMemory() => new("peak MiB", cluster.Servers.Max(static server => server.Process.PeakMiB), Summary.Maximum);

    /// <summary>The largest size of a subfolder at any node.</summary>
    public async Task<Figure> DiskAsync(string subfolder) =>
        new($"{subfolder} MiB", (await Task.WhenAll(cluster.Servers.Select(one => one.DiskMiBAsync(subfolder)))).Max(), Summary.Maximum);

    /// <summary>Writes the records <c>key:NUMBER</c>.</summary>
    public Task FillAsync() => SendAllAsync(Commands.ForEach($"SET key:<i> {RandomValue}", Records));

    /// <summary>Sends commands that have a count, and throws if one fails.</summary>
    public async Task<Measurement> SendAllAsync(Commands commands)
    {
        using var load = await RespLoad.OpenAsync(cluster, commands);
        var measured = await ObserveAsync(() => load.RunAsync(CancellationToken.None));
        return measured.Tally.Errors == 0 ? measured : throw new IOException($"not all {commands.Count:N0} commands have succeeded");
    }

    /// <summary>Measures Redis commands for the scenario's duration.</summary>
    public async Task<Measurement> MeasureAsync(Commands commands)
    {
        using var load = await RespLoad.OpenAsync(cluster, commands);
        return await MeasureAsync(load);
    }

    /// <summary>Measures a load for the scenario's duration, after a short run that opens its connections.</summary>
    public async Task<Measurement> MeasureAsync(ILoad load)
    {
        await WhileAsync(load.RunAsync, () => Task.Delay(TimeSpan.FromSeconds(Math.Min(1, Duration.TotalSeconds / 6))));
        var roles = await RoleUse.BeginAsync(cluster);
        var measured = await MeasureAsync(load, () => Task.Delay(Duration));
        return measured with { Figures = [.. measured.Figures, .. await roles.EndAsync(measured.Tally.Operations)] };
    }

    /// <summary>Measures a load for as long as other work takes.</summary>
    public Task<Measurement> MeasureAsync(ILoad load, Func<Task> work) => ObserveAsync(() => WhileAsync(load.RunAsync, work));

    private async Task<Measurement> ObserveAsync(Func<Task<Tally>> run)
    {
        var leader = hasDetails && cluster is NodeCluster ? await LeaderUse.BeginAsync(Nodes) : null;
        var serversBefore = cluster.Microseconds;
        var ownBefore = Environment.CpuUsage.TotalTime;
        var tally = await run();
        var own = Environment.CpuUsage.TotalTime - ownBefore;
        var servers = cluster.Microseconds - serversBefore;
        if (tally.Operations == 0)
        {
            throw new IOException($"no operation has succeeded: {tally.FirstError}");
        }

        List<Figure> figures =
        [
            new(Figure.Rate, tally.PerSecond),
            new(Figure.ServerTime, servers / tally.Operations),
            new("load's µs", own.TotalMicroseconds / tally.Operations),
            new("p50 ms", tally.Latencies.Percentile(50) / 1e3),
            new("p99 ms", tally.Latencies.Percentile(99) / 1e3),
            new("p99.9 ms", tally.Latencies.Percentile(99.9) / 1e3),
            new("longest ms", tally.Latencies.Max / 1e3, Summary.Maximum),
        ];
        if (leader is not null)
        {
            figures.AddRange(await leader.EndAsync(tally.Operations));
        }

        if (tally.Errors > 0)
        {
            figures.Add(new Figure("errors", tally.Errors, Summary.Sum));
            await Console.Error.WriteLineAsync($"{scenario.Name}: {tally.Errors:N0} errors, first: {tally.FirstError}");
        }

        return new Measurement(tally, [.. figures]);
    }
}

/// <summary>What the clients of a load saw, and its usual figures: rate, CPU time and latencies.</summary>
internal sealed record Measurement(Tally Tally, Figure[] Figures);
