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
    private readonly Queue<WaiterQueue> _unknown = [];
    private readonly List<WaiterQueue> _postponed = [];
    private byte[] _key = []; // A lookup buffer that fits the longest key of any queue.

    /// <summary><see cref="Refresh"/> has work.</summary>
    public bool IsDue => _unknown.Count > 0;

    public void Join(Waiter waiter)
    {
        for (var number = 0; number < waiter.Command.Keys.Count; number++)
        {
            var key = waiter.KeyOf(number).ToArray();
            var queues = CollectionsMarshal.GetValueRefOrAddDefault(_byKey, key, out _) ??= [];
            if (queues.Find(one => one.IsFor(waiter)) is not { } queue)
            {
                queues.Add(queue = new WaiterQueue(key, waiter.Command.Type, waiter.Group));
                _unknown.Enqueue(queue);
                _key = _key.Length < key.Length ? new byte[key.Length] : _key;
            }

            queue.Waiters.Add(waiter);
            waiter.Queues.Add(queue);
        }
    }

    public void Leave(Waiter waiter)
    {
        foreach (var queue in waiter.Queues)
        {
            if (queue.Waiters.Remove(waiter) && queue.Waiters.Count == 0 && _byKey[queue.Key].Remove(queue) && _byKey[queue.Key].Count == 0)
            {
                _byKey.Remove(queue.Key);
            }
        }
    }

    /// <summary>Marks the queues of a key for a refresh. Called when its record is written or removed.</summary>
    public void Note(ReadOnlySpan<byte> key)
    {
        if (_byKey.Count > 0 && key.TryCopyTo(_key) && _byKey.TryGetValue(_key.AsMemory(0, key.Length), out var queues))
        {
            queues.ForEach(Forget);
        }
    }

    /// <summary>Marks a queue as outdated, so that the next <see cref="Refresh"/> reads its key and returns it.</summary>
    public void Forget(WaiterQueue queue)
    {
        if (queue.IsKnown)
        {
            queue.IsKnown = false;
            _unknown.Enqueue(queue);
        }
    }

    /// <summary>Schedules the queues whose refresh failed for another attempt.</summary>
    public void Retry()
    {
        _postponed.ForEach(_unknown.Enqueue);
        _postponed.Clear();
    }

    /// <summary>Reads keys that have changed, within a budget of <see cref="Work"/>, and returns their queues.</summary>
    public List<WaiterQueue> Refresh(StateMachine machine, int budget)
    {
        var known = new List<WaiterQueue>();
        for (; budget > 0 && _unknown.TryDequeue(out var queue); budget -= WorkOfRefresh)
        {
            if (queue.Waiters.Count > 0)
            {
                (queue.TryRefresh(machine, ref budget) ? known : _postponed).Add(queue);
            }
        }

        return known;
    }
}
