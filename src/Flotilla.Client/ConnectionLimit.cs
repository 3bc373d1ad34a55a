using System.Numerics;

namespace Flotilla.Client;

/// <summary>Identifies requests that tend to be fast or slow together. The requests of a group get connections in FIFO order.</summary>
/// <param name="Shards">A bit for each shard that the requests need; 0 if they need none, or the shards are unknown.</param>
/// <param name="IsWrite">Writes wait for the disk, and reads must not wait behind them.</param>
/// <param name="IsSimple">Each command has one key. So the renewal of a lock does not wait behind a burst of acquisitions.</param>
internal readonly record struct RequestGroup(ulong Shards, bool IsWrite, bool IsSimple)
{
    /// <summary>Whether the requests need several shards.</summary>
    public bool IsWide => BitOperations.PopCount(Shards) > 1;
}

/// <summary>Limits how many requests a client has in flight, and so its connections. Thread-safe.</summary>
/// <remarks>
/// A group may take a connection only while it holds fewer connections than are free. So one slow group occupies at most half of the
/// connections, two occupy two thirds, and some stay free for other groups. Network switches share their buffers by this rule (Choudhury
/// and Hahne, "Dynamic queue length thresholds for shared-memory packet switches", 1998). <para>One slow shard can stall many multi-shard
/// groups, so together they may hold only three times as many connections as are free.</para>
/// </remarks>
/// <param name="most">The number of connections.</param>
/// <param name="time">The clock.</param>
internal sealed class ConnectionLimit(int most, TimeProvider time)
{
    private readonly Lock _gate = new();
    private readonly Dictionary<RequestGroup, Usage> _groups = [];

    // The groups that have waiters. The one that was served last is at the end.
    private readonly List<Usage> _waitingGroups = [];
    private int _free = most;
    private int _heldByWideGroups;

    /// <summary>Returns a permit, or null if the request would have to wait.</summary>
    public Permit? TryAcquire(RequestGroup group)
    {
        lock (_gate)
        {
            return TryTake(group) ? new Permit(this, group) : null;
        }
    }

    /// <summary>Waits for a permit. Returns null if the time is over first, or the token is cancelled.</summary>
    public async ValueTask<Permit?> AcquireAsync(RequestGroup group, TimeSpan timeout, CancellationToken cancel)
    {
        LinkedListNode<TaskCompletionSource> waiter;
        lock (_gate)
        {
            if (TryTake(group))
            {
                return new Permit(this, group);
            }

            waiter = Enqueue(group);
        }

        var wait = TimeSpan.FromMilliseconds(Math.Clamp(timeout.TotalMilliseconds, 0, int.MaxValue));
        await waiter.Value.Task.WaitAsync(wait, time, cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        lock (_gate)
        {
            if (waiter.Value.Task.IsCompleted)
            {
                return new Permit(this, group);
            }

            var usage = _groups[group];
            Dequeue(usage, waiter);
            ForgetIfUnused(group, usage);
            return null;
        }
    }

    // A group with waiters is at its threshold, so a new request never overtakes them.
    private bool TryTake(RequestGroup group)
    {
        if (!IsBelowThreshold(group, _groups.GetValueOrDefault(group)?.InUse ?? 0))
        {
            return false;
        }

        AddInUse(UsageOf(group), 1);
        return true;
    }

    private bool IsBelowThreshold(RequestGroup group, int inUse)
    {
        var wideGroupsHoldTooMany = group.IsWide && _heldByWideGroups >= 3L * _free;
        return inUse < _free && !wideGroupsHoldTooMany;
    }

    private void AddInUse(Usage usage, int change)
    {
        usage.InUse += change;
        _heldByWideGroups += usage.Group.IsWide ? change : 0;
        _free -= change;
    }

    /// <summary>Returns the group with the fewest connections among those whose first waiter may take one; null if there is none.</summary>
    private Usage? NextToServe() => _waitingGroups.Count == 0
        ? null
        : _waitingGroups.Where(usage => IsBelowThreshold(usage.Group, usage.InUse)).MinBy(static usage => usage.InUse);

    private void Release(RequestGroup group)
    {
        lock (_gate)
        {
            var released = _groups[group];
            AddInUse(released, -1);
            while (NextToServe() is { } next)
            {
                Serve(next);
            }

            ForgetIfUnused(group, released);
        }
    }

    private void Serve(Usage usage)
    {
        AddInUse(usage, 1);

        // Move the group to the end of the list, so that groups with equally many connections take turns.
        _waitingGroups.Remove(usage);
        _waitingGroups.Add(usage);

        var waiter = usage.Waiters.First!;
        Dequeue(usage, waiter);
        waiter.Value.SetResult();
    }

    private LinkedListNode<TaskCompletionSource> Enqueue(RequestGroup group)
    {
        var usage = UsageOf(group);
        if (usage.Waiters.Count == 0)
        {
            _waitingGroups.Add(usage);
        }

        return usage.Waiters.AddLast(new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
    }

    private void Dequeue(Usage usage, LinkedListNode<TaskCompletionSource> waiter)
    {
        usage.Waiters.Remove(waiter);
        if (usage.Waiters.Count == 0)
        {
            _waitingGroups.Remove(usage);
        }
    }

    private Usage UsageOf(RequestGroup group)
    {
        if (!_groups.TryGetValue(group, out var usage))
        {
            usage = new Usage(group);
            _groups.Add(group, usage);
        }

        return usage;
    }

    private void ForgetIfUnused(RequestGroup group, Usage usage)
    {
        if (usage is { InUse: 0, Waiters.Count: 0 })
        {
            _groups.Remove(group);
        }
    }

    /// <summary>The permission to use one connection. Dispose of it once.</summary>
    public readonly struct Permit(ConnectionLimit limit, RequestGroup group) : IDisposable
    {
        /// <inheritdoc/>
        public void Dispose() => limit.Release(group);
    }

    private sealed class Usage(RequestGroup group)
    {
        public RequestGroup Group => group;

        public int InUse { get; set; }

        public LinkedList<TaskCompletionSource> Waiters { get; } = [];
    }
}
