using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Shards.Admission.Reads;

/// <summary>
/// Asks Raft for read indexes (dissertation, section 6.4). Once a replica has applied such an index, its state is newer than every request
/// that arrived before the index was asked for.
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

    /// <summary>One request for a read index. It can be used again.</summary>
    internal sealed class Ticket
    {
        public ulong Id { get; set; }

        public LogIndex? Index { get; set; }

        /// <summary>Raft gives no read index, since no leader has confirmed one.</summary>
        public bool HasFailed { get; set; }
    }
}
