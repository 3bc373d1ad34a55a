using System.Diagnostics;
using System.Text.Json.Nodes;
using Flotilla.Bench.Loads;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Scenarios;

/// <summary>How long an operator's changes take, and what clients notice of them.</summary>
internal static class ChangeScenarios
{
    /// <summary>A sequence of modes that contains every switch from one mode to another exactly once.</summary>
    private const string Modes =
        "raft sync raft chain raft quorum sync chain sync quorum chain quorum raft async sync async chain async quorum async raft";

    public static IEnumerable<Scenario> All =>
    [
        new("join", "puts while one more node becomes a voter of each shard", JoinAsync)
        {
            Setup = Setup.Fresh(),
            Options = "--clients 16 --records 1000000 --value-bytes 100 --seconds 20 --rounds 1",
        },
        new("handoff", "puts and gets while three new shards get their slots", HandoffAsync)
        {
            Setup = Setup.Fresh(),
            Options = "--clients 16 --records 200000 --value-bytes 100 --seconds 15 --rounds 1",
        },
        new("switch", "each switch between two replication modes, after all records have changed", SwitchAsync)
        {
            Setup = Setup.Fresh(),
            Options = "--records 100000 --value-bytes 100 --rounds 1",
        },
        new("load-file", "flotilla load on new nodes, and once more", LoadFileAsync)
        {
            Setup = Setup.Fresh(),
            Options = "--records 1000000 --value-bytes 100 --rounds 1",
        },
    ];

    /// <summary>Warms up, then measures clients before, during and after a change.</summary>
    public static async Task AroundAsync(Trial trial, ILoad clients, string step, Func<Task> change)
    {
        await trial.MeasureAsync(clients);
        trial.Report("before", await trial.MeasureAsync(clients));
        await DuringAsync(trial, clients, step, change);
        trial.Report("after", await trial.MeasureAsync(clients));
    }

    /// <summary>Measures a change, and clients during it.</summary>
    public static async Task DuringAsync(Trial trial, ILoad clients, string step, Func<Task> change)
    {
        var during = await trial.MeasureAsync(clients, () => trial.TimeAsync(step, change));
        trial.Report(step, during, new Figure("calls", during.Tally.Operations), new Figure("over 500 ms", during.Tally.SlowRequests));
    }

    /// <summary>
    /// Adds a shard, and waits until it has slots and no slot has moved for 1.5 s, which is long enough for every node to learn of a move.
    /// </summary>
    public static async Task AddShardAsync(NodeCluster nodes)
    {
        var id = (await nodes.ShardsAsync()).Max(static shard => shard.Id) + 1;
        await nodes.GetAsync(nodes.Servers[0], $"/addshard?shardID={id}");
        var still = Stopwatch.StartNew();
        var lastSlots = 0;
        await nodes.UntilAsync($"the slots of shard {id}", minutes: 120, holds: async () =>
        {
            var shards = await nodes.ShardsAsync();
            var slots = shards.FirstOrDefault(shard => shard.Id == id)?.Slots ?? 0;
            if (slots == 0 || slots != lastSlots || shards.Any(static shard => shard.Moves is { Count: > 0 }))
            {
                still.Restart();
            }

            lastSlots = slots;
            return still.Elapsed.TotalSeconds > 1.5;
        });
    }

    private static async Task JoinAsync(Trial trial)
    {
        await trial.FillAsync();
        using var clients = CallScenarios.Calls(trial, await CallScenarios.HttpAsync(trial));
        await AroundAsync(trial, clients, "join", async () =>
        {
            var node = await trial.Nodes.JoinAsync();
            await trial.Nodes.RunAsync("add-node", node.Name, $"{node.Rpc}", "--wait", "10m");
        });
    }

    private static async Task HandoffAsync(Trial trial)
    {
        await trial.FillAsync();
        using var clients = CallScenarios.Calls(trial, await CallScenarios.HttpAsync(trial), readShare: 0.5);
        await AroundAsync(trial, clients, "slots move", async () =>
        {
            for (var i = 0; i < 3; i++)
            {
                await AddShardAsync(trial.Nodes);
            }
        });
    }

    private static async Task SwitchAsync(Trial trial)
    {
        var file = await WriteRecordsAsync(trial);
        var modes = Modes.Split(' ');
        foreach (var (from, to) in modes.Zip(modes.Skip(1)))
        {
            await trial.Nodes.RunAsync("load", file);
            var clock = Stopwatch.StartNew();
            var answer = await trial.Nodes.PutAsync(trial.Nodes.Servers[0], "/config/mode", $$"""{"mode":"{{to}}","shards":"all"}""");
            clock.Stop();
            if (!(bool)JsonNode.Parse(answer)!["done"]!)
            {
                throw new IOException($"the switch to {to} has not finished: {answer}");
            }

            trial.Report($"{from} to {to}", new Figure("ms", clock.Elapsed.TotalMilliseconds));
        }
    }

    private static async Task LoadFileAsync(Trial trial)
    {
        var file = await WriteRecordsAsync(trial);
        await trial.TimeAsync("new nodes", () => trial.Nodes.RunAsync("load", file));
        await trial.TimeAsync("warm nodes", () => trial.Nodes.RunAsync("load", file));
    }

    /// <summary>Writes a file of records with random digits, and returns its path.</summary>
    private static async Task<string> WriteRecordsAsync(Trial trial)
    {
        var file = $"{trial.Nodes.Workspace.NewFolder()}/records.tsv";
        var bytes = trial.Value.Length;
        var lines = Enumerable.Range(0, trial.Records).Select(i => $"key:{i:D12}\t{Random.Shared.GetString("0123456789", bytes)}");
        await File.WriteAllLinesAsync(file, lines);
        return file;
    }
}
