using Flotilla.Node.Tests.Clusters;
using static Flotilla.Node.Tests.Redis.TrackingClient;

namespace Flotilla.Node.Tests.Redis;

/// <summary><c>FLUSHDB</c> and <c>FLUSHALL</c> beside other writers, and beside the records of .NET applications.</summary>
public sealed class FlushTests
{
    private const string Lock = "shop/locks/{invoices}invoices/lock";

    [SimulatedFact(Seeds = "1")]
    public async Task Every_flush_that_would_reach_a_lock_deletes_nothing()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.RedisToAsync(0);
        await cluster[0].Gateway.WriteAsync(Lock, "holder");
        Assert.Equal("+OK +OK +OK", await client.ExchangeAsync("MSET a 1 b 1 c 1, SELECT 1, SET a 1"));
        foreach (var flush in new[] { "FLUSHALL", "SELECT 0, FLUSHALL ASYNC", "FLUSHDB" })
        {
            Assert.Contains($"deleted nothing, because the key '{Lock}'", await client.ExchangeAsync(flush), StringComparison.Ordinal);
        }

        for (var node = 0; node < 3; node++)
        {
            using var master = await cluster.RedisToAsync(node, isCluster: true);
            Assert.StartsWith("-ERR FLUSHALL has deleted nothing", await master.ExchangeAsync("FLUSHALL"), StringComparison.Ordinal);
        }

        Assert.Equal(":4 +OK :1 +OK :0", await client.ExchangeAsync("DBSIZE, SELECT 1, DBSIZE, FLUSHDB, DBSIZE"));
        Assert.Equal("+OK +OK +OK :4", await client.ExchangeAsync("SELECT shop, FLUSHALL, SELECT 0, DBSIZE"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Keys_that_only_resemble_those_of_applications_are_deleted()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.RedisToAsync(0);
        string[] keys = ["{user7}cart/lock", "locks/a/lock", "{a}a/name", "queue/{mail}/waiting", $"data-protection/{Guid.Empty:N}"];
        await Task.WhenAll(keys.Select(key => cluster[0].Gateway.WriteAsync(key, "v")));
        await cluster[0].Gateway.WriteAsync("page", "<key id=\"7\" />");
        Assert.Equal("+OK :0", await client.ExchangeAsync("FLUSHDB, DBSIZE"));
    }

    // The key moves between the first and the last page of a listing.
    [SimulatedTheory(Seeds = "1")]
    [InlineData("KEYS *"), InlineData("FLUSHALL")]
    public async Task In_an_unsharded_database_a_key_that_is_being_renamed_is_not_missed(string command)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var client = await cluster.RedisToAsync(0);
        using var writer = await cluster.RedisToAsync(1);
        Assert.Equal("+OK +OK", $"{await client.ExchangeAsync("SELECT 1")} {await writer.ExchangeAsync("SELECT 1")}");
        for (var round = 0; round < 4; round++)
        {
            _ = await writer.CallAsync("EVAL", "for i = 1, 2500 do redis.call('set', 'k' .. i, 1) end redis.call('set', 'a', 1)", "0");
            _ = await writer.ExchangeAsync(round % 2 == 0 ? "DEL z" : "RENAME a z");
            var running = client.ExchangeAsync(command);
            for (var renames = round; !running.IsCompleted; renames++)
            {
                _ = await writer.ExchangeAsync(renames % 2 == 0 ? "RENAME a z" : "RENAME z a");
            }

            var keys = command == "FLUSHALL" ? await writer.CallAsync("KEYS", "*") : await running;
            Assert.Equal(command == "FLUSHALL" ? 0 : 2501, keys.Count('$'));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_flush_in_batches_leaves_no_old_content_in_keys_that_are_written_meanwhile_and_skips_a_new_lock()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        using var flusher = await cluster.RedisToAsync(0);
        using var writer = await cluster.RedisToAsync(0);
        _ = await writer.CallAsync("EVAL", "for i = 1000, 5999 do redis.call('set', '{a}' .. i, 'old') end", "1", "{a}");
        Assert.Equal(":1 +OK", await writer.ExchangeAsync("RPUSH {z}list old, MSET {z}counter 7 {z}session old"));

        var flush = flusher.CallAsync("FLUSHDB");
        while (await writer.CallAsync("EXISTS", "{a}1000") == ":1")
        {
            Assert.False(flush.IsCompleted && await writer.CallAsync("EXISTS", "{a}1000") == ":1");
        }

        Assert.Equal(
            ":2 :8 :1 +OK", await writer.ExchangeAsync("RPUSH {z}list new, INCR {z}counter, EXPIRE {z}session 100, SET {z}z/lock holder"));
        Assert.Equal("+OK *[${z}z/lock]", $"{await flush} {await writer.CallAsync("KEYS", "*")}");
    }
}
