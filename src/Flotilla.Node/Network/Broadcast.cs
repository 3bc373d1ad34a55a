using System.Collections.Concurrent;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <summary>
/// Sends the messages that clients publish here to all connected nodes, and passes on those of other nodes. <see cref="Publishers"/> argues
/// when subscribers learn that messages may be missing. Thread-safe.
/// </summary>
/// <remarks>
/// Messages of other nodes wait in a queue for a task of their own, because the threads that receive them also receive Raft's messages. A
/// message that does not fit into the queue is reported as missing.
/// </remarks>
internal sealed class Broadcast : IBroadcast, IAsyncDisposable
{
    /// <summary>The most bytes of messages that wait for <see cref="Deliver"/>.</summary>
    private const long MaxWaitingBytes = 32 << 20;

    private const int MessagesAtOnce = 1000;
    private const double CheckMs = 1000;

    private readonly Func<IEnumerable<PeerSession?>> _sessions;
    private readonly PeriodicCheck _delivery;
    private readonly Lock _sending = new();
    private readonly Lock _receiving = new();
    private readonly Publishers _publishers = new();
    private readonly ConcurrentQueue<Delivery> _waiting = new();
    private ISubscribers? _subscribers;
    private volatile Action<ReadOnlyMemory<byte>>? _hear;
    private ulong _published;
    private bool _hasEnded;
    private long _waitingBytes;
    private volatile bool _isLastMiss; // The last in the queue reports missing messages, and was not passed on yet.

    /// <summary>Creates it for the open streams of a node.</summary>
    public Broadcast(Func<IEnumerable<PeerSession?>> sessions)
    {
        _sessions = sessions;
        _delivery = new PeriodicCheck("the delivery of published messages", Deliver);
    }

    /// <inheritdoc/>
    public void Serve(ISubscribers subscribers, Action<ReadOnlyMemory<byte>> hear)
    {
        _hear = hear;
        Volatile.Write(ref _subscribers, subscribers);
    }

    /// <inheritdoc/>
    public void Tell(ReadOnlyMemory<byte> note)
    {
        lock (_sending)
        {
            if (!_hasEnded)
            {
                SendToAll(new Publication(_published, PublicationKind.Note, default, note));
            }
        }
    }

    /// <summary>Begins to pass on messages of other nodes.</summary>
    public void Start(Obstacles obstacles, Action<Exception>? fatal) => _delivery.Start(obstacles, fatal);

    /// <inheritdoc/>
    public int Publish(ReadOnlyMemory<byte> channel, ReadOnlyMemory<byte> message)
    {
        // The lock gives the subscribers here the same order as other nodes.
        lock (_sending)
        {
            if (_hasEnded)
            {
                return 0;
            }

            SendToAll(new Publication(++_published, PublicationKind.Message, channel, message));
            return Volatile.Read(ref _subscribers)?.Take(channel, message) ?? 0;
        }
    }

    /// <summary>Nothing is published here any more. Tells the other nodes, so that they do not miss this one.</summary>
    public void End()
    {
        lock (_sending)
        {
            _hasEnded = true;
            SendToAll(new Publication(_published, PublicationKind.Last));
        }
    }

    /// <summary>A stream has begun, and nothing was received on it yet.</summary>
    public void Greet(PeerSession session)
    {
        Meet(session.Remote);
        lock (_sending)
        {
            if (Publishers.TakesPart(session.Remote))
            {
                session.Publish(new Publication(_published, _hasEnded ? PublicationKind.Last : PublicationKind.Count));
            }
        }
    }

    /// <summary>The part of <see cref="Greet"/> that concerns messages of the other side.</summary>
    public void Meet(Hello from)
    {
        lock (_receiving)
        {
            Note(_publishers.Up(from));
        }
    }

    /// <summary>A stream has ended.</summary>
    public void Part(Hello from)
    {
        lock (_receiving)
        {
            _publishers.Down(from, NodeClock.Now);
        }
    }

    /// <summary>A publication of another node has arrived. Never blocks.</summary>
    public void Receive(Hello from, in Publication publication)
    {
        if (publication.Kind == PublicationKind.Note)
        {
            _hear?.Invoke(publication.Message);
        }

        lock (_receiving)
        {
            var isMessage = _publishers.Take(from, publication, out var missing);
            Note(missing);
            if (isMessage && Volatile.Read(ref _waitingBytes) + publication.Cost > MaxWaitingBytes)
            {
                Note($"too many messages of node {from.Node} came at once");
            }
            else if (isMessage)
            {
                Interlocked.Add(ref _waitingBytes, publication.Cost);
                _isLastMiss = false;
                _waiting.Enqueue(new Delivery(publication, null));
                _delivery.Wake();
            }
        }
    }

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => _delivery.DisposeAsync();

    private void SendToAll(in Publication publication)
    {
        foreach (var session in _sessions())
        {
            if (session is not null && Publishers.TakesPart(session.Remote))
            {
                session.Publish(publication);
            }
        }
    }

    /// <summary>Reports missing messages in their place among the others. Several reports in a row are one.</summary>
    private void Note(string? missing)
    {
        if (missing is not null && !_isLastMiss)
        {
            _isLastMiss = true;
            _waiting.Enqueue(new Delivery(default, missing));
            _delivery.Wake();
        }
    }

    /// <summary>Passes on what waits. Returns the milliseconds until the next check for absent nodes.</summary>
    private double Deliver()
    {
        lock (_receiving)
        {
            while (_publishers.FindAbsent(NodeClock.Now) is { } missing)
            {
                Note(missing);
            }
        }

        for (var i = 0; i < MessagesAtOnce; i++)
        {
            if (!_waiting.TryDequeue(out var next))
            {
                return CheckMs;
            }

            var subscribers = Volatile.Read(ref _subscribers);
            if (next.Missing is { } missing)
            {
                _isLastMiss = false; // Before the call, so that it stands for all that was missing until then.
                subscribers?.Miss(missing);
            }
            else
            {
                Interlocked.Add(ref _waitingBytes, -next.Publication.Cost);
                subscribers?.Take(next.Publication.Channel, next.Publication.Message);
            }
        }

        return 0;
    }

    /// <summary>A message for the subscribers, or why some are missing.</summary>
    private readonly record struct Delivery(Publication Publication, string? Missing);
}
