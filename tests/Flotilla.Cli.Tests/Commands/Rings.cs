using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>The command <c>ring</c>.</summary>
public sealed class Rings
{
    [Fact]
    public async Task Ring_shows_the_share_of_each_shard()
    {
        await using var server = await ClusterAsync(ring: null);
        var result = await Terminal.RunAsync("ring", "--endpoint", server.Url);
        Assert.Equal(
            (
                0,
                "#shard\tstate\tring\tslots\tshare\tranges\tmoving out\n"
                    + "1\tactive\t1\t4096\t25.0 %\t1\t0\n"
                    + "2\tactive\t1\t12288\t75.0 %\t1\t0\n"),
            (result.Exit, result.Out));
        Assert.Contains("flotilla ring upgrade", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task An_upgrade_says_what_moves_and_changes_nothing_without_a_yes()
    {
        await using var server = await ClusterAsync(ring: null);
        var result = await Terminal.RunAsync(["ring", "upgrade", "--endpoint", server.Url], env: null, input: "no\n");
        Assert.Equal((1, ""), (result.Exit, result.Out));
        Assert.Contains(
            "\n1\t7834\t5523\t1785\t0\t0\t0\t0\n2\t8550\t1785\t5523\t0\t0\t0\t0\n", result.Err,
            StringComparison.Ordinal);
        Assert.Contains("7308 of 16384 slots move", result.Err, StringComparison.Ordinal);
        Assert.EndsWith("Nothing was changed.\n", result.Err, StringComparison.Ordinal);
        Assert.DoesNotContain(server.Requests, static request => request.Method == "PUT");
    }

    [Fact]
    public async Task That_moves_go_on_is_said_once_so_that_another_may_pause_them()
    {
        await using var server = await ClusterAsync(ring: null);
        server.Changes.Enqueue(
            new ChangeDocument(null, false, [new(1, false, "3 slots are still to leave it, and 0 to come")]));
        server.Changes.Enqueue(new ChangeDocument(null, true, [new(1, true, "it has its slots")]));
        var result = await Terminal.RunAsync("ring", "upgrade", "--yes", "--endpoint", server.Url);
        Assert.Equal((0, "every slot is where version 2 of the ring places it\n"), (result.Exit, result.Out));
        Assert.Equal(
            ["""{"version":2,"paused":false}""", """{"version":2}"""],
            server.Requests.Where(static request => request.Method == "PUT").Select(
                static request => System.Text.Encoding.UTF8.GetString(request.Body)));
    }

    [Theory]
    [InlineData("ring", "downgrade")]
    [InlineData("ring", "--pause")]
    public async Task What_makes_no_sense_is_refused(params string[] words) =>
        Assert.Equal(2, (await Terminal.RunAsync(words)).Exit);

    private static async Task<ScriptedServer> ClusterAsync(int? ring)
    {
        var server = await ScriptedServer.StartAsync();
        ShardDocument Shard(int id, int first, int last) =>
            new(id, "active", "raft", "n1", 1, ["n1"], [], ["n1"], last - first + 1, [[first, last]], "1.1")
            {
                FormatLevel = Primitives.FormatLevel.Newest,
                Ring = ring,
            };
        server.Status = new StatusDocument(
            "n1", false, "1", [new NodeDocument("n1", server.Address.ToString(), "127.0.0.1:1", null, true)],
            [Shard(1, 0, 4095), Shard(2, 4096, 16383)], 0);
        return server;
    }
}
