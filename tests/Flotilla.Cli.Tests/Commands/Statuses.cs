using System.Text.Json;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts.Http;
using Spectre.Console;
using Grid = Flotilla.Cli.Output.Grid;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>The commands <c>status</c> and <c>monitor</c>.</summary>
public sealed class Statuses
{
    [Fact]
    public async Task Status_shows_nodes_and_shards_as_lines_with_tabs_when_nobody_looks()
    {
        await using var server = await ClusterAsync();
        var result = await Terminal.RunAsync("status", "--endpoint", server.Url);
        Assert.Equal(0, result.Exit);
        var lines = result.Out.Split('\n');
        Assert.Equal("#node\thttp\trpc\talive\tleads\treplicas\tkeys\tmemory\trelease\ton disk\thits", lines[0]);
        Assert.Equal($"n1\t{server.Address}\t127.0.0.1:50051\tyes\t1\t2\t17\t-\t-\t-\t-", lines[1]);
        Assert.StartsWith("n2\t", lines[2], StringComparison.Ordinal);
        Assert.Contains("\tno\t", lines[2], StringComparison.Ordinal);
        Assert.Equal("#shard\tstate\tmode\tleader\tterm\tvoters\tin sync\tslots\tkeys\tcommit\tlag", lines[4]);
        Assert.Equal("1\tactive\traft\tn1\t7\tn1 n2\t-\t8192\t10\t120\tn1:20 n2:?", lines[5]);
        Assert.Equal("2\tactive\traft\t-\t3\tn1 n2\t-\t8192\t7\t5\tn2:?", lines[6]);
        Assert.Contains("Shards 1 and 2: no majority of the voters answers, so n1", result.Err, StringComparison.Ordinal);
        Assert.Equal(1, result.Err.Split("The disk of node n1 is nearly full").Length - 1);
    }

    [Fact]
    public async Task Status_shows_what_a_node_tells_of_itself_with_the_command_and_no_outage_of_a_node_that_answers_here()
    {
        await using var server = await ClusterAsync();
        server.Raft = server.Raft! with
        {
            Problems =
            [
                new(StatusProblem.Warning, "its certificate expires", "./flotilla cert node n1 kv1"),
                new(StatusProblem.Warning, "n9 was restored", "./flotilla remove-node n9"),
            ],
        };
        server.Status = server.Status! with
        {
            Node = "router-1",
            Warnings = null,
            Nodes = [server.Status.Nodes[0] with { Alive = false }],
            Shards = [server.Status.Shards[0] with { Voters = ["n1"] }],
        };
        Assert.Equal(
            "n1 and router-1 can't reach each other. Repair the network between them.\n"
                + "Its certificate expires: ./flotilla cert node n1 kv1\n"
                + $"N9 was restored: ./flotilla remove-node --endpoint {server.Url} n9\n",
            (await Terminal.RunAsync("status", "--endpoint", server.Url)).Err);
    }

    [Theory]
    [InlineData("sync", "n1 n2")]
    [InlineData("chain", "n1→n2")]
    public async Task Status_shows_who_is_in_sync_and_who_of_them_holds_up_writes(string mode, string shown)
    {
        await using var server = await ClusterAsync();
        var shards = server.Status!.Shards;
        server.Status = server.Status with
        {
            Shards =
            [
                .. shards.Select(s => s with { Mode = mode, Leader = "n1" }),
                shards[0] with { Id = 3, Mode = mode, Leader = "n1", InSync = ["n1"] },
            ],
        };
        var result = await Terminal.RunAsync("status", "--endpoint", server.Url);
        var row = result.Out.Split('\n')[5].Split('\t');
        Assert.Equal((mode, shown), (row[2], row[6]));
        Assert.Contains(
            $"Shards 1 and 2: writes are refused, because in mode {mode} every write must reach n2", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Status_counts_keys_above_the_logs_state_as_about_and_says_how_far_a_switch_is()
    {
        await using var server = await ClusterAsync();
        var shards = server.Status!.Shards;
        var replicas = server.Raft!.Shards;
        server.Status = server.Status with
        {
            Shards =
            [
                shards[0] with { Mode = "async", Open = true },
                shards[1] with { Mode = "quorum", Open = true },
                shards[1] with { Id = 3, Mode = "async", Open = true },
            ],
        };
        server.Raft = server.Raft with
        {
            Shards =
            [
                replicas[0] with { Epoch = new EpochDocument(5, "sealing", 25, 2500, ["n2"]) },
                replicas[1] with { Epoch = new EpochDocument(6, "open", 3, 300, null) },
            ],
        };
        var result = await Terminal.RunAsync("status", "--endpoint", server.Url);
        var lines = result.Out.Split('\n');
        Assert.EndsWith("\t~32\t-\t-\t-\t-", lines[1], StringComparison.Ordinal);
        Assert.Equal("1\tactive\tasync (sealing)\tn1\t7\tn1 n2\t-\t8192\t~25\t120\tn1:20 n2:?", lines[5]);
        Assert.Equal("2\tactive\tquorum\t-\t3\tn1 n2\t-\t8192\t~7\t5\tn2:?", lines[6]);
        Assert.Contains("Shard 1: leaving async waits for n2", result.Err, StringComparison.Ordinal);
        Assert.Contains(
            "Shard 2: no majority of the voters answers, so n1 accepts neither reads nor writes there",
            result.Err,
            StringComparison.Ordinal);
        Assert.Contains(
            "Shard 3: no leader is known to n1, so members and mode can't change; reads and writes still work",
            result.Err,
            StringComparison.Ordinal);
        var shard = JsonElement.Parse((await Terminal.RunAsync("status", "--endpoint", server.Url, "--output", "json")).Out)
            .GetProperty("shards")[0];
        Assert.Equal(
            (25, true, "sealing"),
            (shard.GetProperty("keys").GetInt32(), shard.GetProperty("approximate").GetBoolean(),
                shard.GetProperty("switching").GetString()));
    }

    [Fact]
    public async Task Status_of_a_shard_that_waits_to_open_says_as_what_it_replicates_meanwhile()
    {
        await using var server = await ClusterAsync();
        server.Status = server.Status! with { Shards = [server.Status.Shards[0] with { Mode = "quorum", Open = false }] };
        Assert.Contains(
            "\tquorum (as raft)\t",
            (await Terminal.RunAsync("status", "--endpoint", server.Url)).Out,
            StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(200, "a bb c")]
    [InlineData(17, "a c")]
    [InlineData(5, "a")]
    public void A_table_leaves_out_what_it_can_where_the_terminal_is_narrow(int width, string left)
    {
        var grid = new Grid("t", "a", "bb", "c") { Spare = ["bb", "c"] };
        grid.Add("1", "2", "333333333");
        var console = new StringWriter { NewLine = "\n" };
        AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(console), Ansi = AnsiSupport.No })
            .Write(grid.ToTable(width));
        Assert.Equal(
            left,
            string.Join(
                ' ',
                console.ToString().Split('\n')[2].Split('│', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries)));
    }

    [Fact]
    public async Task Status_shows_each_move_once_by_its_sources_word_where_there_is_one()
    {
        await using var server = await ClusterAsync();
        var shards = server.Status!.Shards;
        var began = DateTimeOffset.UtcNow.AddSeconds(-90).ToUnixTimeMilliseconds();
        server.Status = server.Status with
        {
            Shards =
            [
                shards[0] with
                {
                    Moves =
                    [
                        new MoveDocument(2, "out", "staging", 64, 10, 40, 3 << 20, began),
                        new MoveDocument(3, "in", "prepared", 5, 7, null, null, null),
                    ],
                },
                shards[1] with { Moves = [new MoveDocument(1, "in", "staging", 64, 9, null, null, began)] },
            ],
        };
        var lines = (await Terminal.RunAsync("status", "--endpoint", server.Url)).Out.TrimEnd().Split('\n');
        Assert.Equal("#from\tto\tstage\tslots\trecords\tsent\tfor", lines[8]);
        Assert.StartsWith("1\t2\tstaging\t64\t10 of ~40\t3.0 MiB\t", lines[9], StringComparison.Ordinal);
        Assert.Equal("3\t1\tprepared\t5\t7\t-\t-", lines[10]);
        Assert.Equal(11, lines.Length);
        var root = JsonElement.Parse((await Terminal.RunAsync("status", "--endpoint", server.Url, "--output", "json")).Out);
        Assert.Equal("out", root.GetProperty("shards")[0].GetProperty("moves")[0].GetProperty("direction").GetString());
    }

    [Fact]
    public async Task Status_shows_how_far_transfers_are_and_when_they_end()
    {
        await using var server = await ClusterAsync();
        TransferDocument[] transfers = [new("node n4", 100 << 20, 700 << 20, 2 << 20), new("shard 2", 0, 1 << 20, 0)];
        server.Status = server.Status! with { Shards = [server.Status.Shards[0] with { Transfers = transfers }] };
        Assert.EndsWith(
            "1\tnode n4\t100.0 of 700.0 MiB\t2.0 MiB/s\t5 min\n1\tshard 2\t0.0 of 1.0 MiB\t0.0 MiB/s\t-\n",
            (await Terminal.RunAsync("status", "--endpoint", server.Url)).Out,
            StringComparison.Ordinal);
    }

    [Fact]
    public async Task Status_as_json_has_every_replica()
    {
        await using var server = await ClusterAsync();
        var root = JsonElement.Parse((await Terminal.RunAsync("status", "--endpoint", server.Url, "--output", "json")).Out);
        Assert.Equal("n1", root.GetProperty("shards")[0].GetProperty("leader").GetString());
        Assert.Equal(20, root.GetProperty("shards")[0].GetProperty("replicas")[0].GetProperty("lag").GetInt64());
    }

    [Fact]
    public async Task Monitor_writes_lines_and_goes_on_through_an_outage()
    {
        await using var server = await ClusterAsync();
        var requested = 0;
        server.Script = seen =>
            seen.Target == "/status" && Interlocked.Increment(ref requested) == 2
                ? new Twist.Refuse(400, "scripted")
                : null;
        var result = await Terminal.RunAsync("monitor", "--endpoint", server.Url, "--count", "3");
        Assert.Equal(0, result.Exit);
        var lines = result.Out.TrimEnd().Split('\n');
        Assert.Equal(5, lines.Length);
        Assert.Equal("1\tn1\tleader\t7\t120\t100\t121\t20\t0", lines[1][(lines[1].IndexOf('\t', StringComparison.Ordinal) + 1)..]);
        Assert.Contains("unavailable", result.Err, StringComparison.Ordinal);
        var json = await Terminal.RunAsync("monitor", "--endpoint", server.Url, "--count", "2", "--output", "json");
        Assert.Equal(2, json.Out.TrimEnd().Split('\n').Count(l => JsonElement.Parse(l).TryGetProperty("overview", out _)));
    }

    [Fact]
    public async Task Entries_from_before_a_silence_are_no_rate()
    {
        await using var server = await ClusterAsync();
        var requested = 0;
        server.Script = seen =>
            seen.Target.StartsWith("/raft/status", StringComparison.Ordinal) && Interlocked.Increment(ref requested) <= 1
                ? new Twist.Refuse(400, "scripted")
                : null;
        var result = await Terminal.RunAsync("monitor", "--endpoint", server.Url, "--count", "2", "--output", "json");
        var second = JsonElement.Parse(result.Out.TrimEnd().Split('\n')[1]);
        Assert.Equal(120, second.GetProperty("overview").GetProperty("shards")[0].GetProperty("commitIndex").GetInt64());
        Assert.Equal(0, second.GetProperty("entriesPerSecond").GetProperty("1").GetDouble());
    }

    [Fact]
    public async Task Monitor_of_nothing_is_unavailable() =>
        Assert.Equal(
            5,
            (await Terminal.RunAsync(
                "monitor", "--endpoint", $"{Loopback.Closed}",
                "--count", "1", "--timeout", "100ms")).Exit);

    private static async Task<ScriptedServer> ClusterAsync()
    {
        var server = await ScriptedServer.StartAsync();
        ShardDocument Shard(int id, string? leader, ulong term) =>
            new(id, "active", "raft", leader, term, ["n1", "n2"], [], ["n1", "n2"], 8192, [[(id - 1) * 8192, (id * 8192) - 1]], "7.1");
        ReplicaDocument Replica(int shard, string role, ulong term, ulong commit, ulong applied, long keys) =>
            new(shard, role, term, null, commit, applied, commit + 1, 0, ["n1", "n2"], [], true, keys, keys * 100);
        server.Status = new StatusDocument("n1", false, "abc", [
            new NodeDocument("n1", server.Address.ToString(), "127.0.0.1:50051", null, true),
            new NodeDocument("n2", $"{Loopback.Closed}", "127.0.0.1:50052", null, false),
        ], [Shard(1, "n2", 6), Shard(2, null, 3)], 0, ["the disk of node n1 is nearly full"]);
        server.Raft = new RaftStatusDocument(
            "n1",
            [Replica(1, "leader", 7, 120, 100, 10), Replica(2, "follower", 3, 5, 5, 7)],
            ["the disk of node n1 is nearly full"])
        {
            Problems = [new(StatusProblem.Warning, "the disk of node n1 is nearly full")],
        };
        return server;
    }

    [Theory]
    [InlineData("table")]
    [InlineData("json")]
    public async Task Status_of_a_router_that_has_heard_of_nobody_yet_is_unavailable(string output)
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Status = new StatusDocument("router", true, "0", [], [], 0);
        var result = await Terminal.RunAsync("status", "--endpoint", server.Url, "--output", output);
        Assert.Equal((5, ""), (result.Exit, result.Out));
        Assert.Contains("has not learned yet which shards there are", result.Err, StringComparison.Ordinal);
    }
}
