namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Finds the cache records that were deleted without an explanation. Thread-safe.
/// <para>FusionCache's fail-safe may serve an outdated local copy when no fresh value can be computed. Whether it may keep a copy depends
/// on why the record was deleted, so a process that deletes a record also publishes its reason. The deletion and the reason may be in
/// different shards, and arrive in any order. This class pairs them, and reports the deletions whose reason does not arrive in time.</para>
/// </summary>
/// <param name="nowMs">A clock that never goes back.</param>
internal sealed class UnexplainedDeletions(Func<long> nowMs)
{
    /// <summary>How long a deletion and its reason wait for each other.</summary>
    public const int WaitMs = 1000;

    private readonly Lock _gate = new();
    private readonly Dictionary<string, Balance> _keys = new(StringComparer.Ordinal);

    /// <summary>Notes that the record of a key was deleted.</summary>
    public void NoteDeletion(string key) => Add(key, 1);

    /// <summary>Notes the reason for one deletion of a key.</summary>
    public void NoteReason(string key) => Add(key, -1);

    /// <summary>Notes that a key has a new value. Its earlier deletions then need no reason, and must not drop the new copy.</summary>
    public void NoteWrite(string key)
    {
        lock (_gate)
        {
            if (_keys.GetValueOrDefault(key).MissingReasons > 0)
            {
                _keys.Remove(key);
            }
        }
    }

    /// <summary>Returns and forgets the keys for whose deletion no reason has arrived in time.</summary>
    public List<string> TakeOverdue()
    {
        var now = nowMs();
        var overdue = new List<string>();
        lock (_gate)
        {
            foreach (var (key, balance) in _keys.Where(pair => pair.Value.UntilMs <= now))
            {
                _keys.Remove(key);
                if (balance.MissingReasons > 0)
                {
                    overdue.Add(key);
                }
            }
        }

        return overdue;
    }

    private void Add(string key, int missingReasons)
    {
        lock (_gate)
        {
            if (!_keys.Remove(key, out var before))
            {
                before = new Balance(MissingReasons: 0, UntilMs: nowMs() + WaitMs);
            }

            var missing = before.MissingReasons + missingReasons;
            if (missing != 0)
            {
                _keys[key] = before with { MissingReasons = missing };
            }
        }
    }

    /// <summary>The number of deletions of a key minus the number of reasons, and the deadline for the missing ones.</summary>
    private readonly record struct Balance(int MissingReasons, long UntilMs);
}
