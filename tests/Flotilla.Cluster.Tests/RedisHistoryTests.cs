using Flotilla.Client;
using Flotilla.Cluster.Tests.Harness;
using Flotilla.Linearizability;
using Flotilla.Testing;

namespace Flotilla.Cluster.Tests;

/// <summary>Checks every reply that Redis clients of real processes get under faults. The long run has six rounds instead of one.</summary>
public sealed class RedisHistoryTests(ITestOutputHelper output)
{
    [Fact]
    public async Task The_history_of_Redis_clients_is_linearizable_while_slots_move_and_leaders_are_killed_and_paused()
    {
        var (started, ports) = await RedisPorts.StartAsync(3);
        await using var cluster = started;
        using var admin = new FlotillaClient(new FlotillaClientOptions
        {
            Endpoints = cluster.Endpoints,
            Timeout = TimeSpan.FromSeconds(60),
            ReadAttemptTimeout = TimeSpan.FromSeconds(5),
        });
        await using var load = new RedisLoad(ports);
        await load.EachKeyIsWrittenAsync();
        for (var round = 0; round < (Soak.IsOn ? 6 : 1); round++)
        {
            var (shard, cancel) = (4 + round, TestContext.Current.CancellationToken);
            var added = await admin.AddShardAsync(shard, null, cancel: cancel);
            Assert.True(added.Outcome == CallOutcome.Ok, $"adding shard {shard}: {added.Error}");
            await Shell.EventuallyAsync(
                async () => (await cluster.ConfigAsync()).Shards.Any(one => one.Id == shard && one.Slots > 0), "some slots have moved");

            var killed = await cluster.LeaderAsync(1 + (round % 3));
            await killed.KillAsync();
            await load.EachKeyIsWrittenAsync();
            cluster.Start(killed);
            await TestCluster.ReadyAsync(killed);

            // The reads reach the old leader after the writes of its successor, and it finds them as soon as it continues.
            var paused = await cluster.LeaderAsync(1 + ((round + 1) % 3));
            paused.Pause();
            await load.EachKeyIsWrittenAsync();
            await load.ReadAllAsync(cluster.Nodes.Zip(ports).Single(one => one.First == paused).Second.Plain, sent: paused.Continue);

            await Shell.EventuallyAsync(
                async () => (await cluster.ConfigAsync()).Shards.All(static one => one is { State: "active", Moves: null }),
                "all slots have moved");
            await load.EachKeyIsWrittenAsync();
        }

        await load.FinishAsync(ports[0].Plain);
        var check = LinearizabilityChecker.Check(load.History);
        output.WriteLine($"{check.Operations} operations: {load.Tally}; {check.Verdict}");
        Assert.True(check.Ok, check.Explanation);
    }
}
