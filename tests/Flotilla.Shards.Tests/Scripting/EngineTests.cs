using Flotilla.Scripts;
using Flotilla.Testing;

namespace Flotilla.Shards.Tests.Scripting;

/// <summary>Lua behaves as in Redis, and ends within its limits.</summary>
public sealed class EngineTests
{
    private const string Stopped = "-ERR the script was stopped";

    [Fact]
    public void Scripts_get_the_replies_and_errors_of_Redis()
    {
        var shard = new ScriptedReplicas();
        Assert.All(Lines("answers.txt").Chunk(2), pair => Assert.Equal(
            pair[1].TrimStart().Replace("$-1|", "_|", StringComparison.Ordinal), shard.Run(pair[0].Replace('¶', '\n'))));
    }

    [Fact]
    public void An_endless_script_is_stopped_without_an_effect_and_cannot_catch_that()
    {
        var checks = 0;
        var shard = new ScriptedReplicas(new ScriptEngine { TimeLimitMs = 10, MemoryBytes = 12 << 20, ClockMs = () => checks++ / 8.0 });
        Assert.All(Lines("endless.txt"), body =>
        {
            Assert.StartsWith(Stopped, shard.Run($"redis.call('set', 'k', 1) pcall(function() {body} end)"), StringComparison.Ordinal);
            Assert.Equal(":0|", shard.Run("return redis.call('dbsize')"));
        });
    }

    [Theory]
    [InlineData("while true do end", "time limit of 5 ms")]
    [InlineData("local t = {1} for i = 1, 23 do t[2 ^ i + 1] = 1 end", "more than 24 MiB")]
    [InlineData("local function f() f() end f()", "stack overflow")]
    [InlineData("local function f() pcall(f) end f()", "stack overflow")]
    [InlineData("local t = {} t[1] = t return t", "stack overflow")]
    [InlineData("local s = ('x'):rep(1e5) for i = 1, 50 do redis.call('set', 'k', s) end", "limit of 4 MiB")]
    public void The_error_names_the_limit_also_under_a_stopped_clock(string script, string limit) => Assert.Contains(
        limit, new ScriptedReplicas(new ScriptEngine { TimeLimitMs = 5, MemoryBytes = 24 << 20 }).Run(script), StringComparison.Ordinal);

    [Theory]
    [InlineData(0, 0, ":20000|")]
    [InlineData(9, 9, ":20000|")]
    [InlineData(9, 0, "limit of 100 ms")]
    public void Waits_for_a_CPU_or_the_garbage_collector_do_not_count(int runningMs, int collectingMs, string reply)
    {
        var checks = 0;
        var shard = new ScriptedReplicas(new ScriptEngine
        {
            ClockMs = () => ++checks * 9,
            ThreadTime = () => (TimeSpan.FromMilliseconds(checks * runningMs), TimeSpan.FromMilliseconds(checks * collectingMs)),
        });
        const string Pack = "local row = {('x'):rep(10):byte(1, 10)} local t = {} for i = 1, 2000 do t[i] = row end cmsgpack.pack(t)";
        Assert.Contains(reply, shard.Run($"{Pack} return 20000"), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("cjson.decode('[' .. ('[1],'):rep(19999) .. '1]')"), InlineData(@"cmsgpack.unpack('\220\78\32' .. ('\145\1'):rep(20000))")]
    public void Decoding_may_take_all_the_time_of_its_script(string call)
    {
        var checks = 0;
        var shard = new ScriptedReplicas(new ScriptEngine { TimeLimitMs = 20_000, ClockMs = () => ++checks / 4.0 });
        var reply = shard.Run($"return #{call}");
        Assert.True(reply == ":20000|", reply);
        Assert.InRange(checks / 4, 300, 20_000);
    }

    [Theory]
    [InlineData("(", 100_000, "syntax levels")]
    [InlineData("x and ", 5000, "more than 4000 of the words")]
    [InlineData(" ", Script.MaxBytes, "a script may have")]
    public void What_would_hold_up_the_compiler_is_refused(string part, int count, string error) => Assert.Contains(
        error, new ScriptedReplicas().Run($"return {string.Concat(Enumerable.Repeat(part, count))} 1"), StringComparison.Ordinal);

    [Fact]
    public void A_script_leaves_nothing_to_the_next_one()
    {
        var shard = new ScriptedReplicas();
        Assert.Equal("_|", shard.Run("cjson.encode_number_precision(1) redis.setresp(3) KEYS[2] = 1"));
        Assert.Equal("*3|$2|25|:1|_|", shard.Run("return {cjson.encode(25), #KEYS, false}"));
        Assert.StartsWith("-ERR unknown error", shard.Run("error({})"), StringComparison.Ordinal);
    }

    [Fact]
    public void A_client_of_RESP3_gets_its_types()
    {
        var shard = new ScriptedReplicas();
        shard.Replicas.Head = shard.Replicas.Head with { IsResp2 = false };
        Assert.Equal(
            "*5|#t|,1.5|%1|$1|a|:1|~1|$1|a|(12|",
            shard.Run("redis.setresp(3) return {true, {double = 1.5}, {map = {a = 1}}, {set = {a = 1}}, {big_number = '12'}}"));
        Assert.Equal("*2|$1|m|$1|1|", shard.Run("redis.call('zadd', 'z', 1, 'm') return redis.call('zrange', 'z', 0, 0, 'withscores')"));
    }

    private static string[] Lines(string name) => File.ReadAllLines(Path.Combine(WorkTree.Root, "tests", "redis", "scripts", name));
}
