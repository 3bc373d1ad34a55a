using Flotilla.Redis;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Tests.Http;

/// <summary>What <c>/redis</c> and <c>/elements</c> refuse. The tests of the command line use them at real nodes.</summary>
public sealed class CollectionRouteTests
{
    [Fact]
    public async Task Only_whole_commands_that_copy_collections_reach_the_gateway()
    {
        await using var door = await HttpFixture.StartAsync();
        string[] bodies =
        [
            "", "DEL a\n*2\r\n$3\r\nDEL\r\n", "*x\r\n", "RPUSH a\n", "FLUSHDB\n", "SSCAN a 0 match *\n", "DEL a\nLRANGE a 0 1\n",
            string.Concat(Enumerable.Repeat("DEL a\n", 1001)),
        ];
        foreach (var body in bodies)
        {
            (await door.SendAsync("POST", "/redis", body)).IsProblem(400, "bad_request");
        }

        Assert.Empty(door.Gateway.Writes);
    }

    [Fact]
    public async Task Every_key_needs_its_permission()
    {
        var access = new FakeAccess();
        var ann = ("Authorization", $"Bearer {await access.AddAsync("ann", "write a/", "read b/")}");
        await using var door = await HttpFixture.StartAsync(authorizer: access.Authorizer());
        Assert.Equal(200, (await door.SendAsync("POST", "/redis", "RPUSH a/1 x\n", headers: ann)).Status);
        (await door.GetAsync("/elements?key=c/1", ann)).IsProblem(403, "forbidden");
        foreach (var body in new[] { "RENAME a/1 b/1\n", "XGROUP CREATE b/1 g 0\n", "XINFO STREAM c/1\n" })
        {
            (await door.SendAsync("POST", "/redis", body, headers: ann)).IsProblem(403, "forbidden");
        }
    }

    [Fact]
    public async Task A_page_needs_a_key_and_a_valid_limit_and_cursor()
    {
        await using var door = await HttpFixture.StartAsync();
        await door.Gateway.ExecuteAsync(Command.Put("a"u8.ToArray(), HashValue.Encode([default])), default);
        foreach (var query in new[] { "key=", "key=a&limit=0", "key=a&limit=1001", "key=a&cursor=-1", "key=a&cursor=0+MATCH+x" })
        {
            (await door.GetAsync($"/elements?{query}")).IsProblem(400, "bad_request");
        }
    }
}
