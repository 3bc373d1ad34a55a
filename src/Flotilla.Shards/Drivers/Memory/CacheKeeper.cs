using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Shards.Admission.Scripting;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Memory;

namespace Flotilla.Shards.Drivers.Memory;

/// <summary>
/// Manages a replica's cache of records: it evicts records to stay within the memory limit, and requests missing records from the disk
/// (docs/internals/storage.md). A <em>flush</em> is one pass in which the replica processes the inputs that have arrived.
/// <para>An operation that lacks a record has changed nothing yet, and retries in the flush after the disk has responded. Records are
/// evicted only at the end of a flush, so that the operation still finds the record. If the operation does not get to run in that flush, it
/// may have to request the record again.</para>
/// </summary>
internal sealed class CacheKeeper(ReplicaContext context, MemoryClaim claim, ScriptQueues scripts, CommittedEntries committed)
    : ReplicaPart(context)
{
    // Monitors the memory of a log entry that is paused: partly applied, and continued in a later flush. Null if there is none.
    private EntryGuard? _guard;

    /// <summary>The cache has more to evict, so the next flush must follow at once.</summary>
    public bool EvictsMore { get; private set; }

    /// <summary>The paused entry must not continue, since it may not fit into memory.</summary>
    public bool IsHalted => _guard is { Halts: true };

    /// <summary>This replica waits, because others hold the working memory (the node's budget for running commands).</summary>
    public bool AwaitsMemory => claim.Waits;

    /// <summary>The memory that the next entry needs, if the replica has stopped in it for lack of memory; otherwise null.</summary>
    public long? OversizedEntryBytes => _guard?.NeededBytes;

    public Instant NextDeadline => claim.NextDeadline;

    private CachedStore? Cache => Machine.Store.Cache?.Store;

    /// <summary>Releases the replica's share of the <see cref="IWorkingMemory"/>, and its cache. Call it after the last flush.</summary>
    public void ReleaseMemory()
    {
        claim.Release();
        Cache?.EvictAll();
    }

    /// <summary>Renews the claim for working memory. Commands treat the end of a wait for memory like a response from the disk.</summary>
    public void BeginFlush(bool awaitsCheckpoint)
    {
        // A snapshot has replaced the state machine, and with it the paused entry.
        if (_guard?.Machine != Machine)
        {
            _guard = null;
        }

        _guard?.Measure(Cache!);
        var hasCommands = (HasUnapplied && !IsHalted) || scripts.HasScripts;
        var hasWaitEnded = claim.BeginFlush(Cache, hasCommands, awaitsCheckpoint, Now);
        Context.HasFetched |= hasWaitEnded;
    }

    public void NoteEntryPaused()
    {
        if (Cache is not null)
        {
            _guard ??= new EntryGuard(Context.Run, Options.MaxEntryMemoryBytes, bytes => committed.After(Raft, LastApplied.Next, bytes));
        }
    }

    public void NoteEntryEnded() => _guard = null;

    /// <summary>Evicts records, and puts the reads that this flush has requested into the output.</summary>
    public void EndFlush()
    {
        Context.HasFetched = false;
        if (Cache is not { } cache)
        {
            EvictsMore = false;
            return;
        }

        cache.MaxBytes = Math.Min(cache.MaxBytes, Options.MaxCacheBytes);
        var isEvictionDone = cache.Evict();
        EvictsMore = !isEvictionDone;
        _guard?.Check(cache);

        // An entry that is halted for good no longer claims working memory, or the other replicas would wait for ever.
        var isEntryRunning = Machine.IsPaused && OversizedEntryBytes is null;
        var entryBytes = isEntryRunning ? Context.Run.RunningBytes : 0;
        claim.EndFlush(cache, entryBytes + scripts.RunningBytes, isEntryRunning || scripts.IsRunning);
        if (!claim.Waits)
        {
            // The cache warms up only once the log is applied, so that it does not compete with the replay for the disk.
            cache.TakeReads(Output.Reads, warmsUp: !HasUnapplied);
        }
        else if (cache.Records.KeepsAny)
        {
            // A replica that waits for memory gives up the records that its commands have pinned in the cache.
            cache.Records.KeepNone();
            EvictsMore = !cache.Evict();
        }
    }
}
