using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Scripting;
using Flotilla.Shards.Tests.Image;
using Flotilla.Shards.Tests.Redis;
using Flotilla.Shards.Tests.Transactions;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Scripting.ScriptedReplicas;

namespace Flotilla.Shards.Tests.Scripting;

/// <summary>The invariants of <see cref="ScriptGuards"/> and <see cref="HeldSlots"/>.</summary>
public sealed class GuardTests
{
    private const string Count = "local n = (redis.call('get', KEYS[1]) or 0) + 1 redis.call('set', KEYS[1], n) return n";
    private const string Renew = "return redis.call('pexpire', 'lock', 5000)";
    private const string Outdated = nameof(BusyCause.OutdatedScript);
    private const string Overdue = nameof(BusyCause.OverdueScript);

    private readonly ScriptedReplicas _shard = new();

    private TwoReplicas Replicas => _shard.Replicas;

    [Theory]
    [InlineData("SET key 5"), InlineData("DEL other"), InlineData("PEXPIRE other 9000"), InlineData("LSET list 400 y")]
    public void Any_write_to_its_slot_outdates_a_script(string write)
    {
        _ = _shard.Run("redis.call('set', 'other', 1) for i = 1, 500 do redis.call('rpush', 'list', ('x'):rep(100)) end");
        var trace = _shard.Trace(Count)[0];
        _ = Replicas.Run(write);
        Assert.Equal(Outdated, _shard.Apply(trace));
    }

    [Fact]
    public void Writes_to_other_slots_and_the_expiry_of_records_that_it_has_not_read_do_not()
    {
        _ = Replicas.Run("SET other 1 PX 10");
        var trace = _shard.Trace(Count)[0];
        Replicas.NowMs += 20;
        _ = Replicas.Apply(Command.Put(B("elsewhere"), B("1")));
        Assert.Equal(":1|", _shard.Apply(trace));
    }

    [Fact]
    public void A_recovery_outdates_a_script()
    {
        var trace = _shard.Trace(Count)[0];
        _ = Replicas.ApplyPayload(ShardLogCodec.Encode(Replicas.NowMs, new ShardLogEntry.Renew(Above: 5, Id: 1)));
        Assert.Equal(Outdated, _shard.Apply(trace));
    }

    [Fact]
    public void The_batches_of_a_round_run_only_once_and_in_their_order()
    {
        var traces = _shard.Trace("return redis.call('exists', 'key')", Count, Count);
        Assert.Equal([Outdated, Outdated], traces[1..].Select(_shard.Apply), StringComparer.Ordinal);
        Assert.Equal([":0|", ":1|", ":2|"], traces.Select(_shard.Apply), StringComparer.Ordinal);
        Assert.All(traces, trace => Assert.Equal(Outdated, _shard.Apply(trace)));
    }

    [Theory, InlineData(0), InlineData(1), InlineData(2)]
    public void A_round_continues_whichever_of_its_batches_are_applied(int applied)
    {
        _ = _shard.Run("for i = 1, 500 do redis.call('rpush', 'old', ('x'):rep(100)) end");
        var traces = _shard.Trace(
            "for i = 1, 200 do redis.call('rpush', 'new', redis.call('lpop', 'old')) end", "redis.call('rpush', 'old', 'y')");
        Array.ForEach(traces[..applied], trace => _shard.Apply(trace));
        var later = _shard.Continue("return #redis.call('lrange', 'old', 0, -1) * 1000 + #redis.call('lrange', 'new', 0, -1)");
        Array.ForEach(traces[applied..], trace => _shard.Apply(trace));
        Assert.Equal(":301200|", _shard.Apply(later!.Value));
    }

    [Fact]
    public void A_round_does_not_continue_after_another_write_or_the_expiry_of_a_record_that_it_has_written()
    {
        _ = _shard.Apply(_shard.Trace(Count)[0]);
        _ = Replicas.Run("SET key 5");
        Assert.Null(_shard.Continue(Count));

        _ = _shard.Apply(_shard.Trace("redis.call('set', 'brief', 1, 'px', 10)")[0]);
        Replicas.NowMs += 20;
        Assert.Null(_shard.Continue("return redis.call('exists', 'brief')"));
    }

    [Fact]
    public void A_batch_does_not_follow_one_of_another_round_that_began_on_the_same_state()
    {
        var first = _shard.Trace("redis.call('set', 'key', 10)", Count);
        var second = _shard.Trace("redis.call('set', 'key', 20)", Count);
        _ = _shard.Apply(first[0]);
        Assert.Equal(Outdated, _shard.Apply(second[1]));
        Assert.Equal(":11|", _shard.Apply(first[1]));
    }

    [Fact]
    public void A_batch_does_not_follow_a_refused_one()
    {
        var traces = _shard.Trace("redis.call('set', 'key', 10) redis.call('setrange', 'long', 5000, 'x')", Count);
        Replicas.MaxValueBytes = 100;
        Assert.Equal("", _shard.Apply(traces[0]));
        Assert.Equal(Outdated, _shard.Apply(traces[1]));
        Assert.Equal(":0", Replicas.Multi("DBSIZE"));
    }

    [Fact]
    public void A_script_does_not_run_beside_a_prepared_part_although_it_only_reads_its_key()
    {
        Replicas.Head = Replicas.Head with { Prefix = default };
        var trace = _shard.Trace("return redis.call('exists', '{key}read')")[0];
        _ = Replicas.Apply(StepWords.Prepare(1, StepWords.Count("{key}read")));
        Assert.True(Replicas.Warm.Transactions.HasParts);
        Assert.Equal(Outdated, _shard.Apply(trace));
    }

    [Theory]
    [InlineData(Renew), InlineData("return #redis.call('keys', 'lo*')"), InlineData("return #redis.call('scan', 0, 'match', 'lo*')[2]")]
    public void A_script_keeps_its_time_but_does_not_bring_back_what_has_expired(string script)
    {
        // More expire than one entry removes, so the lock is still stored.
        _ = _shard.Run("for i = 1, 1100 do redis.call('set', i, 1, 'px', 90) end redis.call('set', 'lock', 1, 'px', 100)");
        var traces = _shard.Trace("return redis.call('pttl', 'lock')", script);
        Replicas.NowMs += 50;
        Assert.Equal(":100|", _shard.Apply(traces[0]));
        Replicas.NowMs += 50;
        Assert.Equal(Overdue, _shard.Apply(traces[1]));
    }

    [Fact]
    public void A_record_that_an_earlier_script_of_the_round_has_written_expires_too()
    {
        var traces = _shard.Trace("redis.call('set', 'lock', 1, 'px', 100)", Renew);
        _ = _shard.Apply(traces[0]);
        Replicas.NowMs += 100;
        Assert.Equal(Overdue, _shard.Apply(traces[1]));
    }

    [Fact]
    public void While_its_slot_is_held_a_script_renews_what_nobody_has_seen_expire()
    {
        var trace = HoldUntilTheLockIsDue();
        Assert.True(Replicas.Warm.Guards.Holds.Keeps("{redis:1}lock"u8));
        Assert.Equal(":1|", _shard.Apply(trace));
        Assert.False(Replicas.Warm.Guards.Holds.Any);
        Assert.Equal(":4800", Replicas.Run("PTTL lock"));
    }

    [Theory]
    [InlineData("command"), InlineData("term"), InlineData("deadline")]
    public void After_the_end_of_its_hold_a_script_is_overdue(string end)
    {
        var trace = HoldUntilTheLockIsDue();
        Replicas.Term = new Term(end == "term" ? 2UL : 1UL);
        Replicas.NowMs += end == "deadline" ? 1000 : 0;
        _ = end == "command" ? Replicas.Apply(Command.Delete(B("{redis:1}none"))) : Replicas.Apply();
        Assert.Equal(Overdue, _shard.Apply(trace));
    }

    [Fact]
    public void Marks_and_holds_are_in_an_image()
    {
        _ = HoldUntilTheLockIsDue();
        var restored = Images.Restored(Replicas.Warm);
        Assert.True(restored.Guards.Holds.Any);
        Assert.Equal(Replicas.Warm.StateDigest(), restored.StateDigest());
        Assert.True(Replicas.Warm.TakeImage(default, forBackup: true).Guards.IsEmpty);
    }

    [Fact]
    public void Nobody_reads_a_slot_while_a_part_of_a_script_is_written()
    {
        var halves = 0;
        var store = Replicas.Cold.Store;
        Replicas.Paused = () =>
        {
            var isHalf = store.Counts.Databases.KeysOf("{redis:1}"u8) is > 0 and < 1000;
            halves += isHalf ? 1 : 0;
            Assert.True(!isHalf || Replicas.ReadWaits("EXISTS 1"));
        };
        _ = _shard.Run("for i = 1, 1000 do redis.call('set', i, 1) end");
        Assert.NotEqual(0, halves);
    }

    // Returns the trace of a script that has run at the time of the hold.
    private Command HoldUntilTheLockIsDue()
    {
        _ = Replicas.Run("SET lock 1 PX 100");
        var hold = new ShardLogEntry.Hold(Slot.Of("{redis:1}"u8), UntilMs: Replicas.NowMs + 1000);
        _ = Replicas.ApplyPayload(ShardLogCodec.Encode(Replicas.NowMs, hold));
        var trace = _shard.Trace(Renew)[0];
        Replicas.NowMs += 200;
        _ = Replicas.Apply();
        return trace;
    }
}
