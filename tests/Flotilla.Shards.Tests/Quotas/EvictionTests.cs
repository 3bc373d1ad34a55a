using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Quotas;
using Flotilla.Shards.Tests.Redis;
using Flotilla.Shards.Tests.Scripting;
using Flotilla.Shards.Tests.Transactions;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Quotas;

/// <summary>What the log makes of a leader's victims and tables, whatever the leader has believed.</summary>
[Trait("Hazard", "100")]
public sealed class EvictionTests
{
    private readonly ScriptedReplicas _shard = new();

    public EvictionTests() => SetQuotas(1, new Quota("cache/", 1, Evicts: true), new Quota("{redis:1}", 1, Evicts: true));

    private TwoReplicas Replicas => _shard.Replicas;

    [Fact]
    public void Only_records_go_that_the_table_calls_a_cache_at_that_entry()
    {
        var victims = VictimsOf("cache/a", "cache/kept/a", "cache", "locks/a");
        SetQuotas(3, new Quota("cache/", 1, Evicts: true), new Quota("cache/kept/", 1, Evicts: false));
        SetQuotas(2, new Quota("locks/", 1, Evicts: true)); // A late one.
        Apply(victims);
        Assert.Equal([false, true, true, true], victims.Victims.Select(victim => Exists(victim.Key)));
    }

    [Fact]
    public void A_record_stays_that_was_written_since_or_that_a_transaction_has_locked()
    {
        var victims = VictimsOf("cache/written", "cache/locked");
        _ = Replicas.Apply(Command.Put(B("cache/written"), B("2")));
        _ = Replicas.Apply(StepWords.Prepare(1, StepWords.Count("cache/locked")));
        Apply(victims);
        Assert.All(victims.Victims, victim => Assert.True(Exists(victim.Key)));
    }

    [Fact]
    public void A_record_of_a_frozen_slot_stays()
    {
        var victims = VictimsOf("cache/a");
        Apply(new ShardLogEntry.Begin(new(1), new(2), new(2), SlotEpochs.Of(SlotSet.Of([Slot.Of("cache/a"u8)]), SlotEpoch.First)));
        Apply(new ShardLogEntry.Freeze(Replicas.Warm.LastApplied));
        Apply(victims);
        Assert.True(Exists(B("cache/a")));
    }

    [Fact]
    public void A_collection_goes_whole_and_outdates_the_scripts_that_have_read_it()
    {
        _ = _shard.Run("for i = 1, 900 do redis.call('rpush', 'list', ('x'):rep(100)) end");
        var trace = _shard.Trace("return redis.call('llen', 'list')")[0];
        Apply(new ShardLogEntry.Evict([(B("{redis:1}list"), Replicas.Warm.Get(B("{redis:1}list")).Version)]));
        Assert.Equal(nameof(BusyCause.OutdatedScript), _shard.Apply(trace));
        Assert.Equal(0, Replicas.CollectGarbage());
        Assert.Equal(0, Replicas.Warm.Records.Count);
    }

    [Fact]
    public void Of_quotas_and_a_mode_that_bypasses_the_log_the_later_one_has_no_effect()
    {
        Apply(new ShardLogEntry.SetMode(ShardMode.Async));
        Assert.Equal(ShardMode.Raft, Replicas.Warm.Ownership.Mode);

        SetQuotas(2);
        Apply(new ShardLogEntry.SetMode(ShardMode.Async));
        SetQuotas(3, new Quota("cache/", 1, Evicts: true));
        Assert.Equal((ShardMode.Async, 2UL), (Replicas.Warm.Ownership.Mode, Replicas.Warm.Ownership.Quotas.Version));
    }

    private ShardLogEntry.Evict VictimsOf(params string[] keys) =>
        new([.. keys.Select(key => ((ReadOnlyMemory<byte>)B(key), Replicas.Apply(Command.Put(B(key), B("1")))[0].Version))]);

    private bool Exists(ReadOnlyMemory<byte> key) => Replicas.Warm.Records.TryGet(key.Span, out _);

    private void SetQuotas(ulong version, params Quota[] quotas) => Apply(new ShardLogEntry.SetQuotas(new QuotaTable(version, quotas)));

    private void Apply(ShardLogEntry step) => Replicas.ApplyPayload(ShardLogCodec.Encode(Replicas.NowMs, step));
}
