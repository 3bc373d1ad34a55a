using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Text;
using Flotilla.Client;
using Flotilla.Cluster.Tests.Harness;
using Flotilla.Contracts.Http;
using Flotilla.Linearizability;

namespace Flotilla.Cluster.Tests;

/// <summary>
/// Gives small nodes thrice their memory while <c>flotilla bench --exactly-once</c> runs, and checks its history: no node dies, and no
/// write is lost. FLOTILLA_MEMORY_MIB sets the memory of a node (128 by default), and FLOTILLA_MEMORY_MODES the modes.
/// <c>scripts/full-memory.sh</c> sets both.
/// </summary>
public sealed class FullMemoryTests(ITestOutputHelper output)
{
    private const int ValueBytes = 16_000;
    private const int KeepOneOf = 20;

    private static readonly int MemoryMiB =
        int.Parse(
            Environment.GetEnvironmentVariable("FLOTILLA_MEMORY_MIB") ?? "128",
            CultureInfo.InvariantCulture);

    public static TheoryData<string> Modes => [.. (Environment.GetEnvironmentVariable("FLOTILLA_MEMORY_MODES") ?? "quorum").Split(' ')];

    [Theory(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    [MemberData(nameof(Modes))]
    public async Task Nodes_are_filled_beyond_their_memory_emptied_restarted_and_filled_again_and_lose_nothing(string mode)
    {
        await using var cluster = new TestCluster(3, "--mode", mode);
        await StartAsync(cluster, MemoryMiB, MemoryMiB, MemoryMiB);
        using var load = new Bench(cluster);
        var stored = new ConcurrentDictionary<string, int>(StringComparer.Ordinal);
        await FillAsync(cluster, stored, 1);
        Tell(cluster, "full");
        await EverythingIsThereAsync(cluster, stored);

        await RestartAsync(cluster, cluster.Nodes[1]);
        await EverythingIsThereAsync(cluster, stored);

        await EmptyAsync(cluster, stored);
        await RestartAsync(cluster, [.. cluster.Nodes]);
        await EverythingIsThereAsync(cluster, stored);
        await FillAsync(cluster, stored, 2);
        await EndAsync(cluster, load, stored);
    }

    [Fact(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    public async Task A_node_that_comes_back_with_the_least_memory_gets_all_that_the_others_hold()
    {
        await using var cluster = new TestCluster(3);
        await StartAsync(cluster, 256, 256, 256);
        var small = cluster.Nodes[2];
        await small.StopAsync();
        var stored = new ConcurrentDictionary<string, int>(StringComparer.Ordinal);
        await FillAsync(cluster, stored, 1);
        small.Under = ["env", "FLOTILLA_MEMORY=128MiB"];
        cluster.Start(small);
        await cluster.ConvergedAsync();
        await EverythingIsThereAsync(cluster, stored);
    }

    [Fact(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    public async Task The_smallest_heap_takes_short_and_long_values_in_turn()
    {
        await using var cluster = new TestCluster(1);
        await StartAsync(cluster, 128);
        using var client = Client(cluster);
        for (var round = 0; round < 10; round++)
        {
            var (value, clients) = round % 2 == 0 ? (new byte[1000], 64) : (new byte[600_000], 4);
            var options = new ParallelOptions { MaxDegreeOfParallelism = clients, CancellationToken = Cancel };
            await Parallel.ForAsync(0, 50_000_000 / value.Length, options, async (n, _) => Assert.Equal(
                CallOutcome.Ok, (await client.PutAsync(Encoding.UTF8.GetBytes($"k{n}"), value, cancel: Cancel)).Outcome));
        }
    }

    private static async Task StartAsync(TestCluster cluster, params int[] memoryMiB)
    {
        foreach (var (node, mebibytes) in cluster.Nodes.Zip(memoryMiB))
        {
            node.Under = ["env", $"FLOTILLA_MEMORY={mebibytes}MiB"];
        }

        await cluster.StartAsync();
        await cluster.OpenAsync();
    }

    private async Task EndAsync(TestCluster cluster, Bench load, ConcurrentDictionary<string, int> stored)
    {
        var history = await load.EndAsync();
        var check = LinearizabilityChecker.Check(history);
        output.WriteLine($"{history.Count} operations, {history.Count(static o => o.Outcome == Outcome.Unknown)} unknown; {check.Verdict}");
        Assert.True(check.Ok, check.Explanation);
        await EverythingIsThereAsync(cluster, stored);
        await cluster.ConvergedAsync();
        Tell(cluster, "at the end");
    }

    private async Task FillAsync(TestCluster cluster, ConcurrentDictionary<string, int> stored, int round)
    {
        var watch = Stopwatch.StartNew();
        using var client = Client(cluster);
        var clients = new ParallelOptions { MaxDegreeOfParallelism = 16, CancellationToken = Cancel };
        await Parallel.ForAsync(0, (3L * MemoryMiB << 20) / ValueBytes, clients, async (n, _) =>
        {
            var key = string.Create(CultureInfo.InvariantCulture, $"fill/{round}-{n}");
            var put = await client.PutAsync(Encoding.UTF8.GetBytes(key), ValueOf(key, round), cancel: Cancel);
            if (put.Outcome != CallOutcome.Ok)
            {
                Assert.Fail($"{key}: {put.Outcome} {put.Error}\n{Said(cluster)}");
            }

            stored[key] = round;
        });
        output.WriteLine($"{stored.Count} records after {watch.Elapsed.TotalSeconds:F0} s");
    }

    private async Task EmptyAsync(TestCluster cluster, ConcurrentDictionary<string, int> stored)
    {
        using var client = Client(cluster);
        var number = 0;
        await Parallel.ForEachAsync(
            stored.Keys,
            new ParallelOptions { MaxDegreeOfParallelism = 16, CancellationToken = Cancel },
            async (key, _) =>
            {
                if (Interlocked.Increment(ref number) % KeepOneOf != 0)
                {
                    var deleted = await client.DeleteAsync(Encoding.UTF8.GetBytes(key), cancel: Cancel);
                    Assert.True(deleted.Outcome == CallOutcome.Ok, $"{key}: {deleted.Outcome} {deleted.Error}\n{Said(cluster)}");
                    Assert.True(stored.TryRemove(key, out var _));
                }
            });
        Tell(cluster, $"emptied but for {stored.Count} records");
    }

    private async Task RestartAsync(TestCluster cluster, params TestNode[] nodes)
    {
        Assert.All(cluster.Nodes, node => Assert.True(node.IsRunning, node.Said));
        await Task.WhenAll(nodes.Select(static node => node.KillAsync()));
        await cluster.StartAsync(nodes);
        Tell(cluster, $"{string.Join(", ", nodes.Select(static node => node.Id))} restarted");
    }

    private static async Task EverythingIsThereAsync(TestCluster cluster, ConcurrentDictionary<string, int> stored)
    {
        using var client = Client(cluster);
        var seen = 0;
        await foreach (var page in client.ScanAsync("fill/"u8.ToArray(), 200, Cancel))
        {
            Assert.True(page.Outcome == CallOutcome.Ok, $"{page.Error}\n{Said(cluster)}");
            foreach (var record in page.Document!.Items)
            {
                Assert.True(stored.TryGetValue(record.Key!, out var round), $"{record.Key} was deleted, or never acknowledged");
                Assert.Equal(ValueOf(record.Key!, round), RecordBytes.ValueOf(record));
                seen++;
            }
        }

        Assert.Equal(stored.Count, seen);
    }

    /// <summary>Prints the memory that the processes use, as the kernel reports it.</summary>
    private void Tell(TestCluster cluster, string when)
    {
        foreach (var node in cluster.Nodes)
        {
            Assert.True(node.IsRunning, node.Said);
            var status = File.ReadLines($"/proc/{node.Process!.Id}/status")
                .Where(static line =>
                    line.StartsWith("VmHWM", StringComparison.Ordinal)
                    || line.StartsWith("Rss", StringComparison.Ordinal))
                .Select(static line => line.Split([':', ' ', '\t'], StringSplitOptions.RemoveEmptyEntries))
                .Select(static words => $"{words[0]} {int.Parse(words[1], CultureInfo.InvariantCulture) >> 10}");
            output.WriteLine($"  {when}: {node.Id} takes {string.Join(", ", status)} MiB");
        }
    }

    private static byte[] ValueOf(string key, int round) =>
        Encoding.ASCII.GetBytes(string.Concat(Enumerable.Repeat($"{key} {round} ", ValueBytes / 10))[..ValueBytes]);

    private static string Said(TestCluster cluster) =>
        string.Join(
            '\n',
            cluster.Nodes.Select(static node => $"{node.Id} (runs: {node.IsRunning}):\n{node.Said}"));

    private static FlotillaClient Client(TestCluster cluster) =>
        new(new FlotillaClientOptions
        {
            Endpoints = [.. cluster.Endpoints.Where((_, i) => cluster.Nodes[i].IsRunning)],
            Spread = true,
            Timeout = TimeSpan.FromSeconds(20),
        });

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    /// <summary>Runs <c>flotilla bench</c> until the test stops it.</summary>
    private sealed class Bench : IDisposable
    {
        private readonly string _file = Path.GetTempFileName();
        private readonly Process _process;
        private readonly Task<string> _said;
        private readonly Task<string> _error;

        public Bench(TestCluster cluster)
        {
            _process = Shell.Start("dotnet",
            [
                Shell.Cli, "bench", "--exactly-once", "--mix", "mixed", "--clients", "4",
                "--keys", "500", "--warm-up", "0s", "--duration", "1h",
                "--op-timeout", "2s", "--history", _file, "--output", "json",
                "--endpoint", string.Join(',', cluster.Endpoints), .. Throttle.OfBench,
            ]);
            (_said, _error) = (_process.StandardOutput.ReadToEndAsync(), _process.StandardError.ReadToEndAsync());
        }

        public async Task<IReadOnlyList<Operation>> EndAsync()
        {
            Assert.False(_process.HasExited, "it ended by itself");
            Shell.Signal(_process, "INT");
            await _process.WaitForExitAsync(Cancel);
            Assert.True((await _said).Contains("operations", StringComparison.Ordinal), await _error);
            using var reader = new StreamReader(_file);
            return [.. HistoryFile.Read(reader)];
        }

        public void Dispose()
        {
            _process.Kill();
            _process.Dispose();
            File.Delete(_file);
        }
    }
}
