using Flotilla.Calls;
using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Requests.Transactions;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>
/// Queues the cross-shard transactions of one gateway by key, so that they do not conflict at the shards. It works like a table of
/// reader-writer locks. Thread-safe.
/// <para>A turn is one transaction in the queue, and has a place in the queue of each of its keys. A blind write is an MSET, which does not
/// depend on the old values. A turn may take along the blind writes of the same keys behind it, and commit them with its own.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A turn joins the queues of all its keys atomically, and waits only for earlier turns. So there is no deadlock, and nobody
/// starves.</item>
/// <item>A transaction does not lock its keys at the shard that records its decision (the anchor), so turns share such keys. A turn
/// that locks a key holds it exclusively.</item>
/// <item>A transaction begins before its turn when a queue stalls, since the one ahead may wait for a key or a shard that it does
/// not need. It keeps its places, so later turns still queue behind it.</item>
/// <item>A waiting <see cref="BlindWrite"/> is either taken along by one turn, or withdrawn by its own, so it takes effect once.</item>
/// </list>
/// </remarks>
internal sealed class TransactionQueue
{
    /// <summary>For this long after a conflict, the following turns expect other gateways at their keys.</summary>
    private const double ContendedMs = 1000;

    private readonly Lock _gate = new();
    private readonly Dictionary<ReadOnlyMemory<byte>, KeyQueue> _queues = new(SameBytes.Instance);

    /// <summary>Queues a transaction, which must <see cref="Leave"/> later. Keys may come twice.</summary>
    public Turn Join(List<(ReadOnlyMemory<byte> Key, bool Locks)> keys, Instant now)
    {
        var turn = new Turn();
        lock (_gate)
        {
            foreach (var (key, locks) in keys)
            {
                if (!_queues.TryGetValue(key, out var queue))
                {
                    // The queue may outlive the memory of this request.
                    queue = new KeyQueue(key.ToArray()) { LastProgressAt = now };
                    _queues.Add(queue.Key, queue);
                }

                var isRepeatedKey = queue.Places.Last?.Value.Turn == turn;
                if (!isRepeatedKey)
                {
                    turn.Places.Add(queue.Places.AddLast(new Place(turn, queue, locks)));
                }
            }

            turn.Places.ForEach(GrantFrom);
        }

        return turn;
    }

    /// <summary>Ends a turn, or its wait. Only a transaction with a result counts as progress of its queues.</summary>
    public void Leave(Turn turn, bool hasResult, Instant now)
    {
        lock (_gate)
        {
            foreach (var place in turn.Places)
            {
                var queue = place.Value.Queue;
                var next = place.Next;
                queue.Places.Remove(place);
                GrantFrom(next);
                if (queue.Places.Count == 0)
                {
                    _queues.Remove(queue.Key);
                }
                else if (hasResult)
                {
                    queue.LastProgressAt = now;
                }
            }
        }
    }

    /// <summary>
    /// Offers the write of a waiting turn for merging into an earlier turn whose deadline is not later than the given one.
    /// </summary>
    public void Offer(Turn turn, BlindWrite write, Instant deadline)
    {
        lock (_gate)
        {
            turn.Offered = write;
            turn.Deadline = deadline;
        }
    }

    /// <summary>Ends an offer. If it was taken, the result is the outcome of the merged transaction; otherwise null.</summary>
    public Task<Outcome>? Withdraw(Turn turn)
    {
        lock (_gate)
        {
            turn.Offered = null;
            return turn.Merged;
        }
    }

    /// <summary>Takes the offered writes of the same keys directly behind a turn, oldest first. Their turns share its outcome.</summary>
    public List<BlindWrite> TakeAlong(Turn turn, BlindWrite own, Task<Outcome> outcome)
    {
        var taken = new List<BlindWrite>();
        var bytes = 0;
        lock (_gate)
        {
            // A write of the same keys is in the queues of all these keys, so it is enough to walk one of the queues.
            for (var place = turn.Places[0].Next; place is not null; place = place.Next)
            {
                var next = place.Value.Turn;
                if (next.Offered is not { } write)
                {
                    break;
                }

                bytes += write.Request.Value.Length;
                if (!own.HasKeysOf(write) || next.Deadline < turn.Deadline || bytes > BlindWrite.MaxMergedBytes)
                {
                    break;
                }

                taken.Add(write);
                next.Offered = null;
                next.Merged = outcome;
                next.Wake();
            }
        }

        return taken;
    }

    /// <summary>The most turns that share a key with a turn which has just joined, among the keys that this turn waits for.</summary>
    public int CountAhead(Turn turn)
    {
        lock (_gate)
        {
            return turn.Places.Max(static place => place.Value.IsGranted ? 0 : place.Value.Queue.Places.Count - 1);
        }
    }

    /// <summary>Whether a turn waits in a queue in which no transaction has got a result since the given time.</summary>
    public bool IsStalled(Turn turn, Instant since)
    {
        lock (_gate)
        {
            return turn.Places.Exists(place => !place.Value.IsGranted && place.Value.Queue.LastProgressAt <= since);
        }
    }

    /// <summary>
    /// Records that a turn has met conflicts at the shards, and now locks its keys in this way. Later turns with one of these keys then
    /// begin with the same strategy (<see cref="AdviceFor"/>).
    /// </summary>
    public void Advise(Turn turn, Locking locking, Instant now)
    {
        lock (_gate)
        {
            foreach (var place in turn.Places)
            {
                var queue = place.Value.Queue;
                if (locking >= queue.Advice || now >= queue.AdvisedUntil)
                {
                    queue.Advice = locking;
                    queue.AdvisedUntil = now.PlusMs(ContendedMs);
                }
            }
        }
    }

    /// <summary>The most careful locking strategy that earlier turns have recently needed for any key of this turn.</summary>
    public Locking AdviceFor(Turn turn, Instant now)
    {
        var advice = Locking.AtOnce;
        lock (_gate)
        {
            foreach (var place in turn.Places)
            {
                var queue = place.Value.Queue;
                if (now < queue.AdvisedUntil && queue.Advice > advice)
                {
                    advice = queue.Advice;
                }
            }
        }

        return advice;
    }

    /// <summary>Grants the key to a place, and to the places behind it for as long as they may share the key.</summary>
    private static void GrantFrom(LinkedListNode<Place>? place)
    {
        for (; place is { Value.IsGranted: false } && MayHaveKey(place); place = place.Next)
        {
            place.ValueRef.IsGranted = true;
            place.Value.Turn.NoteGrant();
        }
    }

    // The first place gets the key. A later place shares it if the place before has the key, and neither of the two locks it.
    private static bool MayHaveKey(LinkedListNode<Place> place) =>
        place.Previous is null || (!place.Value.Locks && place.Previous.Value is { IsGranted: true, Locks: false });

    /// <summary>A transaction in the queue.</summary>
    internal sealed class Turn
    {
        private readonly TaskCompletionSource _begun = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private int _granted;

        /// <summary>Completes when the turn has all its keys, or its write was merged into an earlier turn.</summary>
        public Task Begun => _begun.Task;

        internal List<LinkedListNode<Place>> Places { get; } = [];

        internal BlindWrite? Offered { get; set; }

        internal Instant Deadline { get; set; }

        internal Task<Outcome>? Merged { get; set; }

        internal void Wake() => _begun.TrySetResult();

        internal void NoteGrant()
        {
            if (++_granted == Places.Count)
            {
                Wake();
            }
        }
    }

    /// <summary>A turn in the queue of one key.</summary>
    internal record struct Place(Turn Turn, KeyQueue Queue, bool Locks, bool IsGranted = false);

    /// <summary>The turns that have or want a key, oldest first.</summary>
    internal sealed class KeyQueue(ReadOnlyMemory<byte> key)
    {
        public ReadOnlyMemory<byte> Key => key;

        public LinkedList<Place> Places { get; } = new();

        public Instant LastProgressAt { get; set; }

        public Locking Advice { get; set; }

        public Instant AdvisedUntil { get; set; }
    }
}
