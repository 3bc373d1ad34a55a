using Flotilla.Node.Tests.Clusters;
using Flotilla.Node.Tests.Fleets;

namespace Flotilla.Node.Tests;

/// <summary>Messages between Redis clients of different nodes.</summary>
public sealed class PublishTests
{
    [SimulatedFact, Slow]
    public async Task Messages_reach_the_subscribers_at_all_nodes_in_the_order_in_which_a_node_published_them()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var first = await cluster.RedisToAsync(0);
        using var second = await cluster.RedisToAsync(1);
        using var third = await cluster.RedisToAsync(2);
        await first.CallAsync("SUBSCRIBE", "news");
        await third.CallAsync("PSUBSCRIBE", "n*");
        for (var i = 0; i < 50; i++)
        {
            Assert.Equal(":2", await second.CallAsync("PUBLISH", "news", $"{i}"));
        }

        for (var i = 0; i < 50; i++)
        {
            Assert.Equal($"*[$message $news ${i}]", await first.ReadAsync());
            Assert.Equal($"*[$pmessage $n* $news ${i}]", await third.ReadAsync());
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_message_that_was_answered_is_not_overtaken_and_a_pipeline_keeps_its_order_and_counts()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var subscriber = await cluster.RedisToAsync(1);
        using var far = await cluster.RedisToAsync(0);
        using var near = await cluster.RedisToAsync(1);
        await subscriber.CallAsync("SUBSCRIBE", "state");
        for (var i = 0; i < 30; i++)
        {
            Assert.Equal(":1", await far.CallAsync("PUBLISH", "state", "begun"));
            Assert.Equal(":1", await near.CallAsync("PUBLISH", "state", "done"));
            Assert.Equal("*[$message $state $begun]", await subscriber.ReadAsync());
            Assert.Equal("*[$message $state $done]", await subscriber.ReadAsync());
        }

        await far.WriteAsync(string.Concat(Enumerable.Range(0, 3000).Select(
            static i => i % 1000 == 7 ? "GET none\r\n" : $"PUBLISH {(i % 3 == 0 ? "state" : "other")} {i}\r\n")));
        for (var i = 0; i < 3000; i++)
        {
            Assert.Equal(i % 1000 == 7 ? "_" : i % 3 == 0 ? ":1" : ":0", await far.ReadAsync());
        }

        // As in Redis, messages that were answered come before the reply to a later command.
        await subscriber.SendAsync("UNSUBSCRIBE");
        foreach (var i in Enumerable.Range(0, 3000).Where(static i => i % 3 == 0 && i % 1000 != 7))
        {
            Assert.Equal($"*[$message $state ${i}]", await subscriber.ReadAsync());
        }

        Assert.Equal("*[$unsubscribe $state :0]", await subscriber.ReadAsync());
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_single_port_counts_the_subscribers_of_all_nodes_and_the_cluster_port_those_of_its_own()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var second = await cluster.RedisToAsync(1);
        using var third = await cluster.RedisToAsync(2);
        using var single = await cluster.RedisToAsync(0);
        using var local = await cluster.RedisToAsync(1, isCluster: true);
        foreach (var subscriber in new[] { second, third })
        {
            await subscriber.CallAsync("SUBSCRIBE", "news");
            await subscriber.CallAsync("PSUBSCRIBE", "n*");
        }

        await third.CallAsync("SUBSCRIBE", "sport");
        await third.CallAsync("PSUBSCRIBE", "s*");
        Assert.Equal("*[$news :2 $none :0 $sport :1]", await single.CallAsync("PUBSUB", "NUMSUB", "news", "none", "sport"));
        Assert.Equal("news sport", string.Join(' ', (await single.CallWordsAsync("PUBSUB CHANNELS")).Order(StringComparer.Ordinal)));
        Assert.Equal("*[$sport]", await single.CallAsync("PUBSUB", "CHANNELS", "?p*"));
        Assert.Equal(":2", await single.CallAsync("PUBSUB", "NUMPAT"));
        Assert.Equal(":4", await single.CallAsync("PUBLISH", "news", "1"));

        Assert.Equal("*[$news :1 $sport :0]", await local.CallAsync("PUBSUB", "NUMSUB", "news", "sport"));
        Assert.Equal("*[$news]", await local.CallAsync("PUBSUB", "CHANNELS"));
        Assert.Equal(":1", await local.CallAsync("PUBSUB", "NUMPAT"));
        Assert.Equal(":2", await local.CallAsync("PUBLISH", "news", "2"));

        await cluster[2].KillAsync();
        Assert.Equal("*[$sport :0]", await single.CallAsync("PUBSUB", "NUMSUB", "sport"));
        Assert.Equal(":0", await single.CallAsync("PUBLISH", "sport", "3"));
    }

    [SimulatedFact]
    public async Task Subscribers_are_disconnected_if_messages_were_published_while_the_stream_was_broken()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var isolated = await cluster.RedisToAsync(0);
        using var near = await cluster.RedisToAsync(2);
        using var publisher = await cluster.RedisToAsync(1);
        await isolated.CallAsync("SUBSCRIBE", "news");
        await near.CallAsync("SUBSCRIBE", "news");

        cluster.World.Network.Partition(cluster[0].Host, cluster[1].Host);
        await Claim.WithinAsync(3.1, () => cluster.Log.Has(2101, "n1"), "the stream has ended");
        await publisher.CallAsync("PUBLISH", "news", "1");
        cluster.World.Network.HealAll();
        await Claim.WithinAsync(1.1, () => cluster.Log.Has(1031, "node n2"), "the loss is logged");
        Assert.Null(await isolated.ReadAsync().Within(TimeSpan.FromSeconds(0.01)));
        Assert.Equal("*[$message $news $1]", await near.ReadAsync());
    }

    [SimulatedTheory, Slow, InlineData(0), InlineData(6)]
    public async Task Subscribers_stay_while_the_other_nodes_restart_in_turn_under_load(int secondsAway)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var subscriber = await cluster.RedisToAsync(0);
        await subscriber.CallAsync("SUBSCRIBE", "news");
        foreach (var node in new[] { 1, 2, 1 })
        {
            var publishers = Task.WhenAll(
                PublishAsync(node, "PUBLISH news x"), PublishAsync(node, "EVAL redis.call('publish','news',1) 0"));
            await Claim.PassAsync(0.05);
            await cluster[node].StopAsync();
            await publishers;
            await Claim.PassAsync(secondsAway);
            await cluster[node].StartAsync();
            await Claim.PassAsync(0.5);
        }

        for (var reply = await subscriber.CallAsync("PING"); reply != "*[$pong $]"; reply = await subscriber.ReadAsync())
        {
            Assert.NotNull(reply);
        }

        async Task PublishAsync(int node, string command)
        {
            using var publisher = await cluster.RedisToAsync(node);
            try
            {
                while (await publisher.CallAsync(command.Split(' ')) is not null)
                {
                }
            }
            catch (IOException)
            {
                // Its node has stopped.
            }
        }
    }

    [SimulatedFact, Slow]
    public async Task Subscribers_stay_while_another_node_restarts_gracefully_and_not_after_a_crash()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var subscriber = await cluster.RedisToAsync(0);
        await subscriber.CallAsync("SUBSCRIBE", "news");
        for (var i = 1; i <= 2; i++)
        {
            using (var publisher = await cluster.RedisToAsync(1))
            {
                await publisher.CallAsync("PUBLISH", "news", $"{i}");
            }

            Assert.Equal($"*[$message $news ${i}]", await subscriber.ReadAsync());
            if (i == 1)
            {
                await cluster[1].StopAsync();
                await cluster[1].StartAsync();
                await Claim.WithinAsync(0.1, () => cluster.Running.All(n => !cluster[n].Gateway.Status.Silent.Any()), "all are connected");
            }
        }

        await cluster[1].KillAsync();
        await cluster[1].StartAsync();
        Assert.Null(await subscriber.ReadAsync().Within(TimeSpan.FromSeconds(0.1)));
    }

    [SimulatedFact(Seeds = "1..3"), Slow, Trait("Hazard", "57")]
    public async Task A_restarted_node_does_not_disconnect_its_subscribers_because_of_a_node_that_was_removed()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster[0].DrainAsync(cluster[2]).IsDoneAsync();
        await cluster[2].StopAsync();
        await cluster[0].StopAsync();
        await cluster[0].StartAsync();
        using var subscriber = await cluster.RedisToAsync(0);
        await subscriber.CallAsync("SUBSCRIBE", "news");

        await Claim.PassAsync(2 * Network.Publishers.TimeoutMs / 1000);
        using var publisher = await cluster.RedisToAsync(1);
        Assert.Equal(":1", await publisher.CallAsync("PUBLISH", "news", "still there"));
        Assert.Equal("*[$message $news $still there]", await subscriber.ReadAsync());
    }
}
