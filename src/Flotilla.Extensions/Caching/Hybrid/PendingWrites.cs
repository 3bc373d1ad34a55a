using Flotilla.Client;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Keeps the last write of each key that has not reached the cluster during an outage, and repeats it afterwards, so that the shared cache
/// does not keep outdated entries. Thread-safe.
/// </summary>
/// <remarks>
/// FusionCache's auto-recovery repeats a write from its local copy, which does not outlast an outage here. What is repeated depends on
/// the <see cref="WriteOrigin"/>. A fill stores what the factory has computed after a miss; a change is the application's set or removal.
/// <list type="number">
/// <item>A fill is not repeated. It is kept only while its attempt runs, so that no later write of its key overtakes it.</item>
/// <item>Any other write is stored only over a record that is older by the machines' clocks. If the record is missing, the write is not
/// stored, because somebody may have removed the entry after the write.</item>
/// <item>If a change does not replace the record, it removes it. That is always safe, since the next reader calls the factory. A probable
/// fill, which is a write that closely follows a miss, leaves a newer record alone.</item>
/// <item>A write becomes a removal if there is no space for its value. Without space for its key, all entries are removed.</item>
/// </list>
/// FusionCache invalidates entries by tag through a special entry for each tag, which holds the time of the tag's last invalidation. Such
/// an entry is never removed, and of two writes the one with the later time wins.
/// </remarks>
internal sealed partial class PendingWrites(
    IFlotillaDatabase database, FlotillaBackplane backplane, EntrySerializer serializer, ILogger logger)
{
    private const long MaxBytes = 64 << 20;

    /// <summary>A write that follows a miss of its key within this time is probably the factory's result.</summary>
    private const int LongestFactoryMs = 5000;

    /// <summary>After a node has refused a write as overloaded, entries are removed instead of stored for this long.</summary>
    private const int AssumeFullMs = 30_000;

    private const int RoundMs = 1000;
    private const int RepeatedTogether = 32;

    private readonly Lock _gate = new();
    private readonly Dictionary<string, Write> _writes = new(StringComparer.Ordinal);
    private readonly Dictionary<string, long> _missedAtMs = new(StringComparer.Ordinal);
    private readonly LogThrottle _throttle = new(database.Clock());
    private long _bytes;
    private long _droppedWrites;
    private long _fullUntilMs;

    /// <summary>The most keys, and as many more for tags; null if failed writes are not repeated.</summary>
    public int? MaxKeys { get; init; }

    /// <summary>Whether some writes did not fit into the buffer, so that the whole cache still has to be cleared.</summary>
    public bool HasOverflowed => Volatile.Read(ref _droppedWrites) > 0;

    /// <summary>Counts the writes whose loss may leave an outdated record.</summary>
    public long CountChanges()
    {
        lock (_gate)
        {
            return _droppedWrites + _writes.Values.Count(static write => write.Origin != WriteOrigin.Fill);
        }
    }

    /// <summary>Whether a write of this key is pending. Its value is null for a removal.</summary>
    public bool TryRead(string key, out byte[]? value)
    {
        lock (_gate)
        {
            value = _writes.TryGetValue(key, out var write) ? write.Value : null;
            return write is not null;
        }
    }

    /// <summary>Notes that a factory's result may follow.</summary>
    public void NoteMiss(string key)
    {
        lock (_gate)
        {
            if (_missedAtMs.Count >= (MaxKeys ?? 0))
            {
                _missedAtMs.Clear();
            }

            _missedAtMs[key] = backplane.Copies.NowMs;
        }
    }

    /// <summary>Why the caller writes. Call it once for each write, before its attempt.</summary>
    public WriteOrigin OriginOf(string key, bool isRemoval)
    {
        lock (_gate)
        {
            var followsMiss = _missedAtMs.Remove(key, out var missedAt) && backplane.Copies.NowMs - missedAt <= LongestFactoryMs;
            if (backplane.IsTag(key))
            {
                return WriteOrigin.Change;
            }

            if (FillScope.IsActive)
            {
                return WriteOrigin.Fill;
            }

            return followsMiss && !isRemoval ? WriteOrigin.ProbableFill : WriteOrigin.Change;
        }
    }

    /// <summary>Keeps a write. <paramref name="attempt"/> may still be under way, and must end before the next one.</summary>
    public void Add(string key, byte[]? value, TimeSpan? life, Task? attempt, WriteOrigin origin)
    {
        if (MaxKeys is null || (origin == WriteOrigin.Fill && attempt is null))
        {
            return;
        }

        lock (_gate)
        {
            var now = backplane.Copies.NowMs;
            var isTag = backplane.IsTag(key);
            var earlier = _writes.GetValueOrDefault(key);
            var capacity = isTag ? 2L * MaxKeys : MaxKeys;
            if (earlier is null && _writes.Count >= capacity)
            {
                if (origin != WriteOrigin.Fill)
                {
                    _droppedWrites++;
                }

                return;
            }

            // A write is attempted only while its key has no pending write. So this one raced with `earlier`, and their order is unknown.
            var isOutOfOrder = attempt is not null && earlier is not null;
            var kept = value;
            if (isTag)
            {
                kept = serializer.IsOlderTag(value, earlier?.Value) ? earlier!.Value : value;
            }
            else if (isOutOfOrder || _bytes >= MaxBytes)
            {
                kept = null; // The write becomes a removal, which is always safe.
            }

            var attempts = isOutOfOrder
                ? Task.WhenAll(attempt!, earlier!.Attempts).Observed()
                : attempt ?? earlier?.Attempts ?? Task.CompletedTask;
            _bytes += (kept?.Length ?? 0) - (earlier?.Value?.Length ?? 0);

            // The origin that demands more wins: if a fill replaces a pending change, the outdated record must still be removed.
            var strongestOrigin = earlier?.Origin > origin ? earlier.Origin : origin;
            _writes[key] = new Write(kept, EndsAtMs: now + life?.TotalMilliseconds, attempts, strongestOrigin);
        }
    }

    /// <summary>
    /// Repeats writes for a short round. Those that have failed least go first, so that a dead shard does not hold up the others.
    /// Returns false if the cluster was unavailable for at least one write.
    /// </summary>
    public async Task<bool> RepeatAsync()
    {
        KeyValuePair<string, Write>[] writes;
        long dropped;
        lock (_gate)
        {
            writes = [.. _writes];
            dropped = _droppedWrites;
        }

        var isServed = true;
        var parallelism = new ParallelOptions { MaxDegreeOfParallelism = RepeatedTogether, CancellationToken = backplane.Closed };
        if (dropped > 0 && await TryFinishAsync(() => RemoveAllAsync(parallelism)))
        {
            lock (_gate)
            {
                _droppedWrites -= dropped;
            }
        }

        var endMs = backplane.Copies.NowMs + RoundMs;
        var round = writes.OrderBy(static pending => pending.Value.Tries).TakeWhile(_ => backplane.Copies.NowMs < endMs);
        if (writes.Length > 0)
        {
            await Parallel.ForEachAsync(round, parallelism, RepeatAndForgetAsync);
        }

        return isServed;

        async ValueTask RepeatAndForgetAsync(KeyValuePair<string, Write> pending, CancellationToken cancel)
        {
            var (key, write) = pending;
            write.Tries++;
            var hasEnded = await TryFinishAsync(() => RepeatAsync(key, write, cancel));
            lock (_gate)
            {
                // A newer write of the key may have replaced this one in the meantime, and must stay pending.
                if (hasEnded && ReferenceEquals(_writes[key], write))
                {
                    _bytes -= write.Value?.Length ?? 0;
                    _writes.Remove(key);
                }
            }
        }

        // Returns true if the attempt needs no repetition: it has succeeded, or was refused for good.
        async Task<bool> TryFinishAsync(Func<Task> attempt)
        {
            try
            {
                await attempt();
            }
            catch (FlotillaException refusal) when (refusal.Outcome == CallOutcome.Failed)
            {
                if (_throttle.Admits(refusal))
                {
                    LogRefused(logger, refusal.Reason());
                }
            }
            catch (FlotillaException)
            {
                isServed = false;
                return false;
            }

            return true;
        }
    }

    private Task RemoveAllAsync(ParallelOptions parallelism) => Parallel.ForEachAsync(
        database.ScanAsync(backplane.Entries, backplane.Closed)
            .Where(record => !backplane.IsTag(record.Key.ToString()[backplane.Entries.Length..])),
        parallelism,
        async (record, cancel) => await database.DeleteAsync(record.Key, cancel));

    private async Task RepeatAsync(string key, Write write, CancellationToken cancel)
    {
        await write.Attempts.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (write.Origin == WriteOrigin.Fill)
        {
            return;
        }

        if (write is { Origin: WriteOrigin.ProbableFill, Value: { } filled } && await IsNewerOrMissingAsync(key, filled, cancel))
        {
            backplane.Copies.Doubt(key);
            return;
        }

        var isTag = backplane.IsTag(key);
        var hasCapacity = isTag || backplane.Copies.NowMs >= Volatile.Read(ref _fullUntilMs);
        var leftMs = write.EndsAtMs - backplane.Copies.NowMs ?? double.MaxValue;
        try
        {
            var mayStore = hasCapacity && leftMs >= 1;
            var isStored = mayStore && write.Value is { } value && await TryStoreAsync(key, value, FlotillaCache.Life(leftMs), cancel);
            if (!isStored && !isTag)
            {
                backplane.Copies.Doubt(key); // The watch ignores this process's own announcement, so the local copy is dropped here.
                await backplane.DeleteAsync(key, announces: write.Origin == WriteOrigin.Change && hasCapacity, cancel);
            }
        }
        catch (FlotillaException refusal) when (refusal.Code is "too_large" or "overloaded" && !isTag)
        {
            // A full node still deletes. The client would retry each put for seconds, so the next writes are removals at once.
            Volatile.Write(ref _fullUntilMs, refusal.Code is "overloaded" ? backplane.Copies.NowMs + AssumeFullMs : 0);
            await backplane.DeleteAsync(key, announces: false, cancel);
        }
    }

    private async Task<bool> IsNewerOrMissingAsync(string key, byte[] value, CancellationToken cancel) =>
        await database.GetAsync(backplane.Entries + key, cancel) is not { } record || serializer.IsOlder(value, record.Value.ToArray());

    /// <summary>Returns whether the record has this value in the end.</summary>
    private async Task<bool> TryStoreAsync(string key, byte[] value, TimeSpan? life, CancellationToken cancel)
    {
        while (true)
        {
            var record = await database.GetAsync(backplane.Entries + key, cancel);
            var stored = record?.PlainValue().ToArray();

            // A tag's entry is written unless the stored one is later. Any other entry replaces only a record that exists and is older.
            var keepsStored = backplane.IsTag(key) ? serializer.IsOlderTag(value, stored) : !serializer.IsOlder(stored, value);
            if (keepsStored)
            {
                return stored.AsSpan().SequenceEqual(value);
            }

            if (await database.TryPutAsync(backplane.Entries + key, value, record?.Version ?? default, life, cancel) is not null)
            {
                return true;
            }
        }
    }

    [LoggerMessage(24, LogLevel.Error, "A hybrid cache write was refused when retried after an outage. The entry may be stale: {Reason}")]
    private static partial void LogRefused(ILogger logger, string reason);

    /// <summary>A pending write.</summary>
    /// <param name="Value">The entry; null for a removal.</param>
    /// <param name="EndsAtMs">When the entry expires; null for never.</param>
    /// <param name="Attempts">The original attempts, which must have ended before the write is repeated.</param>
    /// <param name="Origin">Why the entry was written.</param>
    private sealed record Write(byte[]? Value, double? EndsAtMs, Task Attempts, WriteOrigin Origin)
    {
        public int Tries { get; set; }
    }
}
