using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards.Hosting.Memory;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Commands that need much memory. <c>tests/soak/long-commands.sh</c> tries the largest ones at a real node.</summary>
public sealed class LongCommandTests
{
    private const int Lists = 12;

    [Fact]
    public void Replicas_that_hold_too_much_take_turns_and_the_others_wait_only_while_it_is_far_too_much()
    {
        var memory = new WorkingMemory(sharedBytes: 100);
        Assert.Equal(MemoryGrant.Shared, memory.Hold("small", 60));
        Assert.Equal(MemoryGrant.Turn, memory.Hold("first", 1000));
        Assert.Equal((MemoryGrant.None, false), (memory.Hold("second", 50), memory.IsOverdrawn));
        Assert.Equal((MemoryGrant.None, true), (memory.Hold("third", 100), memory.IsOverdrawn));
        Assert.Equal(MemoryGrant.None, memory.Hold("idle", 0));
        memory.Release("first");
        Assert.Equal(MemoryGrant.Shared, memory.Hold("idle", 0));
        Assert.Equal(MemoryGrant.None, memory.Hold("third", 0));
        Assert.Equal(MemoryGrant.Turn, memory.Hold("second", 50));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Long_commands_of_many_shards_all_finish_and_do_not_keep_their_pages_at_once()
    {
        var cluster = SimulatedCluster.Make(
            1, shards: 16, change: static options => options with { Replica = options.Replica with { MaxCacheBytes = 4096 } });
        (cluster[0].Host.HeapBytes, cluster[0].Host.OtherBytes) = (32 << 20, 0);
        await cluster[0].StartAsync();
        var clients = await Task.WhenAll(Enumerable.Range(0, Lists).Select(_ => cluster.RedisToAsync(0)));
        var items = string.Join(' ', Enumerable.Repeat(new string('x', 20_000), 20)); // A whole list may not fit the memory for requests.
        foreach (var (i, client) in clients.Index())
        {
            for (var length = 20; length <= 80; length += 20)
            {
                Assert.Equal($":{length}", await CallAsync(client, $"RPUSH {i} {items}"));
            }
        }

        var mostBytes = 0L;
        var caches = cluster[0].Replicas.Select(static replica => replica.Cache!).ToList();
        cluster[0].Host.Records!.OnRead = () =>
            mostBytes = Math.Max(mostBytes, caches.Sum(static one => one.CachedBytes + one.UnwrittenBytes));
        foreach (var command in new[] { "LREM @ 0 y", "EVAL return(redis.call('lrem',KEYS[1],0,'y')) 1 @" })
        {
            var replies = Task.WhenAll(clients.Select((one, i) => CallAsync(one, command.Replace("@", $"{i}", StringComparison.Ordinal))));
            Assert.All(await replies, static reply => Assert.Equal(":0", reply));
            Assert.InRange(mostBytes, 1, 5 << 20);
        }
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_transaction_has_up_to_100000_commands()
    {
        using var client = await (await SimulatedCluster.StartAsync(1, shards: 1)).RedisToAsync(0);
        Assert.EndsWith(":100000]", await MultiAsync("INCR n", 100_000), StringComparison.Ordinal);
        Assert.EndsWith("+QUEUED -ERR -EXECABORT", await MultiAsync("INCR n", 100_001), StringComparison.Ordinal);
        Assert.EndsWith("+QUEUED -ERR -EXECABORT", await MultiAsync("ROLE", 1001), StringComparison.Ordinal);
        Assert.Equal("$100000 *[$master :0 *[]]", await CallAsync(client, "GET n", "ROLE"));

        Task<string> MultiAsync(string command, int count) => CallAsync(client, ["MULTI", .. Enumerable.Repeat(command, count), "EXEC"]);
    }
}
