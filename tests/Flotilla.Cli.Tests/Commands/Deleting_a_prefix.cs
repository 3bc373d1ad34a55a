using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Commands;

/// <summary><c>flotilla del --prefix</c>: the dry run, the question, and what it tells the audit log.</summary>
public sealed class Deleting_a_prefix
{
    private static readonly string[] Delete = ["del", "--prefix", "a/"];

    [Fact]
    public async Task A_dry_run_counts_all_pages_and_deletes_nothing()
    {
        await using var server = await StartAsync(records: 1005);
        var plain = await Terminal.RunAsync([.. Delete, "--dry-run"], server.Env);
        Assert.StartsWith("would delete 1005\n  a/0000\n", plain.Out, StringComparison.Ordinal);
        Assert.EndsWith("  a/0009\n  …\n", plain.Out, StringComparison.Ordinal);
        var json = await Terminal.RunAsync([.. Delete, "--dry-run", "--output", "json"], server.Env);
        Assert.Equal("{\"prefix\":\"a/\",\"wouldDelete\":1005}\n", json.Out);
        Assert.Equal(2, (await Terminal.RunAsync(["del", "b", "--dry-run"], server.Env)).Exit);
        Assert.Equal((1006, 0), (server.Count, Announcements(server)));
    }

    [Theory]
    [InlineData("yes\n", 0, 1)]
    [InlineData("no\n", 1, 3)]
    [InlineData("", 1, 3)]
    public async Task A_terminal_is_asked(string answer, int exit, int left)
    {
        await using var server = await StartAsync(records: 2);
        var env = server.Env;
        env.IsTerminal = true;
        var result = await Terminal.RunAsync(Delete, env, answer);
        Assert.Contains("begin with 'a/'. The cluster has 2 of them:\n  a/0000\n  a/0001\nType yes", result.Err, StringComparison.Ordinal);
        Assert.Equal((exit, left), (result.Exit, server.Count));
    }

    [Theory]
    [InlineData(false, 1005)]
    [InlineData(true, 2, "--yes")]
    public async Task A_script_is_not_asked_and_the_node_learns_of_the_deletion_once(bool isTerminal, int records, params string[] flags)
    {
        await using var server = await StartAsync(records);
        var env = server.Env;
        env.IsTerminal = isTerminal;
        var result = await Terminal.RunAsync([.. Delete, .. flags], env);
        Assert.Equal((0, $"deleted {records}\n", ""), (result.Exit, result.Out, result.Err));
        Assert.Equal((1, 1), (server.Count, Announcements(server)));
    }

    private static int Announcements(NodeProxy server) =>
        server.Requests.Count(static seen => seen.Headers["Flotilla-Purpose"] == "delete");

    private static async Task<NodeProxy> StartAsync(int records)
    {
        var server = await NodeProxy.StartAsync();
        server.Set(Enumerable.Range(0, records).Select(static i => $"a/{i:d4}").Append("b"), "v"u8.ToArray());
        return server;
    }
}
