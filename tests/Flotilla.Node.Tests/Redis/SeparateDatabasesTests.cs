using Flotilla.Node.Tests.Clusters;
using static Flotilla.Node.Tests.Redis.TrackingClient;

namespace Flotilla.Node.Tests.Redis;

/// <summary>A key is only text, so a Redis client reaches another database only with <c>SELECT</c>.</summary>
public sealed class SeparateDatabasesTests
{
    private const string Refusal = "a key of database 0 must not begin with {redis:1}";

    // The key x{redis:1} belongs to database 0, but is in the slot of database 1.
    private static readonly string[] ReachingCommands =
    [
        "GET {redis:1}k", "SET {redis:1}k mine", "MGET a {redis:1}k", "MSET a 1 {redis:1}k mine", "DEL a {redis:1}k",
        "RENAME {redis:1}k a", "COPY x{redis:1} {redis:1}k REPLACE", "OBJECT ENCODING {redis:1}k", "BLPOP {redis:1}k 0",
        "XREAD STREAMS {redis:1}k 0", "ZUNIONSTORE x{redis:1} 1 {redis:1}k", "SORT x{redis:1} ALPHA STORE {redis:1}k",
        "SORT x{redis:1} BY nosort GET *", "SORT_RO x{redis:1} BY nosort GET *", "SORT_RO x{redis:1} BY *",
        "MULTI, GET {redis:1}k, EXEC", "MULTI, SORT x{redis:1} BY nosort GET *, EXEC", "WATCH {redis:1}k, UNWATCH",
        "EVAL return(1) 1 {redis:1}k", "EVAL return(redis.pcall('get',ARGV[1])) 1 x{redis:1} {redis:1}k",
        "EVAL return(redis.call('sort',KEYS[1],'by','nosort','get','*')) 1 x{redis:1}", "KEYS {redis:1}*", "SCAN 0 MATCH {redis:1}k",
    ];

    [SimulatedFact(Seeds = "1")]
    public async Task A_key_of_database_0_that_would_name_another_database_is_refused()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.RedisToAsync(0);
        using var ofCluster = await cluster.RedisToAsync(0, isCluster: true);
        Assert.Equal("+OK +OK +OK :1", await client.ExchangeAsync("SELECT 1, SET k secret, SELECT 0, RPUSH x{redis:1} {redis:1}k"));
        foreach (var commands in ReachingCommands)
        {
            Assert.Contains(Refusal, $"{commands}: {await client.ExchangeAsync(commands)}", StringComparison.Ordinal);
        }

        Assert.Contains(Refusal, await ofCluster.ExchangeAsync("GET {redis:1}k"), StringComparison.Ordinal);
        Assert.Equal("*[$x{redis:1}] +OK $secret", await client.ExchangeAsync("KEYS *, SELECT 1, GET k"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Values_channels_and_the_keys_of_other_databases_may_have_any_text()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.RedisToAsync(0);
        Assert.Equal("+OK :0 +OK", await client.ExchangeAsync("SET a {redis:1}k, SPUBLISH {redis:1}k m, SET {redis:0}k 1"));
        Assert.Equal(
            "+OK +OK :1 *[${redis:1}k] *[$v] +OK :0",
            await client.ExchangeAsync(
                "SELECT 2, SET {redis:1}k v, RPUSH l {redis:1}k, KEYS {redis:1}*, SORT_RO l BY nosort GET *, SELECT 1, DBSIZE"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task SELECT_takes_the_name_of_a_database()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.RedisToAsync(0);
        Assert.Equal("+OK +OK *[$k] +OK _", await client.ExchangeAsync("SELECT shop, SET k 1, KEYS *, SELECT 0, GET k"));
        Assert.Equal("1", await cluster[0].Gateway.ReadAsync("{redis:shop}k"));
        Assert.Equal("+OK +OK +QUEUED +QUEUED *[+OK $1]", await client.ExchangeAsync("SELECT shop, MULTI, SELECT shop, GET k, EXEC"));
        foreach (var other in new[] { "0", "other" })
        {
            Assert.Contains("-EXECABORT", await client.ExchangeAsync($"MULTI, SELECT {other}, GET k, EXEC"), StringComparison.Ordinal);
        }

        foreach (var invalid in new[] { "16", "-1", "01", "1.0", "a/b", "a}b" })
        {
            Assert.Matches(@"^-ERR .* out of range \$1$", await client.ExchangeAsync($"SELECT {invalid}, GET k"));
        }

        Assert.Equal("+RESET _", await client.ExchangeAsync("RESET, GET k"));
        using var ofCluster = await cluster.RedisToAsync(0, isCluster: true);
        Assert.Equal("-ERR SELECT is not allowed in cluster mode", await ofCluster.ExchangeAsync("SELECT shop"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Notifications_and_invalidations_follow_the_selected_name()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var subscriber = await cluster.RedisToAsync(0);
        using var writer = await cluster.RedisToAsync(0);
        using var cache = await cluster.TrackAsync(0, "BCAST");
        _ = await subscriber.ExchangeAsync("CONFIG SET notify-keyspace-events E$, SELECT shop, SUBSCRIBE __keyevent@0__:set");
        Assert.Equal($"+OK {Flush}", await cache.ExchangeAsync("SELECT shop"));

        _ = await writer.ExchangeAsync("SET sharded 1, SELECT shop, SET named 1");
        Assert.Equal("*[$message $__keyevent@0__:set $named]", await subscriber.ReadAsync());
        Assert.Equal("!named", await cache.InvalidatedAsync());
        Assert.Equal($"+OK {Flush}", await cache.ExchangeAsync("SELECT 0"));
    }
}
