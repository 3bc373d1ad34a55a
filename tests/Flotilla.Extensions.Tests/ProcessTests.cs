using Flotilla.Apps;
using Flotilla.Client;
using Flotilla.Local;
using Flotilla.Testing;

namespace Flotilla.Extensions.Tests;

/// <summary>Applications as processes, on three nodes that fail. They take the whole machine, so they run after the other tests.</summary>
[CollectionDefinition(nameof(ProcessTests), DisableParallelization = true)]
[Collection(nameof(ProcessTests))]
public sealed class ProcessTests(ITestOutputHelper output)
{
    /// <summary>Longer than a client trusts an idle connection.</summary>
    private static readonly TimeSpan Idle = TimeSpan.FromSeconds(1.5);

    [Fact]
    public async Task Twenty_processes_never_hold_a_lock_together_and_no_old_token_writes()
    {
        await using var cluster = await FlotillaCluster.StartAsync();
        var apps = Enumerable.Range(0, 20).Select(_ => new App("lock", cluster.ConnectionString)).ToList();
        try
        {
            List<string[]> Said(string word) =>
                [.. apps.SelectMany(static app => app.Lines).Select(static line => line.Split(' ')).Where(line => line[0] == word)];
            Task MoreWritesAsync() => UntilAsync(Said("wrote").Count + 25);
            Task UntilAsync(int writes) => Eventually.IsTrueAsync(() => Said("wrote").Count >= writes, $"{writes} writes");

            await Eventually.IsTrueAsync(() => Said("started").Count == apps.Count, "all have started");
            var (rounds, pauses) = (Soak.IsOn ? 20 : 3, 0);
            for (var round = 0; round < rounds; round++)
            {
                var leader = await cluster.LeaderOfAsync(LockHolder.Counter);
                await cluster.KillAsync(leader);
                await MoreWritesAsync();
                await cluster.RestartAsync(leader);

                // A holder sleeps until others have written, and then writes too. It may have released the lock just before.
                for (var refused = Said("refused").Count; Said("refused").Count == refused; pauses++)
                {
                    Assert.True(pauses < 100 * rounds, "no write of a paused holder was ever refused");
                    var holder = await HolderAsync(cluster, apps);
                    await holder.SignalAsync("STOP");
                    await MoreWritesAsync();
                    await holder.SignalAsync("CONT");
                    await MoreWritesAsync();
                }
            }

            await Task.WhenAll(apps.Select(static app => app.KillAsync()));
            var (writes, beliefs) = (ByNumber(Said("wrote")), ByNumber(Said("holds")));
            Assert.Equal(writes.Order(), writes);
            Assert.Equal(beliefs.Order(), beliefs);
            Assert.Distinct(Said("wrote").Select(static line => line[2]));
            var count = long.Parse((await cluster.Database.GetStringAsync(LockHolder.Counter))!);
            Assert.InRange(count, writes.Count, Said("sends").Count - Said("refused").Count);
            output.WriteLine($"{rounds} leaders killed, {pauses} holders paused: {beliefs.Distinct().Count()} acquisitions, "
                + $"{writes.Count} writes, {Said("refused").Count} refused, {Said("failed").Count} failed calls");
        }
        finally
        {
            apps.ForEach(static app => app.Dispose());
        }
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task New_addresses_idle_connections_and_cancelled_calls_leak_nothing(bool autoBatch)
    {
        await using var cluster = await FlotillaCluster.StartAsync();
        using var name = new Balancer(cluster.Nodes[0].Address);
        using var app = new App("calls", $"{name.Address},autoBatch={autoBatch}");
        async Task<string> AskAsync(string command)
        {
            var before = app.Lines.Count;
            app.Tell(command);
            await Eventually.IsTrueAsync(() => app.Lines.Count > before, command, seconds: 300);
            return app.Lines[^1];
        }

        async Task<Held> CountAsync() =>
            (await AskAsync("count")).Split(' ').Select(long.Parse).ToArray() is [var sockets, var tasks, var timers, var bytes, 0]
                ? new Held(sockets, tasks, timers, bytes)
                : throw new InvalidDataException("a task has failed unobserved");

        var (empty, counts) = (await CountAsync(), new List<Held>());

        // The pools of buffers may grow in any round, but not for long. A leak of a hundred bytes for each call shows in every round.
        bool HasGrown() => counts[^1].Bytes - counts[^2].Bytes >= 1_000_000;
        for (var round = 0; round < (Soak.IsOn ? 5 : 2) || HasGrown(); round++)
        {
            Assert.True(round < 6, $"the memory grows and grows: {string.Join(", ", counts)}");
            await AskAsync("use");
            Assert.Equal("10000", await AskAsync("cancel"));
            await Task.Delay(Idle);
            await cluster.RestartAsync(cluster.Nodes, atNewAddresses: true);
            name.Server = cluster.Nodes[0].Address;
            await AskAsync("use");
            await Eventually.IsTrueAsync(async () => (await CountAsync()).Tasks <= empty.Tasks, "all tasks have ended");
            counts.Add(await CountAsync());
            output.WriteLine($"{counts[^1]}");
        }

        // 64 callers need 64 connections at most, to the leader and to the name. Each has buffers.
        Assert.InRange(counts[^1].Sockets - empty.Sockets, 1, 2 * 64);
        await AskAsync("close");
        await Eventually.IsTrueAsync(async () => await CountAsync() with { Bytes = 0 } == empty with { Bytes = 0 }, "all is closed");
        output.WriteLine($"before: {empty}; closed: {await CountAsync()}");
    }

    /// <summary>The tokens of lines, in the order of the numbers behind them.</summary>
    private static List<RecordVersion> ByNumber(List<string[]> lines) =>
        [.. lines.OrderBy(static line => long.Parse(line[2])).Select(static line => RecordVersion.Parse(line[1]))];

    private static async Task<App> HolderAsync(FlotillaCluster cluster, List<App> apps)
    {
        using var locks = new Locks.FlotillaLocks(cluster.Database);
        string? holder = null;
        await Eventually.IsTrueAsync(async () => (holder = await locks.HolderOfAsync(LockHolder.Name)) is not null, "a holder");
        return apps.Single(app => holder!.Contains($" process {app.Id} ", StringComparison.Ordinal));
    }

    private sealed record Held(long Sockets, long Tasks, long Timers, long Bytes);
}
