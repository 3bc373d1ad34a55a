using System.Net;
using System.Net.Sockets;
using Flotilla.Machines.Sockets;

namespace Flotilla.Testing.Machines;

/// <summary>One end of a connection of <see cref="SimulatedTcp"/>.</summary>
internal sealed class SimulatedSocket : TcpSocket
{
    /// <summary>The buffers of both kernels together: so many bytes may be sent and not read.</summary>
    private const int WindowBytes = 1 << 20;

    private readonly SimulatedProcess _process;
    private readonly Action _atDeath;
    private readonly Queue<(long DueUs, byte[]? Bytes, bool Resets)> _packets = new(); // Without bytes, a packet ends the direction.
    private readonly Queue<byte[]> _received = new();
    private LoopSocket? _reader;
    private int _offset;
    private int _unread;
    private bool _isTransmitting;
    private bool _hasSent;
    private bool _awaitsSpace;
    private bool _hasEnded;
    private bool _hasEndedWriting;
    private bool _isReset;
    private bool _isClosed;

    public SimulatedSocket(SimulatedProcess process, IPEndPoint local)
    {
        (_process, Local, _atDeath) = (process, local, () => Close(resets: false));
        process.Handles.Add(_atDeath);
    }

    public SimulatedSocket Peer { get; set; } = null!;

    public SimulatedHost Host => _process.Host;

    /// <summary>Whether the socket is closed, and has nothing more to send.</summary>
    public bool IsOver => _isClosed && _packets.Count == 0;

    public bool IsOpen => !_isClosed && !_isReset && !_hasEnded;

    /// <summary>Whether no packet of this end arrives any more.</summary>
    public bool IsDropped { get; set; }

    public long SentBytes { get; private set; }

    /// <summary>The number of the event loop that reads the socket, if any does.</summary>
    public int? LoopNumber => _reader?.Loop.Number;

    /// <summary>Called when anything arrives.</summary>
    public Action? AtFirstBytes { get; set; }

    public override IPEndPoint Local { get; }

    public override IPEndPoint Remote => Peer.Local;

    private SimulatedWorld World => _process.World;

    /// <summary>Tells a reader of each change from now on, and first of the present state.</summary>
    public void Watch(LoopSocket? reader)
    {
        _reader = reader;
        Notify(SocketEvents.Writable | (_received.Count > 0 ? SocketEvents.Readable : SocketEvents.None));
    }

    public override int Receive(Span<byte> buffer, bool peeks, out SocketError failure)
    {
        var (count, offset) = (0, _offset);
        foreach (var part in _received)
        {
            var length = Math.Min(part.Length - offset, buffer.Length - count);
            part.AsSpan(offset, length).CopyTo(buffer[count..]);
            (count, offset) = (count + length, 0);
            if (count == buffer.Length)
            {
                break;
            }
        }

        failure = count > 0 ? SocketError.Success
            : _isReset || _isClosed ? SocketError.ConnectionReset
            : _hasEnded ? SocketError.Success
            : SocketError.WouldBlock;
        Take(peeks ? 0 : count);
        return count;
    }

    public override int Send(ReadOnlySpan<byte> bytes, out SocketError failure)
    {
        var count = Math.Min(bytes.Length, WindowBytes - _unread);
        _awaitsSpace = count < bytes.Length;
        failure = _isReset || _hasEndedWriting ? SocketError.ConnectionReset : count == 0 ? SocketError.WouldBlock : SocketError.Success;
        if (failure != SocketError.Success)
        {
            return 0;
        }

        _unread += count;
        SentBytes += count;
        World.Note(bytes[..count]);
        World.Network.SentBytes[(Host, Peer.Host)] = World.Network.SentBytes.GetValueOrDefault((Host, Peer.Host)) + count;

        var sent = bytes[..count].ToArray();
        World.Network.Tamper?.Invoke(sent);

        // Some writes arrive in two parts, as readers must expect. Not the first: a listener would leave such a stream to Kestrel.
        var first = count > 1 && World.Random.Next(16) == 0 ? World.Random.Next(1, count) : count;
        (first, _hasSent) = (_hasSent ? first : count, true);
        Enqueue(first < count ? sent[..first] : sent);
        if (first < count)
        {
            Enqueue(sent[first..]);
        }

        return count;
    }

    public override void Shutdown(SocketShutdown how)
    {
        _hasEnded |= how != SocketShutdown.Send;
        if (how != SocketShutdown.Receive && !_hasEndedWriting)
        {
            _hasEndedWriting = true;
            Enqueue(null);
        }
    }

    public override void Close(bool resets)
    {
        if (_isClosed)
        {
            return;
        }

        _process.Handles.Remove(_atDeath);
        if (Host.IsOff)
        {
            _packets.Clear();
        }
        else if (resets || _received.Count > 0)
        {
            Enqueue(null, resets: true);
        }
        else
        {
            Shutdown(SocketShutdown.Send);
        }

        (_isClosed, _hasEndedWriting) = (true, true);
        _received.Clear();
        Notify(SocketEvents.None);
    }

    /// <summary>The connection fails here, and what it has under way is lost.</summary>
    public void Break()
    {
        _packets.Clear();
        _isReset = true;
        Notify(SocketEvents.None);
    }

    /// <summary>Has the next packet arrive when it is due, if the network carries it then.</summary>
    public void Transmit()
    {
        if (!_isTransmitting && _packets.TryPeek(out var next))
        {
            _isTransmitting = true;
            World.After(Math.Max(0, next.DueUs - World.NowUs), () =>
            {
                _isTransmitting = false;
                if (!IsDropped && World.Network.Carries(Host, Peer.Host) && _packets.TryDequeue(out var packet))
                {
                    Peer.Arrive(packet.Bytes, packet.Resets);
                    Transmit();
                }
            });
        }
    }

    private void Enqueue(byte[]? bytes, bool resets = false)
    {
        if (!_isReset)
        {
            _packets.Enqueue((World.NowUs + World.Network.DelayUs(), bytes, resets));
            Transmit();
        }
    }

    private void Arrive(byte[]? bytes, bool resets)
    {
        if (resets)
        {
            Break();
        }
        else if (bytes is null)
        {
            _hasEnded = true;
        }
        else if (_isClosed)
        {
            Enqueue(null, resets: true);
        }
        else
        {
            _received.Enqueue(bytes);
        }

        Notify(SocketEvents.Readable);
        AtFirstBytes?.Invoke();
    }

    private void Take(int count)
    {
        for (_offset += count; _received.TryPeek(out var part) && part.Length <= _offset; _received.Dequeue())
        {
            _offset -= part.Length;
        }

        Peer._unread -= count;
        if (count > 0 && Peer._awaitsSpace)
        {
            Peer._awaitsSpace = false;
            Peer.Notify(SocketEvents.Writable);
        }
    }

    private void Notify(SocketEvents events)
    {
        if (_reader is not null)
        {
            _process.Post(() => _reader?.Notice(events | (_hasEnded || _isReset || _isClosed ? SocketEvents.Ended : SocketEvents.None)));
        }
    }
}
