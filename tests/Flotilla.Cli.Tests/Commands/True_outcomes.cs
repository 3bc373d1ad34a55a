using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>What commands do and say if answers are lost, or a retry can't help.</summary>
public sealed class True_outcomes
{
    [Theory]
    [InlineData("user token ann"), InlineData("user token ann --ttl 1h"), InlineData("user set ann none"), InlineData("user remove ann")]
    [InlineData("user revoke ann"), InlineData("user revoke ann --keep-newest --certificates"), InlineData("transfer-leader 1")]
    public async Task A_change_that_would_take_effect_again_is_repeated_only_after_a_refusal(string line)
    {
        foreach (var lost in new Twist[] { new Twist.Break(Apply: false), new Twist.Refuse(504, "indeterminate") })
        {
            await using var server = await NodeProxy.StartAsync();
            Answer(server, new Twist.Refuse(503, "no_quorum"), lost);
            IsUnknown(await RunAsync(server, line));
            Assert.Equal(2, ChangesAt(server));
        }
    }

    [Theory]
    [InlineData("add-shard 4"), InlineData("remove-shard 4"), InlineData("add-node n4 127.0.0.1:1"), InlineData("remove-node n4")]
    [InlineData("mode sync"), InlineData("upgrade finish"), InlineData("transfer-leader 1 n2"), InlineData("ring upgrade --pause")]
    public async Task A_refusal_after_a_lost_answer_leaves_the_outcome_unknown(string line)
    {
        foreach (var refusal in new Twist.Refuse[] { new(503, "change_under_way", RetryAfter: "60"), new(400, "bad_request") })
        {
            await using var server = await NodeProxy.StartAsync();
            Answer(server, new Twist.Break(Apply: false), refusal);
            IsUnknown(await RunAsync(server, line));
        }
    }

    [Fact]
    public async Task A_recovery_is_in_doubt_only_once_it_is_confirmed()
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Script = static _ => new Twist.Break(Apply: false);
        Assert.Equal(5, (await RunAsync(server, "recover --shard 1 --yes")).Exit);
        server.Changes.Enqueue(new ChangeDocument(null, false, [new(1, false, "n1 has the newest log")]));
        server.Other = static _ => """{"done":false,"shards":[{"shard":1,"done":false}]}""";
        server.Script = static seen => seen.Target.Contains("confirm=true", StringComparison.Ordinal) ? new Twist.Break(false) : null;
        IsUnknown(await RunAsync(server, "recover --shard 1 --yes"));
    }

    [Fact]
    public async Task A_recovery_whose_slots_are_still_being_repaired_is_no_success()
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Other = static _ => """{"done":false,"shards":[{"shard":1,"done":false}]}""";
        var result = await RunAsync(server, "recover --shard 1 --yes --wait 1ms");
        Assert.Equal(5, result.Exit);
        Assert.Contains("the recovery continues by itself", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_slow_transfer_to_any_node_does_not_ask_the_next_leader()
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Changes.Enqueue(new ChangeDocument(null, false, [new(1, false, "n1 hands over")]));
        server.Script = _ =>
        {
            server.Config = OneShard("raft", leader: ChangesAt(server) == 0 ? "n1" : "n2");
            return null;
        };
        Assert.Equal(0, (await RunAsync(server, "transfer-leader 1")).Exit);
        Assert.Equal(1, ChangesAt(server));
    }

    [Fact]
    public async Task A_transfer_to_any_node_waits_until_it_knows_the_first_leader()
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Changes.Enqueue(new ChangeDocument(null, false, [new(1, false, "n1 hands over")]));
        var requests = 0;
        server.Script = _ =>
        {
            var config = OneShard("raft", leader: ChangesAt(server) == 0 ? "n1" : "n2");
            server.Config = requests++ > 0 ? config : config with { Shards = [config.Shards[0] with { Leader = null }] };
            return null;
        };
        Assert.Equal(0, (await RunAsync(server, "transfer-leader 1")).Exit);
        Assert.Equal(1, ChangesAt(server));
    }

    [Fact]
    public async Task A_batch_that_never_fits_into_memory_is_sent_once()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = static _ => new Twist.Refuse(429, "overloaded") { Permanent = true };
        var env = server.Env;
        var result = await Terminal.RunAsync(["batch", "--atomic"], env, """{"op":"delete","key":"a"}""");
        Assert.Equal((1, 1), (result.Exit, ChangesAt(server)));
    }

    [Theory]
    [InlineData(4_026_531_839, 0, 200)]
    [InlineData(4_026_531_840, 2, 400)]
    public async Task The_command_and_the_route_that_renew_versions_have_the_same_limit(uint above, int exit, int status)
    {
        await using var server = await NodeProxy.StartAsync();
        Assert.Equal(exit, (await RunAsync(server, $"renew-versions --above {above}")).Exit);
        using var http = new HttpClient();
        var route = new Uri($"{server.Url}/raft/renew-versions?above={above}");
        using var answer = await http.PostAsync(route, content: null, TestContext.Current.CancellationToken);
        Assert.Equal(status, (int)answer.StatusCode);
    }

    [Theory, InlineData("raft"), InlineData("quorum")]
    public async Task A_dry_run_names_all_that_a_mode_stops(string present)
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Config = OneShard(present, "n1");
        var said = (await RunAsync(server, "mode quorum --dry-run")).Out;
        string[] stopped = ["lists", "streams", "HSET", "scripts", "MULTI", "queues", "transactions", "locks", "Orleans", "restore"];
        Assert.All(stopped, word => Assert.Contains(word, said, StringComparison.Ordinal));
        Assert.Equal(3, (await RunAsync(server, "mode quorum --dry-run --shard 9")).Exit);
    }

    private static ConfigDocument OneShard(string mode, string leader) =>
        new([], [new ShardDocument(1, "active", mode, leader, 1, [], [], [], 16384, [], "1.1")]);

    private static int ChangesAt(NodeProxy server) => server.Requests.Count(IsChange);

    private static bool IsChange(Seen seen) => seen.Target is not ("/config" or "/livez");

    private static void Answer(NodeProxy server, Twist first, Twist later) =>
        server.Script = seen => !IsChange(seen) ? null : ChangesAt(server) == 1 ? first : later;

    private static void IsUnknown(CliResult result)
    {
        Assert.Contains("outcome unknown", result.Err, StringComparison.Ordinal);
        Assert.Equal(6, result.Exit);
    }

    private static Task<CliResult> RunAsync(NodeProxy server, string line) =>
        Terminal.RunAsync([.. line.Split(' '), "--endpoint", server.Url]);
}
