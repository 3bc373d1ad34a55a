using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Drivers.Recovery;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Image;
using Flotilla.Shards.Tests.Redis;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;
using Flotilla.Topology.Ownership;
using static Flotilla.Shards.Tests.Harness.Words;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>A slot moves, and the source, the target or both are then recovered from any earlier state of their logs.</summary>
[Trait("Hazard", "126")]
public sealed class SlotRepairTests
{
    private const long NowMs = 1_797_897_600_000;
    private const int Records = 12;
    private static readonly Slot Moved = Slot.Of("{a}"u8);
    private static readonly Term Recovered = new((ulong)NowMs << 10);
    private static readonly OwnershipView NoGossip = OwnershipView.Of(GossipTable.Empty);
    private static readonly ShardKey[] Keys = [new(new ShardId(1), 101), new(new ShardId(2), 102)];

    // The states of both shards after each entry of either.
    private readonly List<(StateMachine Source, StateMachine Target)> _history = [];
    private readonly Version _lastVersion;

    public SlotRepairTests()
    {
        var options = new MoveOptions { ChunkBytes = 4000, PurgeVisits = 8 };
        var source = new Shard(1, options, AllSlots, FormatLevel.Newest);
        var target = new Shard(2, options, [], FormatLevel.Newest);
        var members = string.Join(' ', Enumerable.Range(0, 60).Select(static i => $"{i}{Batches.Long(200)}"));
        Do(source, Batches.Batch($"RPUSH {{a}}list {members}"));
        for (var i = 0; i < Records; i++)
        {
            Do(source, Command.Put(B($"{{a}}{i}"), B(Batches.Long(1000))));
        }

        Do(source, Command.Put(B("{a}x"), B("old")));
        Keep();
        var slots = SlotEpochs.Of(SlotSet.Of([Moved]), SlotEpoch.First);
        source.Propose(ShardLogCodec.Encode(1000, new ShardLogEntry.Begin(source.Group, target.Id, target.Group, slots)));
        Pair.Run(source, target, each: Keep);
        _lastVersion = Do(target, Command.Put(B("{a}x"), B("new"))).Version;
        Keep();

        void Keep() => _history.Add((source.Copy(), target.Copy()));
    }

    [Fact]
    public void Every_slot_gets_one_owner_with_the_newest_copy_and_higher_versions()
    {
        var kinds = new HashSet<CopyKind>();
        foreach (var (source, target, recoversSource, recoversTarget) in Disasters())
        {
            StateMachine[] shards = [Restart(source, recoversSource), Restart(target, recoversTarget)];
            var newest = Array.ConvertAll(shards, CompleteValueIn).Max(StringComparer.Ordinal);
            kinds.Add(PlanOf(shards).Copies.Single(static copy => copy.Slots.Slots.Contains(Moved)).Kind);
            Repair(shards);

            Assert.Equal(Slot.Count, shards.Sum(static shard => shard.Ownership.Slots.Count));
            Assert.All(shards, static shard => Assert.True(shard.Ownership is { IsRecovering: false, Frozen.IsEmpty: true }));
            var owner = Assert.Single(shards, static shard => shard.Ownership.Slots.Slots.Contains(Moved));
            if (newest is not null)
            {
                Assert.Equal(newest, CompleteValueIn(owner));
            }

            // The list is whole, or gone if the copy was incomplete.
            var length = Batches.Replies(Run(owner, Batches.Batch("LLEN {a}list", "LPOS {a}list missing", "RPUSH {a}list last")));
            Assert.StartsWith(newest is null ? ":0" : ":60", length, StringComparison.Ordinal);

            // A source that still serves the slot shows that the disaster came before the target's write.
            var isBeforeTheWrite = !recoversSource && source.Ownership.Served.Contains(Moved);
            var mayHaveLostTheWrite = !isBeforeTheWrite && (recoversTarget || owner != shards[1]);
            var version = Run(owner, Command.Put(B("{a}x"), B("next"))).Version;
            Assert.True(!mayHaveLostTheWrite || version.CompareTo(_lastVersion) > 0, $"{version} follows {_lastVersion}");
        }

        Assert.Equal(Enum.GetValues<CopyKind>(), kinds.Order());
    }

    [Fact]
    public void A_recovered_source_serves_its_other_slots_only_if_no_node_of_the_target_can_return()
    {
        var source = Restart(_history[0].Source, recovers: true);
        NodeId[] lost = [new("n2"), new("n3")];
        SlotHoldings[] census =
        [
            SlotHoldingsCodec.Decode(SlotHoldingsCodec.Encode(HoldingsOf(0, source) with { LostNodes = lost })),
            HoldingsOf(1, _history[^1].Target) with { Source = HoldingsSource.Survivor },
        ];
        Assert.False(new SlotRepair(census, NoGossip, absent: [.. lost, new("n4")]).HasWork);

        var repair = new SlotRepair(census, NoGossip, absent: lost);
        Assert.Equal(ResultCode.SlotMoving, source.Get(B("other")).Code);

        Apply(source, Assert.IsType<ShardLogEntry.Confirm>(Assert.Single(repair.StepsOf(Keys[0]))));
        Assert.Equal(ResultCode.NotFound, source.Get(B("other")).Code);
        Assert.Equal(ResultCode.SlotMoving, source.Get(B("{a}x")).Code);
        Assert.Contains("are recovered too: 2.", repair.Obstacle, StringComparison.Ordinal);
    }

    [Fact]
    public void The_dry_run_names_the_slots_and_what_they_lose()
    {
        var intact = _history.Find(static both => both.Source.Ownership.Purge.Intact.Contains(Moved)).Source;
        Assert.Equal([$"1 of 16384 slots return to shard 1, and lose the writes since they left it: {Moved}."], LossesOf(intact));
        Assert.Equal([$"1 of 16384 slots have no surviving copy, and lose all their records: {Moved}."], LossesOf(_history[^1].Source));

        IReadOnlyList<string> LossesOf(StateMachine source) => SlotLosses.Of(
            new SlotRepair(
                [HoldingsOf(0, source), HoldingsOf(1, _history[0].Target) with { Source = HoldingsSource.Survivor }], NoGossip, absent: []),
            NoGossip,
            discarded: null);
    }

    [Fact]
    public void A_retired_source_comes_back_for_the_only_copy_of_a_slot()
    {
        var source = Restart(_history.Find(static both => both.Source.Ownership.Purge.Intact.Contains(Moved)).Source, recovers: false);
        source.Ownership.State = ShardState.Retired;
        Repair([source, Restart(_history[0].Target, recovers: true)]);
        Assert.Equal((ShardState.Leaving, 1), (source.Ownership.State, source.Ownership.Revivals));
        Assert.Equal("old", Text(source.Get(B("{a}x")).Value));
    }

    [Fact]
    public void A_target_accepts_the_next_move_of_a_source_whose_log_has_become_shorter()
    {
        StateMachine[] shards = [Restart(_history[0].Source, recovers: true), Restart(_history[^1].Target, recovers: false)];
        var source = new GroupId(Keys[0].Group);
        Assert.True(shards[1].Ownership.FloorOf(source) > shards[0].LastApplied);
        Repair(shards);
        Assert.Equal(LogIndex.Zero, shards[1].Ownership.FloorOf(source));
    }

    private static CommandResult Do(Shard shard, Command command)
    {
        CommandResult result = default;
        shard.Propose(CommandCodec.Encode(1000, [command]), results => result = results![0]);
        shard.Commit();
        return result;
    }

    // "1 old" or "2 new", if the shard has a state of the slot with all its records.
    private static string? CompleteValueIn(StateMachine shard)
    {
        if (!shard.Ownership.Slots.Slots.Union(shard.Ownership.Purge.Intact).Contains(Moved))
        {
            return null;
        }

        Assert.All(Enumerable.Range(0, Records), i => Assert.True(shard.Records.TryGet(B($"{{a}}{i}"), out _)));
        Assert.True(shard.Records.TryGet("{a}x"u8, out var record));
        return Text(record.Value) == "old" ? "1 old" : "2 new";
    }

    private static StateMachine Restart(StateMachine state, bool recovers)
    {
        var shard = Images.Restored(state);
        shard.Level = FormatLevel.Newest;
        if (recovers)
        {
            var node = new NodeId("n1");
            var alone = ConfigurationCodec.Encode(Configuration.Genesis([node], FormatLevel.Newest).Recovering(node, shard.LastApplied));
            new EntryRun(shard).Begin(new Entry(shard.LastApplied.Next, Recovered, EntryKind.Configuration, alone), null);
        }

        return shard;
    }

    private static SlotHoldings HoldingsOf(int index, StateMachine shard) =>
        SlotHoldingsCodec.Decode(SlotHoldingsCodec.Encode(SlotHoldings.Of(Keys[index], HoldingsSource.Leader, shard)));

    private static SlotRepair PlanOf(StateMachine[] shards) =>
        new(shards.Select((shard, index) => HoldingsOf(index, shard)), NoGossip, absent: []);

    private static void Repair(StateMachine[] shards)
    {
        for (var round = 0; PlanOf(shards) is { HasWork: true } repair; round++)
        {
            Assert.True(round < 10, "The repair does not end.");
            foreach (var (shard, key) in shards.Zip(Keys))
            {
                foreach (var step in repair.StepsOf(key))
                {
                    Apply(shard, step);
                    Assert.Equal(shard.Ownership.Encoded, Images.Restored(shard).Ownership.Encoded);
                    Assert.False(shards[0].Ownership.Served.Overlaps(shards[1].Ownership.Served), $"Both serve a slot after {step}.");
                }
            }
        }
    }

    private static void Apply(StateMachine shard, ShardLogEntry step) => Append(shard, ShardLogCodec.Encode(NowMs, step), null);

    private static CommandResult Run(StateMachine shard, Command command)
    {
        var results = new List<CommandResult>();
        Append(shard, CommandCodec.Encode(NowMs, [command]), results);
        return results[0];
    }

    private static void Append(StateMachine shard, byte[] payload, List<CommandResult>? results) =>
        new EntryRun(shard).Begin(new Entry(shard.LastApplied.Next, shard.LastTerm, EntryKind.Command, payload), results);

    // A shard that is not recovered has its state from the moment of the disaster. A recovered one has any state up to that moment.
    private IEnumerable<(StateMachine Source, StateMachine Target, bool RecoversSource, bool RecoversTarget)> Disasters()
    {
        var sources = _history.Select(static both => both.Source).DistinctBy(static state => state.LastApplied).ToList();
        var targets = _history.Select(static both => both.Target).DistinctBy(static state => state.LastApplied).ToList();
        return
            from source in sources
            from target in targets
            let sourceLastSeen = _history.FindLastIndex(both => both.Source.LastApplied == source.LastApplied)
            let targetLastSeen = _history.FindLastIndex(both => both.Target.LastApplied == target.LastApplied)
            from recoversBoth in (bool[])[false, true]
            select (source, target, recoversBoth || sourceLastSeen < targetLastSeen, recoversBoth || sourceLastSeen >= targetLastSeen);
    }
}
