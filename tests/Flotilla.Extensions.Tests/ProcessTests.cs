using Flotilla.Apps;
using Flotilla.Client;
using Flotilla.Local;

namespace Flotilla.Extensions.Tests;

/// <summary>Applications as processes, on nodes that fail.</summary>
[Slow]
public sealed class ProcessTests(ITestOutputHelper output)
{
    [Fact]
    public async Task Processes_never_hold_a_lock_together_and_no_old_token_writes()
    {
        Needs.Linux();
        await using var cluster = await FlotillaCluster.StartAsync(flags: ["--shards", "1"]);
        var (processes, rounds) = Soak.IsOn ? (20, 20) : (3, 1);
        var apps = Enumerable.Range(0, processes).Select(_ => new App("lock", $"{cluster.ConnectionString},timeout=5m")).ToList();
        try
        {
            List<string[]> Said(string word) =>
                [.. apps.SelectMany(static app => app.Lines).Select(static line => line.Split(' ')).Where(line => line[0] == word)];
            Task MoreWritesAsync() => UntilAsync(Said("wrote").Count + 25);
            Task UntilAsync(int writes) => App.UntilAsync(() => Said("wrote").Count >= writes, $"{writes} writes");

            for (var round = 0; round < rounds; round++)
            {
                // A holder is stopped just before it writes. It goes on when another one has written.
                var holder = apps[round % processes];
                holder.Tell("wait");
                await App.UntilAsync(() => Said("waits").Count > round, "the holder has the lock");
                await holder.SignalAsync("STOP");
                var token = Said("waits").Max(static line => RecordVersion.Parse(line[1]));
                await App.UntilAsync(() => Said("wrote").Exists(line => RecordVersion.Parse(line[1]) > token), "the next holder");
                await holder.SignalAsync("CONT");
                holder.Tell("write");
                await App.UntilAsync(() => holder.Lines.Contains($"refused {token}"), "the old token is refused");

                var leader = await cluster.LeaderOfAsync(LockHolder.Counter);
                await cluster.KillAsync(leader);
                await MoreWritesAsync();
                await (round + 1 < rounds ? cluster.RestartAsync(leader) : Task.CompletedTask);
            }

            await Task.WhenAll(apps.Select(static app => app.KillAsync()));
            var (writes, beliefs) = (ByNumber(Said("wrote")), ByNumber(Said("holds")));
            Assert.Equal(writes.Order(), writes);
            Assert.Equal(beliefs.Order(), beliefs);
            Assert.Distinct(Said("wrote").Select(static line => line[2]));
            using var database = SharedCluster.Connect(cluster.ConnectionString);
            var count = long.Parse((await database.GetStringAsync(LockHolder.Counter))!);
            Assert.InRange(count, writes.Count, Said("sends").Count - Said("refused").Count);
            output.WriteLine($"{rounds} leaders killed and holders stopped: {beliefs.Distinct().Count()} acquisitions, "
                + $"{writes.Count} writes, {Said("refused").Count} refused, {Said("failed").Count} failed calls");
        }
        finally
        {
            apps.ForEach(static app => app.Dispose());
        }
    }

    [Fact]
    public async Task New_addresses_idle_connections_and_cancelled_calls_leak_nothing()
    {
        Needs.Linux();
        var (rounds, calls) = Soak.IsOn ? (5, 10_000) : (2, 1_000);
        await using var cluster = await FlotillaCluster.StartAsync(nodes: 1);
        using var name = new Balancer(cluster.Nodes[0].Address);
        using var app = new App("calls", $"{name.Address},timeout=5m");
        async Task<string> RequestAsync(string command)
        {
            var before = app.Lines.Count;
            app.Tell(command);
            await App.UntilAsync(() => app.Lines.Count > before, command, TimeSpan.FromMinutes(5));
            return app.Lines[^1];
        }

        async Task<Held> CountAsync() =>
            (await RequestAsync("count")).Split(' ').Select(long.Parse).ToArray() is [var sockets, var tasks, var timers, var bytes, 0]
                ? new Held(sockets, tasks, timers, bytes)
                : throw new InvalidDataException("a task has failed unobserved");

        // Round 0 is the warm-up.
        var (empty, bytes) = (await CountAsync(), new List<long>());
        for (var round = 0; round <= rounds; round++)
        {
            await RequestAsync("use");
            await RequestAsync($"cancel {calls}");
            await RequestAsync("idle 2"); // Longer than a client trusts an idle connection.
            await cluster.RestartAsync(cluster.Nodes, atNewAddresses: true);
            name.Server = cluster.Nodes[0].Address;
            await RequestAsync("use");

            // Each of the two clients has 64 callers. They need 64 connections at most, to the node and to the name.
            await Eventually.IsTrueAsync(async () => (await CountAsync()).Tasks <= empty.Tasks, "all tasks have ended");
            Assert.InRange((await CountAsync()).Sockets - empty.Sockets, 1, 2 * 2 * 64);

            // Without connections, whose number differs from round to round, the bytes can be compared.
            await RequestAsync("idle 70");
            var idle = await CountAsync();
            Assert.Equal(empty.Sockets, idle.Sockets);
            bytes.Add(idle.Bytes);
        }

        // A leak of a hundred bytes for each call shows.
        output.WriteLine($"bytes after each round: {string.Join(", ", bytes)}");
        Assert.All(bytes, after => Assert.InRange(after - bytes[0], long.MinValue, 100 * rounds * calls / 2));
        await RequestAsync("use");
        await RequestAsync("close");
        await Eventually.IsTrueAsync(async () => await CountAsync() with { Bytes = 0 } == empty with { Bytes = 0 }, "all is closed");
    }

    /// <summary>The tokens of lines, in the order of the numbers behind them.</summary>
    private static List<RecordVersion> ByNumber(List<string[]> lines) =>
        [.. lines.OrderBy(static line => long.Parse(line[2])).Select(static line => RecordVersion.Parse(line[1]))];

    private sealed record Held(long Sockets, long Tasks, long Timers, long Bytes);
}
