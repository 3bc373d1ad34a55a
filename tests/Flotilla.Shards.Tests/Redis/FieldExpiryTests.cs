using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Scripting;
using Flotilla.Shards.Tests.Transactions;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>TTLs of hash fields, where the random comparison with Redis does not reach. A warm and a cold replica must agree.</summary>
public sealed class FieldExpiryTests
{
    private const string Renew = "return redis.call('hpexpire', 'h', 5000, 'fields', 1, 'a')[1]";

    private readonly ScriptedReplicas _shard = new();

    private TwoReplicas Replicas => _shard.Replicas;

    [Fact]
    public void Expired_fields_free_their_space_without_being_read()
    {
        _ = Replicas.Run("HSET h kept 1");
        var before = Replicas.Warm.Store.Bytes;
        Fill("h", fields: 2000, "PX 100");
        Replicas.NowMs += 100;
        _ = Replicas.Apply();
        Assert.NotEqual(0, Replicas.Warm.Store.Counts.Hidden.Keys); // One entry removes only some of them.
        Assert.Equal(0, Replicas.CollectGarbage());
        Assert.Equal(before, Replicas.Warm.Store.Bytes);
        Assert.Equal(1, HashValue.Read(Replicas.Warm.Get(B("{redis:1}h")).Value)!.Count);
    }

    [Theory, Slow]
    [InlineData("HGET h a", "$-1"), InlineData("HEXISTS h a", ":0"), InlineData("HSTRLEN h a", ":0"), InlineData("HLEN h", ":1")]
    [InlineData("HGETALL h", """["b" "2"]"""), InlineData("HSCAN h 0", """["0" ["b" "2"]]"""), InlineData("HDEL h a", ":0")]
    [InlineData("HRANDFIELD h -5", """["b" "b" "b" "b" "b"]"""), InlineData("HRANDFIELD h 2", """["b"]""")]
    [InlineData("HSET h a 5", ":1"), InlineData("HSETNX h a 5", ":1"), InlineData("HINCRBY h a 5", ":5")]
    [InlineData("HTTL h FIELDS 2 a b", "[:-2 :-1]"), InlineData("HPERSIST h FIELDS 1 a", "[:-2]")]
    [InlineData("HSETEX h FXX FIELDS 1 a 5", ":0"), InlineData("HEXPIRE h 9 FIELDS 1 a", "[:-2]")]
    [InlineData("SORT_RO names BY nosort GET *->a", "[$-1]")]
    [InlineData("EXISTS gone", ":0"), InlineData("TYPE gone", "+none"), InlineData("DEL gone", ":0"), InlineData("SETNX gone 1", ":1")]
    [InlineData("RPUSH gone 1", ":1"), InlineData("HSETEX gone EX 9 FIELDS 1 a 1", ":1"), InlineData("COPY gone h REPLACE", ":0")]
    public void A_field_is_missing_as_soon_as_it_has_expired_although_it_is_still_stored(string command, string reply)
    {
        _ = Replicas.Multi("HSET h a 1 b 2", "HPEXPIRE h 100 FIELDS 1 a", "RPUSH names h");
        Fill("gone", fields: 200, "PX 100");
        ExpireBehindBacklog(afterMs: 100);
        Assert.Equal(reply, Replicas.Run(command));
        Assert.True(Replicas.Warm.NextExpiryMs <= Replicas.NowMs);

        _ = Replicas.Run("DEL h gone");
        Assert.Equal(0, Replicas.CollectGarbage());
    }

    [Fact]
    public void A_large_hash_hides_expired_fields_in_scans_and_random_picks()
    {
        Fill("h", fields: 900, "PX 100");
        _ = Replicas.Run("HPERSIST h FIELDS 2 f1 f2");
        ExpireBehindBacklog(afterMs: 100);
        Assert.Equal("""["0" ["f1"]]""", Replicas.Run("HSCAN h 0 COUNT 900 NOVALUES MATCH f1*"));
        Assert.Matches("^\"f[12]\"$", Replicas.Run("HRANDFIELD h"));
    }

    [Fact]
    public void The_remaining_time_is_rounded_up_and_outlasts_an_increment()
    {
        _ = Replicas.Multi("HSETEX h PX 1001 FIELDS 2 a 1 b 1", "HINCRBY h a 1", "HSET h b 2");
        Assert.Equal("[:2 :-1]", Replicas.Run("HTTL h FIELDS 2 a b"));
        Replicas.NowMs++;
        Assert.Equal("[:1000]", Replicas.Run("HPTTL h FIELDS 1 a"));
        Assert.Equal("\"listpackex\"", Replicas.Run("OBJECT ENCODING h"));
    }

    [Fact]
    public void A_renamed_hash_and_a_copy_lose_their_fields_on_time()
    {
        _ = Replicas.Multi("HSETEX h PX 100 FIELDS 1 a 1", "COPY h copy", "RENAME h renamed", "HSET h a 1");
        Replicas.NowMs += 100;
        Assert.Equal("""["h"]""", Replicas.Multi("KEYS *"));
    }

    [Theory]
    [InlineData("put"), InlineData("delete"), InlineData("DEL h"), InlineData("SET h 1"), InlineData("PEXPIRE h 1")]
    [InlineData("HDEL h a"), InlineData("HPERSIST h FIELDS 1 a"), InlineData("FLUSHDB")]
    public void No_timer_outlives_the_TTLs_of_its_hash(string end)
    {
        _ = Replicas.Run("HSETEX h EX 1000 FIELDS 1 a 1");
        _ = Replicas.Apply(end switch
        {
            "put" => Command.Put(B("{redis:1}h"), B("1")),
            "delete" => Command.Delete(B("{redis:1}h")),
            _ => RedisBatch.Of([Batches.ArgumentsOf(end)], [], Replicas.Head with { Form = BatchForm.Transaction }),
        });
        var endMs = Replicas.NowMs;
        Replicas.NowMs++;
        _ = Replicas.Apply();
        Assert.Equal(0, Replicas.CollectGarbage());
        Assert.InRange(Replicas.NowMs - endMs, 1, 3);
    }

    [Fact]
    public void A_read_waits_for_the_log_only_if_it_depends_on_a_field_that_has_expired_by_the_clock()
    {
        _ = Replicas.Multi("HSET h a 1 b 2", "HPEXPIRE h 100 FIELDS 1 a", "HSETEX gone PX 100 FIELDS 1 a 1");
        Replicas.NowMs += 100;
        string[] reads = ["HGET h a", "HLEN h", "EXISTS gone", "HGET h b", "EXISTS h"];
        Assert.Equal(reads[..3], reads.Where(WaitsForLog), StringComparer.Ordinal);
    }

    [Fact]
    public void The_expiry_of_a_field_changes_the_version_but_an_early_timer_does_not()
    {
        _ = Replicas.Multi("HSET h a 1 b 2", "HPEXPIRE h 100 FIELDS 1 a", "HPEXPIRE h 200 FIELDS 1 a");
        var written = VersionOf("{redis:1}h");
        Replicas.NowMs += 100;
        _ = Replicas.Apply();
        Assert.Equal(written, VersionOf("{redis:1}h"));
        Replicas.NowMs += 100;
        var laterWrite = Replicas.Apply(Command.Put(B("{redis:1}other"), B("1")))[0].Version;
        Assert.True(written.CompareTo(VersionOf("{redis:1}h")) < 0 && VersionOf("{redis:1}h").CompareTo(laterWrite) < 0);
    }

    [Fact]
    public void A_hash_that_a_transaction_has_locked_does_not_change()
    {
        Replicas.Head = Replicas.Head with { Prefix = default };
        _ = Replicas.Multi("HSET h a 1 b 2", "HPEXPIRE h 100 FIELDS 1 a");
        var written = VersionOf("h");
        _ = Replicas.Apply(StepWords.Prepare(1, Command.Atomic([Command.Delete(B("h"))])));
        Replicas.NowMs += 100;
        _ = Replicas.Apply();
        Assert.Equal(written, VersionOf("h"));
        Assert.InRange(Replicas.Warm.NextExpiryMs - Replicas.NowMs, 1, 100);
    }

    [Fact]
    public void A_script_does_not_bring_back_an_expired_field()
    {
        _ = Replicas.Multi("HSET h a 1 b 2", "HPEXPIRE h 100 FIELDS 1 a");
        var trace = _shard.Trace(Renew)[0];
        Replicas.NowMs += 100;
        Assert.Equal(nameof(BusyCause.OverdueScript), _shard.Apply(trace));
    }

    [Fact]
    public void While_its_slot_is_held_a_script_renews_a_field_that_nobody_has_seen_expire()
    {
        _ = Replicas.Multi("HSET h a 1 b 2", "HPEXPIRE h 100 FIELDS 1 a");
        var hold = new ShardLogEntry.Hold(Topology.Slot.Of("{redis:1}"u8), Replicas.NowMs + 1000);
        _ = Replicas.ApplyPayload(ShardLogCodec.Encode(Replicas.NowMs, hold));
        var trace = _shard.Trace(Renew)[0];
        Replicas.NowMs += 200;
        _ = Replicas.Apply();
        Assert.Equal(":1|", _shard.Apply(trace));
        Assert.Equal("[:4800]", Replicas.Run("HPTTL h FIELDS 1 a"));
    }

    [Fact]
    public void The_removal_of_other_fields_leaves_a_script_valid_but_ends_its_round()
    {
        Fill("h", fields: 900, "PX 100");
        _ = Replicas.Run("HSET h a 1");
        var trace = _shard.Trace(Renew)[0];
        Replicas.NowMs += 100;
        Assert.Equal(":1|", _shard.Apply(trace));
        Assert.Null(_shard.Continue("return redis.call('hlen', 'h')"));
        Assert.Equal(":1|", _shard.Run("return redis.call('hlen', 'h')"));
    }

    [Fact]
    public void Expiring_a_field_of_a_large_hash_reads_only_a_few_pages()
    {
        Fill("h", fields: 5000, "EX 1000");
        var before = Replicas.DiskReads;
        _ = Replicas.Run("HPEXPIRE h 1 FIELDS 1 f7");
        Replicas.NowMs++;
        _ = Replicas.Apply();
        Assert.InRange(Replicas.DiskReads - before, 1, 50);
        Assert.Equal(4999, Root.Read(Replicas.Warm.Get(B("{redis:1}h")).Value)!.Value.Length);
    }

    [Fact]
    public void A_hash_that_loses_its_last_TTL_is_rewritten_only_if_it_fits_into_a_page()
    {
        _ = Replicas.Run($"HSET h {string.Join(' ', Enumerable.Range(0, 500).Select(static number => $"f{number} {number}"))}");
        _ = Replicas.Run("HEXPIRE h 100 FIELDS 1 f7");
        var id = Root.Read(Replicas.Warm.Get(B("{redis:1}h")).Value)!.Value.Id.ToArray();
        foreach (var command in new[] { "HSET h f7 new", "HSET h f8 new", "HEXPIRE h 100 FIELDS 1 f7", "HPERSIST h FIELDS 1 f7" })
        {
            _ = Replicas.Run(command);
            Assert.Equal(id, Root.Read(Replicas.Warm.Get(B("{redis:1}h")).Value)!.Value.Id.ToArray());
        }

        _ = Replicas.Run($"HDEL h {string.Join(' ', Enumerable.Range(10, 490).Select(static number => $"f{number}"))}");
        Assert.Equal(10, HashValue.Read(Replicas.Warm.Get(B("{redis:1}h")).Value)!.Count);
    }

    private void Fill(string key, int fields, string expiry)
    {
        foreach (var chunk in Enumerable.Range(0, fields).Chunk(1000))
        {
            var pairs = string.Join(' ', chunk.Select(static number => $"f{number} {number}"));
            Assert.Equal(":1", Replicas.Run($"HSETEX {key} {expiry} FIELDS {chunk.Length} {pairs}"));
        }
    }

    // Lets time pass. Records that expire just before then use up the removals of the next entry.
    private void ExpireBehindBacklog(int afterMs)
    {
        var writes = Enumerable.Range(0, StateMachine.MaxExpiredPerEntry).Select(number => $"SET brief{number} 1 PX {afterMs - 1}");
        Array.ForEach([.. writes.Chunk(RedisBatch.MaxCommands)], commands => Replicas.Multi(commands));
        Replicas.NowMs += afterMs;
    }

    private Data.Version VersionOf(string key) => Replicas.Warm.Get(B(key)).Version;

    private bool WaitsForLog(string command)
    {
        var subBatch = RedisBatch.Of([Batches.ArgumentsOf(command)], [], Replicas.Head);
        var read = new RedisRead(RedisBatch.Decode(in subBatch), Topology.Slot.Of(subBatch.Key.Span));
        var budget = int.MaxValue;
        return read.Run(Replicas.Warm, Replicas.NowMs, ref budget, out _).State == ReadState.Late;
    }
}
