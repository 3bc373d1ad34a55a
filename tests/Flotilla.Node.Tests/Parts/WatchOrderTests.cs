using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways.Watching;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Microsoft.Extensions.Logging.Abstractions;
using static Flotilla.Simulation.WholeNodes.GatewayText;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Tests.Parts;

/// <summary>A watch covers slots that move between shards. It delivers the events of each owner before those of the next.</summary>
public sealed class WatchOrderTests
{
    /// <summary>Seconds. A watch that waits for a freeze asks every 5 ms.</summary>
    private const double Soon = 0.02;

    private static readonly ShardId One = new(1);
    private static readonly ShardId Two = new(2);

    [SimulatedFact]
    public async Task What_a_new_owner_did_waits_for_what_the_old_one_did_before_its_freeze()
    {
        var shards = new FakeEventLogs();
        shards.Add(Two, ShardEventKind.Came, source: One, move: 5);
        shards.Put(Two, "k", 2, 10);
        await using var stream = WatchOf(shards);

        // The new owner's events wait at the notice of the move; the old owner has not delivered its last ones.
        await Claim.WithinAsync(Soon, () => shards.FreezesRequested > 2, "the task asks whether it may go on");
        Assert.Null(stream.TryTake());
        var before = stream.Cursor;
        shards.Put(One, "k", 1, 6);
        shards.Put(One, "k", 1, 7);
        await TakesAsync(stream, "1.0.6.0 1.0.7.0");
        shards.Add(One, ShardEventKind.Frozen, move: 5);
        await TakesAsync(stream, "2.0.10.0");

        // A watch that continues from an earlier cursor waits too.
        Assert.True(WatchCursor.TryDecode(before, out _, out var positions, out _));
        Assert.Equal(EventPosition.Zero, positions[1].At);
    }

    [SimulatedTheory(Seeds = "1..5"), InlineData(1), InlineData(2)]
    public async Task A_new_watch_does_not_start_before_a_freeze_and_after_its_notice(int roundWithMove)
    {
        var shards = new FakeEventLogs();
        var reports = 0;
        shards.EndReported = reporter =>
        {
            // The move happens between the two reports of one round, and leads from the shard that has answered first.
            if (++reports == (2 * roundWithMove) - 1)
            {
                shards.Put(reporter, "k", 1, 6);
                shards.Add(reporter, ShardEventKind.Frozen, move: 5);
                shards.Add(reporter == One ? Two : One, ShardEventKind.Came, source: reporter, move: 5);
            }
        };
        var starts = new WatchStarts(shards.Cluster, shards, TimeSpan.FromSeconds(5));
        var start = (await starts.FindAsync(new WatchRequest(default, From: null), CancellationToken.None)).Position!;
        Assert.Equal((shards.EndOf(One), shards.EndOf(Two)), (start.Of(One).At, start.Of(Two).At));
        Assert.NotEqual(EventPosition.Zero, start.Of(One).At);
    }

    [SimulatedFact]
    public async Task Two_shards_that_give_each_other_slots_do_not_wait_for_each_other_for_ever()
    {
        // Both shards freeze first and accept then, so each notice comes after the freeze that the other shard waits for.
        var shards = new FakeEventLogs();
        shards.Put(One, "a", 1, 2);
        shards.Put(Two, "b", 1, 2);
        shards.Add(One, ShardEventKind.Frozen, move: 1);
        shards.Add(Two, ShardEventKind.Frozen, move: 1);
        shards.Add(One, ShardEventKind.Came, source: Two, move: 1);
        shards.Add(Two, ShardEventKind.Came, source: One, move: 1);
        shards.Put(One, "b", 2, 9);
        shards.Put(Two, "a", 2, 9);
        await using var stream = WatchOf(shards);
        var seen = (await TakeAsync(stream, 4)).ConvertAll(static read => $"{Text(read.Key)}{read.Version.SlotEpoch}");
        Assert.True(seen.IndexOf("a1") < seen.IndexOf("a2") && seen.IndexOf("b1") < seen.IndexOf("b2"), string.Join(' ', seen));
    }

    [SimulatedFact(Seeds = "1..20")]
    public async Task Random_moves_of_many_keys_between_three_shards_come_in_order_from_any_cursor()
    {
        var (random, shards, untold) = (SimulatedWorld.Current.Random, new FakeEventLogs(3), 0);
        var owner = Enumerable.Range(0, 6).Select(k => (Shard: new ShardId((k % 3) + 1), Epoch: 1u)).ToArray();
        var last = new Dictionary<string, Version>(StringComparer.Ordinal);
        var stream = WatchOf(shards);
        for (var i = 1UL; i <= 400; i++)
        {
            var key = random.Next(owner.Length);
            if (random.Next(4) == 0)
            {
                var to = new ShardId((owner[key].Shard.Value % 3) + 1);
                shards.Add(owner[key].Shard, ShardEventKind.Frozen, move: i);
                shards.Add(to, ShardEventKind.Came, source: owner[key].Shard, move: i);
                owner[key] = (to, owner[key].Epoch + 1);
            }
            else
            {
                shards.Put(owner[key].Shard, $"k{key}", owner[key].Epoch, i);
                untold++;
            }

            if (random.Next(10) == 0)
            {
                await Claim.PassAsync(0.005);
                await HasAllAsync();
            }
        }

        await Claim.WithinAsync(0.5, HasAllAsync, "all events come");
        await stream.DisposeAsync();

        async Task<bool> HasAllAsync()
        {
            for (var n = random.Next(60); n > 0 && stream.TryTake() is { } read; n--, untold--)
            {
                var key = Text(read.Key);
                Assert.True(last.GetValueOrDefault(key).CompareTo(read.Version) < 0, $"{key} {read.Version} came late");
                last[key] = read.Version;
            }

            if (random.Next(5) == 0)
            {
                var cursor = stream.Cursor;
                await stream.DisposeAsync();
                stream = WatchOf(shards, cursor);
            }

            return untold == 0;
        }
    }

    [SimulatedFact]
    public async Task A_retired_shard_is_watched_to_its_end_and_a_cursor_says_that_it_is_over()
    {
        var shards = new FakeEventLogs();
        shards.Put(One, "k", 1, 2);
        shards.Add(One, ShardEventKind.Frozen, move: 1);
        shards.Add(Two, ShardEventKind.Came, source: One, move: 1);
        shards.Put(Two, "k", 2, 3);
        shards.Add(One, ShardEventKind.Ended, move: 1);
        await using var stream = WatchOf(shards);
        await TakesAsync(stream, "1.0.2.0 2.0.3.0");
        await Claim.WithinAsync(
            Soon,
            () =>
            {
                Assert.Null(stream.TryTake());
                return WatchCursor.TryDecode(stream.Cursor, out _, out var positions, out _)
                    && positions[0] == (One, EventPosition.Over)
                    && positions[1].Shard == Two;
            }, "the cursor says so");

        // The ended shard gave these slots away before its end, so the late notice waits for nothing.
        shards.Add(Two, ShardEventKind.Came, source: One, move: 1);
        shards.Put(Two, "k", 2, 4);
        var cursor = stream.Cursor;
        await TakesAsync(stream, "2.0.4.0");

        // A node that has not heard of the shard's end does not watch it again either.
        await using var behind = WatchOf(shards, cursor);
        await TakesAsync(behind, "2.0.4.0");
        shards.Put(Two, "k", 2, 5);
        await TakesAsync(behind, "2.0.5.0");
        shards.Retire(One);
        await using var next = WatchOf(shards, cursor);
        await TakesAsync(next, "2.0.4.0 2.0.5.0");
    }

    [SimulatedFact]
    public async Task The_end_of_a_birth_that_never_owned_anything_is_not_the_end_of_its_number()
    {
        var shards = new FakeEventLogs();
        shards.Add(One, ShardEventKind.Ended);
        shards.Put(Two, "k", 1, 2);
        await using var stream = WatchOf(shards);
        await TakesAsync(stream, "1.0.2.0");
        Assert.True(WatchCursor.TryDecode(stream.Cursor, out _, out var positions, out _));
        Assert.DoesNotContain(positions, static p => p.At == EventPosition.Over);
    }

    [SimulatedFact]
    public async Task A_second_group_under_the_number_of_a_retired_shard_repeats_no_event_and_hides_none()
    {
        var shards = new FakeEventLogs();
        shards.Put(One, "k", 1, 2);
        await using var stream = WatchOf(shards);
        await TakesAsync(stream, "1.0.2.0");
        shards.Replace(One, SlotSet.Empty);
        shards.Add(One, ShardEventKind.Ended, move: 1);
        await Claim.ThroughoutAsync(Soon, () => stream.TryTake() is null && stream.End == WatchEnd.None, "nothing comes again");
        Assert.True(WatchCursor.TryDecode(stream.Cursor, out _, out var positions, out _));
        Assert.Equal((One, EventPosition.Over), positions[0]);

        shards.Replace(One, SlotSet.All);
        await Claim.WithinAsync(Soon, () => stream.TryTake() is null && stream.End == WatchEnd.Slow, "the watch is ended");
    }

    [SimulatedFact]
    public async Task A_watch_is_ended_when_another_group_than_the_one_that_it_follows_owns_the_slots()
    {
        var shards = new FakeEventLogs();
        await using var stream = WatchOf(shards);
        shards.Replace(One, SlotSet.All);
        await Claim.WithinAsync(Soon, () => stream.TryTake() is null && stream.End == WatchEnd.Slow, "the watch is ended");
    }

    /// <summary>Under the number 1 the watch has followed another group to its end.</summary>
    [SimulatedTheory, InlineData(1), InlineData(3)]
    public async Task Slots_that_come_from_a_shard_of_which_nothing_was_heard_end_the_watch(int source)
    {
        var shards = new FakeEventLogs();
        shards.Add(One, ShardEventKind.Ended);
        shards.RetireUnheard(new ShardId(source));
        shards.Put(Two, "k", 1, 2);
        shards.Add(Two, ShardEventKind.Came, source: new ShardId(source), move: 1, group: 99);
        shards.Put(Two, "k", 3, 3);
        await using var stream = WatchOf(shards);
        await TakesAsync(stream, "1.0.2.0");
        await Claim.WithinAsync(Soon, () => stream.TryTake() is null && stream.End == WatchEnd.Slow, "the watch is ended");
        Assert.Null(stream.TryTake());
    }

    [SimulatedFact]
    public async Task A_shard_that_goes_into_a_register_mode_ends_the_stream_behind_what_it_did_before()
    {
        var shards = new FakeEventLogs();
        shards.Put(One, "a", 1, 2);
        shards.Put(Two, "b", 1, 3);
        await using var stream = WatchOf(shards);
        Assert.Equal(2, (await TakeAsync(stream, 2)).DistinctBy(static read => read.Version).Count());
        shards.Put(Two, "b", 1, 4);
        shards.InRegisters = Two;
        await TakesAsync(stream, "1.0.4.0");
        await Claim.WithinAsync(Soon, () => stream.TryTake() is null && stream.End != WatchEnd.None, "the stream ends");
        Assert.Equal((WatchEnd.Mode, Two), (stream.End, stream.EndShard));
        Assert.Null(stream.TryTake());
        var cursor = stream.Cursor;

        // A watch that continues during the register mode gets no events. After it, the cursor is valid again.
        await using (var early = WatchOf(shards, cursor))
        {
            await Claim.WithinAsync(Soon, () => early.TryTake() is null && early.End == WatchEnd.Mode, "it ends at once");
            Assert.Null(early.TryTake());
        }

        shards.Put(Two, "b", 1, 9);
        shards.InRegisters = default;
        await using var late = WatchOf(shards, cursor);
        await TakesAsync(late, "1.0.9.0");
        Assert.Equal((WatchEnd.None, default(ShardId)), (late.End, late.EndShard));
    }

    private static async Task TakesAsync(Watch stream, string versions) =>
        Assert.Equal(versions, string.Join(' ', (await TakeAsync(stream, versions.Split(' ').Length)).Select(static read => read.Version)));

    private static async Task<List<WatchEvent>> TakeAsync(Watch stream, int count)
    {
        var seen = new List<WatchEvent>();
        await Claim.WithinAsync(
            Soon,
            () =>
            {
                while (stream.TryTake() is { } read)
                {
                    seen.Add(read);
                }

                return seen.Count >= count;
            }, $"{count} events come");
        return seen;
    }

    /// <summary>Watches all keys, from the beginning or from a cursor. No feed runs, so the watch reads by itself.</summary>
    private static Watch WatchOf(FakeEventLogs shards, string? cursor = null)
    {
        IReadOnlyList<(ShardId Shard, EventPosition At)> positions = [];
        Assert.True(cursor is null || WatchCursor.TryDecode(cursor, out _, out positions, out _));
        var over = positions.Where(static p => p.At == EventPosition.Over).Select(static p => p.Shard).ToArray();
        var unfinished = shards.Cluster.Table.Shards.Where(route => !over.Contains(route.Shard))
            .Select(route => ShardPosition.In(route, positions.FirstOrDefault(p => p.Shard == route.Shard).At));
        var start = new WatchPosition(7, [.. unfinished, .. over.Select(ShardPosition.Over)]);

        var withoutShards = new ClusterState(new NodeId("n1"), static _ => true);
        var neverStarts = new WatchStarts(withoutShards, shards, TimeSpan.FromHours(1));
        var feed = new CurrentFeed(shards.Cluster, shards, neverStarts, maxQueuedBytes: 0, NullLogger.Instance);
        feed.AddUser();
        var services = new WatchServices(shards.Cluster, shards, feed, NullLogger.Instance);
        return new Watch(services, new WatchRequest(default, cursor), start, subscription: null, feed.RemoveUserAsync);
    }
}
