using Flotilla.Data.Cache;
using Flotilla.Raft;

namespace Flotilla.Shards.Hosting.Memory;

/// <summary>One replica's share of the <see cref="IWorkingMemory"/>: uncommitted changes, and records that its cache can't evict.</summary>
/// <remarks>
/// <list type="number">
/// <item>A replica that waits applies nothing, runs no script and reads nothing from the disk. Its cache evicts what it has kept. To its
/// commands that is a slow disk, so no result changes.</item>
/// <item>The replica with the turn needs only the disk to finish, never another replica.</item>
/// <item>A turn lasts to the end of an entry, so every entry is eventually applied. Reads and new scripts can't keep it for long.</item>
/// <item>Committed changes stay in memory until their checkpoint. So a claim lasts while checkpoints lag.</item>
/// </list>
/// </remarks>
internal sealed class MemoryClaim(IWorkingMemory? memory)
{
    private const int FreeBytes = 16 << 10;
    private const int RetryMs = 5;
    private const int TurnMs = 2000;

    /// <summary>A flush that changes more bytes than this has written far more than its log entries contained.</summary>
    private const int LoggedBytes = ReplicaOptions.LongestValueBytes + (1 << 20);

    private MemoryGrant? _grant;
    private long _bytes;
    private long _unwrittenBytes; // before this flush
    private bool _isDone;
    private Instant _now;
    private Instant _turnEnd = Instant.Never;

    public bool Waits => _grant == MemoryGrant.None;

    /// <summary>Whether the replica has had the turn for so long that it should give it up.</summary>
    public bool IsOverdue => _now >= _turnEnd;

    /// <summary>When the replica needs its next flush to renew or release the claim.</summary>
    public Instant NextDeadline => _grant is null ? Instant.Never : _now.PlusMs(RetryMs);

    /// <summary>Returns true if a wait has ended.</summary>
    public bool BeginFlush(CachedStore? cache, bool hasCommands, bool awaitsCheckpoint, Instant now)
    {
        (var waited, _now, _unwrittenBytes) = (Waits, now, cache?.UnwrittenBytes ?? 0);
        if (_isDone && !awaitsCheckpoint)
        {
            Release();
        }

        if (Waits || (hasCommands && memory?.IsOverdrawn == true))
        {
            Hold(_bytes);
        }

        return waited && !Waits;
    }

    /// <summary>Call it after the cache has evicted what it can.</summary>
    /// <param name="cache">The cache.</param>
    /// <param name="runningBytes">What commands and scripts hold outside of it.</param>
    /// <param name="isRunning">An entry or a script has begun, and not ended.</param>
    public void EndFlush(CachedStore cache, long runningBytes, bool isRunning)
    {
        var keptBytes = cache.Records.KeepsAny ? Math.Max(0, cache.CachedBytes - cache.MaxBytes) : 0;
        var writtenBytes = cache.UnwrittenBytes - _unwrittenBytes;
        var bytes = runningBytes + (_grant is not null || writtenBytes > LoggedBytes ? writtenBytes : 0);
        if (memory is null || Waits || ((_grant is null || _isDone) && bytes + keptBytes <= FreeBytes))
        {
            return;
        }

        Hold(bytes + keptBytes);
        _isDone = _grant == MemoryGrant.Turn
            ? !isRunning && (IsOverdue || !cache.Records.KeepsAny)
            : runningBytes + keptBytes <= FreeBytes;
        if (Waits)
        {
            Hold(bytes);
        }
    }

    public void Release()
    {
        memory?.Release(this);
        (_grant, _bytes, _isDone, _turnEnd) = (null, 0, false, Instant.Never);
    }

    private void Hold(long bytes)
    {
        (_bytes, _grant) = (bytes, memory!.Hold(this, bytes));
        _turnEnd = _grant == MemoryGrant.Turn ? Instant.Min(_turnEnd, _now.PlusMs(TurnMs)) : Instant.Never;
    }
}
