using System.Buffers;
using System.Net.Security;
using Flotilla.Machines.Sockets;

namespace Flotilla.Wire.Rpc.Streams;

/// <summary>
/// Sends HTTP/2 frames from any thread, and never blocks that thread. If the kernel does not accept all bytes at once, the socket's event
/// loop sends the rest later. With TLS, frames are first collected as plaintext, and TLS hands the encrypted bytes back to
/// <see cref="Send"/>. Thread-safe.
/// </summary>
/// <param name="socket">The connection.</param>
internal sealed class SocketWriter(LoopSocket socket)
{
    /// <summary>The writer sends at the latest when this many bytes wait.</summary>
    private const int FullBytes = 64 << 10;

    private readonly Lock _gate = new();
    private readonly WaitingBytes _toSend = new();
    private WaitingBytes? _toEncrypt; // Frames that wait for encryption; null without TLS.
    private SslStream? _tls;
    private Task? _draining; // Sends _toSend as the kernel's buffer gets free space; null while nothing is left over.

    /// <summary>Encrypts all frames from now on. <paramref name="tls"/> must write to <see cref="Send"/>.</summary>
    public void Encrypt(SslStream tls)
    {
        lock (_gate)
        {
            _tls = tls;
            _toEncrypt = new WaitingBytes();
        }
    }

    /// <summary>Adds a frame, and sends everything that waits unless <paramref name="more"/> frames follow.</summary>
    /// <returns>Null if nothing waits for the kernel; else a task to await before adding more than a few bytes.</returns>
    /// <exception cref="IOException">The connection is closed.</exception>
    public Task? Write(FrameHead head, in ReadOnlySequence<byte> payload, bool more = false)
    {
        lock (_gate)
        {
            var frames = _toEncrypt ?? _toSend;
            var space = frames.Add(FrameHead.Bytes + head.Length);
            head.Write(space);
            payload.CopyTo(space[FrameHead.Bytes..]);
            if (more && frames.Length < FullBytes)
            {
                return _draining;
            }

            if (_tls is not null)
            {
                // TLS passes the encrypted bytes to Send within this call, which may set _draining.
                var bytes = frames.All;
                frames.Remove(bytes.Count);
                _tls.Write(bytes.Array!, bytes.Offset, bytes.Count);
                return _draining;
            }

            return SendAll();
        }
    }

    /// <summary>Adds the bytes before the first frame, and sends nothing yet.</summary>
    public void Begin(ReadOnlySpan<byte> preface)
    {
        lock (_gate)
        {
            preface.CopyTo((_toEncrypt ?? _toSend).Add(preface.Length));
        }
    }

    /// <summary>Adds a short frame, and sends everything that waits unless <paramref name="more"/> frames follow.</summary>
    /// <exception cref="IOException">The connection is closed.</exception>
    public void Write(FrameType type, byte flags, int stream, byte[] payload, bool more = false) =>
        _ = Write(new FrameHead(payload.Length, type, flags, stream), new ReadOnlySequence<byte>(payload), more);

    /// <summary>Sends bytes as they are: what TLS writes.</summary>
    public void Send(ReadOnlySpan<byte> bytes)
    {
        lock (_gate)
        {
            bytes.CopyTo(_toSend.Add(bytes.Length));
            _ = SendAll();
        }
    }

    /// <summary>Sends what the kernel accepts now. Returns the task that sends the rest, or null if nothing is left.</summary>
    private Task? SendAll()
    {
        if (_draining is null && !TrySend())
        {
            _draining = DrainAsync();
        }

        return _draining;
    }

    /// <summary>True if everything was sent.</summary>
    private bool TrySend()
    {
        while (_toSend.Length > 0)
        {
            var sent = socket.Send(_toSend.All);
            if (sent == 0)
            {
                return false;
            }

            _toSend.Remove(sent);
        }

        return true;
    }

    private async Task DrainAsync()
    {
        while (true)
        {
            _ = await socket.WaitForSpaceAsync();
            lock (_gate)
            {
                if (TrySend())
                {
                    _draining = null;
                    return;
                }
            }
        }
    }

    /// <summary>Bytes in their order, in one buffer that grows.</summary>
    private sealed class WaitingBytes
    {
        private byte[] _bytes = new byte[FullBytes];
        private int _start;
        private int _end;

        public int Length => _end - _start;

        public ArraySegment<byte> All => new(_bytes, _start, Length);

        /// <summary>Appends space for this many bytes, and returns it for the caller to fill.</summary>
        public Span<byte> Add(int bytes)
        {
            if (_bytes.Length - _end < bytes)
            {
                // Move the waiting bytes to the front of this buffer, or of a larger one if they would not fit with the new bytes.
                var waiting = Length;
                var target = waiting + bytes > _bytes.Length ? new byte[Math.Max(2 * _bytes.Length, waiting + bytes)] : _bytes;
                _bytes.AsSpan(_start, waiting).CopyTo(target);
                _bytes = target;
                _start = 0;
                _end = waiting;
            }

            _end += bytes;
            return _bytes.AsSpan(_end - bytes, bytes);
        }

        /// <summary>Removes the first bytes.</summary>
        public void Remove(int bytes)
        {
            _start += bytes;
            if (_start == _end)
            {
                (_start, _end) = (0, 0);
            }
        }
    }
}
