using System.Runtime.InteropServices;
using Flotilla.Data;
using Flotilla.Shards.Apply;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Admission.Blocking;

/// <summary>
/// The leader's queues of clients that are blocked in commands such as <c>BLPOP</c>, by key. The store notifies this class of every change
/// of a record. It marks the queues of that key as outdated, and reads only those keys again to see whether elements have arrived.
/// </summary>
internal sealed class WaiterQueues : IKeyListener
{
    private const int WorkOfRefresh = 1024;

    private readonly Dictionary<ReadOnlyMemory<byte>, List<WaiterQueue>> _byKey = new(SameBytes.Instance);
    private readonly Queue<WaiterQueue> _outdated = [];
    private readonly List<WaiterQueue> _failedRefreshes = [];
    private byte[] _lookupBuffer = []; // Fits the longest key of any queue.

    /// <summary>Whether some queues are outdated, so that <see cref="Refresh"/> has work.</summary>
    public bool IsDue => _outdated.Count > 0;

    /// <summary>Adds a waiter to the queue of each of its keys.</summary>
    public void Join(Waiter waiter)
    {
        for (var keyIndex = 0; keyIndex < waiter.Command.Keys.Count; keyIndex++)
        {
            var queue = GetOrAddQueue(waiter.KeyOf(keyIndex).ToArray(), waiter);
            queue.Waiters.Add(waiter);
            waiter.Queues.Add(queue);
        }
    }

    /// <summary>Removes a waiter from all its queues, and drops the queues that become empty.</summary>
    public void Leave(Waiter waiter)
    {
        foreach (var queue in waiter.Queues)
        {
            // A waiter that names a key twice lists its queue twice, but is removed only the first time.
            var wasRemoved = queue.Waiters.Remove(waiter);
            if (wasRemoved && queue.Waiters.Count == 0)
            {
                RemoveQueue(queue);
            }
        }
    }

    /// <summary>Marks the queues of a key for a refresh. Called when its record is written or removed.</summary>
    public void Note(ReadOnlySpan<byte> key)
    {
        if (_byKey.Count == 0 || key.Length > _lookupBuffer.Length)
        {
            return; // No queue has such a key.
        }

        // The dictionary can't look up a span, so the key is copied.
        key.CopyTo(_lookupBuffer);
        if (_byKey.TryGetValue(_lookupBuffer.AsMemory(0, key.Length), out var queues))
        {
            queues.ForEach(MarkOutdated);
        }
    }

    /// <summary>Marks a queue as outdated, so that the next <see cref="Refresh"/> reads its key and returns it.</summary>
    public void MarkOutdated(WaiterQueue queue)
    {
        if (queue.IsUpToDate)
        {
            queue.IsUpToDate = false;
            _outdated.Enqueue(queue);
        }
    }

    /// <summary>Schedules the queues whose refresh failed for another attempt.</summary>
    public void Retry()
    {
        _failedRefreshes.ForEach(_outdated.Enqueue);
        _failedRefreshes.Clear();
    }

    /// <summary>Reads keys that have changed, within a budget of <see cref="Work"/>, and returns their queues.</summary>
    public List<WaiterQueue> Refresh(StateMachine machine, int budget)
    {
        var refreshed = new List<WaiterQueue>();
        while (budget > 0 && _outdated.TryDequeue(out var queue))
        {
            if (queue.Waiters.Count > 0)
            {
                // A refresh fails if the record is on disk or locked, or its slot is not served. The queue then waits for Retry.
                if (queue.TryRefresh(machine, ref budget))
                {
                    refreshed.Add(queue);
                }
                else
                {
                    _failedRefreshes.Add(queue);
                }
            }

            budget -= WorkOfRefresh;
        }

        return refreshed;
    }

    // A key has several queues if its waiters expect different types or consumer groups.
    private WaiterQueue GetOrAddQueue(byte[] key, Waiter waiter)
    {
        ref var queuesOfKey = ref CollectionsMarshal.GetValueRefOrAddDefault(_byKey, key, out _);
        queuesOfKey ??= [];
        if (queuesOfKey.Find(candidate => candidate.IsFor(waiter)) is { } existing)
        {
            return existing;
        }

        var queue = new WaiterQueue(key, waiter.Command.Type, waiter.Group);
        queuesOfKey.Add(queue);
        _outdated.Enqueue(queue);
        if (_lookupBuffer.Length < key.Length)
        {
            _lookupBuffer = new byte[key.Length];
        }

        return queue;
    }

    private void RemoveQueue(WaiterQueue queue)
    {
        var queuesOfKey = _byKey[queue.Key];
        queuesOfKey.Remove(queue);
        if (queuesOfKey.Count == 0)
        {
            _byKey.Remove(queue.Key);
        }
    }
}
