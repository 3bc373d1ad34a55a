using Flotilla.Scripts;
using Flotilla.Shards.Admission.Scripting;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Shards.Tests.Harness;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Scripting.ScriptedReplicas;

namespace Flotilla.Shards.Tests.Scripting;

/// <summary>The invariants of <see cref="ScriptTrace"/> and <see cref="ScriptQueues"/>.</summary>
public sealed class TraceTests
{
    private const string Count = "local n = (redis.call('get', KEYS[1]) or 0) + 1 redis.call('set', KEYS[1], n) return n";

    private static readonly BatchHead Sharded = new(BatchForm.SubBatch, default);

    private readonly ScriptedReplicas _shard = new();

    [Fact]
    public void A_trace_has_only_the_commands_that_have_changed_something()
    {
        _ = _shard.Run("for i = 1, 500 do redis.call('rpush', 'list', ('x'):rep(100)) end");
        var trace = _shard.Trace("for i = 1, 1000 do redis.call('lindex', 'list', i) redis.call('del', i) end redis.call('incr', 'n')")[0];
        Assert.Equal(["incr"], RedisBatch.Decode(in trace).Expanded.Select(static call => call.Command.Name), StringComparer.Ordinal);
    }

    [Fact]
    public void Replicas_pop_the_member_that_the_script_saw_after_reads_that_draw_numbers()
    {
        _ = _shard.Run("for i = 1, 100 do redis.call('sadd', 's', 'm' .. i) end");
        _ = _shard.Run("for i = 1, 50 do redis.call('srandmember', 's') redis.call('sadd', 't', redis.call('spop', 's')) end");
        Assert.Equal(":100|", _shard.Run("return #redis.call('sunion', 's', 't')"));
    }

    [Fact]
    public void Waiting_for_the_disk_does_not_count_and_picks_from_large_collections_repeat()
    {
        ScriptedReplicas shard = null!;
        shard = new(new ScriptEngine { TimeLimitMs = 100, ClockMs = () => shard.Replicas.DiskReads * 1000 });
        _ = shard.Run("for i = 1, 500 do redis.call('sadd', 's', ('x'):rep(50) .. i) end");
        var reads = shard.Replicas.DiskReads;
        Assert.Equal(":470|", shard.Run("""
            string.gsub(('x'):rep(30), '.', function() pcall(redis.call, 'spop', 's') redis.call('srandmember', 's') end)
            redis.call('copy', 's', 't') redis.call('sscan', 't', 0) redis.call('memory', 'usage', 't') redis.call('spop', 't')
            return #redis.call('smembers', 's')
            """));
        Assert.True(shard.Replicas.DiskReads > reads);
    }

    [Fact]
    public void A_script_reads_each_of_many_records_from_the_disk_only_a_few_times()
    {
        const string Keys = "local keys = {} for i = 1, 500 do keys[i] = i redis.call('incr', i) end";
        _ = _shard.Run(Keys);
        var reads = _shard.Replicas.DiskReads;
        Assert.Equal(":500|", _shard.Run($"{Keys} return redis.call('del', unpack(keys))"));
        Assert.InRange(_shard.Replicas.DiskReads - reads, 500, 5 * 500);
    }

    [Fact]
    public void A_command_of_a_script_does_not_fetch_more_than_fits_into_memory()
    {
        var keys = Enumerable.Range(0, 17).ToList();
        keys.ForEach(key => _shard.Replicas.Run($"SETRANGE {key} 1000000 x"));
        Assert.Contains("limit of 16 MiB", _shard.Run($"return redis.call('exists', {string.Join(',', keys)})"), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("'set', 'w1', 1", true)]
    [InlineData("'get', 'r1'", true)]
    [InlineData("'set', 'r1', 1", false)]
    [InlineData("'mget', 'r1', 'secret'", false)]
    [InlineData("'sort', 'w1', 'get', 'secret*'", false)]
    [InlineData("'scan', 0", false)]
    public void Each_command_needs_the_permissions_for_its_keys(string command, bool isAllowed)
    {
        _shard.Replicas.Head =
            _shard.Replicas.Head with { Permissions = ScriptPermissions.Of([(true, B("{redis:1}w")), (false, B("{redis:1}r"))]) };
        Assert.Equal(isAllowed ? ":1|" : "_|", _shard.Run($"return redis.acl_check_cmd({command})"));
        Assert.StartsWith(isAllowed ? "_|" : "-ERR ACL failure", _shard.Run($"redis.call({command})"), StringComparison.Ordinal);
    }

    [Fact]
    public void Permissions_for_keys_and_for_channels_do_not_stand_in_for_each_other()
    {
        _shard.Replicas.Head = _shard.Replicas.Head with { Permissions = ScriptPermissions.Of([(true, B("w"))], [B("{redis:1}")]) };
        Assert.Equal(":1|", _shard.Run("return redis.acl_check_cmd('publish', '{redis:1}a', 'x')"));
        Assert.Contains("No permissions to access a channel", _shard.Run("redis.call('publish', 'w', 'x')"), StringComparison.Ordinal);
        Assert.Contains("No permissions to access a key", _shard.Run("redis.call('get', 'a')"), StringComparison.Ordinal);
    }

    [Fact]
    public void Outside_of_a_database_a_script_stays_in_its_slot()
    {
        _shard.Replicas.Head = Sharded;
        Assert.Equal(":1|", _shard.Run("return redis.call('incr', '{key}:undeclared')"));
        Assert.Contains("the same slot", _shard.Run("return redis.call('incr', 'other')"), StringComparison.Ordinal);
        Assert.Contains("needs a database", _shard.Run("return redis.call('keys', '*')"), StringComparison.Ordinal);
    }

    [Fact]
    public void Scripts_of_one_slot_share_an_entry_with_the_writes_between_them()
    {
        var fleet = WithShortTimeLimit();
        fleet.Run(10); // The leader's first entry is committed.
        _ = fleet.Execute(fleet.Leader, Eval(Count, Sharded)); // The others arrive while it commits.
        var before = fleet.Leader.Replica!.Raft.Log.LastIndex;
        var calls = Enumerable.Range(0, 50)
            .Select(i => fleet.Execute(fleet.Leader, i == 20 ? Command.Increment(B("key"), 1) : Eval(Count, Sharded))).ToArray();
        Assert.Equal(":50|", Shown(fleet.Result(calls[^1])));
        Assert.Equal("51", Text(fleet.Result(calls[20]).Value));

        // The first scripts continue the round that is being committed. The others share the next entry with the write.
        Assert.Equal(before + 2, fleet.Leader.Replica.Raft.Log.LastIndex);
    }

    [Fact]
    public void A_long_script_holds_up_no_other_slot()
    {
        var fleet = WithShortTimeLimit();
        var (endless, other) = (Eval("while true do end", Sharded), Eval(Count, Sharded, "other"));
        var calls = new[] { endless, Eval(Count, Sharded), other }.Select(one => fleet.Execute(fleet.Leader, one)).ToArray();
        Assert.Equal(":1|", Shown(fleet.Result(calls[1])));
        Assert.Equal([calls[2], calls[0], calls[1]], fleet.Answered[^3..]);
    }

    [Fact]
    public void Scripts_rest_after_a_long_turn_at_any_replica_of_their_node()
    {
        Fleet fleet = null!;
        var engine = new ScriptEngine { ClockMs = () => fleet.NowMicroseconds / 1000.0 };
        fleet = Fleet.Led(3, new ReplicaOptions { Scripts = engine });
        engine.RestsUntilMs = engine.ClockMs() + 100;
        Assert.Equal(":1|", Shown(fleet.Result(fleet.Execute(fleet.Leader, Eval(Count, Sharded)))));
        Assert.InRange(engine.ClockMs() - engine.RestsUntilMs, 0, 20);
    }

    [Fact]
    public void Only_a_leader_makes_traces()
    {
        var fleet = Fleet.Led(3);
        Assert.Equal(ResultCode.BadRequest, fleet.Result(fleet.Execute(fleet.Leader, _shard.Trace(Count)[0])).Code);
        var follower = fleet.Nodes.First(node => node != fleet.Leader);
        Assert.Equal(ResultCode.NotLeader, fleet.Result(fleet.Execute(follower, Eval(Count, Sharded))).Code);
    }

    private static Fleet WithShortTimeLimit() => Fleet.Led(3, new ReplicaOptions { Scripts = new() { TimeLimitMs = 10 } });
}
