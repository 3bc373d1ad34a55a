using System.Collections.Concurrent;
using System.Globalization;
using System.Text;
using Flotilla.Client;
using Flotilla.Cluster.Tests.Harness;
using Flotilla.Linearizability;

namespace Flotilla.Cluster.Tests;

/// <summary>
/// Processes get signals from the kernel, and their clients have real sockets. Every answer is checked. The long run has six rounds
/// instead of one.
/// </summary>
public sealed class SignalTests(ITestOutputHelper output)
{
    private const int Counters = 4;

    private readonly ConcurrentBag<(int Counter, long Sum)> _sums = [];
    private volatile bool _isOver;

    [Fact]
    [Trait("Hazard", "2")]
    [Trait("Hazard", "7")]
    [Trait("Hazard", "14")]
    [Trait("Hazard", "31")]
    [Trait("Hazard", "34")]
    [Trait("Hazard", "40")]
    public async Task Clients_of_HTTP_and_Redis_see_a_linearizable_history_while_slots_move_and_leaders_are_killed_and_paused()
    {
        await using var cluster = new TestCluster(3);
        var ports = RedisPorts.GiveTo(cluster);
        await cluster.StartAsync();
        using var client = new FlotillaClient(cluster.Options with { DirectRouting = true, AutoBatch = true });
        await using var http = new KeyedLoad(cluster.Options, cluster.Options with { DirectRouting = true });
        await using var redis = new RedisLoad(ports);
        var counting = Task.WhenAll(Enumerable.Range(0, 2 * Counters).Select(caller => CountAsync(client, caller)));
        await GoOnAsync();
        for (var round = 0; round < (Soak.IsOn ? 6 : 1); round++)
        {
            var shard = 4 + round;
            var added = await client.AddShardAsync(shard, null, cancel: TestContext.Current.CancellationToken);
            Assert.True(added.Outcome == CallOutcome.Ok, $"adding shard {shard}: {added.Error}");
            await Eventually.IsTrueAsync(
                async () => (await cluster.ConfigAsync()).Shards.Any(one => one.Id == shard && one.Slots > 0), "some slots have moved");

            var killed = await cluster.LeaderAsync(1 + (round % 3));
            await killed.KillAsync();
            await GoOnAsync();
            await cluster.StartAsync(killed);

            // The reads reach the old leader after the writes of its successor, and it finds them as soon as it continues.
            var paused = await cluster.LeaderAsync(1 + ((round + 1) % 3));
            paused.Pause();
            await redis.EachKeyIsWrittenAsync();
            await redis.ReadAllAsync(cluster.Nodes.Zip(ports).Single(one => one.First == paused).Second.Plain, sent: paused.Continue);

            await Eventually.IsTrueAsync(
                async () => (await cluster.ConfigAsync()).Shards.All(static one => one is { State: "active", Moves: null }),
                "all slots have moved");
            await GoOnAsync();
        }

        _isOver = true;
        await counting;
        await redis.FinishAsync(ports[0].Plain);
        output.WriteLine($"HTTP: {await http.FinishAsync()}; {_sums.Count} increments; Redis: {redis.Tally}");
        var check = LinearizabilityChecker.Check(redis.History);
        Assert.True(check.Ok, check.Explanation);

        // Each increment returned a different number. Together they are all numbers up to the stored value.
        foreach (var counter in _sums.GroupBy(static one => one.Counter, static one => one.Sum))
        {
            var stored = await client.GetAsync(KeyOf(counter.Key), cancel: TestContext.Current.CancellationToken);
            Assert.Equal(Enumerable.Range(1, (int)NumberIn(stored.Value)).Select(static sum => (long)sum), counter.Order());
        }

        await cluster.ConvergedAsync();

        Task GoOnAsync() => Task.WhenAll(http.EachKeyIsWrittenAsync(), redis.EachKeyIsWrittenAsync());
    }

    private static byte[] KeyOf(int counter) => Encoding.ASCII.GetBytes($"sum-{counter}");

    private static long NumberIn(ReadOnlyMemory<byte> value) => long.Parse(value.Span, CultureInfo.InvariantCulture);

    /// <summary>The first caller sends batches. The others send single increments, which the client sends together.</summary>
    private async Task CountAsync(FlotillaClient client, int caller)
    {
        int[] counters = caller == 0 ? [.. Enumerable.Range(0, 5 * Counters).Select(static i => i % Counters)] : [caller % Counters];
        for (; !_isOver; await Task.Delay(Throttle.Of(2 * Counters)))
        {
            if (counters is [var counter])
            {
                var sum = await client.IncrementAsync(KeyOf(counter));
                Assert.True(sum.Outcome == CallOutcome.Ok, $"{sum.Outcome}: {sum.Error}");
                _sums.Add((counter, sum.Value));
                continue;
            }

            var results = await client.BatchAsync([.. counters.Select(static one => BatchCommand.Increment(KeyOf(one)))]);
            foreach (var (one, result) in counters.Zip(results))
            {
                Assert.True(result.Outcome == CallOutcome.Ok, $"{result.Outcome}: {result.Error}");
                _sums.Add((one, NumberIn(result.Value)));
            }
        }
    }
}
