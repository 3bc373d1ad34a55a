using System.Text;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Redis;
using Flotilla.Testing;
using Flotilla.Topology;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Redis;

/// <summary><c>PUBLISH</c> in a script or transaction: the message leaves with its write.</summary>
[Trait("Hazard", "115")]
public sealed class MessageOrderTests
{
    /// <summary>Publishes the next number of a counter.</summary>
    private const string Count = "EVAL redis.call('publish','news',redis.call('incr','n')) 1 n";

    /// <summary>A script that publishes its argument.</summary>
    private const string Publish = "redis.call('publish','news',ARGV[1])";

    /// <summary>Writes a value of 1 MB as often as its argument says.</summary>
    private const string WriteMegabytes = "for\ti=1,ARGV[1]+0\tdo\tredis.call('set','{a}large',string.rep('x',1000000))end";

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(10);
    private static readonly ShardId OnlyShard = new(1);

    /// <summary>One key for each of three shards.</summary>
    private static readonly string[] Keys = ["a", "b", "c"];

    [SimulatedFact]
    public async Task Messages_of_scripts_arrive_once_and_in_order_while_the_leader_changes()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var listeners = await Task.WhenAll(Enumerable.Range(0, 3).Select(node => ListenAsync(cluster, node)));
        var writers = Task.WhenAll(Enumerable.Range(0, 9).Select(writer => RepeatAsync(cluster, writer % 3, 60, static _ => [Count])));
        while (!writers.IsCompleted)
        {
            var next = (cluster.LeaderOf(OnlyShard) + 1) % 3;
            _ = await cluster[next].Changes.TransferAsync(OnlyShard, SimulatedCluster.Id(next), Timeout);
            await Claim.PassAsync(0.01);
        }

        await writers;
        foreach (var listener in listeners)
        {
            Assert.Equal(Numbers(540), await HeardAsync(listener));
        }
    }

    [SimulatedTheory(Seeds = "1"), InlineData(false), InlineData(true)]
    public async Task Messages_of_transactions_arrive_in_the_order_of_their_writes(bool spansShards)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var listener = await ListenAsync(cluster, 0);
        await Task.WhenAll(Enumerable.Range(0, 6).Select(writer => RepeatAsync(cluster, writer % 3, 30, round =>
        [
            "MULTI", $"SET {(spansShards ? $"k{round}" : "{list}")} v", $"RPUSH list {writer}-{round}", $"PUBLISH news {writer}-{round}",
            "EXEC",
        ])));

        using var client = await cluster.RedisToAsync(0);
        var written = (await client.CallAsync("LRANGE", "list", "0", "-1"))![2..^1].Replace("$", "", StringComparison.Ordinal);
        Assert.Equal(180, written.Split(' ').Length);
        Assert.Equal(written, await HeardAsync(listener));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Only_a_transaction_that_commits_publishes_and_its_reply_counts_the_subscribers()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var listener = await ListenAsync(cluster, 1);
        using var second = await ListenAsync(cluster, 2);
        using var client = await cluster.RedisToAsync(0);
        _ = await CallAsync(client, "WATCH a", "SET a 0", "MULTI", "SET b 1", "PUBLISH news watched", "EXEC");
        _ = await CallAsync(client, "MULTI", "PUBLISH news limited", "SET a 1", "SETRANGE c 9000000 x", "EXEC");
        _ = await CallAsync(client, "EVAL redis.call('publish','news','stopped')redis.call('get','b') 1 a");
        Assert.Equal("", await HeardAsync(listener));

        var replies = await CallAsync(
            client, "MULTI", "PUBLISH news 1", "INCR n", "EVAL return(redis.call('publish','news',2)) 0", "PING", "PUBLISH other x",
            "SPUBLISH news x", "PUBLISH news 3", "EXEC");
        Assert.EndsWith("*[:2 :1 :2 +PONG :0 :0 :2]", replies, StringComparison.Ordinal);
        Assert.EndsWith("*[+OK :2]", await CallAsync(client, "MULTI", "RENAME a b", "PUBLISH news 4", "EXEC"), StringComparison.Ordinal);
        Assert.Equal(Numbers(4), await HeardAsync(listener));
    }

    [SimulatedFact]
    public async Task No_message_overtakes_that_of_a_script_which_has_returned()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        var listeners = await Task.WhenAll(Enumerable.Range(0, 3).Select(node => ListenAsync(cluster, node)));
        var clients = await Task.WhenAll(Enumerable.Range(0, 3).Select(node => cluster.RedisToAsync(node)));
        for (var i = 1; i <= 60; i++)
        {
            var command = i % 2 == 0 ? $"PUBLISH news {i}" : $"EVAL_RO redis.call('publish','news',ARGV[1]) 1 k{i} {i}";
            _ = await CallAsync(clients[i % 3], command);
        }

        foreach (var listener in listeners)
        {
            Assert.Equal(Numbers(60), await HeardAsync(listener));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_write_is_announced_although_its_client_never_gets_the_reply()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static one => one with { RespDatabase = App });
        var leader = cluster.LeaderOf(OnlyShard);
        using var listener = await ListenAsync(cluster, leader);
        using var client = await cluster.RedisToAsync((leader + 1) % 3);
        _ = await client.CallAsync("SET", "large", new string('x', 500_000));

        // The client reads nothing, so its node is soon unable to write further replies.
        var commands = RedisConnection.Encode("GET", "large") + RedisConnection.Encode(Count.Split(' '));
        await client.WriteAsync(string.Concat(Enumerable.Repeat(commands, 100)));
        await Claim.PassAsync(1);
        using var reader = await cluster.RedisToAsync(leader);
        var written = int.Parse((await reader.CallAsync("GET", "n"))![1..]);
        Assert.Equal(Numbers(written), await HeardAsync(listener));
    }

    [SimulatedTheory, InlineData(false), InlineData(true)]
    public async Task A_subscriber_sees_no_gap_and_no_duplicate_when_the_leader_fails(bool isKilled)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(OnlyShard);
        var survivor = (leader + 1) % 3;
        using var listener = await ListenAsync(cluster, survivor);
        var writers = Task.WhenAll(Enumerable.Range(0, 4).Select(_ => RepeatAsync(cluster, survivor, 50, static _ => [Count])));
        Assert.Equal("*[$message $news $1]", await listener.ReadAsync());
        if (isKilled)
        {
            await cluster[leader].KillAsync();
        }
        else
        {
            cluster.Isolate(leader);
        }

        // The subscriber is disconnected in the end, because the failed node may have published other messages.
        var next = 2;
        while (await listener.ReadAsync() is { } message)
        {
            Assert.Equal($"*[$message $news ${next++}]", message);
        }

        await writers;
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_that_replays_its_log_publishes_nothing_again()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        await RepeatAsync(cluster, 0, 3, static _ => [Count]);
        await cluster[0].KillAsync();
        await cluster[0].StartAsync();
        await Claim.PassAsync(0.1);
        using var listener = await ListenAsync(cluster, 0);
        await RepeatAsync(cluster, 0, 1, static _ => [Count]);
        Assert.Equal("4", await HeardAsync(listener));
    }

    // The client's node never learns of the commit, so only the shard's leader can have published the message.
    [SimulatedTheory(Seeds = "1")]
    [InlineData("RENAME a b", 0), InlineData("RENAMENX a b", 0), InlineData("COPY a b", 0), InlineData("MSET b 1 a 1", 5)]
    public async Task The_leader_publishes_for_a_transaction_over_two_shards(string write, int megabytesOfMessages)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        await Claim.PassAsync(1); // Until the nodes know each other's memory, they apply the limits of the smallest possible node.
        var anchor = LeaderOfKey(cluster, "b");
        var ofClient = Enumerable.Range(0, 3).First(node => node != anchor);
        using var listener = await ListenAsync(cluster, anchor);
        using var client = await cluster.RedisToAsync(ofClient);
        var large = Enumerable.Repeat($"PUBLISH other {new string('x', 1_000_000)}", megabytesOfMessages);
        _ = await CallAsync(client, ["SET a 1", "MULTI", "PUBLISH news a-message", write, .. large]);

        var sendings = 0;
        cluster.World.Network.Tamper = bytes =>
        {
            // The first two times, the message is on its way to the anchor's leader, and from there to a follower.
            if (bytes.AsSpan().IndexOf("a-message"u8) >= 0 && ++sendings == 2)
            {
                cluster.World.Network.Hold(cluster[anchor].Host, cluster[ofClient].Host);
            }
        };
        await client.WriteAsync(RedisConnection.Encode("EXEC"));
        Assert.Equal("*[$message $news $a-message]", await listener.ReadAsync());
    }

    // The sources are in the target's slot, in other slots of its shard, and in other shards.
    [SimulatedTheory(Seeds = "1")]
    [InlineData("SET # 1 EX 100", "RENAME # b", "+OK")]
    [InlineData("SET # 1", "COPY # b", ":1")]
    [InlineData("MSET # 1 b 2", "RENAMENX # b", ":0")]
    [InlineData("MSET # 1 b 2", "COPY # b", ":0")]
    [InlineData("PING", "COPY # b", ":0")]
    [InlineData("PING", "RENAME # b", "-ERR no such key")]
    [InlineData("SET # 1", "COPY # b WRONG", "-ERR syntax error")]
    public async Task A_transaction_with_a_rename_or_copy_publishes_once_whatever_that_command_replies(
        string setup, string write, string reply)
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 3, replicas: 1);
        using var listener = await ListenAsync(cluster, 0);
        using var client = await cluster.RedisToAsync(0);
        foreach (var source in new[] { "{b}2", "a", "c", "d", "e", "f", "g" })
        {
            string WithSource(string text) => text.Replace("#", source, StringComparison.Ordinal);
            _ = await CallAsync(client, "DEL b", WithSource(setup), "MULTI", "PUBLISH news 1", WithSource(write), "PUBLISH news 2");
            Assert.Equal($"*[:1 {reply} :1]", await client.CallAsync("EXEC"));
            Assert.Equal("1 2", await HeardAsync(listener));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Messages_do_not_make_a_transaction_too_large()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 3, replicas: 1);
        using var listener = await ListenAsync(cluster, 0);
        using var client = await cluster.RedisToAsync(0);
        var large = Enumerable.Repeat($"PUBLISH other {new string('x', 1_000_000)}", 5);
        _ = await CallAsync(client, ["MULTI", "INCR a", $"EVAL {WriteMegabytes} 1 a 12", .. large, "PUBLISH news 1"]);
        Assert.Matches(@"\*\[:1 \S+ :0 :0 :0 :0 :0 :1\]$", await client.CallAsync("EXEC"));
        Assert.Equal("1", await HeardAsync(listener));
    }

    // The values and the messages together are 0.1 MB below the limit of 15 MiB.
    [SimulatedFact(Seeds = "1")]
    public async Task A_script_near_the_size_limit_can_publish_many_messages()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        using var client = await cluster.RedisToAsync(0);
        const string Script = WriteMegabytes + " for i=1,10000 do redis.call('publish','other',string.rep('x',155)) end return 1";
        Assert.Equal(":1", await client.CallAsync("EVAL", Script, "1", "a", "14"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_message_that_waits_for_a_silent_node_delays_only_requests_that_publish()
    {
        var cluster = await StartWithSilentNodeAsync();
        using var client = await cluster.RedisToAsync(0);
        var publishers = Task.WhenAll(Keys.Select(key => RepeatAsync(cluster, 0, 1, _ => [$"EVAL {Publish} 1 {key} 1"])));
        await Claim.PassAsync(0.05);

        var others = CallAsync(client, "EVAL return(redis.call('incr','a')) 1 a", "MSET a 1 b 1 c 1", "MULTI", "INCR b", "INCR c", "EXEC");
        await Claim.PassAsync(0.2);
        Assert.True(others.IsCompleted);
        Assert.False(publishers.IsCompleted);
        Assert.Equal(":1 +OK +OK +QUEUED +QUEUED *[:2 :2]", await others);
        await publishers;
    }

    [SimulatedFact]
    public async Task A_leader_that_stops_without_a_successor_publishes_the_messages_of_all_its_writes()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, replicas: 1);
        var leader = cluster.LeaderOf(OnlyShard);
        var other = (leader + 1) % 3;
        using var listener = await ListenAsync(cluster, other);
        var confirmed = 0;
        var writers = Task.WhenAll(Enumerable.Range(0, 2).Select(async _ =>
        {
            using var client = await cluster.RedisToAsync(other);
            while (await CallAsync(client, Count) is not ['-', ..])
            {
                confirmed++;
            }
        }));
        await Claim.PassAsync(0.05);
        await cluster[leader].StopAsync();
        await writers;

        // The subscriber stays connected beyond the time after which a missing node counts as crashed.
        await Claim.PassAsync(6);
        var heard = (await HeardAsync(listener)).Split(' ');
        Assert.InRange(heard.Length, confirmed, confirmed + 2);
        Assert.Equal(Numbers(heard.Length), string.Join(' ', heard));
    }

    [SimulatedFact]
    public async Task A_new_leader_publishes_a_large_message_that_its_predecessor_has_not_committed()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(OnlyShard);
        int[] followers = [(leader + 1) % 3, (leader + 2) % 3];
        using var listener = await ListenAsync(cluster, followers[0]);
        using var client = await cluster.RedisToAsync(leader);
        _ = await CallAsync(client, Count);
        Assert.Equal("1", await HeardAsync(listener));

        // The followers store the entry, but the leader never learns that.
        var network = cluster.World.Network;
        network.Tamper = _ =>
        {
            foreach (var follower in followers.Where(one => network.SentBytes[(cluster[leader].Host, cluster[one].Host)] > 300_000))
            {
                network.Hold(cluster[follower].Host, cluster[leader].Host);
            }
        };
        await client.WriteAsync(RedisConnection.Encode("EVAL", "redis.call('publish','news',string.rep('x',300000))", "1", "n"));
        await Claim.PassAsync(0.05);
        cluster.Isolate(leader);
        Assert.Equal($"*[$message $news ${new string('x', 300_000)}]", await listener.ReadAsync());
    }

    [SimulatedFact]
    public async Task A_new_leader_publishes_a_large_message_that_still_waits_at_its_predecessor()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var silent = cluster.Add(contact: 0);
        await cluster[silent].StartAsync();
        await Claim.PassAsync(1);
        var leader = cluster.LeaderOf(OnlyShard);
        var next = (leader + 1) % 3;
        using var listener = await ListenAsync(cluster, next);

        // The silent node delays the first message. The large one waits behind it, while the followers apply its entry.
        cluster.World.Network.Hold(cluster[silent].Host, cluster[leader].Host);
        var large = new string('x', 300_000);
        var first = RepeatAsync(cluster, next, 1, static _ => [$"EVAL {Publish} 1 a 1"]);
        await Claim.PassAsync(0.05);
        var second = RepeatAsync(cluster, next, 1, _ => [$"EVAL {Publish} 1 a {large}"]);
        await Claim.PassAsync(0.3);
        _ = await cluster[next].Changes.TransferAsync(OnlyShard, SimulatedCluster.Id(next), Timeout);
        await Task.WhenAll(first, second, RepeatAsync(cluster, next, 1, static _ => [$"EVAL {Publish} 1 a 3"]));
        Assert.Equal($"1 {large} 3", await HeardAsync(listener));
    }

    // Message 2 waits for 1.5 s at the leader of key a, which is longer than the timeout of a transaction's attempt.
    [SimulatedTheory(Seeds = "1"), InlineData(false), InlineData(true)]
    public async Task A_write_at_another_shard_does_not_overtake_a_waiting_message_with_a_common_key(bool isTransactionFirst)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        int[] silent = [cluster.Add(contact: 0), cluster.Add(contact: 0)];
        await Task.WhenAll(silent.Select(node => cluster[node].StartAsync()));
        await Claim.PassAsync(1);
        var leader = LeaderOfKey(cluster, "a");
        using var listener = await ListenAsync(cluster, 0);

        // The first silent node delays message 1. The second delays the large messages, which are sent apart from message 2.
        var large = $"PUBLISH other {new string('x', 600_000)}";
        string[] second = ["MULTI", "INCR a", isTransactionFirst ? "INCR b" : "INCR a", large, large, "PUBLISH news 2", "EXEC"];
        string[] third = isTransactionFirst ? [$"EVAL {Publish} 1 b 3"] : ["MULTI", "INCR b", "INCR a", "PUBLISH news 3", "EXEC"];
        cluster.World.Network.Hold(cluster[silent[0]].Host, cluster[leader].Host);
        List<Task> writers = [RepeatAsync(cluster, 0, 1, static _ => [$"EVAL {Publish} 1 a 1"])];
        await Claim.PassAsync(0.05);
        writers.Add(RepeatAsync(cluster, 0, 1, _ => second));
        await Claim.PassAsync(0.1);
        cluster.World.Network.Hold(cluster[silent[1]].Host, cluster[leader].Host);
        writers.Add(RepeatAsync(cluster, 0, 1, _ => third));
        await Task.WhenAll(writers);
        Assert.Equal(Numbers(3), await HeardAsync(listener));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_write_after_a_move_does_not_overtake_a_message_that_waits_at_the_former_shard()
    {
        const string Key = "k596"; // Its slot is 0, so it is among the first to move.
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2);
        var silent = cluster.Add(contact: 0);
        await cluster[silent].StartAsync();
        await Claim.PassAsync(1);
        var source = LeaderOfKey(cluster, Key);
        var target = (source + 1) % 3;
        var sourceShard = ShardOfKey(cluster, Key);
        _ = await cluster[target].Changes.TransferAsync(new ShardId(3 - sourceShard.Value), SimulatedCluster.Id(target), Timeout);
        using var listener = await ListenAsync(cluster, target);

        // The silent node delays message 1, and message 2 waits behind it.
        cluster.World.Network.Hold(cluster[silent].Host, cluster[source].Host);
        List<Task> writers = [RepeatAsync(cluster, target, 1, static _ => [$"EVAL {Publish} 1 {Key} 1"])];
        await Claim.PassAsync(0.05);
        writers.Add(RepeatAsync(cluster, target, 1, static _ => [$"EVAL {Publish} 1 {Key} 2"]));
        await Claim.PassAsync(0.05);
        var removal = cluster[target].Changes.RemoveShardAsync(sourceShard, Timeout);
        await Claim.WithinAsync(5, () => ShardOfKey(cluster, Key) != sourceShard, "the key has moved");
        writers.Add(RepeatAsync(cluster, target, 1, static _ => [$"EVAL {Publish} 1 {Key} 3"]));
        await Task.WhenAll([.. writers, removal]);
        Assert.Equal(Numbers(3), await HeardAsync(listener));
    }

    private static RedisDatabase? App => RedisDatabase.Named("app");

    private static string Numbers(int count) => string.Join(' ', Enumerable.Range(1, count));

    private static int LeaderOfKey(SimulatedCluster cluster, string key) => cluster.LeaderOf(ShardOfKey(cluster, key));

    private static ShardId ShardOfKey(SimulatedCluster cluster, string key)
    {
        var slot = Slot.Of(Encoding.ASCII.GetBytes(key)).Value;
        return cluster[0].Gateway.Status.Shards.Single(one => one.Ranges.Any(range => range.First <= slot && slot <= range.Last)).Shard;
    }

    // Three shards on three nodes, and a fourth node without replicas that has just stopped responding.
    private static async Task<SimulatedCluster> StartWithSilentNodeAsync()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        var silent = cluster.Add(contact: 0);
        await cluster[silent].StartAsync();
        await Claim.PassAsync(1);
        cluster.Isolate(silent);
        return cluster;
    }

    private static async Task RepeatAsync(SimulatedCluster cluster, int node, int rounds, Func<int, string[]> commandsOf)
    {
        using var client = await cluster.RedisToAsync(node);
        for (var round = 0; round < rounds; round++)
        {
            _ = await CallAsync(client, commandsOf(round));
        }
    }

    private static async Task<RedisConnection> ListenAsync(SimulatedCluster cluster, int node)
    {
        var listener = await cluster.RedisToAsync(node);
        _ = await listener.CallAsync("SUBSCRIBE", "news");
        return listener;
    }

    // The messages that have arrived since the last call, with spaces between them.
    private static async Task<string> HeardAsync(RedisConnection listener)
    {
        await Claim.PassAsync(0.1);
        var heard = new List<string>();
        for (var reply = await listener.CallAsync("PING"); reply != "*[$pong $]"; reply = await listener.ReadAsync())
        {
            Assert.NotNull(reply);
            heard.Add(reply.TrimEnd(']').Split(" $")[^1]);
        }

        return string.Join(' ', heard);
    }
}
