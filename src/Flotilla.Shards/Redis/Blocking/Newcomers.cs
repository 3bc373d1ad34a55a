using Flotilla.Raft;

namespace Flotilla.Shards.Redis.Blocking;

/// <summary>New waiters that have found no element, until a read index shows that the applied state is newer than they are.</summary>
/// <remarks>One read index is requested at a time. Waiters that arrive meanwhile share the next one.</remarks>
internal sealed class Newcomers
{
    private List<Waiter> _asked = [];
    private List<Waiter> _next = [];
    private ulong _question = 1UL << 62; // between the ids of WaitingReads and those of UnsupportedCalls
    private LogIndex? _index;

    /// <summary>Raft has refused the read index.</summary>
    public bool HasFailed { get; private set; }

    /// <summary><see cref="Request"/> has work.</summary>
    public bool IsDue => _asked.Count == 0 && _next.Count > 0;

    public void Add(Waiter waiter) => _next.Add(waiter);

    public void Request(Raft.Raft raft, Instant now)
    {
        if (IsDue)
        {
            (_asked, _next, _index, HasFailed) = (_next, _asked, null, false);
            raft.RequestRead(++_question, now);
        }
    }

    /// <summary>Raft has answered a read, with an index or with null for none.</summary>
    public void Answered(ulong question, LogIndex? index)
    {
        if (question == _question)
        {
            (_index, HasFailed) = (index, index is null);
        }
    }

    /// <summary>Removes and returns those that can be answered. Those that have an answer by now are only removed.</summary>
    public IReadOnlyList<Waiter> Take(LogIndex applied)
    {
        if (_asked.Count == 0 || !(HasFailed || _index <= applied))
        {
            return [];
        }

        var byCertainty = _asked.Where(static waiter => waiter.IsNew)
            .ToLookup(waiter => HasFailed || waiter.Lines.TrueForAll(static line => line.IsKnown));
        _asked = [.. byCertainty[false]];
        return [.. byCertainty[true]];
    }
}
