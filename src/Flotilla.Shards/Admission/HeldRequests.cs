using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;

namespace Flotilla.Shards.Admission;

/// <summary>
/// All requests that a replica holds back, each with a reason and a deadline. Requests with the same reason stay in order.
/// </summary>
/// <remarks>
/// Adding and removing are O(1). The requests of a reason are examined only when the earliest of their deadlines is reached.
/// </remarks>
internal sealed class HeldRequests(ReplicaContext context)
{
    private static readonly int Reasons = Enum.GetValues<WaitReason>().Length;

    private readonly LinkedList<HeldRequest>[] _byReason =
        [.. Enumerable.Range(0, Reasons).Select(static _ => new LinkedList<HeldRequest>())];

    private readonly Instant[] _earliestByReason = [.. Enumerable.Repeat(Instant.Never, Reasons)];

    public int Count { get; private set; }

    /// <summary>A lower bound for the earliest deadline.</summary>
    public Instant EarliestDeadline => Count == 0 ? Instant.Never : Instant.Earliest(_earliestByReason);

    public int CountOf(WaitReason reason) => _byReason[(int)reason].Count;

    /// <summary>A lower bound for the earliest deadline of the requests with one reason.</summary>
    public Instant EarliestDeadlineOf(WaitReason reason) => _earliestByReason[(int)reason];

    public void Add(HeldRequest request, WaitReason reason)
    {
        request.WaitsFor = reason;
        request.Place = _byReason[(int)reason].AddLast(request);
        Count++;
        _earliestByReason[(int)reason] = Instant.Min(_earliestByReason[(int)reason], request.Deadline);
    }

    /// <summary>Removes a request that proceeds. Throws if the request is no longer held, since it would be answered twice.</summary>
    public void Remove(HeldRequest request)
    {
        _byReason[(int)request.WaitsFor].Remove(request.Place ?? throw new InvalidOperationException("The request is not held."));
        request.Place = null;
        Count--;
        if (CountOf(request.WaitsFor) == 0)
        {
            _earliestByReason[(int)request.WaitsFor] = Instant.Never;
        }
    }

    /// <summary>Removes and returns all requests with one reason, oldest first.</summary>
    public HeldRequest[] TakeAll(WaitReason reason)
    {
        if (CountOf(reason) == 0)
        {
            return [];
        }

        var taken = _byReason[(int)reason].ToArray();
        Array.ForEach(taken, Remove);
        return taken;
    }

    public void Refuse(HeldRequest request, CommandResult refusal)
    {
        Remove(request);
        request.Answer(refusal, context.Output);
    }

    /// <summary>
    /// Refuses the requests with one reason whose deadline has passed. False if there was none. Call it only after the requests that can
    /// proceed have been released, so that none of those times out.
    /// </summary>
    public bool RefuseLate(WaitReason reason)
    {
        if (context.Now < _earliestByReason[(int)reason])
        {
            return false;
        }

        // Taking all and adding back the others also recomputes the earliest deadline.
        var all = TakeAll(reason);
        foreach (var request in all)
        {
            if (request.Deadline <= context.Now)
            {
                request.Answer(request.LateRefusal, context.Output);
            }
            else
            {
                Add(request, reason);
            }
        }

        return CountOf(reason) < all.Length;
    }

    /// <summary>Removes from a queue the requests that are no longer held.</summary>
    public static void ForgetRefused<T>(Queue<T> queue)
        where T : HeldRequest
    {
        // Rotate the queue once, and put back only the requests that are still held. That keeps their order.
        for (var left = queue.Count; left > 0; left--)
        {
            if (queue.Dequeue() is { IsHeld: true } request)
            {
                queue.Enqueue(request);
            }
        }
    }
}
