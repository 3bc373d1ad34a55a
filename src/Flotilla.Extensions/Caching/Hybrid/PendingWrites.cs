using Flotilla.Client;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>The last write of each key that has not reached the cluster. Thread-safe.</summary>
/// <remarks>
/// FusionCache's auto-recovery repeats a write from its local copy, which does not outlast an outage here. A removal is always a safe
/// stand-in for a write, since the next reader calls the factory. So a write becomes a removal:
/// <list type="number">
/// <item>if it follows a failed read. It is then a factory's result, which others may have outdated without this process hearing;</item>
/// <item>unless it replaces a record that is older by the machines' clocks. A missing record may have been removed later;</item>
/// <item>if there is no room for its value. Without room for its key, all entries are removed.</item>
/// </list>
/// The entry of a tag says when the tag was removed. It is never removed itself, and the later one wins.
/// </remarks>
internal sealed partial class PendingWrites(
    IFlotillaDatabase database, FlotillaBackplane backplane, EntrySerializer serializer, ILogger logger)
{
    private const long MaxBytes = 64 << 20;
    private const int FactoryMs = 5000;
    private const int FullMs = 30_000;
    private const int RoundMs = 1000;
    private const int RepeatedTogether = 32;

    private readonly Lock _gate = new();
    private readonly Dictionary<string, Write> _writes = new(StringComparer.Ordinal);
    private readonly Dictionary<string, long> _readFailedAtMs = new(StringComparer.Ordinal);
    private long _bytes;
    private long _dropped;
    private long _fullUntilMs;

    /// <summary>The most keys, and as many more for tags; null if failed writes are not repeated.</summary>
    public int? MaxKeys { get; init; }

    /// <summary>Some writes had no room, and all entries are yet to be removed.</summary>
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
    public void NoteFailedRead(string key)
    {
        lock (_gate)
        {
            if (_readFailedAtMs.Count >= (MaxKeys ?? 0))
            {
                _readFailedAtMs.Clear();
            }

            _readFailedAtMs[key] = backplane.Copies.NowMs;
        }
    }

    /// <summary>Keeps a write. <paramref name="attempt"/> may still be under way, and must end before the next one.</summary>
    public void Add(string key, byte[]? value, TimeSpan? life, Task? attempt)
    {
        if (MaxKeys is null)
        {
            return;
        }

        lock (_gate)
        {
            var (now, isTag, earlier) = (backplane.Copies.NowMs, backplane.IsTag(key), _writes.GetValueOrDefault(key));
            if (earlier is null && _writes.Count >= (isTag ? 2L : 1L) * MaxKeys)
            {
                _dropped++;
                return;
            }

            // An attempt has begun before the write that is kept, which may therefore be the later one.
            var isOutOfOrder = attempt is not null && earlier is not null;
            var followsRead = _readFailedAtMs.Remove(key, out var failedAt) && now - failedAt <= FactoryMs;
            var kept = isTag ? (serializer.IsOlderTag(value, earlier?.Value) ? earlier!.Value : value)
                : followsRead || isOutOfOrder || _bytes >= MaxBytes ? null
                : value;
            var attempts = isOutOfOrder ? Task.WhenAll(attempt!, earlier!.Attempts) : attempt ?? earlier?.Attempts ?? Task.CompletedTask;
            var isAnnounced = value is null || !followsRead || earlier is { IsAnnounced: true };
            _bytes += (kept?.Length ?? 0) - (earlier?.Value?.Length ?? 0);
            _writes[key] = new Write(kept, now + life?.TotalMilliseconds, attempts, isAnnounced);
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
            (writes, dropped) = ([.. _writes], _dropped);
        }

        var isServed = true;
        var together = new ParallelOptions { MaxDegreeOfParallelism = RepeatedTogether, CancellationToken = backplane.Closed };
        if (dropped > 0 && await EndsAsync(() => RemoveAllAsync(together)))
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
            var hasEnded = await EndsAsync(() => RepeatAsync(kept.Key, kept.Value, cancel));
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

        async Task<bool> EndsAsync(Func<Task> attempt)
        {
            try
            {
                await attempt();
            }
            catch (FlotillaException refusal) when (refusal.Outcome == CallOutcome.Failed)
            {
                LogRefused(logger, refusal.Message);
            }
            catch (FlotillaException)
            {
                return isServed = false;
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
        var isTag = backplane.IsTag(key);
        var hasRoom = isTag || backplane.Copies.NowMs >= Volatile.Read(ref _fullUntilMs);
        var leftMs = write.EndsAtMs - backplane.Copies.NowMs ?? double.MaxValue;
        try
        {
            var isStored = hasRoom && leftMs >= 1 && write.Value is { } value
                && await TryStoreAsync(key, value, FlotillaCache.Life(leftMs), cancel);
            if (!isStored && !isTag)
            {
                backplane.Copies.Doubt(key); // This process does not hear its own announcement.
                await backplane.DeleteAsync(key, announces: write.IsAnnounced && hasRoom, cancel);
            }
        }
        catch (FlotillaException refusal) when (refusal.Code is "too_large" or "overloaded" && !isTag)
        {
            // A full node still deletes. But the client tries each put for seconds, so the next writes make none.
            Volatile.Write(ref _fullUntilMs, refusal.Code is "overloaded" ? backplane.Copies.NowMs + FullMs : 0);
            await backplane.DeleteAsync(key, announces: false, cancel);
        }
    }

    /// <summary>Returns whether the record has this value in the end.</summary>
    private async Task<bool> TryStoreAsync(string key, byte[] value, TimeSpan? life, CancellationToken cancel)
    {
        while (true)
        {
            var record = await database.GetAsync(backplane.Entries + key, cancel);
            var stored = record?.PlainValue().ToArray();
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

    [LoggerMessage(24, LogLevel.Error, "A write of the hybrid cache from an outage was refused, so its old entry may stay: {Reason}")]
    private static partial void LogRefused(ILogger logger, string reason);

    private sealed record Write(byte[]? Value, double? EndsAtMs, Task Attempts, bool IsAnnounced)
    {
        public int Tries { get; set; }
    }
}
