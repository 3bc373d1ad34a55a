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

    public void Join(Waiter waiter)
    {
        for (var number = 0; number < waiter.Command.Keys.Count; number++)
        {
            var key = waiter.KeyOf(number).ToArray();

            // Get or create the key's list. A key has several queues if its waiters expect different types or consumer groups.
            var queues = CollectionsMarshal.GetValueRefOrAddDefault(_byKey, key, out _) ??= [];
            if (queues.Find(one => one.IsFor(waiter)) is not { } queue)
            {
                queues.Add(queue = new WaiterQueue(key, waiter.Command.Type, waiter.Group));
                _outdated.Enqueue(queue);
                _lookupBuffer = _lookupBuffer.Length < key.Length ? new byte[key.Length] : _lookupBuffer;
            }

            queue.Waiters.Add(waiter);
            waiter.Queues.Add(queue);
        }
    }

    public void Leave(Waiter waiter)
    {
        foreach (var queue in waiter.Queues)
        {
            // Three steps, each only if the previous one has left something empty: remove the waiter from its queue, the queue from its
            // key's list, and the key from the dictionary.
            if (queue.Waiters.Remove(waiter) && queue.Waiters.Count == 0 && _byKey[queue.Key].Remove(queue) && _byKey[queue.Key].Count == 0)
            {
                _byKey.Remove(queue.Key);
            }
        }
    }

    /// <summary>Marks the queues of a key for a refresh. Called when its record is written or removed.</summary>
    public void Note(ReadOnlySpan<byte> key)
    {
        // The dictionary needs the key as memory, so it is copied. A key that is too long for the buffer has no queue.
        if (_byKey.Count > 0 && key.TryCopyTo(_lookupBuffer) && _byKey.TryGetValue(_lookupBuffer.AsMemory(0, key.Length), out var queues))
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
        for (; budget > 0 && _outdated.TryDequeue(out var queue); budget -= WorkOfRefresh)
        {
            if (queue.Waiters.Count > 0)
            {
                // A refresh fails if the record is on disk or locked, or its slot is not served. The queue then waits for Retry.
                (queue.TryRefresh(machine, ref budget) ? refreshed : _failedRefreshes).Add(queue);
            }
        }

        return refreshed;
    }
}
