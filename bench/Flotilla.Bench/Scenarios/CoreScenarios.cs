using Flotilla.Bench.Loads;
using Flotilla.Bench.Results;
using Flotilla.Redis;

namespace Flotilla.Bench.Scenarios;

/// <summary>
/// How a node uses its cores. On a machine with few cores, <c>DOTNET_PROCESSOR_COUNT</c> gives a node the threads of a larger machine. The
/// CPU time of the busiest thread then gives an upper bound for the rate of that machine.
/// </summary>
internal static class CoreScenarios
{
    /// <summary>The load generator gets one thread for this many cores.</summary>
    private const int CoresPerLoadThread = 4;

    public static IEnumerable<Scenario> All =>
    [
        Of("cores-get", "GET in one Redis database of each shard", RedisScenarios.Get, DatabaseOfEachShardAsync),
        Of("cores-set", "SET in one Redis database of each shard", RedisScenarios.Set, DatabaseOfEachShardAsync),
        Of("cores-sharded-get", "GET in database 0", RedisScenarios.Get, static _ => Task.FromResult<int[]>([0])),
        Of("cores-sharded-set", "SET in database 0", RedisScenarios.Set, static _ => Task.FromResult<int[]>([0])),
    ];

    private static Scenario Of(string name, string summary, Func<Trial, string> command, Func<Trial, Task<int[]>> chooseDatabases)
    {
        return new Scenario(name, $"{summary}, with the CPU time of the busiest thread", RoundAsync)
        {
            Setup = new Setup("--shards 4"),
            Options = "--nodes 1 --clients 48 --records 10000 --value-bytes 100 --pipeline 1 --warm-up 8 --seconds 3",
            Prepare = FillAsync,
        };

        async Task FillAsync(Trial trial)
        {
            foreach (var database in await chooseDatabases(trial))
            {
                await trial.SendAllAsync(Commands.ForEach($"SET key:<i> {trial.Value}", trial.Records) with { Databases = [database] });
            }
        }

        async Task RoundAsync(Trial trial) => await MeasureAsync(
            trial, new Commands(command(trial), trial.Clients, trial.Pipeline) { Databases = await chooseDatabases(trial) });
    }

    private static async Task MeasureAsync(Trial trial, Commands commands)
    {
        using var load = await RespLoad.OpenAsync(trial.Cluster, commands, Math.Max(1, Environment.ProcessorCount / CoresPerLoadThread));
        var leader = (await trial.Cluster.LeaderAsync()).Process;
        var before = leader.Threads();
        var measured = await trial.MeasureAsync(load, () => Task.Delay(trial.Duration));

        // The compiler's thread works only until the node is warm, and no request waits for it.
        var threads = leader.ThreadsSince(before)
            .FindAll(static thread => !thread.Name.StartsWith(".NET Tiered", StringComparison.Ordinal));
        var busiest = threads.Max(static thread => thread.Microseconds) / measured.Tally.Operations;
        trial.Report(
            "",
            measured,
            new("databases", commands.Databases.Length),
            new("loops", threads.Count(static thread => thread.Name.StartsWith("loop-", StringComparison.Ordinal))),
            new("busiest thread's µs", busiest),
            new("estimated bound a second", 1e6 / busiest) { IsCompared = true });
    }

    /// <summary>The first numbered database in each shard. With many shards, some have none.</summary>
    private static async Task<int[]> DatabaseOfEachShardAsync(Trial trial)
    {
        var shards = await trial.Nodes.ShardsAsync();
        return [.. Enumerable.Range(1, RedisDatabase.Numbers - 1).DistinctBy(ShardOf)];

        int ShardOf(int database)
        {
            var slot = RedisDatabase.Named($"{database}")!.Slot.Value;
            return shards.First(shard => shard.Ranges.Any(range => range[0] <= slot && slot <= range[1])).Id;
        }
    }
}
