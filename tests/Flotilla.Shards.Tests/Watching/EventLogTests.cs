using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Watching;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Image;
using Flotilla.Shards.Tests.Moves;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Watching;

/// <summary>The events that the state machine records for watches, and how they are read.</summary>
public sealed class EventLogTests
{
    private static EventFilter All => default;

    [Fact]
    public void Only_what_took_effect_is_an_event()
    {
        var log = Recorded();
        var first = log.One(1000, Command.Put(B("a"), B("1")));
        log.Apply(1000,
            Command.PutIfAbsent(B("a"), B("2")),
            Command.CompareAndSwap(B("a"), first.Version, B("3")),
            Command.CompareAndSwap(B("a"), first.Version, B("4")),
            Command.Delete(B("nothing")),
            Command.Increment(B("n"), 5),
            Command.Delete(B("a")));
        var swapped = new Flotilla.Data.Version(1, 0, 2, 1);
        Assert.Equal(
            [$"Put a=1 {first.Version}", $"Put a=3 {swapped}", "Put n=5 1.0.2.4", $"Delete a= {swapped}"],
            Read(log.Machine.Events!, EventPosition.Zero, log.Machine.LastApplied));
    }

    [Fact]
    public void A_write_that_comes_again_is_one_event()
    {
        var log = Recorded();
        var session = log.Open(1000);
        var write = Command.Put(B("a"), B("1")).In(session, 0);
        log.One(1000, write);
        log.One(1000, Command.Put(B("a"), B("1")).In(session, 0, isRetry: true));
        log.One(1000, Command.Put(B("k"), B("2")).Under("id"));
        log.One(1000, Command.Put(B("k"), B("2")).Under("id"));
        Assert.Equal(["Put a=1 1.0.2.0", "Put k=2 1.0.4.0"], Read(log.Machine.Events!, EventPosition.Zero, log.Machine.LastApplied));
    }

    [Fact]
    public void A_record_that_falls_due_expires_in_the_entry_that_removes_it()
    {
        var log = Recorded();
        var put = log.One(1000, Command.Put(B("a"), B("1"), ttlMs: 50));
        log.Apply(1100, Command.Put(B("b"), B("2")));
        var events = new List<ShardEvent>();
        Assert.True(log.Machine.Events!.Read(EventPosition.Zero, log.Machine.LastApplied, All, int.MaxValue, int.MaxValue, events, out _));
        Assert.Equal([ShardEventKind.Put, ShardEventKind.Expire, ShardEventKind.Put], events.Select(e => e.Kind));
        Assert.Equal(put.Version, events[1].Version);
        Assert.Equal(
            [new EventPosition(LogIndex.Zero, 1), new EventPosition(new LogIndex(1), 1), new EventPosition(new LogIndex(1), 2)],
            events.Select(e => e.After));
    }

    [Fact, Slow]
    public void Long_values_are_kept_within_the_same_bound()
    {
        const int bound = 300_000;
        var log = new EventLog(bound, LogIndex.Zero);
        var random = new Random(3);
        var written = new List<string>();
        for (var entry = new LogIndex(1); entry.Value <= 200; entry = entry.Next)
        {
            log.Begin(entry);
            var value = new byte[random.Next(3) == 0 ? Data.Record.LongBytes + random.Next(20_000) : random.Next(3000)];
            random.NextBytes(value);
            if (value.Length < Data.Record.LongBytes)
            {
                log.Add(ShardEventKind.Put, B($"k{entry}"), value, new Flotilla.Data.Version(1, 0, entry.Value, 0));
            }
            else
            {
                log.AddPut(B($"k{entry}"), value, new Flotilla.Data.Version(1, 0, entry.Value, 0));
            }

            written.Add($"Put k{entry} {Convert.ToHexString(value)} 1.0.{entry}.0");
            Assert.InRange(log.Bytes, value.Length, bound);
            var events = new List<ShardEvent>();
            Assert.True(log.Read(log.Floor, entry, All, int.MaxValue, int.MaxValue, events, out var reached));
            Assert.Equal(EventPosition.After(entry), reached);
            var seen = events.ConvertAll(e => $"{e.Kind} {Text(e.Key)} {Convert.ToHexString(e.Value.Span)} {e.Version}");
            Assert.Equal(written[^events.Count..], seen);
            Assert.True(events.Count > Math.Min(written.Count, 2) - 1);
        }
    }

    [Fact]
    public void Every_position_resumes_exactly_behind_it()
    {
        var log = Recorded();
        for (var i = 0; i < 300; i++)
        {
            log.Apply(1000, [.. Enumerable.Range(0, (i % 5) + 1).Select(c => Command.Put(B($"k{i}-{c}"), new byte[200]))]);
        }

        var machine = log.Machine;
        var all = new List<ShardEvent>();
        Assert.True(machine.Events!.Read(EventPosition.Zero, machine.LastApplied, All, int.MaxValue, int.MaxValue, all, out var end));
        Assert.Equal(900, all.Count);
        Assert.Equal(EventPosition.After(machine.LastApplied), end);
        for (var i = 0; i < all.Count; i += 7)
        {
            var rest = new List<ShardEvent>();
            Assert.True(machine.Events.Read(all[i].After, machine.LastApplied, All, int.MaxValue, int.MaxValue, rest, out _));
            Assert.Equal(all.Skip(i + 1).Select(e => e.After), rest.Select(e => e.After));
        }

        // Reads in small chunks while one entry after the other is applied.
        var slowly = new List<EventPosition>();
        var at = EventPosition.Zero;
        for (var applied = LogIndex.Zero; applied <= machine.LastApplied; applied = applied.Next)
        {
            var bite = new List<ShardEvent>();
            do
            {
                bite.Clear();
                Assert.True(machine.Events.Read(at, applied, All, 300, int.MaxValue, bite, out at));
                slowly.AddRange(bite.Select(e => e.After));
            }
            while (bite.Count > 0);
            Assert.Equal(EventPosition.After(applied), at);
        }

        Assert.Equal(all.Select(e => e.After), slowly);
    }

    [Fact]
    public void A_filter_passes_over_what_it_does_not_take_and_says_how_far_it_came()
    {
        var log = Recorded();
        log.Apply(
            1000, Command.Put(B("a/1"), B("x")), Command.Put(B("b"), B("y")), Command.Put(B("a/2"), B("z")), Command.Put(B("a"), B("w")));
        Assert.Equal(
            ["Put a/1=x 1.0.1.0", "Put a/2=z 1.0.1.2"],
            Read(log.Machine.Events!, EventPosition.Zero, log.Machine.LastApplied, new EventFilter(B("a/"), IsKey: false)));
        Assert.Equal(
            ["Put a=w 1.0.1.3"],
            Read(log.Machine.Events!, EventPosition.Zero, log.Machine.LastApplied, new EventFilter(B("a"), IsKey: true)));
        var none = new List<ShardEvent>();
        Assert.True(log.Machine.Events!.Read(
            EventPosition.Zero, log.Machine.LastApplied, new EventFilter(B("c"), false), 100, maxScanned: 70, none, out var reached));
        Assert.Empty(none);
        Assert.Equal(new EventPosition(LogIndex.Zero, 2), reached);
    }

    [Fact]
    public void What_is_kept_is_bounded_and_a_position_before_it_is_refused()
    {
        var log = new LogOf();
        log.Machine.Events = new EventLog(256 << 10, LogIndex.Zero);
        for (var i = 0; i < 2000; i++)
        {
            log.One(1000, Command.Put(B($"k{i}"), new byte[1000]));
        }

        var events = log.Machine.Events;
        Assert.InRange(events.Bytes, 192 << 10, 256 << 10);
        Assert.False(events.Read(EventPosition.Zero, log.Machine.LastApplied, All, 100, 100, [], out _));
        var floor = events.Floor;
        var kept = Read(events, floor, log.Machine.LastApplied);
        Assert.Equal(2000 - (int)floor.Through.Value - (int)floor.Next, kept.Count);

        // An event that is larger than the limit is kept alone.
        log.One(1000, Command.Put(B("big"), new byte[512 << 10]));
        Assert.Single(Read(events, events.Floor, log.Machine.LastApplied));
    }

    [Fact]
    public async Task Readers_on_other_threads_see_every_event_once_while_it_is_written()
    {
        const int Entries = 20_000;
        var log = new LogOf();
        var events = log.Machine.Events = new EventLog(64L << 20, LogIndex.Zero);
        var applied = 0UL;
        var readers = Enumerable.Range(0, 2).Select(_ => Task.Run(() =>
        {
            var seen = 0UL;
            var at = EventPosition.Zero;
            var batch = new List<ShardEvent>();
            while (seen < Entries)
            {
                batch.Clear();
                Assert.True(events.Read(at, new LogIndex(Volatile.Read(ref applied)), All, 64 << 10, int.MaxValue, batch, out at));
                foreach (var e in batch)
                {
                    Assert.Equal(++seen, e.Version.Counter);
                    Assert.Equal($"k{seen}", Text(e.Key));
                }
            }
        })).ToArray();
        for (var i = 1; i <= Entries; i++)
        {
            log.One(1000, Command.Put(B($"k{i}"), B("v")));
            Volatile.Write(ref applied, (ulong)i);
        }

        await Task.WhenAll(readers).WaitAsync(TimeSpan.FromSeconds(30), TestContext.Current.CancellationToken);
    }

    [Theory]
    [InlineData(2000)]
    [InlineData(70_000)]
    public void Large_values_of_other_keys_do_not_end_a_watch_that_has_paused(int valueBytes)
    {
        var log = new LogOf();
        log.Machine.KeepEvents(256 << 10);
        for (var i = 1; i <= 500; i++)
        {
            log.Apply(1000, Command.Put(B("large"), new byte[valueBytes]), Command.Increment(B("small"), 1));
        }

        var (events, applied) = (log.Machine.Events!, log.Machine.LastApplied);
        Assert.True(events.Floor > EventPosition.After(new LogIndex(300)));
        var read = new List<ShardEvent>();
        for (var at = EventPosition.Zero; at < events.End(applied);)
        {
            Assert.True(events.Read(at, applied, new EventFilter(B("small"), IsKey: true), 1000, 1 << 20, read, out at));
        }

        Assert.Equal(Enumerable.Range(1, 500), read.Select(static one => int.Parse(one.Value.Span, provider: null)));
        Assert.False(events.Read(EventPosition.Zero, applied, All, 1000, 1 << 20, [], out _));

        for (var i = 0; i < 10_000; i++)
        {
            log.Apply(1000, Command.Put(B("large"), new byte[200]));
        }

        var unseen = new EventFilter(B("other"), IsKey: true);
        Assert.False(events.Read(EventPosition.Zero, log.Machine.LastApplied, unseen, 1000, 1 << 20, [], out _));
    }

    [Fact]
    public void A_burst_of_large_values_does_not_end_a_watch_that_has_paused_among_small_ones()
    {
        var log = new LogOf();
        log.Machine.KeepEvents(256 << 10);
        for (var i = 1; i <= 503; i++)
        {
            log.Apply(1000, i <= 500 ? Command.Increment(B("small"), 1) : Command.Put(B("large"), new byte[200_000]));
        }

        var events = log.Machine.Events!;
        var read = new List<ShardEvent>();
        Assert.True(events.Floor > EventPosition.After(new LogIndex(500)));
        Assert.True(events.Read(EventPosition.Zero, log.Machine.LastApplied, new(B("small"), IsKey: true), 1 << 20, 1 << 20, read, out _));
        Assert.Equal(500, read.Count);
    }

    [Fact]
    public void A_log_that_shrinks_keeps_the_small_events_among_large_values()
    {
        var log = new LogOf();
        log.Machine.KeepEvents(1 << 20);
        for (var i = 1; i <= 500; i++)
        {
            log.Apply(1000, Command.Put(B("large"), new byte[4000]), Command.Increment(B("small"), 1));
        }

        var events = log.Machine.Events!;
        events.ShrinkTo(256 << 10);
        var read = new List<ShardEvent>();
        for (var at = EventPosition.Zero; at < events.End(log.Machine.LastApplied);)
        {
            Assert.True(events.Read(at, log.Machine.LastApplied, new EventFilter(B("small"), IsKey: true), 1000, 1 << 20, read, out at));
        }

        Assert.Equal(Enumerable.Range(1, 500), read.Select(static one => int.Parse(one.Value.Span, provider: null)));
        Assert.InRange(events.TotalBytes, 0, (256 + 128) << 10);
    }

    [Fact, Slow]
    public async Task A_reader_on_another_thread_misses_no_small_event_while_large_ones_push_them_out()
    {
        const ulong Entries = 20_000;
        var log = new EventLog(2 << 20, default(LogIndex));
        var applied = 0UL;
        var writer = Task.Run(
            () =>
            {
                var large = new byte[4000];
                for (var entry = 1UL; entry <= Entries; entry++)
                {
                    log.Begin(new LogIndex(entry));
                    log.Add(ShardEventKind.Put, "l"u8, large, default);
                    log.Add(ShardEventKind.Put, "s"u8, BitConverter.GetBytes(entry), default);
                    Volatile.Write(ref applied, entry);
                }
            },
            TestContext.Current.CancellationToken);
        var read = new List<ShardEvent>();
        for (var at = EventPosition.Zero; at < log.End(new LogIndex(Entries));)
        {
            Assert.True(log.Read(at, new LogIndex(Volatile.Read(ref applied)), new(B("s"), IsKey: true), 100, 1 << 20, read, out at));
        }

        await writer;
        Assert.Equal(Enumerable.Range(1, (int)Entries), read.Select(static one => BitConverter.ToInt32(one.Value.Span)));
    }

    [Fact]
    public void Events_that_nobody_reads_leave_no_garbage()
    {
        var log = new EventLog(256 << 10, LogIndex.Zero);
        AddNumbered(log, first: 1, last: 20_000); // The older events have reached their limit too.
        var before = GC.GetAllocatedBytesForCurrentThread();
        AddNumbered(log, first: 20_001, last: 30_000);
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 64 << 10);
    }

    [Fact]
    public void Events_that_were_read_or_saved_stay_as_they_are_when_the_log_drops_them()
    {
        var log = new EventLog(256 << 10, LogIndex.Zero);
        AddNumbered(log, first: 1, last: 1000);
        var read = new List<ShardEvent>();
        Assert.True(log.Read(log.Floor, new LogIndex(1000), All, int.MaxValue, int.MaxValue, read, out _));
        AddNumbered(log, first: 1001, last: 2000);
        var saved = log.Save();
        var copies = saved.ConvertAll(static part => part.Segment.ToArray());

        AddNumbered(log, first: 2001, last: 3000);
        Assert.NotEmpty(read);
        Assert.All(read, AssertNumbered);
        Assert.Equal(copies, saved.ConvertAll(static part => part.Segment.ToArray()));
    }

    [Fact]
    public async Task A_reader_that_the_writer_overtakes_gets_a_gap_and_no_wrong_event()
    {
        const ulong Entries = 200_000;
        var log = new EventLog(256 << 10, LogIndex.Zero);
        var applied = 0UL;
        var reader = Task.Run(() =>
        {
            var events = new List<ShardEvent>();
            for (var through = 0UL; through < Entries; through = Volatile.Read(ref applied))
            {
                // The oldest segment is the next one whose array is taken back.
                var from = log.Floor;
                events.Clear();
                if (log.Read(from, new LogIndex(through), All, 80 << 10, int.MaxValue, events, out _) && events.Count > 0)
                {
                    Assert.Equal(from.Through.Value + from.Next + 1, events[0].Version.Counter);
                    Assert.Equal(events.Count - 1, (int)(events[^1].Version.Counter - events[0].Version.Counter));
                    events.ForEach(AssertNumbered);
                }
            }
        }, TestContext.Current.CancellationToken);
        for (var entry = 1UL; entry <= Entries; entry++)
        {
            AddNumbered(log, entry, entry);
            Volatile.Write(ref applied, entry);
        }

        await reader.WaitAsync(TimeSpan.FromSeconds(30), TestContext.Current.CancellationToken);
    }

    [Fact]
    public void A_machine_made_from_an_image_keeps_the_same_events_at_the_same_positions_from_there_on()
    {
        var log = Recorded();
        log.Apply(1000, Command.Put(B("a"), B("1"), ttlMs: 100), Command.Put(B("b"), B("1"), ttlMs: 100));
        var restored = Images.Restored(log.Machine);
        restored.Events = new EventLog(1 << 20, restored.LastApplied);
        var from = EventPosition.After(log.Machine.LastApplied);
        for (var i = 0; i < 5; i++)
        {
            log.Apply(1080 + (i * 10), Command.Put(B($"c{i}"), B("1")), Command.Delete(B("b")));
            new EntryRun(restored).Begin(log.Entries[^1], null);
        }

        Assert.Equal(ReadAll(log.Machine, from), ReadAll(restored, from));
        Assert.False(restored.Events.Read(EventPosition.Zero, restored.LastApplied, All, 100, 100, [], out _));
    }

    [Fact]
    public void A_move_makes_marks_and_no_events_and_says_which_freeze_comes_first()
    {
        var slots = AllSlots;
        var (source, target) = (new Shard(1, new MoveOptions(), slots), new Shard(2, new MoveOptions(), []));
        var sourceEvents = source.Machine.Events = new EventLog(1 << 20, source.Machine.LastApplied);
        var targetEvents = target.Machine.Events = new EventLog(1 << 20, target.Machine.LastApplied);
        Put(source, "a", "1");
        Assert.True(source.Propose(ShardLogCodec.Encode(
            1000, new ShardLogEntry.Begin(source.Group, target.Id, target.Group, SlotEpochs.Of(SlotSet.Of(slots), SlotEpoch.First)))));
        source.Commit();
        var move = source.Machine.LastApplied;
        Put(source, "a", "2");
        Pair.Run(source, target);
        Put(target, "a", "3");

        Assert.Equal(
            ["Put a=1 1.0.2.0", "Put a=2 1.0.4.0"], Read(sourceEvents, EventPosition.After(new LogIndex(1)), source.Machine.LastApplied));
        var came = new List<ShardEvent>();
        Assert.True(targetEvents.Read(
            EventPosition.After(new LogIndex(1)), target.Machine.LastApplied, new EventFilter(B("other"), true), int.MaxValue,
            int.MaxValue, came, out _));
        Assert.Equal((ShardEventKind.Came, source.Id, move), (Assert.Single(came).Kind, came[0].Source, came[0].Move));
        Assert.Equal(source.Machine.Ownership.Group, came[0].SourceGroup);
        var after = Read(targetEvents, EventPosition.After(new LogIndex(1)), target.Machine.LastApplied);
        Assert.Equal(2, after.Count);
        Assert.StartsWith("Put a=3 2.0.", after[1], StringComparison.Ordinal);

        // The freeze lies ahead of a reader of the source until the reader has read all events of the slots there.
        Assert.True(sourceEvents.IsFreezeAhead(EventPosition.After(move), move));
        Assert.True(sourceEvents.IsFreezeAhead(EventPosition.After(move.Next), move));
        Assert.False(sourceEvents.IsFreezeAhead(EventPosition.After(source.Machine.LastApplied), move));
        Assert.Null(sourceEvents.IsFreezeAhead(EventPosition.Zero, move));
    }

    // Each entry has one put of 1,000 bytes, which are all the lowest byte of its index.
    private static void AddNumbered(EventLog log, ulong first, ulong last)
    {
        Span<byte> value = stackalloc byte[1000];
        for (var entry = first; entry <= last; entry++)
        {
            value.Fill((byte)entry);
            log.Begin(new LogIndex(entry));
            log.Add(ShardEventKind.Put, "key"u8, value, new Flotilla.Data.Version(1, 0, entry, 0));
        }
    }

    [Theory, InlineData(10), InlineData(60_000)]
    public void A_small_history_keeps_the_newest_events_of_other_keys(int otherBytes)
    {
        var log = new LogOf();
        log.Machine.Events = new EventLog(32 << 10, LogIndex.Zero);
        for (var i = 0; i < 20_000_000 / (otherBytes + 2000); i++)
        {
            var before = EventPosition.After(log.Machine.LastApplied);
            log.Apply(1000, Command.Put(B("watched"), B("1")), Command.Put(B("other"), new byte[otherBytes]), Command.Put(B("z"), B("2")));
            Assert.Single(Read(log.Machine.Events, before, log.Machine.LastApplied, new EventFilter(B("watched"), IsKey: true)));
        }
    }

    private static void AssertNumbered(ShardEvent read)
    {
        Assert.Equal(1000, read.Value.Length);
        Assert.False(read.Value.Span.ContainsAnyExcept((byte)read.Version.Counter));
    }

    private static LogOf Recorded()
    {
        var log = new LogOf();
        log.Machine.Events = new EventLog(8 << 20, LogIndex.Zero);
        return log;
    }

    private static void Put(Shard shard, string key, string value)
    {
        Assert.True(shard.Propose(CommandCodec.Encode(1000, [Command.Put(B(key), B(value))])));
        shard.Commit();
    }

    private static List<string> ReadAll(StateMachine machine, EventPosition from) => Read(machine.Events!, from, machine.LastApplied);

    private static List<string> Read(EventLog log, EventPosition from, LogIndex applied, EventFilter filter = default)
    {
        var events = new List<ShardEvent>();
        Assert.True(log.Read(from, applied, in filter, int.MaxValue, int.MaxValue, events, out _));
        return [.. events.Select(e => e.Kind == ShardEventKind.Came ? "Came" : $"{e.Kind} {Text(e.Key)}={Text(e.Value)} {e.Version}")];
    }
}
