using Flotilla.Contracts;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;

namespace Flotilla.Node.Tests;

/// <summary>Messages between Redis clients of different nodes.</summary>
public sealed class PublishTests
{
    [Fact]
    public async Task Messages_reach_the_subscribers_at_all_nodes_in_the_order_in_which_a_node_published_them()
    {
        await using var cluster = await TestCluster.StartAsync(3, change: WithRedis);
        await EverybodyIsConnectedAsync(cluster);
        using var first = await ConnectAsync(cluster, 0);
        using var second = await ConnectAsync(cluster, 1);
        using var third = await ConnectAsync(cluster, 2);
        await first.AskAsync("SUBSCRIBE", "news");
        await third.AskAsync("PSUBSCRIBE", "n*");
        for (var i = 0; i < 200; i++)
        {
            Assert.Equal(":2", await second.AskAsync("PUBLISH", "news", $"{i}"));
        }

        for (var i = 0; i < 200; i++)
        {
            Assert.Equal($"*[$message $news ${i}]", await first.ReadAsync());
            Assert.Equal($"*[$pmessage $n* $news ${i}]", await third.ReadAsync());
        }
    }

    [Fact]
    public async Task A_message_that_was_answered_is_not_overtaken_and_a_pipeline_keeps_its_order_and_counts()
    {
        await using var cluster = await TestCluster.StartAsync(3, change: WithRedis);
        await EverybodyIsConnectedAsync(cluster);
        using var subscriber = await ConnectAsync(cluster, 1);
        using var far = await ConnectAsync(cluster, 0);
        using var near = await ConnectAsync(cluster, 1);
        await subscriber.AskAsync("SUBSCRIBE", "state");
        for (var i = 0; i < 100; i++)
        {
            Assert.Equal(":1", await far.AskAsync("PUBLISH", "state", "begun"));
            Assert.Equal(":1", await near.AskAsync("PUBLISH", "state", "done"));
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

    [Fact]
    public async Task The_single_port_counts_the_subscribers_of_all_nodes_and_the_cluster_port_those_of_its_own()
    {
        await using var cluster = await TestCluster.StartAsync(
            3, change: static options => WithRedis(options) with { RespCluster = new HostPort("127.0.0.1", 0) });
        await EverybodyIsConnectedAsync(cluster);
        using var second = await ConnectAsync(cluster, 1);
        using var third = await ConnectAsync(cluster, 2);
        using var single = await ConnectAsync(cluster, 0);
        using var local = await RedisConnection.OpenAsync(cluster[1].RespCluster!.Value.Port);
        foreach (var subscriber in new[] { second, third })
        {
            await subscriber.AskAsync("SUBSCRIBE", "news");
            await subscriber.AskAsync("PSUBSCRIBE", "n*");
        }

        await third.AskAsync("SUBSCRIBE", "sport");
        await third.AskAsync("PSUBSCRIBE", "s*");
        Assert.Equal("*[$news :2 $none :0 $sport :1]", await single.AskAsync("PUBSUB", "NUMSUB", "news", "none", "sport"));
        Assert.Equal("news sport", string.Join(' ', (await single.AskWordsAsync("PUBSUB CHANNELS")).Order(StringComparer.Ordinal)));
        Assert.Equal("*[$sport]", await single.AskAsync("PUBSUB", "CHANNELS", "?p*"));
        Assert.Equal(":2", await single.AskAsync("PUBSUB", "NUMPAT"));
        Assert.Equal(":4", await single.AskAsync("PUBLISH", "news", "1"));

        Assert.Equal("*[$news :1 $sport :0]", await local.AskAsync("PUBSUB", "NUMSUB", "news", "sport"));
        Assert.Equal("*[$news]", await local.AskAsync("PUBSUB", "CHANNELS"));
        Assert.Equal(":1", await local.AskAsync("PUBSUB", "NUMPAT"));
        Assert.Equal(":2", await local.AskAsync("PUBLISH", "news", "2"));

        await cluster.KillAsync(2);
        Assert.Equal("*[$sport :0]", await single.AskAsync("PUBSUB", "NUMSUB", "sport"));
        Assert.Equal(":0", await single.AskAsync("PUBLISH", "sport", "3"));
    }

    [Fact]
    public async Task Subscribers_are_disconnected_if_messages_were_published_while_the_stream_was_cut()
    {
        await using var links = new CuttableLinks();
        await using var cluster = await TestCluster.StartAsync(3, change: options => links.Through(WithRedis(options)));
        await EverybodyIsConnectedAsync(cluster);
        using var cutOff = await ConnectAsync(cluster, 0);
        using var near = await ConnectAsync(cluster, 2);
        using var publisher = await ConnectAsync(cluster, 1);
        await cutOff.AskAsync("SUBSCRIBE", "news");
        await near.AskAsync("SUBSCRIBE", "news");

        links.Cut(TestCluster.Id(0), TestCluster.Id(1));
        await Eventually.IsTrueAsync(() => cluster.Log.Has(2101, "n1"), "the stream has ended");
        await publisher.AskAsync("PUBLISH", "news", "1");
        links.Mend(TestCluster.Id(0), TestCluster.Id(1));
        Assert.Null(await cutOff.ReadAsync());
        Assert.Equal("*[$message $news $1]", await near.ReadAsync());
        await Eventually.IsTrueAsync(() => cluster.Log.Has(1031, "node n2"), "the loss is logged");
    }

    [Fact]
    public async Task Subscribers_stay_while_another_node_restarts_in_good_order_and_not_after_a_crash()
    {
        await using var cluster = await TestCluster.StartAsync(3, change: WithRedis);
        await EverybodyIsConnectedAsync(cluster);
        using var subscriber = await ConnectAsync(cluster, 0);
        await subscriber.AskAsync("SUBSCRIBE", "news");
        for (var i = 1; i <= 2; i++)
        {
            using (var publisher = await ConnectAsync(cluster, 1))
            {
                await publisher.AskAsync("PUBLISH", "news", $"{i}");
            }

            Assert.Equal($"*[$message $news ${i}]", await subscriber.ReadAsync());
            if (i == 1)
            {
                await cluster.StopAsync(1);
                await cluster.StartNodeAsync(1);
                await EverybodyIsConnectedAsync(cluster);
            }
        }

        await cluster.KillAsync(1);
        await cluster.StartNodeAsync(1);
        Assert.Null(await subscriber.ReadAsync());
    }

    private static NodeOptions WithRedis(NodeOptions options) => options with { Resp = new HostPort("127.0.0.1", 0) };

    private static Task<RedisConnection> ConnectAsync(TestCluster cluster, int node) =>
        RedisConnection.OpenAsync(cluster[node].Resp!.Value.Port);

    private static Task EverybodyIsConnectedAsync(TestCluster cluster) => Eventually.IsTrueAsync(
        () => cluster.Running.All(i => cluster[i].Gateway.View.Nodes is { Count: 3 } nodes && nodes.All(static node => node.Alive)),
        "every pair of nodes is connected");
}
