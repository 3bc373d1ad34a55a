using Flotilla.Backup.Transport;
using Flotilla.Cli.Bench;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla bench</c>.</summary>
internal sealed class BenchCommand : CliCommand
{
    /// <summary>The minimum size of a unique value, which holds the run, the client and a sequence number.</summary>
    private const int SmallestUniqueValue = 32;

    private static readonly Flag<string> Mix = new(
        "--mix", "put|get|mixed", "The operations to run", Readers.OneOf("put", "get", "mixed"), "put");
    private static readonly Flag<string> Workloads =
        new("--workload", "a|b|c|d|e|f", "Run a YCSB workload instead of --mix", Readers.OneOf("a", "b", "c", "d", "e", "f"));
    private static readonly Flag<double> ReadRatio =
        new("--read-ratio", "0..1", "Fraction of operations that are reads, with --mix mixed", Readers.Fraction(0, 1), "0.5");
    private static readonly Flag<int> Clients =
        new("--clients", "N", "Number of concurrent clients. Each sends one request at a time", Readers.Number(1, 4096), "64");
    private static readonly Flag<int> Batch = new("--batch", "N", "Number of operations per request", Readers.Number(1, 10_000), "1");
    private static readonly Flag<int> Rate = new(
        "--rate", "N",
        "Target operations per second, for all clients together. "
            + "Latency is then measured from the time at which each operation was scheduled",
        Readers.Number(1, 10_000_000));
    private static readonly Flag<TimeSpan> Duration =
        new("--duration", "TIME", "How long to measure", Readers.Time(TimeSpan.FromMilliseconds(100), TimeSpan.FromDays(7)), "10s");
    private static readonly Flag<TimeSpan> WarmUp =
        new("--warm-up", "TIME", "How long to run before measuring", Readers.Time(TimeSpan.Zero, TimeSpan.FromHours(1)), "2s");
    private static readonly Flag<int> Keys = new("--keys", "N", "Number of keys", Readers.Number(1, 100_000_000), "10000");
    private static readonly Flag<long> KeySize = new("--key-size", "SIZE", "Key size in bytes", Readers.Size(2, 4096), "16");
    private static readonly Flag<(long Min, long Max)> ValueSize =
        new("--value-size", "SIZE", "Value size in bytes, or a range such as 100..4KB", Readers.Sizes(0, 64 << 20), "100");
    private static readonly Flag<string> Distribution = new(
        "--distribution", "uniform|zipf|latest",
        "How keys are chosen: all equally often (uniform), a few very often (zipf, with exponent 0.99), or the newest most often (latest)",
        Readers.OneOf("uniform", "zipf", "latest"), "uniform");
    private static readonly Flag<string> Transport =
        new("--transport", "http|grpc", "The protocol to use", Readers.OneOf("http", "grpc"), "http");
    private static readonly Flag<int> Connections = new(
        "--connections", "N", "With --transport grpc, the number of connections per node. All clients share them",
        Readers.Number(1, 256), "4");
    private static readonly Flag<string> Routing = new(
        "--routing", "direct|any",
        "Send each request to the leader of the key's shard (direct), or to the endpoints in round-robin order (any)",
        Readers.OneOf("direct", "any"), "direct");
    private static readonly Flag<TimeSpan> OperationTimeout = new(
        "--op-timeout", "TIME",
        "Timeout for one operation. After it, a write counts as having an unknown outcome, and a read is retried on another node",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromHours(1)), "500ms");
    private static readonly Flag<string> History =
        new("--history", "FILE", "Record every operation as a JSON line, for the linearizability checker", Readers.SomeText);
    private static readonly Flag<int> Seed = new(
        "--seed", "N", "Seed for the random number generator", Readers.Number(0, int.MaxValue), "1");
    private static readonly Toggle ExactlyOnceFlag =
        new("--exactly-once", "Use idempotency keys, and retry writes with an unknown outcome");
    private static readonly Toggle AutoBatch =
        new("--auto-batch", "Let the .NET client combine concurrent requests into batches");
    private static readonly Toggle NoFill = new(
        "--no-fill", "Use the existing records. Do not load records before the run or delete them afterwards");

    public BenchCommand()
        : base(
            "bench",
            "Measures throughput and latency. The benchmark's keys have the prefix bench: and are deleted at the end, unless you "
                + "pass --history or --no-fill.",
            "flotilla bench", "puts with 64 clients for 10 s",
            "flotilla bench --mix mixed --read-ratio 0.9 --clients 256 --duration 1m", "nine reads for each write",
            "flotilla bench --workload b --rate 5000 --transport grpc", "YCSB's workload b, 5,000 requests a second",
            "flotilla bench --distribution zipf --history ops.jsonl --output json", "records every request, and prints the report as JSON")
    {
        Use(Mix, ReadRatio, Workloads, Clients, Batch, Rate, Duration, WarmUp, Keys, KeySize, ValueSize, Distribution);
        Use(Routing, Transport, Connections, OperationTimeout, AutoBatch, History, Seed, ExactlyOnceFlag, NoFill);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        var json = CommonFlags.Json(invocation);
        var plan = PlanOf(invocation);
        var recordsHistory = invocation.TryGet(History, out var historyFile);
        if (recordsHistory && plan.ValueBytes.Min < SmallestUniqueValue)
        {
            throw new UsageException(
                $"--value-size: a history needs values of at least {SmallestUniqueValue} bytes, so that no two writes are alike");
        }

        var isGrpc = string.Equals(invocation.Get(Transport), "grpc", StringComparison.Ordinal);
        CheckTransportFlags(invocation, isGrpc);

        using var client = new FlotillaClient(ClientOptions(invocation, plan.Clients));
        var config = RefusedException.Check(await client.ConfigAsync(shell.Stop));
        if (config.Error is { Status: 0 })
        {
            return CommonFlags.Explain(invocation, config.Outcome, config.Error); // No endpoint answers.
        }

        var shards = ShardMap.Of(config.Document);
        if (isGrpc && shards is not { RpcAddresses.Count: > 0 })
        {
            shell.Err.WriteLine($"unavailable: /config names no node that listens for gRPC. {config.Error?.Message}");
            return ExitCode.Unavailable;
        }

        if (shards is null)
        {
            shell.Err.WriteLine($"/config can't be read, so the report has no write gaps by shard: {config.Error?.Message}");
        }

        // A second client, with the usual timeouts, loads and deletes the records. Its requests are not measured.
        using var setupClient =
            new FlotillaClient(CommonFlags.ClientOptions(invocation) with { DirectRouting = IsDirect(invocation), ExactlyOnce = false });
        using var grpc = isGrpc
            ? new GrpcTransport(client, shards!, IsDirect(invocation), invocation.Get(Connections), invocation.Get(OperationTimeout))
            : null;
        await using var history = recordsHistory ? new HistoryWriter(historyFile) : null;
        IBenchTransport transport = grpc is null ? new HttpTransport(client) : grpc;
        var run = new BenchRun(
            plan, new HttpTransport(setupClient), transport, shards ?? ShardMap.Empty, history, shell.Err.WriteLine, shell.Time);
        var report = await run.RunAsync(shell.Stop);
        if (!recordsHistory && !invocation.Get(NoFill))
        {
            await BenchRecords.RemoveAsync(setupClient, new KeyChooser(plan.Keys, plan.KeyBytes, Popularity.Uniform), shell.Err.WriteLine);
        }

        if (run.Refusal is { } refusal)
        {
            return CommonFlags.Explain(invocation, CallOutcome.Failed, refusal);
        }

        if (report is null)
        {
            return ExitCode.Unavailable;
        }

        if (json)
        {
            Json.WriteLine(shell.Out, report);
        }
        else
        {
            BenchTables.Write(shell, report);
        }

        return report switch
        {
            { Operations: > 0 } => ExitCode.Done,
            { Refused: > 0 } => ExitCode.Failed,
            _ => ExitCode.Unavailable,
        };
    }

    /// <summary>Refuses the flags that only the other transport supports.</summary>
    private static void CheckTransportFlags(Invocation invocation, bool isGrpc)
    {
        foreach (var toggle in new[] { ExactlyOnceFlag, AutoBatch })
        {
            if (isGrpc && invocation.Get(toggle))
            {
                throw new UsageException($"{toggle.Name}: only with --transport http");
            }
        }

        if (!isGrpc && invocation.Has(Connections))
        {
            throw new UsageException("--connections: only with --transport grpc; over HTTP/1.1 each client has a connection of its own");
        }
    }

    private static BenchPlan PlanOf(Invocation invocation)
    {
        var workload = WorkloadOf(invocation);
        var (min, max) = invocation.Get(ValueSize);
        var plan = new BenchPlan
        {
            Workload = workload,
            Clients = invocation.Get(Clients),
            Batch = invocation.Get(Batch),
            Rate = invocation.TryGet(Rate, out var rate) ? rate : null,
            Duration = invocation.Get(Duration),
            WarmUp = invocation.Get(WarmUp),
            Keys = invocation.Get(Keys),
            KeyBytes = (int)invocation.Get(KeySize),
            ValueBytes = ((int)min, (int)max),
            Fill = workload.Reads && !invocation.Get(NoFill),
            Seed = invocation.Get(Seed),
        };
        if (plan.KeyBytes < KeyChooser.SmallestKeyBytes(plan.Keys))
        {
            throw new UsageException($"--key-size is too small: {plan.Keys} different keys need "
                + $"at least {KeyChooser.SmallestKeyBytes(plan.Keys)} bytes");
        }

        return plan.Batch == 1 || workload.FitsBatches
            ? plan
            : throw new UsageException("--batch works with gets and puts only, and workload "
                + $"{workload.Name} has other requests: leave out --batch");
    }

    private static Workload WorkloadOf(Invocation invocation)
    {
        var popularity = Enum.Parse<Popularity>(invocation.Get(Distribution), ignoreCase: true);
        if (invocation.TryGet(Workloads, out var letter))
        {
            if (invocation.Has(Mix) || invocation.Has(ReadRatio))
            {
                throw new UsageException("--workload: a workload defines its own mix; leave out --mix and --read-ratio");
            }

            var workload = Workload.Ycsb(letter);
            return invocation.Has(Distribution) ? workload with { Popularity = popularity } : workload;
        }

        var mix = invocation.Get(Mix);
        return new Workload(mix, popularity, Gets: mix switch { "put" => 0, "get" => 1, _ => invocation.Get(ReadRatio) });
    }

    private static bool IsDirect(Invocation invocation) => string.Equals(invocation.Get(Routing), "direct", StringComparison.Ordinal);

    private static FlotillaClientOptions ClientOptions(Invocation invocation, int clients)
    {
        var operationTimeout = invocation.Get(OperationTimeout);
        return CommonFlags.ClientOptions(invocation) with
        {
            DirectRouting = IsDirect(invocation),

            // Send requests round-robin only to endpoints that the user gave. Of the default endpoints, use the first one that answers.
            Spread = !IsDirect(invocation) && invocation.Has(CommonFlags.Endpoint),
            MaxIdleConnections = clients + 8,

            // No retries, since each attempt is measured. No idempotency keys, unless the user wants to measure them.
            ExactlyOnce = invocation.Get(ExactlyOnceFlag),
            AutoBatch = invocation.Get(AutoBatch),
            WriteAttemptTimeout = operationTimeout,
            ReadAttemptTimeout = operationTimeout,
            ConnectTimeout = operationTimeout,
        };
    }
}
