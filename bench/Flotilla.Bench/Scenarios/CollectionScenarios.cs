using System.Diagnostics;
using Flotilla.Bench.Loads;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Scenarios;

/// <summary>Lists, sets, sorted sets, hashes, streams and job queues, in a Redis database.</summary>
internal static class CollectionScenarios
{
    private const string Database = "--resp-database app";
    private const int SmallSize = 1000;

    public static IEnumerable<Scenario> All =>
    [
        new("collections", "writes to one collection of each type", WritesAsync)
        {
            Setup = Setup.Fresh(Database),
            Options = "--clients 50 --records 100000 --value-bytes 100 --warm-up 2 --seconds 6",
            Prepare = static trial => FillAsync(trial, trial.Records),
            Peers = [Peers.Redis],
        },
        new("collection-sizes", "commands on collections of 1,000 elements, and on large ones", SizesAsync)
        {
            Setup = new Setup(Database),
            Options = "--nodes 1 --clients 50 --records 1000000 --value-bytes 100 --warm-up 1 --seconds 1",
            Prepare = static trial => Task.WhenAll(SizesOf(trial).Select(size => FillAsync(trial, size))),
        },
        new("field-expiry", "fields that are set and expire, in a hash with 1,000 other TTLs, and in a large one", FieldExpiryAsync)
        {
            Setup = new Setup(Database),
            Options = "--nodes 1 --clients 50 --records 1000000 --value-bytes 100 --warm-up 1 --seconds 3",
            Prepare = static trial => Task.WhenAll(SizesOf(trial).Select(size =>
                trial.SendAllAsync(Commands.ForEach($"HSETEX hash{size} EX 86400 FIELDS 1 <i> {trial.Value}", size)))),
        },
        new("queue", "fills a list that is larger than memory and drains it; the spread is that of its tenths", QueueAsync)
        {
            Setup = Setup.Fresh($"{Database} --memory 128MiB"),
            Options = "--nodes 1 --clients 50 --pipeline 8 --records 1310720 --value-bytes 1024 --rounds 1",
        },
        new("bullmq", "BullMQ's jobs, the first round on new servers; needs node, with bullmq and ioredis in NODE_PATH", BullMqAsync)
        {
            Setup = new Setup($"{Database} --shards 1"),
            Options = "--records 20000 --rounds 7",
            Peers = [Peers.Redis],
        },
    ];

    private static IEnumerable<int> SizesOf(Trial trial) => trial.Records == SmallSize ? [SmallSize] : [SmallSize, trial.Records];

    /// <summary>Makes a collection of each type, named after the type and its size.</summary>
    private static async Task FillAsync(Trial trial, int size)
    {
        string[] commands =
        [
            $"RPUSH list{size} {trial.Value}", $"SADD set{size} <i>", $"ZADD zset{size} <i> <i>", $"HSET hash{size} <i> {trial.Value}",
            $"XADD stream{size} * job {trial.Value}",
        ];
        foreach (var command in commands)
        {
            // A single client keeps the commands in order, so the pages are filled identically in each run.
            await trial.SendAllAsync(Commands.ForEach(command, size) with { Clients = 1 });
        }
    }

    // SADD adds new members, because Redis writes nothing for existing ones.
    private static Task WritesAsync(Trial trial)
    {
        var size = trial.Records;
        return MeasureEachAsync(
            trial,
            $"LPUSH list{size} {trial.Value}", $"LPOP list{size}", $"SADD set{size} <2000000000>", $"ZADD zset{size} <{size}> <{size}>",
            $"HSET hash{size} <{size}> {trial.Value}", $"XADD stream{size} * job {trial.Value}");
    }

    private static async Task SizesAsync(Trial trial)
    {
        foreach (var size in SizesOf(trial))
        {
            await MeasureEachAsync(
                trial,
                $"ZRANK zset{size} <{size}>", $"ZRANGE zset{size} {size / 2} {size / 2}", $"LINDEX list{size} {size / 2}",
                $"SISMEMBER set{size} <{size}>", $"HGET hash{size} <{size}>", $"ZADD zset{size} <{size}> <{size}>",
                $"HSET hash{size} <{size}> {trial.Value}", $"RPOPLPUSH list{size} list{size}",
                $"XADD stream{size} MAXLEN {size} * job {trial.Value}");
        }
    }

    // Each command adds a field that the shard removes a millisecond later, so the CPU time of a command includes one expiry.
    private static Task FieldExpiryAsync(Trial trial) => MeasureEachAsync(
        trial, [.. SizesOf(trial).Select(size => $"HSETEX hash{size} PX 1 FIELDS 1 brief<2000000000> {trial.Value}")]);

    private static async Task MeasureEachAsync(Trial trial, params string[] commands)
    {
        foreach (var command in commands)
        {
            trial.Report(string.Join(' ', command.Split(' ')[..2]), await trial.MeasureAsync(new Commands(command, trial.Clients)));
        }
    }

    private static async Task QueueAsync(Trial trial)
    {
        foreach (var command in new[] { $"LPUSH jobs {trial.Value}", "RPOP jobs" })
        {
            var tenth = new Commands(command, trial.Clients, trial.Pipeline) { Count = Math.Max(1, trial.Records / 10) };
            for (var i = 0; i < 10; i++)
            {
                trial.Report(command.Split(' ')[0], await trial.SendAllAsync(tenth), trial.PeakMemory());
            }
        }
    }

    private static async Task BullMqAsync(Trial trial)
    {
        var leader = await trial.Cluster.LeaderAsync();
        var roles = await RoleUse.BeginAsync(trial.Cluster);
        var rate = new Figure(Figure.Rate, await JobsPerSecondAsync(trial, leader));
        trial.Report("", [rate, .. await roles.EndAsync(trial.Records)]);
        using var connection = trial.Cluster.Connect(leader);
        connection.Call("FLUSHALL");
    }

    private static async Task<double> JobsPerSecondAsync(Trial trial, Server leader)
    {
        var folder = trial.Cluster.Workspace.NewFolder();
        await File.WriteAllTextAsync($"{folder}/done", "");
        using var application = trial.Cluster.Workspace.Start(
            "node", $"{Workspace.Checkout}/tests/soak/jobs/bullmq.js", $"{trial.Records}", folder, $"{leader.Resp.Port}",
            trial.Cluster is RedisCluster ? "wait" : "plain");

        // The first 1 % is not timed, because it includes the application's startup.
        await UntilDoneAsync(trial.Records * 0.01);
        var clock = Stopwatch.StartNew();
        await UntilDoneAsync(trial.Records);
        return trial.Records * 0.99 / clock.Elapsed.TotalSeconds;

        Task UntilDoneAsync(double jobs) => trial.Cluster.UntilAsync($"{jobs:N0} jobs", minutes: 10, holds: async () =>
        {
            application.CheckAlive();
            return (await File.ReadAllBytesAsync($"{folder}/done")).AsSpan().Count((byte)'\n') >= jobs;
        });
    }
}
