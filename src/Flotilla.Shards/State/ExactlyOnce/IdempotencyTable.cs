using System.Globalization;
using System.Text;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Results;
using Flotilla.Topology;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// Deduplicates retried writes by their idempotency keys. For each key, the table stores a digest of the command and the command's result,
/// until the key expires in log time. Part of the state machine.
/// <para>In this class, a <em>key</em> is an idempotency key, and its <em>name</em> is its 128-bit hash. Keys with similar lifetimes share
/// a queue, called a <em>lane</em> (<see cref="KeyLane"/>), which stores them in pages. A key's <em>location</em> is its page and its
/// offset there. A <em>wide</em> result is one that needs extra space. A key is <em>due</em> when it expires.</para>
/// <para>A <em>step</em> is the most log time that one entry may deduct from a key's lifetime. A longer jump counts as an outage, and
/// extends the lifetimes (<see cref="Lifetimes"/>).</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>The table is made for many keys with short lives. Each counts as <see cref="CountedBytes"/>, whatever its
/// length. Keys enter at the end of a queue and leave at its front. A snapshot takes one reference per 512 keys.</item>
/// <item>The lookup includes the slot of the command's own key. So a key means the same after its slot has moved, and
/// keys of two shards never mix.</item>
/// <item>Only digests are stored (<see cref="Digest128"/>): 128 bits of slot and key, 64 bits of the command. A new key collides
/// with one of a million others once in 2^108 cases. It is then refused as used for another command, except once in 2^64 of these
/// cases. A client that causes a collision must write both keys to one slot, and gains no more than by using one key twice.</item>
/// <item>A write with an end time is executed at most once, however late its attempts arrive and however far log time jumps.
/// It is executed only before its end, and its result is kept until then. All attempts must name the same end. That end is a
/// wall time. If the shard's wall time is set back, this holds for attempts up to <see cref="ShardTime.LateRetryMs"/> after the end.</item>
/// <item>A full table does not stay full. The entry that needs space first advances the log time, as for sessions. And
/// each entry can remove <see cref="MaxExpiredPerEntry"/> more keys than it adds.</item>
/// </list>
/// </remarks>
internal sealed class IdempotencyTable
{
    /// <summary>
    /// The most expired keys that an entry removes, in addition to one for each of its commands. The others already count as missing.
    /// </summary>
    public const int MaxExpiredPerEntry = 1024;

    /// <summary>
    /// The size that is charged for each key. It is about the most that a key takes: 48 bytes, plus its share of buckets and spare
    /// capacity. It must never change or differ between nodes, because rejections depend on it.
    /// </summary>
    public const int CountedBytes = 64;

    /// <summary>
    /// The additional size that is charged for a result that does not fit into a key's 48 bytes, such as an increment's. For an atomic
    /// batch, the size of its results is charged on top.
    /// </summary>
    public const int CountedWideBytes = 48;

    private readonly KeyPages _pages = new();
    private readonly KeyIndex _index;
    private readonly List<KeyLane> _lanes = []; // sorted by lane number; an empty lane is removed
    private long _wideBytes; // the size that is charged for all wide results

    /// <summary>An empty table.</summary>
    public IdempotencyTable() => _index = new KeyIndex(_pages);

    /// <summary>The number of stored keys, including expired keys that were used again before their removal.</summary>
    public long Count { get; private set; }

    /// <summary>
    /// True if the write under this key must be executed, and then stored by <see cref="Record"/>. Otherwise the answer
    /// is the stored result or a refusal.
    /// </summary>
    public bool Admits(
        WriteIdentity.ByKey once, in Command command, Slot slot, long logTimeMs,
        out (UInt128 Name, ulong Digest) identity, out CommandResult answer, ShardTime time = default)
    {
        identity = (Digest128.OfKey(slot, once.Key.Span), (ulong)Digest128.Of(in command));
        if (TryFindLive(identity.Name, logTimeMs, out var stored))
        {
            answer = stored.Digest == identity.Digest ? AnswerOf(in stored) : CommandResult.Of(ResultCode.KeyReused);
            return false;
        }

        // A client may name an end time for its write (UntilMs). It must lie in the future, and within the lifetime of the stored result.
        var wallMs = once.WallTimeAt(logTimeMs, time);
        var hasEnded = wallMs >= once.UntilMs;
        var endsTooLate = once.UntilMs - wallMs > once.Terms.LifeMs;
        if (once.UntilMs != 0 && (hasEnded || endsTooLate))
        {
            answer = CommandResult.Of(new Reason.KeyEnded(wallMs));
            return false;
        }

        // The result is not known yet, so the new key counts as a wide one.
        var bytesWithNewKey = ((Count + 1) * CountedBytes) + _wideBytes + CountedWideBytes;
        var isFull = bytesWithNewKey > once.Terms.MaxBytes;
        answer = isFull ? CommandResult.Of(ResultCode.Overloaded) : default;
        return !isFull;
    }

    /// <summary>Finds the stored result of a write that was executed under this key. Changes nothing. False if there is none.</summary>
    public bool TryRecall(WriteIdentity.ByKey once, in Command command, Slot slot, long logTimeMs, out CommandResult answer)
    {
        var name = Digest128.OfKey(slot, once.Key.Span);
        if (TryFindLive(name, logTimeMs, out var stored) && stored.Digest == (ulong)Digest128.Of(in command))
        {
            answer = AnswerOf(in stored);
            return true;
        }

        answer = default;
        return false;
    }

    /// <summary>Stores the result of a write that was admitted and executed.</summary>
    public void Record(
        WriteIdentity.ByKey once, (UInt128 Name, ulong Digest) identity, Slot slot, in CommandResult result, long logTimeMs,
        ShardTime time = default)
    {
        // The key expires at the end time that the client has named, or else after its lifetime.
        var dueMs = once.UntilMs != 0 ? time.ToLog(once.UntilMs) : SaturatingSum(logTimeMs, once.Terms.LifeMs);

        // The result of an increment is stored compactly as a number. Any other value is the result of a batch.
        long? number = result.Code == ResultCode.Ok && IntegerText.TryParse(result.Value.Span, out var parsed) ? parsed : null;
        var record = new KeyRecord(identity.Name, identity.Digest, slot, result.Code, result.Version, number, dueMs)
        {
            Batch = number is null && !result.Value.IsEmpty ? result.Value.ToArray() : null,
        };
        if (!record.IsValid)
        {
            throw new InvalidOperationException($"An outcome {result.Code} is not one of execution.");
        }

        Add(KeyLane.For(dueMs - logTimeMs), in record);
    }

    /// <summary>
    /// Adds a key to the end of a lane. Of two keys with one name, the one that expires later counts, since it was
    /// added after the other had expired.
    /// </summary>
    public void Add(int lane, in KeyRecord key)
    {
        var location = LaneOf(lane).Add(in key, _pages);
        Count++;
        _wideBytes += WideBytesOf(in key);
        var existingLocation = _index.Find(key.Name);
        if (existingLocation >= 0)
        {
            if (DueAt(existingLocation) > key.DueMs)
            {
                return;
            }

            _index.Remove(key.Name, existingLocation);
        }

        _index.Add(key.Name, location);
    }

    /// <summary>
    /// Adds a key that arrived with its slot, unless the table already has that key, unexpired and with the same or a later expiry time.
    /// Such keys are never refused for lack of space.
    /// </summary>
    /// <param name="lane">The key's lane.</param>
    /// <param name="key">The key.</param>
    /// <param name="restartAtMs">The log time from which the key lives at least the shortest lifetime of its lane; 0 to keep the key's own
    /// expiry time.</param>
    public void Learn(int lane, in KeyRecord key, long restartAtMs = 0)
    {
        var location = _index.Find(key.Name);
        var knownUntilMs = location < 0 ? 0 : DueAt(location);
        var isAlreadyKnown = knownUntilMs >= key.DueMs && knownUntilMs > restartAtMs;
        if (isAlreadyKnown)
        {
            return;
        }

        var earliestDueMs = restartAtMs == 0 ? 0 : SaturatingSum(restartAtMs, KeyLane.ShortestOf(lane));
        Add(lane, key with { DueMs = Math.Max(key.DueMs, earliestDueMs) });
    }

    /// <summary>Adds the keys that a command restores from a backup, except expired ones. Their expiry times are wall times.</summary>
    public void LearnRestored(in Command command, long logTimeMs, ShardTime time)
    {
        foreach (var key in RestoredKeys.Read(in command))
        {
            var leftMs = Math.Min(key.DueMs - time.ToWall(logTimeMs), RestoredKeys.MaxLifeMs);
            if (leftMs > 0)
            {
                Learn(KeyLane.For(leftMs), key with { DueMs = logTimeMs + leftMs });
            }
        }
    }

    /// <summary>
    /// The log time by which the leader must append another entry; <see cref="long.MaxValue"/> if there is no live key. A longer gap
    /// between entries would count as an outage, and would extend the lifetimes of the keys (<see cref="Lifetimes"/>). The entry is due
    /// after 7/8 of the longest allowed gap (a <em>step</em>), which leaves a margin.
    /// </summary>
    public long NextStepMs(long logTimeMs) =>
        ShortestLived(logTimeMs) is not { } lane ? long.MaxValue : Math.Min(lane.LastDueMs, logTimeMs + (lane.StepMs / 8 * 7));

    /// <summary>
    /// If the log time advances by more than one step (<c>Lifetimes</c>), extends the lifetimes of all keys by the excess.
    /// </summary>
    public void Skip(long fromMs, long toMs)
    {
        var skippedMs = SkippedMs(fromMs, toMs);
        for (var i = 0; skippedMs > 0 && i < _lanes.Count; i++)
        {
            _lanes[i].Postpone(skippedMs, _pages);
        }
    }

    /// <summary>Extends the lifetimes of all live keys. They change lanes, so that they do not delay the removal of later keys.</summary>
    public void Prolong(long byMs, long logTimeMs)
    {
        var oldKeys = Snapshot();

        // Empties the table, and then adds the live keys again with their new expiry times.
        RemoveExpired(long.MaxValue, checked((int)Count));
        foreach (var run in oldKeys.Runs)
        {
            for (var offset = run.From; offset < run.To; offset++)
            {
                var key = run.Page[offset];
                if (key.DueMs > logTimeMs)
                {
                    var dueMs = ShardTime.Shift(key.DueMs, byMs);
                    Add(KeyLane.For(dueMs - logTimeMs), key with { DueMs = dueMs });
                }
            }
        }
    }

    /// <summary>Removes expired keys, before an entry with this many commands.</summary>
    public void RemoveExpired(long logTimeMs, int commands)
    {
        var removalsLeft = MaxExpiredPerEntry + commands;
        for (var i = 0; i < _lanes.Count && removalsLeft > 0;)
        {
            var lane = _lanes[i];
            while (removalsLeft > 0 && !lane.IsEmpty && lane.DueMs <= logTimeMs)
            {
                RemoveFirstOf(lane);
                removalsLeft--;
            }

            if (lane.IsEmpty)
            {
                _lanes.RemoveAt(i);
            }
            else
            {
                i++;
            }
        }
    }

    /// <summary>The current keys, in order. This copies one reference per page.</summary>
    public KeyImage Snapshot()
    {
        var runs = new List<KeyImage.Run>();
        foreach (var lane in _lanes)
        {
            var first = lane.First;
            for (var page = lane.Head; page is not null; page = page.After)
            {
                runs.Add(new KeyImage.Run(lane.Number, page, first, page.Count));
                first = 0;
            }
        }

        return new KeyImage([.. runs], Count);
    }

    /// <summary>Adds the whole table to a hash.</summary>
    public void AddTo(ref StableHash hash)
    {
        hash.Add((ulong)Count);
        foreach (var run in Snapshot().Runs)
        {
            for (var offset = run.From; offset < run.To; offset++)
            {
                hash.Add((ulong)run.Lane);
                run.Page[offset].AddTo(ref hash);
            }
        }
    }

    private bool TryFindLive(UInt128 name, long logTimeMs, out KeyRecord stored)
    {
        var location = _index.Find(name);
        if (location < 0)
        {
            stored = default;
            return false;
        }

        stored = _pages[location][KeyPages.OffsetOf(location)];
        return stored.DueMs > logTimeMs;
    }

    private long DueAt(int location) => _pages[location].DueOf(KeyPages.OffsetOf(location));

    private void RemoveFirstOf(KeyLane lane)
    {
        var key = lane.Head![lane.First];
        _index.Remove(key.Name, KeyPages.LocationOf(lane.Head.Id, lane.First));
        lane.RemoveFirst(_pages);
        Count--;
        _wideBytes -= WideBytesOf(in key);
    }

    private static long SaturatingSum(long timeMs, long lifeMs) => lifeMs > long.MaxValue - timeMs ? long.MaxValue : timeMs + lifeMs;

    // The lane with this number, which is created if it does not exist.
    private KeyLane LaneOf(int number)
    {
        var at = 0;
        while (at < _lanes.Count && _lanes[at].Number < number)
        {
            at++;
        }

        if (at == _lanes.Count || _lanes[at].Number != number)
        {
            _lanes.Insert(at, new KeyLane(number));
        }

        return _lanes[at];
    }

    // By how much a jump of log time exceeds one step; 0 or less if it does not. All keys use the step of the shortest lifetime: if some
    // were extended by more than others, they could expire in a different order.
    private long SkippedMs(long fromMs, long toMs) => ShortestLived(fromMs) is { } lane ? toMs - fromMs - lane.StepMs : 0;

    // The lane with the shortest lifetime that may still have a live key; null for none.
    private KeyLane? ShortestLived(long logTimeMs)
    {
        foreach (var lane in _lanes)
        {
            if (lane.LastDueMs > logTimeMs)
            {
                return lane;
            }
        }

        return null;
    }

    private static long WideBytesOf(in KeyRecord key) => KeyPage.IsWide(in key) ? CountedWideBytes + (key.Batch?.Length ?? 0) : 0;

    private static CommandResult AnswerOf(in KeyRecord stored) =>
        new(
            stored.Code,
            stored.Version,
            stored.Number is { } number ? Encoding.ASCII.GetBytes(number.ToString(CultureInfo.InvariantCulture)) : stored.Batch?.ToArray());
}

/// <summary>The keys of a table at one moment, lane by lane in the order of their arrival. Immutable; any thread may read it.</summary>
internal sealed class KeyImage(KeyImage.Run[] runs, long count)
{
    /// <summary>The keys, by page.</summary>
    public ReadOnlySpan<Run> Runs => runs;

    /// <summary>The number of keys.</summary>
    public long Count { get; } = count;

    /// <summary>The keys that were added after an older image. With null, all keys.</summary>
    public IEnumerable<Run> Since(KeyImage? older)
    {
        var endInOlderImage = new Dictionary<KeyPage, int>();
        foreach (var run in older is null ? [] : older.Runs)
        {
            endInOlderImage[run.Page] = run.To;
        }

        foreach (var run in runs)
        {
            var from = Math.Max(run.From, endInOlderImage.GetValueOrDefault(run.Page));
            if (from < run.To)
            {
                yield return run with { From = from };
            }
        }
    }

    /// <summary>Keys of one lane and page.</summary>
    public readonly record struct Run(int Lane, KeyPage Page, int From, int To);
}
