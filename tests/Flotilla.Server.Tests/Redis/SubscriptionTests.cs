using Flotilla.Contracts;
using Flotilla.Server.Redis;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Testing;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Tests.Redis;

/// <summary>Subscribers and publishers at one process. Redis 7.0 gives the same replies.</summary>
public sealed class SubscriptionTests : IAsyncLifetime
{
    private RedisServer _server = null!;

    public async ValueTask InitializeAsync()
    {
        _server = await RedisServer.StartAsync(
            new RedisServerOptions(new RequestLimits()) { Listen = new HostPort("127.0.0.1", 0) },
            NullLoggerFactory.Instance,
            TestContext.Current.CancellationToken);
        _server.Serve(new Served(new FakeGateway()));
    }

    public ValueTask DisposeAsync() => _server.DisposeAsync();

    [Fact]
    public async Task A_subscriber_gets_the_messages_of_its_channels_and_patterns_in_order()
    {
        using var subscriber = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        using var publisher = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        await subscriber.SendAsync("SUBSCRIBE", "news", "sport", "news");
        await ReadsAsync(subscriber, "*[$subscribe $news :1]", "*[$subscribe $sport :2]", "*[$subscribe $news :2]");
        Assert.Equal("*[$psubscribe $n* :3]", await subscriber.CallAsync("PSUBSCRIBE", "n*"));
        Assert.Equal(":2", await publisher.CallAsync("PUBLISH", "news", "1"));
        Assert.Equal(":1", await publisher.CallAsync("PUBLISH", "night", "2"));
        Assert.Equal(":0", await publisher.CallAsync("PUBLISH", "other", "3"));
        await ReadsAsync(subscriber, "*[$message $news $1]", "*[$pmessage $n* $news $1]", "*[$pmessage $n* $night $2]");

        Assert.Equal("*[$unsubscribe $none :3]", await subscriber.CallAsync("UNSUBSCRIBE", "none"));
        await subscriber.SendAsync("UNSUBSCRIBE");
        await ReadsAsync(subscriber, "*[$unsubscribe $news :2]", "*[$unsubscribe $sport :1]");
        Assert.Equal("*[$unsubscribe _ :1]", await subscriber.CallAsync("UNSUBSCRIBE"));
        Assert.Equal("*[$punsubscribe $n* :0]", await subscriber.CallAsync("PUNSUBSCRIBE", "n*"));
        Assert.Equal(":0", await publisher.CallAsync("PUBLISH", "news", "4"));
        Assert.Equal("+PONG", await subscriber.CallAsync("PING"));
    }

    [Fact]
    public async Task In_version_2_a_subscriber_may_send_few_commands()
    {
        using var subscriber = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        await subscriber.CallAsync("SUBSCRIBE", "news");
        Assert.Equal(
            "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
            await subscriber.CallAsync("GET", "a"));
        Assert.Equal("*[$pong $]", await subscriber.CallAsync("PING"));
        Assert.Equal("*[$pong $hi]", await subscriber.CallAsync("PING", "hi"));
        Assert.Equal("+RESET", await subscriber.CallAsync("RESET"));
        Assert.Equal("+PONG", await subscriber.CallAsync("PING"));
        Assert.Equal(":0", await subscriber.CallAsync("PUBLISH", "news", "1"));
        await subscriber.CallAsync("SUBSCRIBE", "news");
        Assert.Equal("+OK", await subscriber.CallAsync("QUIT"));
        Assert.Null(await subscriber.ReadAsync());
    }

    [Fact]
    public async Task In_version_3_messages_are_pushes_between_the_replies_to_any_command()
    {
        using var subscriber = await RedisConnection.OpenAsync(_server.Address!.Value.Port, protocol: 3);
        Assert.Equal(">[$subscribe $news :1]", await subscriber.CallAsync("SUBSCRIBE", "news"));
        Assert.Equal("+PONG", await subscriber.CallAsync("PING"));
        Assert.Equal(":1", await subscriber.CallAsync("PUBLISH", "news", "1"));
        Assert.Equal(">[$message $news $1]", await subscriber.ReadAsync());
        Assert.Equal("$hi", await subscriber.CallAsync("ECHO", "hi"));
    }

    [Fact]
    public async Task Messages_come_whole_while_the_subscriber_sends_commands()
    {
        const int count = 1000;
        using var subscriber = await RedisConnection.OpenAsync(_server.Address!.Value.Port, protocol: 3);
        using var publisher = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        await subscriber.CallAsync("SUBSCRIBE", "news");
        var text = new string('x', 500);
        var publishing = PublishAsync();
        var requesting = CallAsync();
        for (int messages = 0, replies = 0; messages + replies < 2 * count;)
        {
            var read = await subscriber.ReadAsync();
            Assert.Equal(read![0] == '>' ? $">[$message $news ${messages++}{text}]" : $"${replies++}{text}", read);
        }

        await publishing;
        await requesting;

        async Task PublishAsync()
        {
            for (var i = 0; i < count; i++)
            {
                await publisher.CallAsync("PUBLISH", "news", $"{i}{text}");
            }
        }

        async Task CallAsync()
        {
            for (var i = 0; i < count; i++)
            {
                await subscriber.SendAsync("ECHO", $"{i}{text}");
            }
        }
    }

    [Fact]
    public async Task Pubsub_describes_the_subscribers()
    {
        using var subscriber = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        using var other = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        await subscriber.CallAsync("SUBSCRIBE", "news");
        await subscriber.CallAsync("PSUBSCRIBE", "n*");
        await other.CallAsync("PSUBSCRIBE", "n*");
        using var client = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        Assert.Equal("*[$news]", await client.CallAsync("PUBSUB", "CHANNELS"));
        Assert.Equal("*[]", await client.CallAsync("PUBSUB", "CHANNELS", "x*"));
        Assert.Equal("*[$news :1 $none :0]", await client.CallAsync("PUBSUB", "NUMSUB", "news", "none"));
        Assert.Equal(":1", await client.CallAsync("PUBSUB", "NUMPAT"));
        subscriber.Dispose();
        for (var i = 0; await client.CallAsync("PUBSUB", "CHANNELS") != "*[]"; i++)
        {
            Assert.True(i < 1_000_000, "a client that has left is still a subscriber");
        }
    }

    [Fact]
    public async Task Subscribing_has_no_place_in_a_transaction()
    {
        using var client = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        await client.CallAsync("MULTI");
        Assert.Equal("-ERR SUBSCRIBE inside MULTI is not allowed", await client.CallAsync("SUBSCRIBE", "news"));
        Assert.StartsWith("-EXECABORT", await client.CallAsync("EXEC"), StringComparison.Ordinal);
        await client.CallAsync("MULTI");
        Assert.Equal("+QUEUED", await client.CallAsync("PUBLISH", "news", "1"));
        Assert.Equal("*[:0]", await client.CallAsync("EXEC"));
    }

    [Fact]
    public async Task Who_does_not_read_its_messages_is_disconnected_and_others_are_not()
    {
        using var slow = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        using var subscriber = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        using var publisher = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        await slow.CallAsync("SUBSCRIBE", "news");
        await subscriber.CallAsync("SUBSCRIBE", "news");
        var text = new string('x', 1 << 20);
        for (var i = 0; await publisher.CallAsync("PUBSUB", "NUMSUB", "news") == "*[$news :2]"; i++)
        {
            Assert.True(i < 100, "the messages that wait have no limit");
            await publisher.CallAsync("PUBLISH", "news", text);
            Assert.Equal($"*[$message $news ${text}]", await subscriber.ReadAsync());
        }

        var refusal = await publisher.CallAsync("PUBLISH", "news", text + "x");
        Assert.StartsWith("-ERR a channel may have at most 4096 bytes", refusal, StringComparison.Ordinal);
        Assert.Equal(":1", await publisher.CallAsync("PUBLISH", "news", "last"));
        Assert.Equal("*[$message $news $last]", await subscriber.ReadAsync());
        while (await slow.ReadAsync() is not null)
        {
            // What was under way may still come.
        }
    }

    [Fact]
    public async Task Missed_messages_close_subscribers_but_not_every_connection_of_StackExchange_Redis()
    {
        using var subscriber = await RedisConnection.OpenAsync(_server.Address!.Value.Port, protocol: 3);
        using var other = await RedisConnection.OpenAsync(_server.Address!.Value.Port, protocol: 3);
        await other.CallAsync("SUBSCRIBE", "__Booksleeve_MasterChanged");
        await subscriber.CallAsync("SUBSCRIBE", "__Booksleeve_MasterChanged");
        await subscriber.CallAsync("SUBSCRIBE", "news");
        _server.Subscribers.Miss("node n2 is not connected");
        Assert.Null(await subscriber.ReadAsync());
        Assert.Equal("+PONG", await other.CallAsync("PING"));
    }

    [Fact]
    public async Task Only_known_users_publish_and_subscribe_and_a_removed_one_gets_no_more()
    {
        var access = new FakeAccess();
        var token = await access.AddAsync("app", "read a");
        _server.Serve(new Served(new FakeGateway(), access.Authorizer()));
        using var stranger = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        Assert.StartsWith("-NOAUTH", await stranger.CallAsync("SUBSCRIBE", "news"), StringComparison.Ordinal);
        using var subscriber = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        using var publisher = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        Assert.Equal("+OK", await subscriber.CallAsync("AUTH", token));
        await subscriber.CallAsync("SUBSCRIBE", "news");
        var other = await access.AddAsync("other", "read b");
        Assert.Equal("+OK", await publisher.CallAsync("AUTH", other));
        Assert.Equal(":1", await publisher.CallAsync("PUBLISH", "news", "1"));
        Assert.Equal("*[$message $news $1]", await subscriber.ReadAsync());

        await access.Users.RemoveAsync("app", FakeAccess.Timeout);
        await publisher.CallAsync("PUBLISH", "news", "2");
        Assert.Null(await subscriber.ReadAsync());
    }

    private static async Task ReadsAsync(RedisConnection connection, params string[] expected)
    {
        foreach (var reply in expected)
        {
            Assert.Equal(reply, await connection.ReadAsync());
        }
    }
}
