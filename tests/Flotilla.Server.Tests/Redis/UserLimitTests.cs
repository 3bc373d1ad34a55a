using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Server.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Testing;

namespace Flotilla.Server.Tests.Redis;

public sealed class UserLimitTests : RedisTest
{
    private readonly FakeAccess _access = new();

    [Theory]
    [InlineData("read", "PUBLISH b x", ":0")]
    [InlineData("read,backup", "PUBLISH b x", ":0")]
    [InlineData("channels", "PUBLISH b x,GET b", ":0 -NOPERM")]
    [InlineData("write,no-channels", "PUBLISH a x,SUBSCRIBE a,PING", "-NOPERM -NOPERM +PONG")]
    [InlineData("channels a/,channels c", "PUBLISH a/1 x,PUBLISH a x,PUBLISH c x", ":0 -NOPERM :0")]
    [InlineData("channels a/", "SUBSCRIBE a/1 b,PUBSUB CHANNELS", "-NOPERM *[]")]
    [InlineData("channels a/", "PSUBSCRIBE *,PSUBSCRIBE a*,PSUBSCRIBE [ab]/*", "-NOPERM -NOPERM -NOPERM")]
    [InlineData("channels a*", "PSUBSCRIBE a*,PUBLISH ab x,PUBLISH a* x", "-NOPERM -NOPERM :0")]
    [InlineData("channels a/", "MULTI,PUBLISH b x,EXEC", "+OK -NOPERM -EXECABORT")]
    [InlineData("backup", "PUBLISH a x,SUBSCRIBE a,SCRIPT LOAD return,EVAL return 0,QUIT", "-NOPERM -NOPERM -NOPERM -NOPERM +OK")]
    [InlineData("backup,no-channels", "SCRIPT LOAD return", "-NOPERM")]
    [InlineData("no-channels", "PUBLISH b x,MULTI,PUBLISH b x,EXEC", ":0 +OK +QUEUED *[:0]", AuthMode.Log)]
    public async Task Commands_beyond_a_limit_are_refused(string permissions, string commands, string replies, AuthMode mode = AuthMode.On)
    {
        await ServeAsync(mode);
        Assert.Equal(replies, await CallAsync(await AuthenticateAsync("ann", permissions.Split(',')), commands.Split(',')));
    }

    [Fact]
    public async Task Listings_leave_out_the_channels_of_others()
    {
        await ServeAsync();
        _ = await CallAsync(await AuthenticateAsync("bob"), "SUBSCRIBE a/1", "SUBSCRIBE b", "PSUBSCRIBE a/*", "PSUBSCRIBE b*");
        var ann = await AuthenticateAsync("ann", "channels a/");
        Assert.Equal("*[$a/1] :1", await CallAsync(ann, "PUBSUB CHANNELS", "PUBSUB NUMPAT"));
        Assert.Matches("a/1.+:1.+b.+:0", await CallAsync(ann, "PUBSUB NUMSUB a/1 b"));
    }

    [Theory, InlineData("SUBSCRIBE b"), InlineData("PSUBSCRIBE *")]
    public async Task A_new_limit_ends_only_the_subscriptions_and_queued_messages_beyond_it(string subscribe)
    {
        await ServeAsync();
        var (within, beyond, queued) = (await AuthenticateAsync("ann"), await AuthenticateAsync("ann"), await AuthenticateAsync("ann"));
        _ = await CallAsync(within, "PSUBSCRIBE a/*");
        _ = await CallAsync(beyond, subscribe);
        _ = await CallAsync(queued, "MULTI", "PUBLISH b x");

        _ = await _access.AddAsync("ann", "channels a/");
        _ = await CallAsync(await AuthenticateAsync("bob"), "PUBLISH b secret", "PUBLISH a/1 hello");
        Assert.Contains("hello", await within.ReadAsync(), StringComparison.Ordinal);
        Assert.Null(await beyond.ReadAsync());
        Assert.Equal($"*[-{UserLimits.ChangedSinceMulti}]", await queued.CallAsync("EXEC"));
    }

    [Fact]
    public async Task The_limit_travels_with_the_script_of_a_user_who_has_all_keys()
    {
        var head = default(BatchHead);
        Store.Status =
            Store.Status with { Shards = [.. Store.Status.Shards.Select(static shard => shard with { Level = FormatLevel.Newest })] };
        Store.OnExecute = (command, _) =>
        {
            head = RedisBatch.Decode(in command).Head;
            return new(FakeGateway.Answered(ResultCode.Overloaded));
        };
        await ServeAsync();
        _ = await CallAsync(await AuthenticateAsync("ann", "write", "channels a/"), "SELECT 1", "EVAL return 0");
        Assert.Equal(ScriptPermissions.Of([(true, [])], ["a/"u8.ToArray()]), head.Permissions.ToArray());
    }

    private async Task ServeAsync(AuthMode mode = AuthMode.On)
    {
        await StartAsync(isLoading: true);
        Server.Serve(new Served(Store, _access.Authorizer(mode)));
    }

    private async Task<RedisConnection> AuthenticateAsync(string name, params string[] permissions)
    {
        var client = await OpenAsync();
        Assert.Equal("+OK", await client.CallAsync("AUTH", await _access.AddAsync(name, permissions)));
        return client;
    }
}
