using Microsoft.Extensions.Caching.Memory;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Decides which local (in-memory) copies of a hybrid cache's entries are out of date, and drops them. It wraps the memory cache that holds
/// the copies. Thread-safe.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A note records the digest of the last value of a key that this process has read, written or seen in the watch. A change to that
/// same value needs no action: it is this process's own write, or only the expiry has changed.</item>
/// <item>FusionCache stores a copy a moment after it has read it, so a copy may be stored after the change that should drop it. If two
/// values of a key are seen within <see cref="DoubtMs"/>, the key is in doubt: each periodic sweep drops its copy for that time.</item>
/// <item>The notes share a hash table of fixed size. A collision looks like a changed value, which costs a read but is safe.</item>
/// </list>
/// </remarks>
/// <param name="nowMs">A clock that never goes back.</param>
/// <param name="memory">Has the copies. It may be the application's, with other entries too.</param>
/// <param name="drop">Invalidates the copy of a key, so that the next read does not use it.</param>
internal sealed class LocalCopies(Func<long> nowMs, MemoryCache memory, Action<string> drop) : IMemoryCache
{
    /// <summary>The longest time that a thread is assumed to take between reading a value and storing its local copy.</summary>
    public const int DoubtMs = 1000;

    private readonly Lock _gate = new();
    private readonly (long Fingerprint, long RaceUntilMs)[] _notes = new (long, long)[1 << 17];
    private readonly Dictionary<string, long> _doubtedUntilMs = new(StringComparer.Ordinal);
    private long _allDoubtedUntilMs; // Until then, each new copy is in doubt.
    private long _dropAllUntilMs; // Until then, a sweep drops all copies; 0 if it need not.

    /// <summary>The time, for <see cref="Saw"/>.</summary>
    public long NowMs => nowMs();

    /// <summary>Notes a value that this process has read or is about to write.</summary>
    /// <param name="key">The entry's key.</param>
    /// <param name="digest">The digest of the value; null if there is no record.</param>
    /// <param name="beganMs">When the read or the write began.</param>
    public void Saw(string key, string? digest, long beganMs) => _ = Note(key, digest, beganMs);

    /// <summary>Notes a change; <paramref name="digest"/> is null if the record is gone. Returns whether to drop the copy.</summary>
    public bool Heard(string key, string? digest) => Note(key, digest, NowMs) || digest is null;

    /// <summary>Drops the copy of a key at each sweep for a while.</summary>
    public void Doubt(string key)
    {
        lock (_gate)
        {
            _doubtedUntilMs[key] = NowMs + DoubtMs;
        }
    }

    /// <summary>
    /// Marks all copies as possibly stale, because changes may have been missed. The first call makes sweeps drop all copies for a while.
    /// Calls that follow closely only keep new copies in doubt, so that a long outage does not keep the sweeps scanning the whole cache.
    /// </summary>
    public void DoubtAll()
    {
        lock (_gate)
        {
            var now = NowMs;
            if (now > _allDoubtedUntilMs)
            {
                _dropAllUntilMs = now + DoubtMs; // A new period of doubt begins, so the existing copies must go too.
            }

            _allDoubtedUntilMs = now + DoubtMs;
        }
    }

    /// <summary>Drops the copies that are in doubt.</summary>
    public void Sweep()
    {
        var now = NowMs;
        bool dropsAll;
        string[] keys;
        lock (_gate)
        {
            dropsAll = _dropAllUntilMs > 0;
            keys = [.. _doubtedUntilMs.Keys];
            if (now > _dropAllUntilMs)
            {
                _dropAllUntilMs = 0;
            }

            foreach (var key in keys.Where(key => _doubtedUntilMs[key] < now))
            {
                _doubtedUntilMs.Remove(key);
            }
        }

        foreach (var key in dropsAll ? memory.Keys.OfType<string>() : keys)
        {
            drop(key);
        }
    }

    /// <inheritdoc/>
    public ICacheEntry CreateEntry(object key)
    {
        if (NowMs <= Volatile.Read(ref _allDoubtedUntilMs))
        {
            Doubt((string)key);
        }

        return memory.CreateEntry(key);
    }

    /// <inheritdoc/>
    public bool TryGetValue(object key, out object? value) => memory.TryGetValue(key, out value);

    /// <inheritdoc/>
    public void Remove(object key) => memory.Remove(key);

    /// <inheritdoc/>
    public void Dispose()
    {
        // The memory cache has another owner.
    }

    /// <summary>Returns whether the value differs from the one that was noted last.</summary>
    private bool Note(string key, string? digest, long beganMs)
    {
        var hash = StringComparer.Ordinal.GetHashCode(key);

        // A fingerprint of the key and its value: the key's hash, mixed with the first 64 bits of the digest.
        var fingerprint = ((long)hash << 32) ^ (digest is null ? 1 : Convert.ToInt64(digest[..16], 16));
        lock (_gate)
        {
            var until = NowMs + DoubtMs;
            ref var note = ref _notes[hash & (_notes.Length - 1)];
            var isNew = note.Fingerprint != fingerprint;
            var racesWithOtherValue = isNew && beganMs < note.RaceUntilMs;
            var lastDoubtAllMs = _allDoubtedUntilMs - DoubtMs;
            var beganBeforeDoubtAll = beganMs < lastDoubtAllMs;
            if (racesWithOtherValue || beganBeforeDoubtAll)
            {
                _doubtedUntilMs[key] = until;
            }

            note = (fingerprint, until);
            return isNew;
        }
    }
}
