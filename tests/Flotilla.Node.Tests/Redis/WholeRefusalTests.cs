using Flotilla.Shards.Requests;
using Flotilla.Testing;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Redis;

/// <summary>A limit that Redis does not have refuses the whole transaction or script. An error that Redis has too undoes nothing.</summary>
public sealed class WholeRefusalTests
{
    private const int MaxValueBytes = 4096;

    private static readonly string TooLong = new('x', MaxValueBytes + 1);

    private static readonly string[] BeyondLimits =
    [
        "LRANGE {a}long 0 -1",
        "LRANGE {a}long 0 14",
        "COPY {a}long {a}copy",
        "SRANDMEMBER {a}set -5000",
        "SETRANGE {a}text 5000 x",
        "SETBIT {a}text 50000 1",
        "BITFIELD {a}text SET u8 50000 1",
        $"APPEND {{a}}text {TooLong[1..]}",
        "COPY {a}text {a}copy DB 2",
        $"PUBLISH news {TooLong}",
    ];

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(0), InlineData(1)]
    public async Task A_transaction_or_script_that_meets_a_limit_changes_nothing(int database)
    {
        using var client = await StartAsync(database);
        foreach (var command in database == 0 ? [.. BeyondLimits, "SORT {a}set BY nosort GET other*"] : BeyondLimits)
        {
            var replies = await CallAsync(client, "MULTI", "LPOP {a}long", command, "DEL {a}text", "EXEC");
            Assert.True(replies.EndsWith(" -EXECABORT", StringComparison.Ordinal), command);
            await AssertStoppedAsync(client, "redis.pcall(unpack(ARGV))", command);
            await AssertStoppedAsync(client, "pcall(redis.call, unpack(ARGV))", command);
        }

        await AssertStoppedAsync(client, "redis.pcall(unpack(ARGV))", database == 0 ? "DBSIZE" : "LRANGE {a}long 0 -1");
        await AssertStoppedAsync(client, "redis.call('geoadd', '{a}seen', 1, 1, 'x')");
        await AssertStoppedAsync(client, "redis.pcall('set', KEYS[1], string.rep('x', 5000))");
        await AssertStoppedAsync(client, "redis.pcall('set', string.rep('{a}', 2000), 'v')");
        await AssertStoppedAsync(client, "pcall(loadstring, string.rep(' ', 300000))");
        await AssertStoppedAsync(client, "pcall(loadstring, 'return 1' .. string.rep(' or 1', 5000))");
        await AssertStoppedAsync(client, "pcall(function() return coroutine.wrap(type) end)");
        await AssertStoppedAsync(client, "pcall(string.dump, function() end)");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_limit_at_one_shard_refuses_the_writes_at_all_others()
    {
        using var client = await StartAsync(database: 0);
        const string write = "MSET b 1 c 1 d 1 e 1 f 1";
        foreach (var command in BeyondLimits)
        {
            Assert.EndsWith(" -EXECABORT", await CallAsync(client, "MULTI", write, command, "EXEC"), StringComparison.Ordinal);
            Assert.EndsWith(" -EXECABORT", await CallAsync(client, "MULTI", command, write, "EXEC"), StringComparison.Ordinal);
        }

        await AssertStoppedAsync(client, "redis.pcall('set', 'b', 1)");
        Assert.Equal(":0", await CallAsync(client, "EXISTS b c d e f"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_script_that_is_too_large_to_compile_refuses_its_transaction()
    {
        using var client = await (await SimulatedCluster.StartAsync(1, shards: 1)).RedisToAsync(0);
        foreach (var script in new[] { $"--{new string('x', 300_000)}", $"return(1){string.Concat(Enumerable.Repeat("or(1)", 5000))}" })
        {
            Assert.Equal(
                "+OK +QUEUED +QUEUED -EXECABORT _",
                await CallAsync(client, "MULTI", $"EVAL {script} 0", "INCR n", "EXEC", "GET n"));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Errors_that_Redis_has_too_undo_nothing_and_a_pipeline_goes_on_after_a_limit()
    {
        using var client = await StartAsync(database: 0);
        foreach (var command in new[] { "INCR {a}long", "SETRANGE {a}text 600000000 x", "COPY {a}text {a}copy DB 16", "EVAL ( 0" })
        {
            Assert.Matches(@"\*\[:\d -(ERR|WRONGTYPE) ", await CallAsync(client, "MULTI", "INCR {a}n", command, "EXEC"));
        }

        Assert.Equal(
            ":5", await client.CallAsync("EVAL", "redis.pcall('incr', '{a}long') return redis.call('incr', KEYS[1])", "1", "{a}n"));
        Assert.Equal(":6", await client.CallAsync("EVAL", "local n=redis.call('incr', KEYS[1]) redis.pcall('info') return n", "1", "{a}n"));
        Assert.Equal(":7 -ERR :8", await CallAsync(client, "INCR {a}n", "COPY {a}long {a}copy", "INCR {a}n"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Writes_whose_old_values_exceed_the_memory_do_not_go_key_by_key()
    {
        using var client = await (await SmallNodeAsync()).RedisToAsync(0);
        var keys = Enumerable.Range(0, 12).Select(static key => $"k{key}").ToList();
        foreach (var key in keys)
        {
            Assert.Equal(":1000000", await CallAsync(client, $"SETRANGE {key} 999999 x"));
        }

        Assert.Equal(
            "-OOM -OOM :12 :1000000",
            await CallAsync(client, $"DEL {string.Join(' ', keys)}", $"MSET {string.Join(" v ", keys)} v", "DBSIZE", "STRLEN k0"));
    }

    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData("MULTI,LRANGE @ 0 -1,DEL @,EXEC")]
    [InlineData("MULTI,LRANGE @ 0 -1,DEL @ other@,EXEC")]
    [InlineData("MULTI,INCR other@,LRANGE @ 0 -1,DEL @,EXEC")]
    [InlineData("LPOP @ 100")]
    public async Task Clients_that_take_more_than_the_memory_for_replies_at_once_all_get_their_items(string commands)
    {
        var cluster = await SmallNodeAsync(shards: 2);
        var clients = await Task.WhenAll(Enumerable.Range(0, 6).Select(_ => cluster.RedisToAsync(0)));
        var item = new string('x', 100_000);
        for (var i = 0; i < 15 * clients.Length; i++)
        {
            Assert.StartsWith(":", await CallAsync(clients[0], $"RPUSH {i % clients.Length} {item}"), StringComparison.Ordinal);
        }

        var replies = await Task.WhenAll(
            clients.Select((client, i) => CallAsync(client, commands.Replace("@", $"{i}", StringComparison.Ordinal).Split(','))));
        Assert.All(replies, reply => Assert.Equal(15 * item.Length, reply.AsSpan().Count('x')));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_slow_reader_of_removed_items_is_not_disconnected_to_free_memory_for_others()
    {
        var cluster = await SmallNodeAsync();
        var clients = await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => cluster.RedisToAsync(0)));
        var item = new string('x', 100_000);
        for (var i = 0; i < 15 * clients.Length; i++)
        {
            _ = await CallAsync(clients[0], $"RPUSH {i % clients.Length} {item}");
        }

        foreach (var (i, client) in clients.Index())
        {
            await client.WriteAsync($"LPOP {i} 100\r\n");
            await Claim.PassAsync(3);
        }

        foreach (var (i, client) in clients.Index())
        {
            var taken = (await client.ReadAsync()).AsSpan().Count('x') / item.Length;
            Assert.Equal($":{15 - taken}", await CallAsync(client, $"LLEN {i}"));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_transaction_whose_prepared_changes_would_fill_the_memory_is_refused()
    {
        using var client = await (await SmallNodeAsync(shards: 4)).RedisToAsync(0);
        var writes = Enumerable.Range(0, 24).Select(static key => $"SETBIT k{key} 8000000 1").ToList();
        _ = await CallAsync(client, ["MULTI", .. writes]);
        Assert.Matches("^-EXECABORT .* smallest node", await client.CallAsync("EXEC"));
        Assert.EndsWith("*[:0 :0] :2", await CallAsync(client, ["MULTI", .. writes[..2], "EXEC", "DBSIZE"]), StringComparison.Ordinal);
    }

    private static async Task AssertStoppedAsync(RedisConnection client, string attempt, string arguments = "")
    {
        // The arguments are a part of the text or made there, so that only the script's command can meet a limit.
        var words = arguments.Split(' ').Select(static word => word.Length > 100 ? $"string.rep('x', {word.Length})" : $"'{word}'");
        var script = $"local ARGV = {{{string.Join(',', words)}}} redis.call('lpop', KEYS[1]) {attempt} redis.call('del', '{{a}}text')";
        var reply = await client.CallAsync("EVAL", script, "1", "{a}long");
        Assert.True(reply?.StartsWith("-ERR the script was stopped", StringComparison.Ordinal), $"{script}: {reply}");
        Assert.Equal(":30 $text :0", await CallAsync(client, "LLEN {a}long", "GET {a}text", "EXISTS {a}copy"));
    }

    private static async Task<SimulatedCluster> SmallNodeAsync(int shards = 1)
    {
        var cluster = SimulatedCluster.Make(1, shards);
        cluster[0].Host.HeapBytes = 32 << 20;
        cluster[0].Host.OtherBytes = 0;
        await cluster[0].StartAsync();
        return cluster;
    }

    private static async Task<RedisConnection> StartAsync(int database)
    {
        var limits = EntryLimits.Default with { CommandSteps = 1000, CommandBytes = 20_000, ReplyBytes = 10_000, RangeRecords = 2 };
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3, change: options => options with
        {
            Replica = options.Replica with { Limits = limits, MaxValueBytes = MaxValueBytes, MaxCacheBytes = 4096 },
        });
        var client = await cluster.RedisToAsync(0);
        Assert.Equal("+OK +OK :1", await CallAsync(client, $"SELECT {database}", "SET {a}text text", "SADD {a}set m"));
        var pushes = Enumerable.Repeat($"RPUSH {{a}}long {new string('x', 1000)}", 30);
        Assert.EndsWith(":30", await CallAsync(client, [.. pushes]), StringComparison.Ordinal);
        return client;
    }
}
