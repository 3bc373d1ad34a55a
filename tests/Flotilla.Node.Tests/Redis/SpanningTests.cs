using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology.Descriptors;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Commands and transactions of the sharded database whose keys have several slots.</summary>
public sealed class SpanningTests
{
    // K is a key of a string, L of a list, and V a value.
    private static readonly string[] Queued =
    [
        "MSET K V K V K V", "MSET K V K", "MGET K L K K", "DEL K K", "UNLINK K L", "EXISTS K L K", "INCR K", "INCR L", "GET K", "LPOP L 2",
        "RPUSH L V V V", "LRANGE L 0 -1", "SET K V PXAT 9000000000000", "PEXPIRETIME K", "APPEND K V", "DBSIZE",
    ];

    private static readonly string[] Lone =
        ["MSETNX K V K V", "MSETNX K V K", "RENAME K K", "RENAMENX K K", "COPY K K", "COPY K K REPLACE", "COPY K K what", .. Queued];

    [SimulatedFact(Seeds = "1..2"), Slow]
    public async Task They_answer_as_in_a_database_of_one_slot()
    {
        var cluster = await SimulatedCluster.StartAsync(
            3, shards: 3, change: static options => options with { Replica = options.Replica with { MaxCacheBytes = 4096 } });
        using var sharded = await cluster.RedisToAsync(0);
        using var single = await cluster.RedisToAsync(1);
        var random = cluster.World.Random;
        Assert.Equal("+OK", await CallAsync(single, "SELECT 1"));
        for (var round = 0; round < 150; round++)
        {
            string[] commands = round % 2 == 0 ? [.. Some(Lone)] : ["MULTI", .. Some(Queued[..^1]), "EXEC"];
            var requested = string.Join(", ", commands);
            Assert.Equal((requested, await CallAsync(single, commands)), (requested, await CallAsync(sharded, commands)));
        }

        IEnumerable<string> Some(string[] forms) =>
            Enumerable.Range(0, 5).Select(_ => string.Join(' ', forms[random.Next(forms.Length)].Split(' ').Select(word => word switch
            {
                "K" => $"k{random.Next(10)}",
                "L" => $"l{random.Next(4)}",
                "V" => random.Next(4) == 0 ? new string('v', 700) : $"{random.Next(100)}",
                _ => word,
            })));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_changed_key_of_any_shard_refuses_the_whole_and_collections_keep_their_slot()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var client = await cluster.RedisToAsync(0);
        foreach (var i in Enumerable.Range(0, 8))
        {
            Assert.Equal(
                "+OK +OK +OK +QUEUED _ :0",
                await CallAsync(client, $"WATCH w{i}", $"SET w{i} 1", "MULTI", "MSET a 1 b 1", "EXEC", "DEL a b"));
            Assert.Equal("+OK +OK +QUEUED *[+OK] :2", await CallAsync(client, $"WATCH w{i}", "MULTI", "MSET a 1 b 1", "EXEC", "DEL a b"));
            Assert.Equal(
                ":1 -CROSSSLOT -CROSSSLOT :1", await CallAsync(client, "SADD s m", $"RENAME s t{i}", $"COPY s t{i}", $"DEL s t{i}"));
        }

        foreach (var command in new[] { "SUNIONSTORE c d", "EVAL return(1) 1 b", "SORT {b}s BY {b}*", "RENAME a b" })
        {
            Assert.Equal("+OK +QUEUED +QUEUED -CROSSSLOT _", await CallAsync(client, "MULTI", "SET a 1", command, "EXEC", "GET a"));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Many_keys_and_large_values_work_up_to_the_limits_of_MULTI_and_are_refused_beyond_them()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var client = await cluster.RedisToAsync(0);
        var many = string.Join(' ', Enumerable.Range(0, 2400));
        Assert.Equal("+OK *[$1 $3] :1200 :0", await CallAsync(client, $"MSET {many}", "MGET 0 2", $"TOUCH {many}", $"MSETNX {many}"));
        Assert.Equal(":1200 :0 :1", await CallAsync(client, $"DEL {many}", "EXISTS 0 2", $"MSETNX {many}"));
        _ = await CallAsync(client, [.. "abcde".Select(static key => $"SETRANGE {key} 999999 x")]);
        Assert.Equal(":5 :2 :2 :3", await CallAsync(client, "EXISTS a b c d e", "EXISTS a b", "DEL a b", "EXISTS a b c d e"));

        var value = new string('v', 1_000_000);
        string MSetOf(string tag) => "MSET" + string.Concat(Enumerable.Range(0, 5).Select(i => $" {tag}large{i} {value}"));
        Assert.Equal("-ERR :0", await CallAsync(client, MSetOf(""), "EXISTS large0"));
        await Claim.PassAsync(2); // The limit for one slot depends on the memory of all nodes, which the leader must learn first.
        Assert.Equal("+OK", await client.CallAsync(MSetOf("{t}").Split(' ')));
        var refusal = await client.CallAsync(["DEL", .. Enumerable.Range(0, 50_000).Select(static i => $"{i}")]);
        Assert.StartsWith("-ERR this DEL has 50001 arguments", refusal, StringComparison.Ordinal);
        Assert.Equal(":1", await CallAsync(client, "EXISTS 0"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Nobody_sees_half_of_a_command_with_more_than_a_thousand_keys()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var writer = await cluster.RedisToAsync(0);
        using var reader = await cluster.RedisToAsync(1);
        var keys = Enumerable.Range(0, 1001).Select(static i => $"k{i}").ToArray();
        var written = CallAsync(writer, [.. Enumerable.Range(0, 4).Select(round => $"MSET {string.Join($" {round} ", keys)} {round}")]);
        while (!written.IsCompleted)
        {
            Assert.Matches(@"^\*\[(\S+)( \1){1000}\]$", await reader.CallAsync(["MGET", .. keys]));
        }

        Assert.Equal("+OK +OK +OK +OK", await written);
    }

    [SimulatedFact(Seeds = "1..2")]
    [Trait("Hazard", "75")]
    public async Task WATCH_notices_a_missing_key_of_any_shard_that_came_and_went()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var client = await cluster.RedisToAsync(0);
        using var other = await cluster.RedisToAsync(1);
        (string Between, bool Runs)[] stories =
        [
            ("SET w 1,DEL w", false), ("DEL w,SET x 1,DEL x", true), ("MSET w 1 x 1 y 1,DEL x w y", false), ("SET w 1 PX 1", false),
            ("SET x 1,SET w 1,SET y 1,DEL w", false), ("MULTI,SET x 1,SET w 1,DEL w,EXEC", false),
        ];
        foreach (var (between, runs) in stories)
        {
            // The transaction has one slot, or its watched key is in the anchor or in another shard.
            foreach (var write in new[] { "SET {w}done 1", "SET a 1", "SET b 1", "SET c 1", "SET d 1" })
            {
                Assert.Equal("+OK", await CallAsync(client, "WATCH w"));
                _ = await CallAsync(other, between.Split(','));
                await Claim.PassAsync(0.05);
                var replies = await CallAsync(client, "MULTI", write, "EXEC");
                Assert.Equal((between, runs ? "+OK +QUEUED *[+OK]" : "+OK +QUEUED _"), (between, replies));
            }
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_last_node_in_mode_async_works_key_by_key_and_refuses_MULTI()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var client = await cluster.RedisToAsync(0);
        _ = await cluster[0].Changes.SetModeAsync(ShardMode.Async, shards: null, false, TimeSpan.FromSeconds(10));
        await Claim.PassAsync(1);
        await Task.WhenAll(cluster[1].KillAsync(losesPower: true), cluster[2].KillAsync(losesPower: true));
        await Claim.PassAsync(3);
        var replies = CallAsync(client, "MSET a 1 b 2 c 3", "MGET a b c", "MULTI", "DEL a b c");
        await replies.TakesAtMost(0.1);
        Assert.Equal("+OK *[$1 $2 $3] +OK +QUEUED", await replies);
        Assert.Contains("in mode async", await client.CallAsync("EXEC"), StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1..2"), Slow]
    public async Task Nobody_starves_or_sees_half_of_an_MSET_or_DEL()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        await Task.WhenAll(Enumerable.Range(0, 9).Select(async number =>
        {
            using var client = await cluster.RedisToAsync(number % 3);
            var keys = Enumerable.Range(number, 6).Select(static i => $"k{i % 6}").ToArray();
            for (var round = 0; round < 15; round++)
            {
                Assert.Matches(@"^(\+OK|:[06]|\*\[(\S+)( \2){5}\])$", await CallAsync(client, ((number + round) % 3) switch
                {
                    0 => $"MSET {string.Join(' ', keys.Select(key => $"{key} {number}.{round}"))}",
                    1 => $"MGET {string.Join(' ', keys)}",
                    _ => $"DEL {string.Join(' ', keys)}",
                }));
            }
        }));
    }
}
