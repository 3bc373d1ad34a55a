using System.Text.Json.Nodes;
using Flotilla.Bench.Loads;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Scenarios;

/// <summary>How fast nodes start, reach their full speed, and replace a leader.</summary>
internal static class RestartScenarios
{
    public static IEnumerable<Scenario> All =>
    [
        FirstSeconds("first-sets", "SET", static trial => RespLoad.OpenAsync(trial.Cluster, new(RedisScenarios.Set(trial), trial.Clients))),
        FirstSeconds("first-puts", "puts by gRPC", static async trial => CallScenarios.Calls(trial, await CallScenarios.GrpcAsync(trial))),
        new("start", "the time until nodes take writes: empty, after a kill, and after a stop", StartAsync)
        {
            Setup = Setup.Fresh(),
            Options = "--nodes 1 --records 1000000 --value-bytes 100",
        },
        Failover("failover-kill", "is killed", "KILL"),
        Failover("failover-stop", "is paused for 5 s", "STOP"),
    ];

    private static Scenario FirstSeconds(string name, string calls, Func<Trial, Task<ILoad>> open)
    {
        return new Scenario(name, $"{calls} in the first six periods after a start", RoundAsync)
        {
            Setup = Setup.Fresh(),
            Options = "--clients 64 --records 10000 --value-bytes 100 --seconds 2",
        };

        async Task RoundAsync(Trial trial)
        {
            using var load = await open(trial);
            for (var period = 1; period <= 6; period++)
            {
                var measured = await trial.MeasureAsync(load, () => Task.Delay(trial.Duration));
                trial.Report($"until {(period * trial.Duration).TotalSeconds} s", measured);
            }
        }
    }

    private static async Task StartAsync(Trial trial)
    {
        var servers = trial.Nodes.Servers;
        trial.Report("empty", new Figure("s", trial.Nodes.StartTime.TotalSeconds));
        await trial.SendAllAsync(Commands.ForEach($"SET key:<i> {trial.RandomValue}", trial.Records) with { IsScattered = true });
        servers.ForEach(static server => server.Process.Dispose());
        await trial.TimeAsync("after a kill", StartAgainAsync);

        await Task.WhenAll(servers.Select(static server => server.SignalAsync("TERM")));
        await Task.WhenAll(servers.Select(static server => server.Process.FinishAsync()));
        await trial.TimeAsync("after a stop", StartAgainAsync);

        Task StartAgainAsync()
        {
            servers.ForEach(static server => server.StartAgain());
            return trial.Nodes.UntilServingAsync();
        }
    }

    private static Scenario Failover(string name, string fault, string signal) =>
        new(name, $"the longest time without a write to a shard whose leader {fault}", trial => FailoverAsync(trial, signal))
        {
            Setup = new Setup(Owner: name),
            Options = "--clients 64 --records 2000 --rounds 10",
        };

    /// <summary>Measures a failover under <c>flotilla bench</c>, which reports the write gaps of each shard.</summary>
    private static async Task FailoverAsync(Trial trial, string signal)
    {
        var nodes = trial.Nodes;
        using var load = nodes.Start(
            "bench", "--clients", $"{trial.Clients}", "--keys", $"{trial.Records}",
            "--warm-up", "3s", "--duration", "7s", "--output", "json");
        await nodes.UntilAsync("the first measured second", () => Task.FromResult(HasMeasured(load)));
        var shard = (await nodes.ShardsAsync())[0];
        var leader = nodes.Servers.Find(server => server.Name == shard.Leader) ?? throw new IOException("the shard has no leader");
        await leader.SignalAsync(signal);
        if (signal == "STOP")
        {
            await Task.Delay(TimeSpan.FromSeconds(5));
            await leader.SignalAsync("CONT");
        }

        var gap = JsonNode.Parse(await load.FinishAsync())!["writeGapsByShard"]![0]!;
        trial.Report("", new Figure("ms", (double)gap["milliseconds"]!));
        if (signal == "KILL")
        {
            leader.StartAgain();
        }

        await nodes.UntilReadyAsync();
    }

    private static bool HasMeasured(Child load)
    {
        load.CheckAlive();
        return load.ErrorOutput.Split('\n').Any(static line => line.TrimStart() is [>= '1' and <= '9', '.', _, ' ', 's', ..]);
    }
}
