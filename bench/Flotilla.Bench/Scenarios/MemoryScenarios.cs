using System.Diagnostics;
using Flotilla.Bench.Loads;
using Flotilla.Bench.Parts;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;
using Flotilla.Cli.Bench;
using Flotilla.Client;

namespace Flotilla.Bench.Scenarios;

/// <summary>More data than memory.</summary>
internal static class MemoryScenarios
{
    private const int ProbeIntervalMs = 2;

    /// <summary>The keys of the large scenarios. The two leading zeros let a template address every hundredth key.</summary>
    private const string Key = "big:00<i>";

    public static IEnumerable<Scenario> All =>
    [
        new("stalls", "how long a PING waits while the cache turns over; the records should exceed --memory", StallsAsync)
        {
            Setup = Setup.Fresh("--memory 4GiB"),
            Options = "--nodes 1 --clients 48 --pipeline 16 --records 1100000 --value-bytes 4000 --seconds 90 --rounds 1",
        },
        LargeNode("large-node", "loads, reads, overwrites and deletes ten times the memory; 25 GB of disk", isScattered: true),
        LargeNode("large-node-ordered", "as large-node, but writes in key order", isScattered: false),
        DiskWrites("disk-random", "time, bytes written and disk space for incompressible values", static trial => trial.RandomValue),
        DiskWrites("disk-json", "as disk-random, but with JSON documents", static trial => trial.JsonValue),
        DiskWrites("disk-ordered", "as disk-random, but writes in key order", static trial => trial.RandomValue, isScattered: false),
        new("disk-restore", "a backup of one node with incompressible values, and its restore into an empty one", RestoreAsync)
        {
            Setup = Setup.Fresh("--memory 512MiB"),
            Options = "--nodes 1 --clients 50 --records 2000000 --value-bytes 1024 --rounds 1",
        },
        new("largest-node", "one node takes ten times its memory, is killed, and reads all records back; 45 GB of disk", KillAsync)
        {
            Setup = Setup.Fresh("--memory 2GiB"),
            Options = "--nodes 1 --clients 50 --records 20000000 --value-bytes 1024 --rounds 1",
        },
        new("large-cluster", "a new replica, a backup and a new shard under clients, then a restore; 25 GB of disk", LargeClusterAsync)
        {
            Setup = Setup.Fresh("--memory 256MiB"),
            Options = "--nodes 2 --clients 16 --records 2500000 --value-bytes 1024 --seconds 15 --rounds 1",
        },
    ];

    private static async Task StallsAsync(Trial trial)
    {
        var writes = new Commands($"SET key:<{trial.Records}> {trial.RandomValue}", trial.Clients, trial.Pipeline);
        var load = writes with { Template = $"SET key:<i> {trial.RandomValue}", Count = trial.Records };
        await ProbeAsync(trial, "load", () => trial.SendAllAsync(load));
        await ProbeAsync(trial, "overwrite", () => trial.MeasureAsync(writes));
        await ProbeAsync(trial, "read", () => trial.MeasureAsync(writes with { Template = RedisScenarios.Get(trial) }));
    }

    private static async Task ProbeAsync(Trial trial, string step, Func<Task<Measurement>> work)
    {
        var leader = await trial.Nodes.LeaderAsync();
        using var connection = trial.Nodes.Connect(leader);
        var bytes = 0.0;
        var waits = await Trial.WhileAsync(
            stop => Task.Factory.StartNew(() => Ping(connection, stop), default, TaskCreationOptions.LongRunning, TaskScheduler.Default),
            async () =>
            {
                var measured = await work();
                bytes = measured.Tally.Operations * trial.Value.Length;
                trial.Report(step, measured);
            });
        var cached = await trial.Nodes.MetricAsync(leader, "flotilla_cache_bytes");
        trial.Report(
            step,
            new Figure("ms of the longest PING", waits.Max / 1e3),
            new Figure("p99 ms", waits.Percentile(99) / 1e3),
            new Figure("p99.9 ms", waits.Percentile(99.9) / 1e3),
            new Figure("cache MiB", cached / (1 << 20)),
            new Figure("traffic ÷ cache", bytes / cached),
            trial.PeakMemory());
    }

    /// <summary>Pings at a fixed rate. A late reply also counts for each PING that was due meanwhile.</summary>
    private static LatencyHistogram Ping(RespConnection connection, CancellationToken stop)
    {
        var waits = new LatencyHistogram();
        while (!stop.WaitHandle.WaitOne(ProbeIntervalMs))
        {
            var sent = Stopwatch.GetTimestamp();
            connection.Call("PING");
            for (var wait = (long)Stopwatch.GetElapsedTime(sent).TotalMicroseconds; wait > 0; wait -= ProbeIntervalMs * 1000)
            {
                waits.Record(wait);
            }
        }

        return waits;
    }

    private static Scenario LargeNode(string name, string summary, bool isScattered) =>
        new(name, summary, trial => LargeNodeAsync(trial, Writes(trial, trial.RandomValue) with { IsScattered = isScattered }))
        {
            Setup = Setup.Fresh("--memory 512MiB"),
            Options = "--nodes 1 --clients 50 --records 5000000 --value-bytes 1024 --seconds 10 --rounds 1",
        };

    private static Scenario DiskWrites(string name, string summary, Func<Trial, string> value, bool isScattered = true) =>
        new(name, summary, trial => DiskWritesAsync(trial, Writes(trial, value(trial)) with { IsScattered = isScattered }))
        {
            Setup = Setup.Fresh("--memory 512MiB"),
            Options = "--nodes 1 --clients 50 --records 5000000 --value-bytes 1024 --seconds 10 --rounds 1",
        };

    private static Commands Writes(Trial trial, string value) => Commands.ForEach($"SET {Key} {value}", trial.Records);

    private static string HotGet(Trial trial) => $"GET big:<{Math.Max(1, trial.Records / 100)}>00";

    private static string AnyGet(Trial trial) => $"GET big:00<{trial.Records}>";

    private static async Task GetsAsync(Trial trial, string step, string command)
    {
        var gets = new Commands(command, trial.Clients);
        await trial.MeasureAsync(gets); // Fills the cache.
        trial.Report(step, await trial.MeasureAsync(gets));
    }

    /// <summary>Without the keys that have probed the nodes at their start, rising keys are the highest ones.</summary>
    private static Task DeleteProbesAsync(NodeCluster nodes) => Task.WhenAll("abcdef".Select(key => nodes.RunAsync("del", $"probe-{key}")));

    private static async Task DiskWritesAsync(Trial trial, Commands writes)
    {
        await DeleteProbesAsync(trial.Nodes);
        await WriteAndSettleAsync(trial, "load", writes);
        await GetsAsync(trial, "GET of a hot hundredth", HotGet(trial));
        await GetsAsync(trial, "GET of any record", AnyGet(trial));
        await WriteAndSettleAsync(trial, "overwrite", writes);
    }

    /// <summary>Sends writes. The bytes written and the disk space include the compactions that are still due afterwards.</summary>
    private static async Task WriteAndSettleAsync(Trial trial, string step, Commands writes)
    {
        var process = trial.Nodes.Servers[0].Process;
        var writtenBefore = process.WrittenMiB;
        var measured = await trial.SendAllAsync(writes);
        double written;
        do
        {
            written = process.WrittenMiB;
            await Task.Delay(TimeSpan.FromSeconds(1));
        }
        while (process.WrittenMiB > written + 1);

        var valueMiB = (double)trial.Records * trial.Value.Length / (1 << 20);
        trial.Report(
            step,
            measured,
            new Figure("written ÷ values", (written - writtenBefore) / valueMiB) { IsCompared = true },
            await trial.DiskAsync("records") with { IsCompared = true },
            trial.PeakMemory());
    }

    private static async Task LargeNodeAsync(Trial trial, Commands writes)
    {
        var hundredth = Math.Max(1, trial.Records / 100);
        var hot = HotGet(trial);
        var any = AnyGet(trial);
        await trial.SendAllAsync(writes with { Count = hundredth });
        await GetsAsync(trial, "GET, all in memory", $"GET big:00<{hundredth}>");
        await trial.TimeAsync("load", () => trial.SendAllAsync(writes));
        await trial.TimeAsync("read back", () => ReadBackAsync(trial, trial.Nodes));
        await GetsAsync(trial, "GET of a hot hundredth", hot);
        using (var coldReaders = await RespLoad.OpenAsync(trial.Cluster, new Commands(any, Clients: 4)))
        {
            await Trial.WhileAsync(coldReaders.RunAsync, () => GetsAsync(trial, "the same beside 4 cold readers", hot));
        }

        await GetsAsync(trial, "GET of any record", any);

        var node = trial.Nodes.Servers[0];
        await trial.Nodes.RunAsync("snapshot"); // Flushes all records to the files on disk.
        node.Process.Dispose();
        trial.Report("get from RocksDB alone", new Figure("µs", RecordsBench.Run($"{node.Folder}/records").TotalMicroseconds));
        node.StartAgain();
        await trial.Nodes.UntilServingAsync();

        for (var pass = 1; pass <= 3; pass++)
        {
            await trial.TimeAsync($"overwrite {pass}", () => trial.SendAllAsync(writes));
        }

        await trial.TimeAsync("delete", () => trial.SendAllAsync(writes with { Template = $"DEL {Key}" }));
        await trial.TimeAsync("rest", () => Task.Delay(6 * trial.Duration));
    }

    /// <summary>The kill follows the last write at once, so that it interrupts checkpoints and compactions.</summary>
    private static async Task KillAsync(Trial trial)
    {
        var node = trial.Nodes.Servers[0];
        await trial.TimeAsync("load", () => trial.SendAllAsync(Writes(trial, trial.RandomValue) with { IsScattered = true }));
        node.Process.Dispose();
        await trial.TimeAsync("restart", () =>
        {
            node.StartAgain();
            return trial.Nodes.UntilServingAsync();
        });
        await trial.TimeAsync("read back", () => ReadBackAsync(trial, trial.Nodes));
    }

    private static async Task LargeClusterAsync(Trial trial)
    {
        var nodes = trial.Nodes;
        var folder = nodes.Workspace.NewFolder();
        await trial.TimeAsync("load", () => trial.SendAllAsync(Writes(trial, trial.RandomValue) with { IsScattered = true }));

        // The clients have small records of their own.
        await trial.SendAllAsync(Commands.ForEach($"SET key:<i> {new string('v', 100)}", 10_000));
        using var clients = CallScenarios.Calls(Stores.Http(nodes, trial.Clients), trial.Clients, 0..10_000, 100, readShare: 0.5);
        await ChangeScenarios.AroundAsync(trial, clients, "a new replica", async () =>
        {
            var node = await nodes.JoinAsync();
            await nodes.UntilAsync(
                "the new replica", async () => await nodes.MetricAsync(node, "flotilla_shard_keys") >= trial.Records, minutes: 120);
        });
        await ChangeScenarios.DuringAsync(trial, clients, "backup", () => nodes.RunAsync("backup", $"{folder}/backup"));
        var growth = ChangeScenarios.AddShardAsync(nodes);

        // The move may outlast this step. WhenAny ends the step at the timeout without throwing.
        await ChangeScenarios.DuringAsync(trial, clients, "a new shard", () => Task.WhenAny(growth.WaitAsync(4 * trial.Duration)));
        await trial.TimeAsync("its other slots, without clients", () => growth);
        await trial.TimeAsync("read back", () => ReadBackAsync(trial, nodes));
        await RestoreIntoNewNodesAsync(trial, folder);
    }

    private static async Task RestoreAsync(Trial trial)
    {
        var folder = trial.Nodes.Workspace.NewFolder();
        await trial.SendAllAsync(Writes(trial, trial.RandomValue));
        await trial.TimeAsync("backup", () => trial.Nodes.RunAsync("backup", $"{folder}/backup"));
        await RestoreIntoNewNodesAsync(trial, folder);
    }

    /// <summary>Stops the nodes, restores the backup in a folder into as many new ones, and checks the records.</summary>
    private static async Task RestoreIntoNewNodesAsync(Trial trial, string folder)
    {
        var nodes = trial.Nodes;
        using var empty = new NodeCluster(nodes.Workspace, nodes.Build, nodes.Servers.Count, nodes.Settings);
        nodes.Dispose();
        await empty.StartAsync();
        await DeleteProbesAsync(empty);
        var clock = Stopwatch.StartNew();
        await empty.RunAsync("restore", "--force", $"{folder}/backup");
        trial.Report("restore", new Figure("s", clock.Elapsed.TotalSeconds));
        await ReadBackAsync(trial, empty);
        Directory.Delete(folder, recursive: true);
    }

    /// <summary>Scans all records, and throws if one is missing or wrong.</summary>
    private static async Task ReadBackAsync(Trial trial, NodeCluster nodes)
    {
        using var database = FlotillaDatabase.Connect(nodes.ConnectionString);
        var value = trial.RandomValue;
        var count = 0;
        await foreach (var page in database.Client.ScanAsync("big:"u8.ToArray()))
        {
            foreach (var record in page.Document?.Items ?? throw new IOException($"the scan has failed: {page.Error}"))
            {
                if (record.Key != $"big:{count:D14}" || !RecordBytes.ValueOf(record).SequenceEqual(RespTemplate.Expand(value, count)))
                {
                    throw new InvalidDataException($"record {count} is missing or wrong");
                }

                count++;
            }
        }

        if (count != trial.Records)
        {
            throw new InvalidDataException($"the scan found {count:N0} of {trial.Records:N0} records");
        }
    }
}
