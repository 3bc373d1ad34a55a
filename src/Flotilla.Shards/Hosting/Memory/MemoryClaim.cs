using Flotilla.Data.Cache;
using Flotilla.Raft;

namespace Flotilla.Shards.Hosting.Memory;

/// <summary>
/// Reports to the node's <see cref="IWorkingMemory"/> how much memory one replica's unfinished commands hold: uncommitted changes, and
/// records that the cache can't evict. In return the replica learns whether it may continue. When memory is short, one replica has the
/// <em>turn</em> and finishes its work, while the others wait. A <em>flush</em> is one pass in which the replica processes the inputs that
/// have arrived.
/// </summary>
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
    private const int NegligibleBytes = 16 << 10;
    private const int RetryMs = 5;
    private const int TurnMs = 2000;

    /// <summary>A flush that changes more bytes than this has written far more than its log entries contained.</summary>
    private const int MaxOrdinaryFlushBytes = ReplicaOptions.LongestValueBytes + (1 << 20);

    private MemoryGrant? _grant; // Null while the replica has no claim.
    private long _bytes;
    private long _unwrittenBytesBeforeFlush;
    private bool _mayRelease; // The claim is no longer needed, and ends at the next flush unless a checkpoint is awaited.
    private Instant _now;
    private Instant _turnEnd = Instant.Never;

    public bool Waits => _grant == MemoryGrant.None;

    /// <summary>Whether the replica has had the turn for so long that it should give it up.</summary>
    public bool IsOverdue => _now >= _turnEnd;

    /// <summary>When the replica needs its next flush to renew or release the claim.</summary>
    public Instant NextDeadline => _grant is null ? Instant.Never : _now.PlusMs(RetryMs);

    /// <summary>Releases the claim if it is no longer needed, or else asks again for memory. Returns true if a wait has ended.</summary>
    public bool BeginFlush(CachedStore? cache, bool hasCommands, bool awaitsCheckpoint, Instant now)
    {
        var waited = Waits;
        _now = now;
        _unwrittenBytesBeforeFlush = cache?.UnwrittenBytes ?? 0;
        if (_mayRelease && !awaitsCheckpoint)
        {
            Release();
        }

        // A waiting replica asks again. While memory is overdrawn, even a replica without a claim must ask before it runs commands.
        if (Waits || (hasCommands && memory?.IsOverdrawn == true))
        {
            Hold(_bytes);
        }

        return waited && !Waits;
    }

    /// <summary>Reports how much the replica holds now. Call it after the cache has evicted what it can.</summary>
    /// <param name="cache">The cache.</param>
    /// <param name="runningBytes">What commands and scripts hold outside of the cache.</param>
    /// <param name="isRunning">An entry or a script has begun, and not ended.</param>
    public void EndFlush(CachedStore cache, long runningBytes, bool isRunning)
    {
        // Kept records are those that commands pin in the cache beyond its limit. Written changes count only while the replica has a claim,
        // or if the flush has written unusually much.
        var keptBytes = cache.Records.KeepsAny ? Math.Max(0, cache.CachedBytes - cache.MaxBytes) : 0;
        var writtenBytes = cache.UnwrittenBytes - _unwrittenBytesBeforeFlush;
        var countsWritten = _grant is not null || writtenBytes > MaxOrdinaryFlushBytes;
        var bytes = runningBytes + (countsWritten ? writtenBytes : 0);
        var needsNoClaim = (_grant is null || _mayRelease) && bytes + keptBytes <= NegligibleBytes;
        if (memory is null || Waits || needsNoClaim)
        {
            return;
        }

        Hold(bytes + keptBytes);

        if (_grant == MemoryGrant.Turn)
        {
            // A turn ends when nothing runs, and either no records are kept or the time is up.
            _mayRelease = !isRunning && (IsOverdue || !cache.Records.KeepsAny);
        }
        else
        {
            _mayRelease = runningBytes + keptBytes <= NegligibleBytes;
        }

        if (Waits)
        {
            // The cache of a waiting replica evicts the records that it has kept, so they no longer count.
            Hold(bytes);
        }
    }

    public void Release()
    {
        memory?.Release(this);
        _grant = null;
        _bytes = 0;
        _mayRelease = false;
        _turnEnd = Instant.Never;
    }

    private void Hold(long bytes)
    {
        _grant = memory!.Hold(this, bytes);
        _bytes = bytes;
        _turnEnd = _grant == MemoryGrant.Turn ? Instant.Min(_turnEnd, _now.PlusMs(TurnMs)) : Instant.Never;
    }
}
