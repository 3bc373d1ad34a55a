using System.Runtime.Versioning;
using System.Text;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>The command <c>user</c>.</summary>
public sealed class Users
{
    private const string Ann = """{"name":"ann","rights":["read a/","operate"],"tokens":1}""";

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Theory]
    [InlineData("GET /users", "", $$"""{"version":3,"users":[{{Ann}}]}""", "#user\trights\ttokens\nann\tread a/, operate\t1\n", "list")]
    [InlineData(
        "PUT /users/ann", """{"rights":["read a/","write b=/","read","write","operate","admin"]}""", Ann, "ann: read a/, operate\n",
        "set ann read=a/ write=b=/ read= write= operate admin")]
    [InlineData("PUT /users/ann", """{"rights":[]}""", """{"name":"ann","rights":[],"tokens":0}""", "ann: none\n", "set ann none")]
    [InlineData(
        "PUT /users/ann", """{"rights":[],"redisDatabase":"shop"}""", """{"name":"ann","rights":[],"tokens":0,"redisDatabase":"shop"}""",
        "ann: none; Redis database shop\n", "set ann none --redis-database shop")]
    [InlineData(
        "GET /users", "", """{"version":3,"users":[{"name":"ann","rights":[],"tokens":0,"redisDatabase":"shop"}]}""",
        "#user\trights\ttokens\tRedis database\nann\tnone\t0\tshop\n", "list")]
    [InlineData("POST /users/ann/token", "", """{"token":"ann.secret"}""", "ann.secret\n", "token ann")]
    [InlineData(
        "GET /users", "", """{"version":3,"users":[{"name":"ann","rights":[],"tokens":2,"ends":[null,"2030-01-01T00:00:00Z"]}]}""",
        "#user\trights\ttokens\tends\nann\tnone\t2\tnever, 2030-01-01T00:00:00Z\n", "list")]
    [InlineData(
        "POST /users/ann/token", """{"ttlSeconds":7776000}""", """{"token":"ann.secret","ends":"2030-01-01T00:00:00Z"}""",
        "ann.secret\n", "token ann --ttl 90d")]
    [InlineData("DELETE /users/ann/token", "", "", "all tokens of ann are revoked\n", "revoke ann")]
    [InlineData("DELETE /users/ann/token?keepNewest=true", "", "", "the earlier tokens of ann are revoked\n", "revoke ann --keep-newest")]
    [InlineData(
        "DELETE /users/ann/token?certificates=true", "", "",
        "all tokens of ann are revoked, and its certificates are refused: make a new one with flotilla cert user\n",
        "revoke ann --certificates")]
    [InlineData("DELETE /users/a%3Fb", "", "", "a?b is removed\n", "remove a?b")]
    public async Task Each_step_is_one_request(string requested, string body, string answer, string said, string words)
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Other = _ => answer;
        var result = await RunAsync(server, words);
        Assert.Equal((0, said), (result.Exit, result.Out));
        Assert.DoesNotContain("secret", result.Err, StringComparison.Ordinal);
        var request = Assert.Single(server.Requests);
        Assert.Equal((requested, body), ($"{request.Method} {request.Target}", Encoding.UTF8.GetString(request.Body)));
        if (words is "list" or "token ann")
        {
            Assert.Equal(answer + "\n", (await RunAsync(server, words + " --output json")).Out);
        }
    }

    [Fact]
    [UnsupportedOSPlatform("windows")]
    public async Task A_token_can_go_into_a_file_that_only_the_owner_reads()
    {
        Needs.Linux();
        await using var server = await ScriptedServer.StartAsync();
        server.Other = static _ => """{"token":"ann.secret"}""";
        var file = Path.Combine(Terminal.TempDir(), "ann.token");
        var result = await RunAsync(server, $"token ann --out {file}");
        Assert.Equal((0, ""), (result.Exit, result.Out));
        Assert.Equal("ann.secret\n", await File.ReadAllTextAsync(file, Cancel));
        Assert.Equal(UnixFileMode.UserRead | UnixFileMode.UserWrite, File.GetUnixFileMode(file));

        // What could not be stored is not asked for.
        Assert.Equal(1, (await RunAsync(server, $"token ann --out {file}/x")).Exit);
        Assert.Single(server.Requests);
        server.Script = static _ => new Twist.Refuse(403, "forbidden", Detail: "Only who has the right admin can do that.");
        var refused = await RunAsync(server, $"token ann --out {file}");
        Assert.Equal((1, "failed: Only who has the right admin can do that. (forbidden)\n"), (refused.Exit, refused.Err));
        Assert.Equal([file], Directory.GetFiles(Path.GetDirectoryName(file)!));
    }

    [Fact]
    public async Task A_user_who_is_not_there_is_exit_code_3()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = static _ => new Twist.Refuse(404, "not_found", Detail: "There is no user ann.");
        foreach (var words in new[] { "token ann", "revoke ann", "remove ann" })
        {
            var result = await RunAsync(server, words);
            Assert.Equal((3, "", "not found: There is no user ann.\n"), (result.Exit, result.Out, result.Err));
        }
    }

    [Theory]
    [InlineData("there is no user command 'add'", "add ann")]
    [InlineData("list takes no name", "list ann")]
    [InlineData("at least one permission", "set ann")]
    [InlineData("one name is needed", "token")]
    [InlineData("one name is needed", "revoke ann bob")]
    [InlineData("'read' needs a prefix", "set ann read a/")]
    [InlineData("'operate=x' is not a permission", "set ann operate=x")]
    [InlineData("'none' is not a permission", "set ann read= none")]
    [InlineData("--out applies only to", "revoke ann --out x")]
    [InlineData("--ttl applies only to", "set ann none --ttl 1h")]
    [InlineData("--keep-newest applies only to", "remove ann --keep-newest")]
    public async Task What_makes_no_sense_is_a_usage_error(string said, string words)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await RunAsync(server, words);
        Assert.Equal((2, ""), (result.Exit, result.Out));
        Assert.Contains(said, result.Err, StringComparison.Ordinal);
        Assert.Empty(server.Requests);
    }

    private static Task<CliResult> RunAsync(NodeProxy server, string words) =>
        Terminal.RunAsync(["user", .. Terminal.Words(words), "--endpoint", server.Url]);
}
