using System.Text.Json;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>
/// The commands <c>add-node</c>, <c>remove-node</c>, <c>transfer-leader</c>, <c>snapshot</c>, <c>upgrade</c> and <c>ring</c>.
/// </summary>
public sealed class Changes
{
    [Theory]
    [InlineData(
        "POST /raft/join?nodeid=n4&addr=127.0.0.1%3A50054&shard=all&waitSeconds=1",
        "n4 votes in all shards",
        "add-node", "n4", "127.0.0.1:50054")]
    [InlineData(
        "POST /raft/join?nodeid=n4&addr=127.0.0.1%3A50054&shard=2&waitSeconds=1",
        "n4 votes in shard 2",
        "add-node", "n4", "127.0.0.1:50054", "--shard", "2")]
    [InlineData("POST /raft/leave?nodeid=n4&shard=all&waitSeconds=1", "n4 is not a member of any shard", "remove-node", "n4")]
    [InlineData("POST /raft/leave?nodeid=n4&shard=2&waitSeconds=1", "n4 is not a member of shard 2", "remove-node", "n4", "--shard", "2")]
    [InlineData("POST /raft/transfer?nodeid=n2&shard=1&waitSeconds=1", "n2 leads shard 1", "transfer-leader", "1", "n2")]
    [InlineData("POST /raft/transfer?shard=1&waitSeconds=1", "shard 1 has another leader", "transfer-leader", "1")]
    [InlineData("POST /raft/snapshot?shard=all&waitSeconds=1", "all shards: snapshots taken", "snapshot")]
    [InlineData(
        "POST /raft/renew-versions?above=7&waitSeconds=4", "all shards now issue new versions, and all watches have ended",
        "renew-versions", "--above", "7")]
    [InlineData("POST /raft/snapshot?shard=2&waitSeconds=1", "shard 2: snapshots taken", "snapshot", "2")]
    [InlineData(
        "POST /raft/finish-upgrade?shard=all&waitSeconds=1",
        "the upgrade is finished: from now on earlier releases can't take part in this cluster",
        "upgrade", "finish")]
    [InlineData(
        "POST /raft/pause-placement?shard=all&waitSeconds=1",
        "healing and rebalancing are paused; to resume: flotilla placement resume",
        "placement", "pause")]
    [InlineData("POST /raft/resume-placement?shard=all&waitSeconds=1", "healing and rebalancing have resumed", "placement", "resume")]
    [InlineData(
        "POST /raft/maintenance?nodeid=n4&seconds=7200&waitSeconds=1",
        "n4 is not replaced for 2h; to end that earlier: flotilla placement resume --node n4",
        "placement", "pause", "--node", "n4", "--for", "2h")]
    [InlineData(
        "POST /raft/maintenance?nodeid=n4&seconds=0&waitSeconds=1", "the maintenance of n4 is over", "placement", "resume", "--node", "n4")]
    [InlineData("PUT /config/ring?waitSeconds=1", "moves are paused; to resume: flotilla ring upgrade", "ring", "upgrade", "--pause")]
    [InlineData("PUT /config/mode?waitSeconds=1", "all shards: mode sync", "mode", "sync")]
    [InlineData("PUT /config/mode?waitSeconds=1", "shard 2: mode raft", "mode", "raft", "--shard", "2")]
    [InlineData("PUT /config/mode?waitSeconds=1", "all shards: mode quorum", "mode", "quorum", "--force")]
    public async Task A_change_is_followed_to_its_end_and_says_how_it_stands(string requested, string done, params string[] words)
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Changes.Enqueue(new ChangeDocument("n4", false, [new(1, false, "under way"), new(2, true, "was done before")]));
        server.Changes.Enqueue(new ChangeDocument("n4", false, [new(1, false, "under way"), new(2, true, "was done before")]));
        server.Changes.Enqueue(new ChangeDocument("n4", true, [new(1, true, "done at last"), new(2, true, "was done before")]));
        var result = await Terminal.RunAsync([.. words, "--endpoint", server.Url]);
        Assert.Equal((0, done + "\n"), (result.Exit, result.Out));
        Assert.Equal("shard 1: under way\nshard 2: was done before\nshard 1: done at last\n", result.Err);
        Assert.All(server.Requests.Where(static r => r.Target != "/config"), r => Assert.Equal(requested, $"{r.Method} {r.Target}"));
    }

    [Fact]
    public async Task A_switch_of_the_mode_is_foretold_and_a_dry_run_does_no_more()
    {
        const string Effect = "Writes to all shards are refused until n2 answers";
        await using var server = await ScriptedServer.StartAsync();
        server.Changes.Enqueue(new ChangeDocument(null, true, [new(1, true, "its mode is sync")]));
        server.Config = new ConfigDocument(
            [.. new[] { "n1", "n2", "n3" }.Select(static node => new NodeDocument(node, null, null, null, Alive: node != "n2"))],
            [new ShardDocument(1, "active", "raft", "n1", 1, ["n1", "n2", "n3"], [], ["n1", "n2", "n3"], 16384, [], "1.1")]);
        var dry = await Terminal.RunAsync("mode", "sync", "--dry-run", "--endpoint", server.Url);
        Assert.Equal((0, ""), (dry.Exit, dry.Err));
        Assert.StartsWith(Effect, dry.Out, StringComparison.Ordinal);
        Assert.DoesNotContain(server.Requests, static r => r.Method == "PUT");
        Assert.Equal("Nothing is refused or lost.\n", (await Terminal.RunAsync("mode", "raft", "--dry-run", "--endpoint", server.Url)).Out);

        var real = await Terminal.RunAsync("mode", "sync", "--endpoint", server.Url);
        Assert.Equal((0, "all shards: mode sync\n"), (real.Exit, real.Out));
        Assert.StartsWith(Effect, real.Err, StringComparison.Ordinal);
        Assert.EndsWith("shard 1: its mode is sync\n", real.Err, StringComparison.Ordinal);

        server.Config = server.Config with { Shards = [server.Config.Shards[0] with { Mode = "sync" }] };
        var shown = await Terminal.RunAsync("mode", "--endpoint", server.Url);
        Assert.Equal("shard 1: sync\n", shown.Out);
        Assert.StartsWith(Effect, shown.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task The_dry_run_of_a_removal_has_a_route_that_earlier_releases_lack_and_a_removal_prints_each_warning_once()
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Changes.Enqueue(new ChangeDocument("n4", true, [new(1, true, "n4 leaves")]) { Warnings = ["Fewer copies."] });
        server.Changes.Enqueue(new ChangeDocument("n4", false, []) { Warnings = ["Fewer copies."] });
        server.Changes.Enqueue(new ChangeDocument("n4", true, []) { Warnings = ["Fewer copies."] });
        var dry = await Terminal.RunAsync("remove-node", "n4", "--dry-run", "--endpoint", server.Url);
        Assert.Equal((0, "shard 1: n4 leaves\nwarning: Fewer copies.\nThis was a dry run: nothing was changed.\n"), (dry.Exit, dry.Out));
        Assert.Equal("/raft/plan-leave?nodeid=n4&shard=all", Assert.Single(server.Requests).Target);

        var real = await Terminal.RunAsync("remove-node", "n4", "--endpoint", server.Url);
        Assert.Equal((0, "warning: Fewer copies.\n"), (real.Exit, real.Err));

        server.Changes.Clear();
        var earlier = await Terminal.RunAsync("remove-node", "n4", "--dry-run", "--endpoint", server.Url);
        Assert.Equal((1, "failed: --dry-run needs a node of release 1.10.0 or later. Nothing was changed.\n"), (earlier.Exit, earlier.Err));
    }

    [Fact]
    public async Task Certificates_of_a_removed_node_are_revoked_once_although_the_removal_takes_longer()
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Changes.Enqueue(new ChangeDocument("n4", false, [new(1, false, null)]));
        server.Changes.Enqueue(new ChangeDocument("n4", false, [new(1, false, null)]) { Revoked = true });
        server.Changes.Enqueue(new ChangeDocument("n4", true, [new(1, true, null)]));
        var result = await Terminal.RunAsync("remove-node", "n4", "--revoke", "--endpoint", server.Url, "--output", "json");
        Assert.Equal(0, result.Exit);
        Assert.True(JsonElement.Parse(result.Out).GetProperty("revoked").GetBoolean());
        Assert.Contains("the certificates of n4 are refused from now on", result.Err, StringComparison.Ordinal);
        Assert.Equal([true, true, false], server.Requests.Select(static r => r.Target.Contains("revoke=true", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task What_is_no_mode_is_refused_before_anybody_is_asked()
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await Terminal.RunAsync("mode", "best", "--endpoint", server.Url);
        Assert.Equal(2, result.Exit);
        Assert.Contains("is not a mode", result.Err, StringComparison.Ordinal);
        Assert.Empty(server.Requests);
    }

    [Fact]
    public async Task A_lost_answer_is_asked_for_again_since_twice_is_the_same_as_once()
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Changes.Enqueue(new ChangeDocument("n4", true, [new(1, true, null)]));
        var first = true;
        server.Script = _ => first && !(first = false) ? new Twist.Break(Apply: true) : null;
        var result = await Terminal.RunAsync("remove-node", "n4", "--endpoint", server.Url, "--output", "json");
        Assert.Equal(0, result.Exit);
        Assert.True(JsonElement.Parse(result.Out).GetProperty("done").GetBoolean());
        Assert.Equal(2, server.Requests.Count);
    }

    [Theory]
    [InlineData(409, "seat_taken", 1)]
    [InlineData(404, "not_found", 3)]
    [InlineData(503, "change_under_way", 5)]
    public async Task A_refusal_has_its_exit_code_and_its_words(int status, string code, int exit)
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = _ => new Twist.Refuse(status, code);
        var result = await Terminal.RunAsync("remove-node", "n4", "--endpoint", server.Url);
        Assert.Equal((exit, ""), (result.Exit, result.Out));
        Assert.NotEmpty(result.Err);
    }

    [Fact]
    public async Task Whoever_waits_long_enough_is_told_that_it_goes_on()
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Changes.Enqueue(new ChangeDocument("n4", false, [new(1, false, "n4 is a learner")]));
        var clock = new ManualClock();
        server.Script = _ =>
        {
            clock.Advance(TimeSpan.FromSeconds(1));
            return null;
        };
        var result = await Terminal.RunAsync(
            ["add-node", "n4", "127.0.0.1:50054", "--endpoint", server.Url, "--wait", "3s"], new Env().With(clock));
        Assert.Equal((5, "", 3), (result.Exit, result.Out, server.Requests.Count));
        Assert.Contains("not done after 3s: the change continues by itself", result.Err, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("add-node", "n4")]
    [InlineData("add-node", "n4", "nowhere")]
    [InlineData("add-node", "n/4", "127.0.0.1:50054")]
    [InlineData("placement", "pause", "--for", "1h")]
    [InlineData("remove-node")]
    [InlineData("remove-node", "n4", "--shard", "0")]
    [InlineData("transfer-leader", "one")]
    [InlineData("snapshot", "x")]
    public async Task What_makes_no_sense_is_a_usage_error(params string[] words) => Assert.Equal(2, (await Terminal.RunAsync(words)).Exit);

    [Fact]
    public async Task A_refusal_of_one_shard_tells_of_the_others_and_says_nothing_of_writes()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = _ => new Twist.Refuse(503, "replica_unavailable", Detail: "Shard 2: it would stop. Start what is down.", Shards: [
            new(1, true, null), new(2, false, "it would stop. Start what is down"), new(3, false, "n4 is being removed"),
        ]);
        var result = await Terminal.RunAsync("remove-node", "n4", "--endpoint", server.Url);
        Assert.Equal((6, ""), (result.Exit, result.Out));
        Assert.Equal(
            "shard 1: done\n"
                + "shard 3: n4 is being removed\n"
                + "refused: Shard 2: it would stop. Start what is down (replica_unavailable). "
                + "Fix the cause, and run the same command again to continue.\n",
            result.Err);

        server.Script = _ => new Twist.Refuse(
            409, "seat_taken",
            Detail: "Shard 2: the seat is taken.",
            Shards: [new(1, true, "n4 votes"), new(2, false, "the seat is taken")]);
        result = await Terminal.RunAsync("add-node", "n4", "127.0.0.1:50054", "--endpoint", server.Url);
        Assert.Equal((1, "shard 1: n4 votes\nfailed: Shard 2: the seat is taken (seat_taken).\n"), (result.Exit, result.Err));
    }

    [Theory]
    [InlineData(
        "no_quorum",
        "It has no leader.",
        "unavailable: It has no leader (no_quorum). Run the same command again.\n")]
    [InlineData(
        "not_joined",
        "It belongs to no cluster yet. Nothing was read or written.",
        "unavailable: It belongs to no cluster yet. Nothing was read or written (not_joined).\n")]
    public async Task What_ends_before_it_is_done_says_what_becomes_of_it(string code, string detail, string said)
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = _ => new Twist.Refuse(503, code, Detail: detail);
        var result = await Terminal.RunAsync("remove-node", "n4", "--endpoint", server.Url);
        Assert.Equal((5, said), (result.Exit, result.Err));
    }

    [Fact]
    public async Task Words_of_the_server_that_nothing_was_written_are_not_said_twice()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = _ => new Twist.Refuse(503, "no_quorum", Detail: "It has no leader. Nothing was read or written.");
        var result = await Terminal.RunAsync("put", "k", "v", "--endpoint", server.Url);
        Assert.Equal((5, "unavailable: It has no leader. Nothing was read or written. (no_quorum)\n"), (result.Exit, result.Err));
    }

    [Theory]
    [InlineData("add-node", "n4", "127.0.0.1:50054")]
    [InlineData("remove-node", "n4")]
    public async Task Whoever_interrupts_a_change_is_told_that_it_goes_on(params string[] words)
    {
        await using var server = await ScriptedServer.StartAsync();
        using var stop = new CancellationTokenSource();
        server.Changes.Enqueue(new ChangeDocument("n4", false, [new(1, false, "under way")]));
        server.Script = _ =>
        {
            if (server.Requests.Count == 2)
            {
                stop.Cancel();
            }

            return null;
        };
        var result = await Terminal.RunUntilAsync([.. words, "--endpoint", server.Url], null, null, stop.Token);
        Assert.Equal(130, result.Exit);
        Assert.Equal(
            "shard 1: under way\n"
                + "interrupted: the change continues by itself; run the same command again to see its state\n",
            result.Err);
    }
}
