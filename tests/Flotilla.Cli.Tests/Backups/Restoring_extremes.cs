using System.Text;
using System.Text.RegularExpressions;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Primitives;
using Flotilla.Shards.Hosting;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>Records at the limits of a real node come back whole, or are named before anything is written.</summary>
public sealed class Restoring_extremes : IAsyncDisposable
{
    private const long Highest = long.MaxValue;

    private readonly string _file = Path.Combine(Terminal.TempDir(), "b");
    private RealCluster? _cluster;
    private RedisConnection? _redis;

    public ValueTask DisposeAsync()
    {
        _redis?.Dispose();
        return _cluster?.DisposeAsync() ?? default;
    }

    [Fact]
    public async Task Streams_keep_any_counters_and_pending_entries()
    {
        await StartAsync();
        await DoAsync(
            "XADD low 1 a 1", "XADD low 5 a 1", $"XADD low {ulong.MaxValue}-{ulong.MaxValue} a 1", "XGROUP CREATE low g 0",
            "XREADGROUP GROUP g ann STREAMS low >", "XTRIM low MAXLEN 0", "XSETID low 2", "XADD low 3 b 2", "XGROUP CREATE low  0",
            "XREADGROUP GROUP  bob STREAMS low >", $"XCLAIM low  eve 0 3 RETRYCOUNT {Highest}", "XCLAIM low  eve 0 3",
            "XADD over 1 a 1", $"XSETID over 1 ENTRIESADDED {Highest}", "XADD over 2 a 1", "XADD over 3 a 1", "XADD over 4 a 1",
            "COPY over {over}cut", "XDEL {over}cut 1 2 4", "XGROUP CREATE over all 0", "XREADGROUP GROUP all - STREAMS over >",
            $"XGROUP CREATE over one 1 ENTRIESREAD {Highest}", "XREADGROUP GROUP one ann COUNT 1 STREAMS over >");
        await SurviveAsync("XINFO STREAM low FULL", "XINFO STREAM over FULL", "XINFO STREAM {over}cut FULL");
    }

    [Fact, Slow]
    public async Task A_group_keeps_more_consumers_than_a_command_can_list()
    {
        await StartAsync();
        await DoAsync("XGROUP CREATE s g 0 MKSTREAM");
        await DoAsync([.. Enumerable.Range(0, 20).Select(static i => $"XGROUP CREATECONSUMER s g {i}{Text(900_000)}")]);
        await SurviveAsync("XINFO GROUPS s");
    }

    [Fact, Slow]
    public async Task The_longest_keys_elements_and_expiries_come_back()
    {
        await StartAsync(ReplicaOptions.LongestKeyBytes, ReplicaOptions.LongestValueBytes);
        var key = Text(ReplicaOptions.LongestKeyBytes - 1);
        var value = Text(ReplicaOptions.LongestValueBytes - 64);
        await DoAsync(
            $"XADD x{key} 1 a {value}", "XADD wide 1" + string.Concat(Enumerable.Repeat($" a {Text(140)}", 24_998)),
            $"RPUSH l{key} {value}", $"SADD s{key} {value} a", $"ZADD z{key} -0 {value} 5e-324 a", $"HSET h{key} a {value} b {Text(99)}",
            $"SET t{key} {value}{Text(64)} PXAT {Highest}", "HSET small a 1", "PEXPIREAT small 99999999999999");
        await SurviveAsync(
            $"XRANGE x{key} - +", "XRANGE wide - +", $"LRANGE l{key} 0 -1", $"SMEMBERS s{key}", $"ZRANGE z{key} 0 -1 WITHSCORES",
            $"HMGET h{key} a b", $"GET t{key}", $"PEXPIRETIME t{key}", "PEXPIRETIME small");
    }

    [Theory, Slow, InlineData(16), InlineData(100)]
    public async Task Nodes_with_low_limits_take_their_own_backup(int maxKeyBytes)
    {
        await StartAsync(maxKeyBytes, maxValueBytes: 32);
        await DoAsync($"RPUSH {Text(maxKeyBytes)} {string.Join(' ', Enumerable.Range(0, 2000))}");
        await RunAsync(0, "put", "idempotent", "1");
        await SurviveAsync($"LRANGE {Text(maxKeyBytes)} 0 -1", "DBSIZE");
    }

    [Fact, Slow]
    public async Task All_records_over_the_limits_are_named_before_anything_is_written()
    {
        await StartAsync();
        var value = Text(1001);
        await DoAsync($"MSET fits {Text(1000)} text {value} {Text(51)} 1", $"RPUSH list a {value}", $"XGROUP CREATE s {value} 0 MKSTREAM");
        await RunAsync(0, "backup", _file);
        await StartAsync(maxKeyBytes: 50, maxValueBytes: 1000);
        var said = await RunAsync(1, "restore", _file);
        Assert.All(["text", "list", "s"], key => Assert.Matches($" {key}: .*1001 bytes.*--max-value", said));
        Assert.Matches($"{Text(51)}: .*--max-key", said);
        Assert.Equal(":0", await _redis!.CallAsync("DBSIZE"));
        await RunAsync(8, "restore", _file, "--skip-refused");
        Assert.Equal(":1", await _redis.CallAsync("DBSIZE"));
    }

    [Theory]
    [InlineData(FormatLevel.Oldest, "other: this user lacks permission.*\n.*1 of 3 records")]
    [InlineData(FormatLevel.Oldest - 1, "upgrade it first, or restore with the flotilla of its own release")]
    public async Task Missing_permissions_and_a_low_format_level_are_named_before_anything_is_written(int level, string said)
    {
        await StartAsync();
        await DoAsync("MSET mine/a 1 other 1", "RPUSH mine/list a");
        await RunAsync(0, "backup", _file);
        await using var server = await ScriptedServer.StartAsync();
        server.Config = new([], [new(1, "active", "raft", "n1", 1, ["n1"], [], [], 16384, [[0, 16383]], "1") { FormatLevel = level }])
        {
            WritablePrefixes = ["mine/"],
        };
        var refused = await Terminal.RunAsync(["restore", _file], server.Env);
        Assert.Matches(said, refused.Err);
        Assert.All(server.Requests, static request => Assert.Equal("GET", request.Method));
    }

    [Theory, Slow]
    [InlineData("n1", 0, 25_000, "n1 needs at least.*\n.*do not fit. Nothing was written")]
    [InlineData("n1 n2 n3", 0, 25_000, "n1 needs at least.*\n.*1 of 3 records")]
    [InlineData("n1", 0, 31_000, "permission to write it\n.*1 of 3 records")]
    [InlineData("n1", 30_000, 1000, "permission to write it\n.*1 of 3 records")]
    public async Task A_backup_is_refused_for_its_size_only_if_no_majority_can_hold_it(string voters, int onDisk, int space, string said)
    {
        await StartAsync();
        await DoAsync($"MSET mine/a {Noise(10_000, 1)} other {Noise(10_000, 2)}", $"RPUSH mine/list {Noise(10_000, 3)} {Noise(10_000, 4)}");
        await RunAsync(0, "backup", _file);
        using var client = new FlotillaClient(_cluster!.Options);
        var config = (await client.ConfigAsync(TestContext.Current.CancellationToken)).Document!;
        var status = (await client.RaftStatusOfAsync("n1", TestContext.Current.CancellationToken)).Document!;
        Assert.NotNull(status.Memory?.Storage);

        await using var server = await ScriptedServer.StartAsync();
        server.Raft = status with { Memory = new(0, 0) { Storage = new(onDisk, space, 0, 0, 0, 0) } };
        var shard = config.Shards[0] with { Voters = voters.Split(' ') };
        server.Config = new([new("n1", server.Address.ToString(), null, null, true)], [shard])
        {
            WritablePrefixes = ["mine/"],
        };
        var refused = await Terminal.RunAsync(["restore", _file], server.Env);
        Assert.Matches(said, refused.Err);
        Assert.All(server.Requests, static request => Assert.Equal("GET", request.Method));
    }

    [Theory, Slow]
    [InlineData(49, 10_000, 10_000, "--max-key of the nodes is 49")]
    [InlineData(50, 9999, 10_000, "--max-value of the nodes is 9999")]
    [InlineData(50, 10_000, 7000, @"n1 needs at least [7-9],\d{3} bytes")]
    public async Task A_backup_of_strings_is_refused_for_each_limit_alone(int maxKeyBytes, int maxValueBytes, int space, string said)
    {
        await StartAsync();
        await DoAsync($"SET {Text(50)} {Noise(10_000, 1)}", "SET passing 1 EX 600");
        await RunAsync(0, "backup", _file);
        using var client = new FlotillaClient(_cluster!.Options);
        var config = (await client.ConfigAsync(TestContext.Current.CancellationToken)).Document!;
        var status = (await client.RaftStatusOfAsync("n1", TestContext.Current.CancellationToken)).Document!;

        await using var server = await ScriptedServer.StartAsync();
        server.Raft = status with
        {
            MaxKeyBytes = maxKeyBytes,
            MaxValueBytes = maxValueBytes,
            Memory = new(0, 0) { Storage = new(0, space, 0, 0, 0, 0) },
        };
        var shard = config.Shards[0] with { Voters = ["n1"] };
        server.Config = new([new("n1", server.Address.ToString(), null, null, true)], [shard]);
        var refused = await Terminal.RunAsync(["restore", _file], server.Env);
        Assert.Matches($"(?s){said}.*Nothing was written", refused.Err);
        Assert.All(server.Requests, static request => Assert.Equal("GET", request.Method));
    }

    [Theory, Slow]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_backup_fits_by_its_compressed_size(bool compresses)
    {
        var random = new byte[75_000];
        new Random(1).NextBytes(random);
        await StartAsync();
        await DoAsync($"SET a {(compresses ? Text(100_000) : Convert.ToBase64String(random))}");
        await RunAsync(0, "backup", _file);
        using var client = new FlotillaClient(_cluster!.Options);
        var config = (await client.ConfigAsync(TestContext.Current.CancellationToken)).Document!;
        var status = (await client.RaftStatusOfAsync("n1", TestContext.Current.CancellationToken)).Document!;

        await using var server = await ScriptedServer.StartAsync();
        server.Raft = status with { Memory = new(0, 0) { Storage = new(0, 50_000, 0, 0, 0, 0) } };
        server.Config = new([new("n1", server.Address.ToString(), null, null, true)], [config.Shards[0] with { Voters = ["n1"] }]);
        var restore = await Terminal.RunAsync(["restore", _file], server.Env);
        Assert.Equal(!compresses, restore.Err.Contains("n1 needs at least", StringComparison.Ordinal));
        Assert.Equal(compresses ? 0 : 1, restore.Exit);
    }

    [Fact]
    public async Task A_restore_that_skips_only_the_idempotency_keys_is_not_called_complete()
    {
        await StartAsync();
        await RunAsync(0, "put", "mine/a", "1", "--timeout", "10m");
        await RunAsync(0, "backup", _file);
        await using var server = await ScriptedServer.StartAsync();
        server.Config = new([], []) { WritablePrefixes = ["mine/"] };
        var result = await Terminal.RunAsync(["restore", _file, "--skip-refused"], server.Env);
        Assert.Matches("restored 1 of 1 records.*without the idempotency keys", result.Err);
        Assert.Equal(8, result.Exit);
    }

    [Theory, InlineData("BLOCK 0 STREAMS s >", "*-1"), InlineData("COUNT 1 NOACK", "-ERR")]
    public async Task The_route_of_a_restore_answers_any_read_of_a_group_at_once(string options, string reply)
    {
        await StartAsync();
        await DoAsync("XGROUP CREATE s g 0 MKSTREAM");
        using var client = new FlotillaClient(_cluster!.Options);
        var command = Samples.Bytes($"XREADGROUP GROUP g ann {options}\r\n");
        var result = await client.SendRedisAsync(Samples.Bytes("s"), command, null, TestContext.Current.CancellationToken);
        Assert.StartsWith(reply, result.Error?.ToString() ?? Encoding.UTF8.GetString(result.Value.Span), StringComparison.Ordinal);
    }

    private static string Text(int length) => new('v', length);

    // A value that compression shortens only by a quarter.
    private static string Noise(int length, int seed)
    {
        var bytes = new byte[length * 3 / 4];
        new Random(seed).NextBytes(bytes);
        return Convert.ToBase64String(bytes);
    }

    private async Task StartAsync(int maxKeyBytes = 4 << 10, int maxValueBytes = 1 << 20)
    {
        await DisposeAsync();
        var limits = new ReplicaOptions { MaxKeyBytes = maxKeyBytes, MaxValueBytes = maxValueBytes };
        _cluster = await RealCluster.StartAsync(nodes: 1, shards: 1, resp: true, replica: limits);
        await RunAsync(0, "scan");
        _redis = await RedisConnection.OpenAsync(_cluster.Nodes[0].Resp!.Value);
    }

    private async Task<List<string>> DoAsync(params string[] commands)
    {
        var replies = new List<string>();
        foreach (var command in commands)
        {
            var reply = (await _redis!.CallAsync(command.Split(' ')))!;
            Assert.False(reply.StartsWith('-'), $"command {replies.Count}: {reply}");
            replies.Add(Regex.Replace(reply, @"(?:seen|active)-time :-?\d+", "", default, Regex.InfiniteMatchTimeout));
        }

        return replies;
    }

    private async Task SurviveAsync(params string[] reads)
    {
        var before = await DoAsync(reads);
        await RunAsync(0, "backup", _file);
        await RunAsync(0, "backup", "--verify", _file);
        await DoAsync("FLUSHALL");
        await RunAsync(0, "restore", _file);
        Assert.Equal(before, await DoAsync(reads));
    }

    private async Task<string> RunAsync(int exit, params string[] line)
    {
        var result = await Terminal.RunAsync(line, _cluster!.Env);
        Assert.True(result.Exit == exit, $"{result.Exit}: {result.Err}");
        return result.Err;
    }
}
