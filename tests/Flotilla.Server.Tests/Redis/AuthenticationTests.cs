using System.Text;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Server.Redis;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Tests.Redis;

/// <summary>Redis clients where permissions are checked.</summary>
public sealed class AuthenticationTests
{
    [Fact, Trait("Hazard", "65")]
    public async Task A_client_needs_a_token_and_then_the_permissions_for_each_key()
    {
        var access = new FakeAccess();
        var token = await access.AddAsync("ann", "read b/", "write a/");
        var store = new FakeGateway();
        store.AnswerAll(static () => Task.FromResult(new Answer(CommandResult.Of(ResultCode.Ok), default, default, null, null)));
        await using var server = await RedisServer.StartAsync(
            new RedisServerOptions(new RequestLimits()) { Listen = new HostPort("127.0.0.1", 0) },
            NullLoggerFactory.Instance,
            TestContext.Current.CancellationToken);
        using var early = await RedisConnection.OpenAsync(server.Address!.Value.Port);
        Assert.StartsWith("-LOADING ", await early.CallAsync("GET", "b/1"), StringComparison.Ordinal);
        server.Serve(new Served(store, access.Authorizer()));

        using var client = await RedisConnection.OpenAsync(server.Address!.Value.Port);
        foreach (var command in new[] { "GET b/1", "PING", "SUBSCRIBE news", "INFO", "FLUSHALL", "CLIENT LIST", "MULTI" })
        {
            Assert.Equal("-NOAUTH Authentication required.", await client.CallAsync(command.Split(' ')));
        }

        Assert.StartsWith("-WRONGPASS ", await client.CallAsync("AUTH", "bob", token), StringComparison.Ordinal);
        Assert.StartsWith("-WRONGPASS ", await client.CallAsync("AUTH", $"{token}x"), StringComparison.Ordinal);
        Assert.Empty(store.Writes);
        Assert.Equal("+OK", await client.CallAsync("AUTH", "ann", token));
        Assert.Equal("$ann", await client.CallAsync("ACL", "WHOAMI"));
        Assert.Equal("$", await client.CallAsync("GET", "b/1"));
        Assert.Equal("+OK", await client.CallAsync("SET", "a/1", "v"));
        foreach (var command in new[] { "SORT a/1 BY c/*", "SORT_RO b/1 GET a/* GET b*->f", "SORT a/{1} STORE b/{1}", "MEMORY USAGE c" })
        {
            Assert.StartsWith("-NOPERM ", await client.CallAsync(command.Split(' ')), StringComparison.Ordinal);
        }

        foreach (var command in new[] { "SET b/1 v", "MSET a/1 v b/1 v", "APPEND b/1 v", "RENAME a/1 b/{a/1}", "KEYS c*", "CLIENT LIST" })
        {
            Assert.Contains("NOPERM", await client.CallAsync(command.Split(' ')), StringComparison.Ordinal);
        }

        Assert.Equal("+RESET", await client.CallAsync("RESET"));
        Assert.Equal("-NOAUTH Authentication required.", await client.CallAsync("GET", "b/1"));
    }

    [Fact]
    public async Task Listings_touch_only_what_the_user_may()
    {
        var access = new FakeAccess();
        var token = await access.AddAsync("ann", "read d/", "write b/", "read b/1", "write f/");
        var store = new FakeGateway();
        foreach (var key in "a/1 b/1 b/2 b/3 c/1 d/1 e/1".Split(' '))
        {
            _ = await store.ExecuteAsync(Command.Put(Encoding.UTF8.GetBytes(key), "v"u8.ToArray()), default);
        }

        await using var server = await RedisServer.StartAsync(
            new RedisServerOptions(new RequestLimits()) { Listen = new HostPort("127.0.0.1", 0) },
            NullLoggerFactory.Instance,
            TestContext.Current.CancellationToken);
        server.Serve(new Served(store, access.Authorizer()));
        using var client = await RedisConnection.OpenAsync(server.Address!.Value.Port);
        Assert.Equal("+OK", await client.CallAsync("AUTH", token));
        Assert.Equal(["b/1", "b/2", "b/3", "d/1"], await client.CallWordsAsync("KEYS *"));
        Assert.Equal(["b/1", "d/1"], await client.CallWordsAsync("KEYS *1"));
        Assert.Equal(":4", await client.CallAsync("DBSIZE"));
        Assert.Matches("^\\$[bd]/", await client.CallAsync("RANDOMKEY"));
        var found = new List<string>();
        for (string[]? page = null; page is not ["0", ..]; found.AddRange(page[1..]))
        {
            page = await client.CallWordsAsync($"SCAN {page?[0] ?? "0"} COUNT 2");
        }

        Assert.Equal(["b/1", "b/2", "b/3", "d/1"], found);
        Assert.Equal("+OK", await client.CallAsync("FLUSHALL"));
        var left = await store.ScanAsync(new ScanRequest(default, default, 10, 1000), default);
        Assert.Equal("a/1 c/1 d/1 e/1", string.Join(' ', left.Records.Select(static record => Encoding.UTF8.GetString(record.Key.Span))));
    }
}
