using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Redis;
using Flotilla.Testing.Records;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests;

/// <summary>Replicas whose records are not in memory.</summary>
public sealed class ColdRecordTests
{
    private readonly List<(FleetNode Node, RecordRead Read)> _withheld = [];

    [Theory, Slow]
    [InlineData(0)]
    [InlineData(500)]
    public void Results_states_and_checksums_do_not_depend_on_the_cache(long maxBytes)
    {
        var (history, twins) = (new History(7), new Twins(maxBytes));
        for (var i = 0; i < 2000; i++)
        {
            history.Applied(twins.Apply(history.Next(twins.Warm.LastApplied, twins.Warm)));
        }

        Assert.InRange(twins.Reads, 1000, int.MaxValue);
    }

    [Fact]
    public void A_transaction_fetches_its_records_again_after_each_pause()
    {
        var twins = new Twins(0);
        CommandResult Run(Command batch) => twins.Apply(1000, batch with { MaxValueBytes = 1000 })[0];
        var first = Run(Batches.Batch("MSET {t}a 1 {t}b 2 {t}w 3", "HSET {t}h f v", "PEXPIRE {t}h 10"));
        var second = Batches.Guarded([("{t}w", first.Version)], "RENAME {t}a {t}c", "INCR {t}b", "HGET {t}h f", "MGET {t}a {t}c");
        Assert.Equal(ResultCode.Ok, Run(second).Code);
        Assert.Equal(4, twins.Warm.Records.Count);
    }

    [Fact]
    public void Many_records_expire_in_one_entry_and_few_are_in_memory_at_a_time()
    {
        var twins = new Twins(0);
        twins.Apply(1000, [.. Enumerable.Range(0, 1100).Select(static i => Command.Put(B($"k{i}"), new byte[1000], ttlMs: 5))]);
        twins.Apply(2000);
        Assert.Equal(1100 - StateMachine.MaxExpiredPerEntry, twins.Warm.Records.Count);
        Assert.InRange(twins.MostCachedBytes, 1, 40_000);
    }

    [Fact]
    public void A_hanging_read_delays_no_other_read_costs_no_heartbeat_and_ends_at_its_deadline()
    {
        var fleet = Cold(ShardMode.Raft);
        var (leader, term) = (fleet.Leader, fleet.Leader.Replica!.Raft.Term);
        RequestId[] hanging = [fleet.Get(leader, "a"), fleet.Get(leader, "a", stale: true)];
        fleet.Run(10);
        Assert.Single(_withheld);
        _withheld.Clear();
        Assert.Equal("b", Text(Serve(fleet, fleet.Get(leader, "b")).Value));
        Assert.All(hanging, id => Assert.Null(fleet.Code(id)));

        var (write, steps) = (fleet.Execute(leader, Command.Delete(B("a"))), fleet.Steps);
        Assert.All(hanging, id => Assert.Equal(new Reason.Busy(BusyCause.SlowRead), fleet.Result(id).Reason));
        Assert.Equal(ResultCode.Indeterminate, fleet.Result(write).Code);
        Assert.Equal((term, 0), (fleet.Leader.Replica!.Raft.Term, leader.Replica!.Admission.Count));
        Assert.InRange(fleet.Steps - steps, 1, 3000);
    }

    [Fact]
    public void A_follower_that_waits_long_for_its_disk_sends_readers_to_the_leader()
    {
        var fleet = Cold(ShardMode.Raft);
        var write = fleet.Execute(fleet.Leader, Command.Delete(B("a")));
        fleet.Run(1000);
        Assert.Equal(ResultCode.NotLeader, fleet.Code(fleet.Get(fleet.Nodes.First(node => node != fleet.Leader), "b")));
        Assert.Equal(ResultCode.Ok, Serve(fleet, write).Code);
    }

    [Theory]
    [InlineData(ShardMode.Raft)]
    [InlineData(ShardMode.Quorum)]
    [InlineData(ShardMode.Async)]
    public void A_scan_shows_new_writes_among_the_records_on_disk(ShardMode mode)
    {
        var fleet = Cold(mode);
        Serve(fleet, fleet.Execute(fleet.Leader, Command.Delete(B("b"))));
        Serve(fleet, fleet.Execute(fleet.Leader, Command.Put(B("bb"), B("new"))));
        var scan = fleet.Scan(fleet.Leader, ScanOf());
        Serve(fleet, scan);
        Assert.Equal("a bb c", Keys(fleet.Pages[scan]));
        Assert.Equal("c", Text(Serve(fleet, fleet.Get(fleet.Leader, "c")).Value));
    }

    [Fact]
    public void Keys_that_are_read_together_are_fetched_together()
    {
        var fleet = Cold(ShardMode.Raft);
        var scan = fleet.Scan(fleet.Leader, ScanOf() with { Keys = [B("a"), B("c"), B("x")] }, stale: true);
        Assert.Equal(3, _withheld.Count);
        Serve(fleet, scan);
        Assert.Equal("a c", Keys(fleet.Pages[scan]));
    }

    [Fact]
    public void A_scan_passes_many_hidden_records_in_little_memory_and_is_still_of_one_moment()
    {
        var records = new CachedRecords(200_000);
        var (store, slots) = (new ChecksummedStore(records.Cache, 0), Topology.SlotSet.All);
        for (var key = 0; key < 500; key++)
        {
            store.Put(B($"m{key}"), new byte[10_000], default, expiresAtMs: 1);
        }

        store.Put("z"u8, [], default, 0);
        Assert.Equal("z", Keys(Scan(writes: false)));
        Assert.Equal("a …", Keys(Scan(writes: true)));

        ScanPage Scan(bool writes)
        {
            for (EmptyRange? empty = null; ; Assert.InRange(records.Cache.CachedBytes, 0, 1_200_000))
            {
                records.Serve();
                if (writes && empty is not null && store.Fetch("a"u8))
                {
                    store.Put("a"u8, [], default, 0);
                }

                if (ScanPages.Read(store, slots, logTimeMs: 2, holds: null, ScanOf(), ref empty) is { } page)
                {
                    return page;
                }
            }
        }
    }

    private static Data.Version Written(Fleet fleet, Command write) => fleet.Result(fleet.Execute(fleet.Leader, write)).Version;

    private static void Switch(Fleet fleet, ShardMode mode)
    {
        fleet.Until(
            () => fleet.Leader.Replica!.Registers.SwitchMode(mode, force: false, fleet.Clock(fleet.Leader)).State == SwitchState.Done);
        fleet.Run(500);
    }

    // Three replicas with the records a, b and c on disk, and no space in their caches.
    private Fleet Cold(ShardMode mode)
    {
        var fleet = new Fleet(3);
        foreach (var node in fleet.Nodes)
        {
            node.OnDisk = new CachedRecords(long.MaxValue);
            fleet.Start(node);
        }

        fleet.Until(() => fleet.Nodes.Any(static node => node.Replica!.Raft.AcceptsProposals));
        Array.ForEach(["a", "b", "c"], key => Written(fleet, Command.Put(B(key), B(key))));
        Switch(fleet, mode);
        foreach (var node in fleet.Nodes)
        {
            node.OnDisk!.Store.MaxBytes = 0;
            node.OnDisk.Serve();
        }

        fleet.Flushed = (node, output) => _withheld.AddRange(output.Reads.Select(read => (node, read)));
        return fleet;
    }

    // Answers reads until a request has its result. The time is too short for any retry.
    private CommandResult Serve(Fleet fleet, RequestId id)
    {
        fleet.Until(IsAnswered, maxMs: 15);
        return fleet.Answers.GetValueOrDefault(id);

        bool IsAnswered()
        {
            while (_withheld is [var (node, read), ..])
            {
                _withheld.RemoveAt(0);
                node.OnDisk!.Execute(read);
                node.Replica!.RecordsFetched(read);
                fleet.Step(node);
            }

            return fleet.Answered.Contains(id);
        }
    }

    /// <summary>Two machines that must agree. One has a small cache, and pauses wherever it can.</summary>
    private sealed class Twins
    {
        private readonly CachedRecords _records;
        private readonly StateMachine _cold;

        public Twins(long maxBytes)
        {
            _records = new CachedRecords(maxBytes);
            _cold = new StateMachine(_records.Cache, AllSlots, level: FormatLevel.Newest);
        }

        public StateMachine Warm { get; } = new(new BTree(), AllSlots, level: FormatLevel.Newest);

        public int Reads { get; private set; }

        public long MostCachedBytes { get; private set; }

        public List<CommandResult> Apply(long stampMs, params Command[] commands) =>
            Apply(new Entry(Warm.LastApplied.Next, new Term(1), EntryKind.Command, CommandCodec.Encode(stampMs, commands)));

        public List<CommandResult> Apply(Entry entry)
        {
            List<CommandResult> expected = [], results = [];
            new EntryRun(Warm).Begin(in entry, expected);
            _records.Serve();
            var run = new EntryRun(_cold);
            for (run.Begin(in entry, results, work: 1); _cold.IsPaused; run.Resume(work: 1))
            {
                Reads += _records.Serve();
                MostCachedBytes = Math.Max(MostCachedBytes, _records.Cache.CachedBytes);
            }

            Assert.Equal(expected.ConvertAll(Printed), results.ConvertAll(Printed));
            Assert.Equal(Warm.StateDigest(), _cold.StateDigest(_records.All()));
            return results;
        }
    }
}
