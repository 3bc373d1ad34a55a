using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Shards.Admission.Reads;

/// <summary>
/// Makes reads linearizable by Raft's ReadIndex protocol (dissertation, section 6.4). A <em>read index</em> is the leader's commit index,
/// confirmed by a majority. Once a replica has applied the log up to that index, its state has every write that was acknowledged before the
/// index was requested.
/// </summary>
internal sealed class ReadBarrier(ReplicaContext context)
{
    private readonly Dictionary<ulong, Ticket> _unanswered = [];
    private ulong _lastId;

    /// <summary>Requests a read index. This replaces any earlier request of the ticket.</summary>
    public void Request(Ticket ticket)
    {
        Cancel(ticket);
        ticket.Id = ++_lastId;
        _unanswered.Add(ticket.Id, ticket);
        context.Raft.RequestRead(ticket.Id, context.Now);
    }

    /// <summary>Resets a ticket. A later response from Raft for it is ignored.</summary>
    public void Cancel(Ticket ticket)
    {
        _unanswered.Remove(ticket.Id);
        ticket.Index = null;
        ticket.HasFailed = false;
    }

    /// <summary>Stores Raft's response in its ticket: a read index, or null if the request failed.</summary>
    public void Answer(ulong id, LogIndex? index)
    {
        if (_unanswered.Remove(id, out var ticket))
        {
            ticket.Index = index;
            ticket.HasFailed = index is null;
        }
    }

    /// <summary>Whether the read index of a ticket is applied.</summary>
    public bool IsPassed(Ticket ticket) => ticket.Index <= context.Machine.LastApplied;

    /// <summary>Whether Raft has a read index without a round, and that index is applied. A read then needs no ticket.</summary>
    public bool IsPassedWithoutRound(Instant now) => context.Raft.ReadIndexWithoutRound(now) <= context.Machine.LastApplied;

    /// <summary>One request for a read index. It can be used again.</summary>
    internal sealed class Ticket
    {
        public ulong Id { get; set; }

        public LogIndex? Index { get; set; }

        /// <summary>Raft gives no read index, since no leader has confirmed one.</summary>
        public bool HasFailed { get; set; }
    }
}
