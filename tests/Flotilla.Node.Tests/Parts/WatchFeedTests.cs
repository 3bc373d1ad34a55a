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

/// <summary>The watches of a process share one feed, and read by themselves only while they are behind it.</summary>
[Trait("Hazard", "125")]
public sealed class WatchFeedTests
{
    private static readonly ShardId One = new(1);
    private static readonly ShardId Two = new(2);

    private readonly FakeEventLogs _shards = new(shards: 2) { WaitsForEvents = true };
    private ulong _lastCounter;

    [SimulatedFact(Seeds = "1")]
    public async Task Idle_watches_cost_no_requests()
    {
        var watches = WatchesWith(queueBytes: 1 << 20);
        await using var first = await OpenAsync(watches, "first/");
        await Claim.PassAsync(0.2);
        var withOne = await CountRequestsAsync();

        var others = await Task.WhenAll(Enumerable.Range(0, 1000).Select(i => OpenAsync(watches, $"p{i}/")));
        Assert.InRange(await CountRequestsAsync(), 1, withOne + 2);

        Put(One, "p7/k");
        await TakesAsync(others[7], "p7/k");
        Assert.All(others, static other => Assert.Null(other.TryTake()));
        await Task.WhenAll(others.Select(static other => other.DisposeAsync().AsTask()));

        async Task<int> CountRequestsAsync()
        {
            var before = _shards.Requests;
            await Claim.PassAsync(10);
            return _shards.Requests - before;
        }
    }

    [SimulatedFact]
    public async Task Writes_to_unwatched_keys_are_read_in_batches_and_delay_only_the_first_watched_event()
    {
        await using var watch = await OpenSyncedAsync(WatchesWith(queueBytes: 1 << 20), "a/");
        var before = _shards.Requests;
        for (var i = 0; i < 500; i++)
        {
            Put(One, "other");
            await Claim.PassAsync(0.002);
        }

        Assert.InRange(_shards.Requests - before, 1, 110);

        Put(One, "a/first");
        await Claim.PassAsync(0.011);
        Assert.NotNull(watch.TryTake());

        await Claim.PassAsync(0.01);
        for (var i = 0; i < 20; i++)
        {
            Put(One, "other");
            await Claim.PassAsync(0.001);
            Put(One, "a/next");
            await Claim.PassAsync(0.002); // The fake replicas look for events each millisecond.
            Assert.NotNull(watch.TryTake());
        }
    }

    [SimulatedFact]
    public async Task A_wait_ends_with_its_timeout_an_event_or_its_cancellation()
    {
        var watches = WatchesWith(queueBytes: 1 << 20);
        await using var slow = await OpenSyncedAsync(watches, "a/");
        await using var quick = await OpenSyncedAsync(watches, "b/");
        using var stop = new CancellationTokenSource();

        // Joining the feed may have left a wake-up, which ends the first wait. Its alarm then ends the second wait.
        foreach (var watch in (IWatchStream[])[slow, slow, quick, quick])
        {
            await watch.WaitAsync(TimeSpan.FromMilliseconds(10), stop.Token);
        }

        var longWait = WaitAsync(slow, seconds: 60);
        var shortWait = WaitAsync(quick, seconds: 1);
        await Claim.ThroughoutAsync(0.99, () => !shortWait.IsCompleted, "the timeout has not ended");
        await Claim.WithinAsync(0.02, () => shortWait.IsCompleted, "the timeout ends");
        Assert.False(longWait.IsCompleted);

        Put(One, "a/1");
        await Claim.WithinAsync(0.02, () => longWait.IsCompleted, "the event ends the wait");
        Assert.NotNull(slow.TryTake());

        var cancelled = WaitAsync(slow, seconds: 60);
        Assert.False(cancelled.IsCompleted);
        await Machines.Machine.Current.CancelAsync(stop);
        await Claim.WithinAsync(0.01, () => cancelled.IsCompletedSuccessfully, "the cancellation ends the wait");

        async Task WaitAsync(IWatchStream watch, int seconds) => await watch.WaitAsync(TimeSpan.FromSeconds(seconds), stop.Token);
    }

    [SimulatedFact]
    public async Task The_feed_stops_with_the_last_watch()
    {
        var watches = WatchesWith(queueBytes: 1 << 20);
        await using (await OpenAsync(watches, ""))
        {
            await Claim.PassAsync(0.2);
        }

        var before = _shards.Requests;
        await Claim.ThroughoutAsync(3, () => _shards.Requests == before, "nothing is read");
    }

    [SimulatedFact]
    public async Task The_cursor_of_an_idle_watch_follows_the_feed()
    {
        await using var watch = await OpenSyncedAsync(WatchesWith(queueBytes: 1 << 20), "a/");
        Put(One, "b");
        await Claim.PassAsync(0.01);
        Assert.True(WatchCursor.TryDecode(watch.Cursor, out _, out var positions, out _));
        Assert.Equal(_shards.EndOf(One), positions[0].At);
    }

    [SimulatedFact]
    public async Task A_stalled_watch_delays_no_other_holds_no_memory_and_catches_up_later()
    {
        const int QueueBytes = 20_000;
        var watches = WatchesWith(QueueBytes);
        await using var stalled = await OpenSyncedAsync(watches, "");
        await using var reading = await OpenSyncedAsync(watches, "");
        var keys = Enumerable.Range(0, 500).Select(static i => $"k{i}").ToArray();
        foreach (var key in keys)
        {
            Put(One, key);
            await TakesAsync(reading, key);
            Assert.InRange(watches.Load.QueuedBytes, 0, QueueBytes);
        }

        Assert.Equal(0, watches.Load.QueuedBytes);
        await TakesAsync(stalled, keys);

        // Back at the feed, it shares the encoding of an event again.
        await DrainAsync(stalled);
        Put(Two, "last");
        Assert.Same((await TakesAsync(reading, "last"))[0].Encodings!, (await TakesAsync(stalled, "last"))[0].Encodings);
    }

    [SimulatedFact]
    public async Task A_long_value_is_fetched_once_and_only_if_its_key_is_watched()
    {
        var watches = WatchesWith(queueBytes: 1 << 20);
        await using var first = await OpenSyncedAsync(watches, "a/");
        await using var second = await OpenSyncedAsync(watches, "a/");
        var value = new byte[50_000];
        Put(One, "b/other", value);
        Put(One, "a/wanted", value);
        Assert.Equal(value, (await TakesAsync(first, "a/wanted"))[0].Value.ToArray());
        Assert.Equal(value, (await TakesAsync(second, "a/wanted"))[0].Value.ToArray());
        Assert.Equal(value.Length, _shards.ValueBytesSent);
    }

    [SimulatedFact]
    public async Task A_lost_value_ends_only_the_watches_of_its_key()
    {
        var watches = WatchesWith(queueBytes: 1 << 20);
        await using var wantsIt = await OpenSyncedAsync(watches, "a/");
        await using var other = await OpenSyncedAsync(watches, "b/");
        Put(One, "a/1");
        _shards.PutWithLostValue(One, "a/2");
        Put(One, "a/3");
        Put(One, "b/1");
        await TakesAsync(other, "b/1");
        await TakesAsync(wantsIt, "a/1");
        await Claim.WithinAsync(0.1, () => wantsIt.TryTake() is null && wantsIt.End == WatchEnd.Slow, "the watch ends at the gap");
        Assert.Equal(WatchEnd.None, other.End);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Stalled_watches_that_are_catching_up_leave_their_turns_to_others()
    {
        var watches = WatchesWith(queueBytes: 1 << 20);
        await using var first = await OpenSyncedAsync(watches, "");
        var cursor = first.Cursor;
        var keys = Enumerable.Range(0, 30).Select(static i => $"k{i}").ToArray();
        Array.ForEach(keys, key => Put(One, key, new byte[4000]));
        await TakesAsync(first, keys);

        var stalled = await Task.WhenAll(Enumerable.Range(0, 300).Select(_ => OpenAsync(watches, "", cursor)));
        await using var reading = await OpenAsync(watches, "", cursor);
        await Claim.PassAsync(0.3);
        await TakesAsync(reading, keys);
        await TakesAsync(stalled[0], keys);
        await Task.WhenAll(stalled.Select(static one => one.DisposeAsync().AsTask()));
    }

    [SimulatedFact(Seeds = "1..30")]
    public async Task Watches_that_stall_and_resume_at_random_get_each_event_once_and_in_order_while_slots_move()
    {
        var random = SimulatedWorld.Current.Random;
        var watches = WatchesWith(queueBytes: 5000);
        string[] keys = ["a/1", "a/2", "b/1", "b/2"];
        var owners = keys.ToDictionary(static key => key, static _ => One, StringComparer.Ordinal);
        var written = new List<(string Key, Version Version)>();
        var readers = await Task.WhenAll(((string[])["", "", "a/", "b/1"]).Select(async prefix =>
            new Reader(prefix, await OpenAsync(watches, prefix))));
        for (var step = 1UL; step <= 600; step++)
        {
            var key = keys[random.Next(keys.Length)];
            if (random.Next(8) == 0)
            {
                var source = owners[key];
                owners[key] = source == One ? Two : One;
                _shards.Add(source, ShardEventKind.Frozen, move: step);
                _shards.Add(owners[key], ShardEventKind.Came, source: source, move: step);
            }
            else
            {
                written.Add((key, Put(owners[key], key, new byte[random.Next(10) == 0 ? 2000 : 10])));
            }

            await Claim.PassAsync(random.Next(3) * 0.002);
            var reader = readers[random.Next(readers.Length)];
            reader.Take(random.Next(12));
            if (random.Next(30) == 0)
            {
                var cursor = reader.Stream.Cursor;
                await reader.Stream.DisposeAsync();
                reader.Stream = await OpenAsync(watches, reader.Prefix, cursor);
            }
        }

        foreach (var reader in readers)
        {
            var wanted = written.FindAll(write => write.Key.StartsWith(reader.Prefix, StringComparison.Ordinal));
            await Claim.WithinAsync(1, () => reader.Take(int.MaxValue) >= wanted.Count, "all events come");
            Assert.Equal(ByKey(wanted), ByKey(reader.Seen));
            await reader.Stream.DisposeAsync();
        }

        // The sort is stable, so the events of each key stay in the order in which they came.
        static IEnumerable<(string, Version)> ByKey(List<(string Key, Version Version)> events) =>
            events.OrderBy(static one => one.Key, StringComparer.Ordinal);
    }

    [SimulatedFact]
    public async Task The_end_of_a_shard_that_never_owned_a_slot_leaves_the_cursors_valid()
    {
        var watches = WatchesWith(queueBytes: 1 << 20);
        Put(One, "before");
        await using var watch = await OpenSyncedAsync(watches, "");
        _shards.Add(One, ShardEventKind.Ended);
        await Claim.PassAsync(0.01);
        _shards.Retire(One);
        await using var resumed = await OpenAsync(watches, "", watch.Cursor);
        Put(Two, "k");
        await TakesAsync(resumed, "k");
    }

    private static async Task<IWatchStream> OpenAsync(Watches watches, string prefix, string? from = null)
    {
        var opening = await watches.OpenAsync(new WatchRequest(new EventFilter(Bytes(prefix), IsKey: false), from), CancellationToken.None);
        Assert.True(opening.Outcome == WatchOutcome.Open, $"{opening.Outcome}: {opening.Detail}");
        return opening.Stream!;
    }

    private static async Task<IWatchStream> OpenSyncedAsync(Watches watches, string prefix)
    {
        var stream = await OpenAsync(watches, prefix);
        await DrainAsync(stream);
        return stream;
    }

    /// <summary>Reads for long enough that a watch without new events reaches the feed.</summary>
    private static Task DrainAsync(IWatchStream stream) => Claim.ThroughoutAsync(0.1, () => stream.TryTake() is null, "no event comes");

    private static async Task<List<WatchEvent>> TakesAsync(IWatchStream stream, params string[] keys)
    {
        var seen = new List<WatchEvent>();
        await Claim.WithinAsync(
            0.2,
            () =>
            {
                while (stream.TryTake() is { } read)
                {
                    seen.Add(read);
                }

                return seen.Count >= keys.Length;
            },
            "the events come");
        Assert.Equal(keys, seen.Select(static read => Text(read.Key)), StringComparer.Ordinal);
        return seen;
    }

    private Watches WatchesWith(long queueBytes) =>
        new(_shards.Cluster, _shards, new WatchLimits(MaxWatches: 2000, queueBytes), TimeSpan.FromSeconds(5), NullLogger.Instance);

    private Version Put(ShardId shard, string key, byte[]? value = null)
    {
        var version = new Version(1, 0, ++_lastCounter, 0);
        _shards.Add(shard, ShardEventKind.Put, key, version, value: value);
        return version;
    }

    private sealed class Reader(string prefix, IWatchStream stream)
    {
        public string Prefix => prefix;

        public IWatchStream Stream { get; set; } = stream;

        public List<(string Key, Version Version)> Seen { get; } = [];

        /// <summary>Takes up to this many events, and returns how many it has taken in all.</summary>
        public int Take(int count)
        {
            for (; count > 0 && Stream.TryTake() is { } read; count--)
            {
                Assert.False(read.Value.IsEmpty);
                Assert.DoesNotContain((Text(read.Key), read.Version), Seen);
                Seen.Add((Text(read.Key), read.Version));
            }

            Assert.Equal(WatchEnd.None, Stream.End);
            return Seen.Count;
        }
    }
}
