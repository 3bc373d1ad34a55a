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
/// <item>Any other write replaces a record that is older by the machines' clocks. A missing record may have been removed later.</item>
/// <item>If a change does not replace the record, it removes it. That is always safe, since the next reader calls the factory. A probable
/// fill leaves a newer record alone.</item>
/// <item>A write becomes a removal if there is no space for its value. Without space for its key, all entries are removed.</item>
/// </list>
/// The entry of a tag says when the tag was removed. It is never removed itself, and the later one wins.
/// </remarks>
internal sealed partial class PendingWrites(
    IFlotillaDatabase database, FlotillaBackplane backplane, EntrySerializer serializer, ILogger logger)
{
    private const long MaxBytes = 64 << 20;

    /// <summary>A write that follows a miss of its key within this time is probably the factory's result.</summary>
    private const int FactoryMs = 5000;

    /// <summary>After a node has refused a write as overloaded, entries are removed instead of stored for this long.</summary>
    private const int FullMs = 30_000;

    private const int RoundMs = 1000;
    private const int RepeatedTogether = 32;

    private readonly Lock _gate = new();
    private readonly Dictionary<string, Write> _writes = new(StringComparer.Ordinal);
    private readonly Dictionary<string, long> _missedAtMs = new(StringComparer.Ordinal);
    private readonly LogThrottle _throttle = new(database.Clock());
    private long _bytes;
    private long _dropped;
    private long _fullUntilMs;

    /// <summary>The most keys, and as many more for tags; null if failed writes are not repeated.</summary>
    public int? MaxKeys { get; init; }

    /// <summary>Whether some writes did not fit into the buffer, so that the whole cache still has to be cleared.</summary>
    public bool HasOverflowed => Volatile.Read(ref _dropped) > 0;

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
            var followsMiss = _missedAtMs.Remove(key, out var missedAt) && backplane.Copies.NowMs - missedAt <= FactoryMs;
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
            if (earlier is null && _writes.Count >= (isTag ? 2L : 1L) * MaxKeys)
            {
                _dropped += origin == WriteOrigin.Fill ? 0 : 1;
                return;
            }

            // A write that was attempted began before the pending one was added, so it is unknown which of the two is the later.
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

            // A fill that replaces a pending change must still end the old record.
            _writes[key] = new Write(kept, now + life?.TotalMilliseconds, attempts, earlier?.Origin > origin ? earlier.Origin : origin);
        }
    }

    /// <summary>
    /// Repeats writes for a short round. Those that have failed least go first, so that a dead shard does not hold up the others.
    /// Returns false if the cluster has not served one.
    /// </summary>
    public async Task<bool> RepeatAsync()
    {
        KeyValuePair<string, Write>[] writes;
        long dropped;
        lock (_gate)
        {
            writes = [.. _writes];
            dropped = _dropped;
        }

        var isServed = true;
        var together = new ParallelOptions { MaxDegreeOfParallelism = RepeatedTogether, CancellationToken = backplane.Closed };
        if (dropped > 0 && await TryFinishAsync(() => RemoveAllAsync(together)))
        {
            lock (_gate)
            {
                _dropped -= dropped;
            }
        }

        var endMs = backplane.Copies.NowMs + RoundMs;
        var round = writes.OrderBy(static kept => kept.Value.Tries).TakeWhile(_ => backplane.Copies.NowMs < endMs);
        await (writes is [] ? Task.CompletedTask : Parallel.ForEachAsync(round, together, async (kept, cancel) =>
        {
            kept.Value.Tries++;
            var hasEnded = await TryFinishAsync(() => RepeatAsync(kept.Key, kept.Value, cancel));
            lock (_gate)
            {
                if (hasEnded && ReferenceEquals(_writes[kept.Key], kept.Value))
                {
                    _bytes -= kept.Value.Value?.Length ?? 0;
                    _writes.Remove(kept.Key);
                }
            }
        }));
        return isServed;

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
                    LogRefused(logger, refusal.Message);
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

    private Task RemoveAllAsync(ParallelOptions together) => Parallel.ForEachAsync(
        database.ScanAsync(backplane.Entries, backplane.Closed)
            .Where(record => !backplane.IsTag(record.Key.ToString()[backplane.Entries.Length..])),
        together,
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
            var isStored = hasCapacity && leftMs >= 1 && write.Value is { } value
                && await TryStoreAsync(key, value, FlotillaCache.Life(leftMs), cancel);
            if (!isStored && !isTag)
            {
                backplane.Copies.Doubt(key); // This process does not hear its own announcement.
                await backplane.DeleteAsync(key, announces: write.Origin == WriteOrigin.Change && hasCapacity, cancel);
            }
        }
        catch (FlotillaException refusal) when (refusal.Code is "too_large" or "overloaded" && !isTag)
        {
            // A full node still deletes. The client would retry each put for seconds, so the next writes are removals at once.
            Volatile.Write(ref _fullUntilMs, refusal.Code is "overloaded" ? backplane.Copies.NowMs + FullMs : 0);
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
            if (backplane.IsTag(key) ? serializer.IsOlderTag(value, stored) : !serializer.IsOlder(stored, value))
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

    private sealed record Write(byte[]? Value, double? EndsAtMs, Task Attempts, WriteOrigin Origin)
    {
        public int Tries { get; set; }
    }
}
