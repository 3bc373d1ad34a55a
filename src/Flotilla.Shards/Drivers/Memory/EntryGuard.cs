using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Drivers.Memory;

/// <summary>
/// Prevents an out-of-memory crash while a log entry is applied. It halts the replica in the middle of an entry that takes too much memory,
/// and then estimates how much memory the node would need to get past that entry.
/// <para>All changes of an entry must fit into memory, because no checkpoint begins within an entry. Leaders limit their entries, but
/// leaders of earlier releases did not, and a node's memory may have shrunk. To the state machine a halt is only a pause, so no result
/// changes.</para>
/// </summary>
/// <param name="run">The run that has paused in the entry.</param>
/// <param name="maxBytes">See <see cref="ReplicaOptions.MaxEntryMemoryBytes"/>.</param>
/// <param name="following">Returns the next entries of the log, up to the given number of bytes.</param>
internal sealed class EntryGuard(EntryRun run, long maxBytes, Func<int, List<Entry>> following)
{
    /// <summary>This much of the following log is measured too, so that the operator need not raise the memory a second time.</summary>
    private const int FollowingBytes = 128 << 10;

    private EntryEstimate? _estimate;
    private List<EntryEstimate>? _followingEstimates;

    /// <summary>The guarded state machine. A snapshot replaces the machine of a replica.</summary>
    public StateMachine Machine => run.Machine;

    /// <summary>The entry must not continue: it is being measured, or does not fit.</summary>
    public bool Halts { get; private set; }

    /// <summary>If the entry does not fit: the bytes that are enough for it, and for each of the next ones. Otherwise null.</summary>
    public long? NeededBytes { get; private set; }

    /// <summary>Checks what the entry holds. Call it after the cache has evicted what it can.</summary>
    public void Check(CachedStore cache)
    {
        // The node shrinks the cache while the heap grows. So pinned records count against the entry only
        // as far as they exceed the cache's limit.
        var pinnedBytes = cache.Records.KeepsAny ? Math.Max(0, cache.CachedBytes - cache.MaxBytes) : 0;
        Halts |= cache.UnwrittenBytes + run.RunningBytes + pinnedBytes > maxBytes;
        Measure(cache);
    }

    /// <summary>Continues to estimate a halted entry. If it fits after all, the memory was held by reads, and the halt ends.</summary>
    public void Measure(CachedStore cache)
    {
        if (!Halts || NeededBytes is not null)
        {
            return;
        }

        _estimate ??= new EntryEstimate(run.Entry);
        if (!_estimate.TryMeasure(Machine.Store))
        {
            return;
        }

        var writtenBytes = cache.UnwrittenBytes + run.RunningBytes;
        Halts = Math.Max(writtenBytes, _estimate.Bytes) > maxBytes;
        if (!Halts)
        {
            return;
        }

        _followingEstimates ??= following(FollowingBytes)
            .FindAll(EntryRun.HasCommands)
            .ConvertAll(static entry => new EntryEstimate(entry));
        if (_followingEstimates.TrueForAll(next => next.TryMeasure(Machine.Store)))
        {
            // Ask for at least twice what the entry holds now. If the estimate is too low, a few restarts with more memory then suffice.
            NeededBytes = Math.Max(2 * writtenBytes, _followingEstimates.Append(_estimate).Max(static estimate => estimate.Bytes));
        }
    }
}
