using System.Text;
using Flotilla.Bench.Loads;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Scenarios;

/// <summary>Puts and gets by gRPC, HTTP and the .NET clients.</summary>
internal static class CallScenarios
{
    private const string Usual = "--clients 64 --records 10000 --value-bytes 100 --warm-up 8 --seconds 2";
    private const int BatchRecords = 100;

    public static IEnumerable<Scenario> All =>
    [
        .. PutAndGet("database", "FlotillaDatabase or StackExchange.Redis", DatabaseAsync, Peers.Redis)
            .Select(static scenario => scenario.With(Size.Clients, 256)),
        .. PutAndGet("client", "FlotillaClient with its defaults", static trial => Task.FromResult(Stores.Client(trial.Nodes))),
        .. PutAndGet("auto-batch", "FlotillaClient with AutoBatch, without idempotency keys", AutoBatchAsync),
        .. PutAndGet("grpc", "gRPC at the leader", GrpcAsync, Peers.Etcd),
        .. PutAndGet("grpc-any", "gRPC at all nodes", GrpcAnyAsync, Peers.Etcd),
        .. PutAndGet("http", "HTTP at each key's leader", HttpAsync),
        .. PutAndGet("tls-http", "HTTP without and with TLS and access control", HttpAsync)
            .Select(static scenario => scenario with { Setup = Setup.WithAndWithoutTls }),
        Batches("grpc-load", "gRPC at the leader", GrpcAsync, Peers.Etcd),
        Batches("grpc-any-load", "gRPC at all nodes", GrpcAnyAsync, Peers.Etcd),
        Batches("http-load", "HTTP", HttpAsync),
        new("modes", "puts and gets by HTTP in each replication mode", ModesAsync)
        {
            Setup = new Setup(IsFresh: true, Variants: ["--mode raft", "--mode sync", "--mode chain", "--mode quorum", "--mode async"]),
            Options = $"{Usual} --clients 32 --warm-up 10 --seconds 8 --rounds 1",
            Prepare = static trial => FillAsync(trial, HttpAsync),
        },
        new("sustained", "puts by HTTP for minutes, with gaps, memory and the size of the log", SustainedAsync)
        {
            Setup = new Setup(Owner: "sustained"),
            Options = "--clients 64 --records 200000 --value-bytes 4096 --seconds 14 --rounds 12",
        },
        new("neighbours", "puts by HTTP, alone and while 64 other clients write values of 100 KB", NeighboursAsync)
        {
            Setup = new Setup(Owner: "neighbours"),
            Options = $"{Usual} --clients 16 --seconds 4",
        },
    ];

    public static Task<Store> GrpcAsync(Trial trial) => Stores.GrpcAsync(trial.Cluster, Route.Leader, trial.Clients);

    public static Task<Store> HttpAsync(Trial trial) => Task.FromResult(Stores.Http(trial.Nodes, trial.Clients));

    /// <summary>The trial's clients, which read or write random records of the trial.</summary>
    public static ILoad Calls(Trial trial, Store store, double readShare = 0) =>
        Calls(store, trial.Clients, 0..trial.Records, trial.Value.Length, readShare);

    /// <summary>Clients that read or write random records <c>key:NUMBER</c>, with numbers in a range.</summary>
    public static ILoad Calls(Store store, int clients, Range records, int valueBytes, double readShare = 0)
    {
        var value = Encoding.ASCII.GetBytes(new string('v', valueBytes));
        return new CallLoad(store.Connection, clients, _ =>
        {
            var key = Key(Random.Shared.Next(records.Start.Value, records.End.Value));
            return Random.Shared.NextDouble() < readShare ? store.Get(key) : store.Put(key, value);
        });
    }

    private static byte[] Key(long number)
    {
        var key = "key:000000000000"u8.ToArray();
        number.TryFormat(key.AsSpan(4), out _, "D12");
        return key;
    }

    private static Task<Store> DatabaseAsync(Trial trial) => Stores.DatabaseAsync(trial.Cluster);

    private static Task<Store> GrpcAnyAsync(Trial trial) => Stores.GrpcAsync(trial.Cluster, Route.AnyNode, trial.Clients);

    private static Task<Store> AutoBatchAsync(Trial trial) => Task.FromResult(Stores.Http(trial.Nodes, trial.Clients, autoBatch: true));

    private static Scenario[] PutAndGet(string name, string transport, Func<Trial, Task<Store>> connect, params string[] peers)
    {
        return [Of("put", readShare: 0), Of("get", readShare: 1) with { Prepare = trial => FillAsync(trial, connect) }];

        Scenario Of(string call, double readShare) =>
            new($"{name}-{call}", $"{call}s by {transport}", async trial => trial.Report("", await MeasureAsync(trial, connect, readShare)))
            {
                Options = Usual,
                Peers = peers,
            };
    }

    private static async Task<Measurement> MeasureAsync(Trial trial, Func<Trial, Task<Store>> connect, double readShare = 0)
    {
        using var load = Calls(trial, await connect(trial), readShare);
        return await trial.MeasureAsync(load);
    }

    /// <summary>Writes each record by a put of its own. Large transactions would make etcd's later gets slower.</summary>
    private static async Task FillAsync(Trial trial, Func<Trial, Task<Store>> connect)
    {
        var store = await connect(trial);
        using var connection = store.Connection;
        var value = Encoding.ASCII.GetBytes(trial.Value);
        var options = new ParallelOptions { MaxDegreeOfParallelism = 64 };
        await Parallel.ForAsync(0, trial.Records, options, async (i, _) => await store.Put(Key(i), value));
    }

    private static Scenario Batches(string name, string transport, Func<Trial, Task<Store>> connect, params string[] peers)
    {
        var loaded = 0L;
        return new Scenario(name, $"new records in batches of {BatchRecords}, by {transport}", RoundAsync)
        {
            Setup = Setup.Fresh(),
            Options = "--clients 16 --value-bytes 100 --warm-up 10 --seconds 1.5",
            Peers = peers,
        };

        async Task RoundAsync(Trial trial)
        {
            var store = await connect(trial);
            var value = Encoding.ASCII.GetBytes(trial.Value);
            using var load = new CallLoad(store.Connection, trial.Clients, _ => store.PutMany(NewKeys(), value), BatchRecords);
            trial.Report("", await trial.MeasureAsync(load));
        }

        byte[][] NewKeys()
        {
            var first = Interlocked.Add(ref loaded, BatchRecords);
            return [.. Enumerable.Range(0, BatchRecords).Select(i => Key(first + i))];
        }
    }

    private static async Task ModesAsync(Trial trial)
    {
        trial.Report("put", await MeasureAsync(trial, HttpAsync));
        trial.Report("get", await MeasureAsync(trial, HttpAsync, readShare: 1));
    }

    private static async Task SustainedAsync(Trial trial)
    {
        var puts = await MeasureAsync(trial, HttpAsync);
        var gap = new Figure("longest gap ms", puts.Tally.LongestGap.TotalMilliseconds, Summary.Maximum);
        trial.Report("", puts, gap, trial.PeakMemory(), await trial.DiskAsync("wal"));
    }

    private static async Task NeighboursAsync(Trial trial)
    {
        trial.Report("alone", await MeasureAsync(trial, HttpAsync));
        using var large = Calls(Stores.Http(trial.Nodes, 64), clients: 64, trial.Records..(trial.Records + 500), valueBytes: 100_000);
        trial.Report("the large values", await trial.MeasureAsync(large, async () =>
        {
            await Task.Delay(trial.Duration);
            trial.Report("beside large values", await MeasureAsync(trial, HttpAsync));
        }));
    }
}
