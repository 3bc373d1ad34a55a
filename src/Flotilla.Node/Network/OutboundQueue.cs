using System.Runtime.InteropServices;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Node.Network;

/// <summary>
/// The send queue of the connection to one peer. Everything that waits is sent together as one frame, and the next frame is filled while
/// the previous one is being sent. Not thread-safe: the session's lock guards it.
/// <para>Each kind of traffic has its own limit, so that an overload of client requests does not cost a leader its role. Raft messages and
/// register messages (the replication of the modes quorum and async) are repeated by their protocols, so at the limit the oldest are
/// dropped. Requests are refused. Publications (pub/sub messages) are dropped too, and the receiver is told of the loss.</para>
/// </summary>
internal sealed class OutboundQueue
{
    private const int MaxGossipBytes = 4 << 20;
    private const int MaxMoveBytes = 16 << 20;
    private const int MaxPublicationBytes = 16 << 20;

    /// <summary>
    /// A frame takes publications until it holds this many bytes of them. The rest wait, so that urgent messages are not delayed.
    /// </summary>
    private const int PublicationBytesOfFrame = 1 << 20;

    // The size of each Raft message and each register message in the frame that is being filled, in the same order.
    private readonly List<int> _messageSizes = [];
    private readonly List<int> _registerSizes = [];
    private readonly Queue<Publication> _publications = new();
    private readonly int _maxBytes;
    private readonly QueueBudget _messages;
    private readonly QueueBudget _registers;
    private readonly QueueBudget _calls;
    private PeerFrame _filling = new();
    private PeerFrame _sending = new();
    private int _bytesOfGossip;
    private int _bytesOfMoves;
    private int _bytesOfPublications;
    private bool _pulse;

    /// <summary>Creates the queue of a main stream.</summary>
    /// <param name="maxBytes">
    /// The limit in bytes for Raft messages. Register messages have the same limit, and so do requests and answers.
    /// </param>
    public OutboundQueue(int maxBytes)
    {
        _maxBytes = maxBytes;
        _messages = new QueueBudget(new(), maxBytes);
        _registers = new QueueBudget(new(), maxBytes);
        _calls = new QueueBudget(new(), maxBytes);
    }

    /// <summary>Creates the queue of a loop stream, which shares the limits of the main stream's queue.</summary>
    public OutboundQueue(OutboundQueue main)
    {
        _maxBytes = main._maxBytes;
        _messages = main._messages.ForAnotherQueue();
        _registers = main._registers.ForAnotherQueue();
        _calls = main._calls.ForAnotherQueue();
    }

    /// <summary>An answer waits to be sent.</summary>
    public bool HasReplies => _filling.Replies.Count > 0;

    /// <summary>Publications wait to be sent, perhaps more than the next frame takes.</summary>
    public bool HasPublications => _publications.Count > 0;

    /// <summary>Adds a Raft message, and drops the oldest ones if necessary.</summary>
    public void Add(GroupId group, Message message)
    {
        var cost = PeerFrame.ApproximateBytes(message);
        MakeSpace(_filling.Messages, _messageSizes, _messages, cost);
        _filling.Messages.Add(new PeerEnvelope(group, message));
        _messageSizes.Add(cost);
        _messages.Add(cost);
    }

    /// <summary>Adds a register message, and drops the oldest ones if necessary. Their senders have repeated them by then.</summary>
    public void Add(in RegisterEnvelope register)
    {
        MakeSpace(_filling.Registers, _registerSizes, _registers, register.Cost);
        _filling.Registers.Add(register);
        _registerSizes.Add(register.Cost);
        _registers.Add(register.Cost);
    }

    /// <summary>Adds a request. Returns false if it does not fit.</summary>
    public bool TryAdd(in CallRequest request)
    {
        var cost = PeerFrame.ApproximateBytes(request);
        if (_calls.ExcessWith(cost) > 0 && _calls.Own > 0)
        {
            return false;
        }

        _filling.Requests.Add(request);
        _calls.Add(cost);
        return true;
    }

    /// <summary>Adds an answer. Answers need no limit, because the sender and the loops limit the requests.</summary>
    public void Add(in CallReply reply)
    {
        _filling.Replies.Add(reply);
        _calls.Add(PeerFrame.ApproximateBytes(reply));
    }

    /// <summary>Adds a gossip message, and drops the oldest ones if necessary. Later exchanges replace them.</summary>
    public void AddGossip(ReadOnlyMemory<byte> message)
    {
        while (_filling.Gossip.Count > 0 && _bytesOfGossip + message.Length > MaxGossipBytes)
        {
            _bytesOfGossip -= _filling.Gossip[0].Length;
            _filling.Gossip.RemoveAt(0);
        }

        _filling.Gossip.Add(message);
        _bytesOfGossip += message.Length;
    }

    /// <summary>Adds a message about a move, or drops it if too many wait. The leaders repeat such messages.</summary>
    public void AddMove(in MoveEnvelope move)
    {
        if (_bytesOfMoves <= MaxMoveBytes)
        {
            _filling.Moves.Add(move);
            _bytesOfMoves += move.Message.Length;
        }
    }

    /// <summary>
    /// Adds a publication. If a message does not fit, all queued messages are dropped with it, and only the last sequence number is sent.
    /// Control publications (the questions and answers of <see cref="PubSubQuestions"/>) stay, and need no limit: a node that does not
    /// answer gets no more questions.
    /// </summary>
    public void Add(in Publication publication)
    {
        var fits = _bytesOfPublications == 0 || _bytesOfPublications + publication.Cost <= Math.Min(_maxBytes, MaxPublicationBytes);
        if (publication.IsControl || fits)
        {
            Enqueue(publication);
            return;
        }

        // Replace the dropped messages by the sequence number of the last one. That number goes first, so that the receiver knows of the
        // loss before it answers any question that is still queued.
        var kept = _publications.Where(static other => other.IsControl).ToList();
        _publications.Clear();
        _bytesOfPublications = 0;
        var kind = publication.Kind == PublicationKind.Last ? PublicationKind.Last : PublicationKind.Count; // Both carry only a number.
        Enqueue(new Publication(publication.Number, kind));
        kept.ForEach(other => Enqueue(other));
    }

    /// <summary>Adds a heartbeat of a loop, unless one already waits.</summary>
    public void AddHeartbeat(uint loop)
    {
        if (!_filling.Heartbeats.Contains(loop))
        {
            _filling.Heartbeats.Add(loop);
        }
    }

    /// <summary>
    /// Sets the memory use, the memory budget and the disk space that this node reports to the peer. Only the newest values are sent.
    /// </summary>
    public void SetSpace(int percent, long budget, long diskSpace, long replicaSpace)
    {
        _filling.MemoryPercent = (uint)percent;
        _filling.MemoryBudget = (ulong)budget;
        _filling.DiskSpace = (ulong)Math.Max(1, diskSpace); // On the wire, 0 means unknown.
        _filling.ReplicaSpace = (ulong)Math.Max(1, replicaSpace);
    }

    /// <summary>Adds a ping with this number.</summary>
    public void AddPing(ulong number) => _filling.Ping = number;

    /// <summary>Answers a ping of the other side.</summary>
    public void AddPong(ulong number) => _filling.Pong = number;

    /// <summary>Asks for the other side's report.</summary>
    public void RequestReport(ulong from) => _filling.ReportFrom = from;

    /// <summary>Adds this node's report. Only the newest is sent.</summary>
    public void SetReport(NodeReport report) => _filling.Report = report;

    /// <summary>The approximate bytes that wait.</summary>
    public long Bytes =>
        (long)_messages.Own + _registers.Own + _calls.Own + _bytesOfGossip + _bytesOfMoves + _bytesOfPublications;

    /// <summary>Sends the next frame even if it is empty, as a sign of life.</summary>
    public void Pulse() => _pulse = true;

    /// <summary>Returns true once after one or several calls of <see cref="Pulse"/>.</summary>
    public bool TakePulse()
    {
        var pulse = _pulse;
        _pulse = false;
        return pulse;
    }

    /// <summary>
    /// Takes the next frame to send. It has everything that waits, except publications beyond about <see cref="PublicationBytesOfFrame"/>.
    /// The frame is valid until the next call.
    /// </summary>
    public PeerFrame TakeAll()
    {
        for (var bytes = 0; bytes < PublicationBytesOfFrame && _publications.TryDequeue(out var next); bytes += next.Cost)
        {
            _filling.Publications.Add(next);
            _bytesOfPublications -= next.IsControl ? 0 : next.Cost;
        }

        _sending.Clear();
        (_filling, _sending) = (_sending, _filling);
        _messageSizes.Clear();
        _registerSizes.Clear();
        _bytesOfGossip = 0;
        _bytesOfMoves = 0;
        _messages.Add(-_messages.Own);
        _registers.Add(-_registers.Own);
        _calls.Add(-_calls.Own);
        return _sending;
    }

    private void Enqueue(in Publication publication)
    {
        _publications.Enqueue(publication);
        _bytesOfPublications += publication.IsControl ? 0 : publication.Cost;
    }

    // Drops the oldest messages of this queue until further bytes fit into the limit, or until it has none left.
    private static void MakeSpace<T>(List<T> messages, List<int> costs, QueueBudget budget, int bytes)
    {
        var bytesToFree = budget.ExcessWith(bytes);
        if (bytesToFree <= 0)
        {
            return;
        }

        var freed = 0;
        var dropped = 0;
        foreach (var cost in CollectionsMarshal.AsSpan(costs))
        {
            if (freed >= bytesToFree)
            {
                break;
            }

            freed += cost;
            dropped++;
        }

        costs.RemoveRange(0, dropped);
        messages.RemoveRange(0, dropped);
        budget.Add(-freed);
        NodeMetrics.MessagesDropped.Add(dropped);
    }
}
