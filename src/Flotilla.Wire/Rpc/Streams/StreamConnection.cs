using System.Buffers;
using System.Buffers.Binary;
using System.IO.Pipelines;
using System.Net.Security;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;

namespace Flotilla.Wire.Rpc.Streams;

/// <summary>
/// An HTTP/2 connection with only one gRPC stream, for the traffic between two processes. An <see cref="EventLoop"/> reads the
/// socket, and also runs the code that waits for data. A flush sends on the calling thread. So a message wakes only the loop. With a
/// general server and client it wakes three or four threads, which is most of the cost of a small message.
/// </summary>
/// <remarks>
/// <para>Flow control (RFC 9113, section 5.2): the other side may send one message of the greatest length and
/// <see cref="SpareBytes"/> more before this side reads. So the window always has capacity for a complete message.</para>
/// <para>Threads: one task uses the received frames, and one sends the flushed bytes. <see cref="_gate"/>
/// guards the windows. <see cref="SocketWriter"/> has a lock of its own.</para>
/// </remarks>
internal abstract class StreamConnection : RpcDuplexEnd
{
    /// <summary>The only stream's number.</summary>
    protected const int StreamNumber = 1;

    /// <summary>
    /// The protocol of such a connection within TLS. Other servers take it for HTTP/2, which the client offers too.
    /// </summary>
    public static SslApplicationProtocol Protocol { get; } = new("flotilla-stream");

    /// <summary>The first bytes of every HTTP/2 connection (RFC 9113, section 3.4).</summary>
    protected static ReadOnlySpan<byte> Preface => "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"u8;

    private const int WholeConnection = 0; // The stream number of frames that concern the connection itself.
    private const int PriorityBytes = 5;
    private const int SpareBytes = 2 << 20;
    private const int DefaultWindow = 65535;
    private const int SettingBytes = 6; // An id of 2 bytes and a value of 4.
    private const ushort TableSizeSetting = 1;
    private const ushort PushSetting = 2;
    private const ushort WindowSetting = 4;

    private readonly Lock _gate = new();

    // Both pipes run their reader on the thread that writes. _received needs no size limit, because flow control bounds it. A flush
    // of _toSend waits while 1 MiB is unsent.
    private readonly Pipe _received = new(new PipeOptions(
        readerScheduler: PipeScheduler.Inline, pauseWriterThreshold: 0, useSynchronizationContext: false));

    private readonly Pipe _toSend = new(new PipeOptions(
        readerScheduler: PipeScheduler.Inline, writerScheduler: Machine.Current.Pool, pauseWriterThreshold: 1 << 20,
        resumeWriterThreshold: 1 << 19, useSynchronizationContext: false));

    private readonly CancellationTokenSource _closed = new();
    private readonly SemaphoreSlim _windowOpened = new(0);
    private readonly int _maxMessageBytes;
    private volatile EventLoop _loop;
    private SocketWriter _out = null!;
    private Stream _in = null!;
    private LoopSocket? _socket;
    private ConnectionSecurity _security = new();

    // How many more bytes the other side allows this side to send, on the stream and on the connection.
    private long _streamWindow = DefaultWindow;
    private long _connectionWindow = DefaultWindow;
    private long _initialStreamWindow = DefaultWindow; // The other side's SETTINGS_INITIAL_WINDOW_SIZE.
    private long _bytesSinceWindowUpdate;
    private bool _waitsForWindow;
    private bool _isAborted;
    private bool _hasUnflushedData;
    private bool _hasEnded;

    protected StreamConnection(string target, int maxMessageBytes, EventLoop loop)
    {
        _loop = loop;
        Target = target;
        _maxMessageBytes = maxMessageBytes;
        Closed = _closed.Token;
        Duplex = new RpcDuplex(_received.Reader, _toSend.Writer, this, maxMessageBytes);
    }

    /// <inheritdoc/>
    public override string Target { get; }

    /// <inheritdoc/>
    public override CancellationToken Closed { get; }

    /// <inheritdoc/>
    public override ConnectionSecurity Security => _security;

    /// <summary>The stream for the users of this connection.</summary>
    public RpcDuplex Duplex { get; }

    /// <summary>The first frame of each side: sets the window, and a header table of size 0.</summary>
    /// <param name="before">Settings to put in front.</param>
    protected byte[] FirstSettings(params ReadOnlySpan<(ushort Id, int Value)> before)
    {
        ReadOnlySpan<(ushort, int)> all = [.. before, (TableSizeSetting, 0), (PushSetting, 0), (WindowSetting, ReceiveWindowBytes)];
        var settings = new byte[SettingBytes * all.Length];
        var at = 0;
        foreach (var (id, value) in all)
        {
            BinaryPrimitives.WriteUInt16BigEndian(settings.AsSpan(at), id);
            BinaryPrimitives.WriteInt32BigEndian(settings.AsSpan(at + 2), value);
            at += SettingBytes;
        }

        return settings;
    }

    private int ReceiveWindowBytes => _maxMessageBytes + RpcFraming.PrefixBytes + SpareBytes;

    /// <summary>Takes over a connected socket. False: the stream was aborted before, and the socket is closed.</summary>
    protected bool TryUseSocket(TcpSocket connected)
    {
        LoopSocket socket;
        try
        {
            _security = new ConnectionSecurity { From = connected.Remote.Address };
            socket = _loop.Add(connected, isUrgent: true);
        }
        catch
        {
            connected.Dispose();
            throw;
        }

        _in = socket;
        _out = new SocketWriter(socket);
        lock (_gate)
        {
            _socket = socket;
            if (!_isAborted)
            {
                return true;
            }
        }

        socket.Dispose();
        return false;
    }

    /// <summary>Closes only the socket. The stream can still use another socket afterwards.</summary>
    protected void CloseSocket() => _socket?.Dispose();

    /// <summary>Begins TLS. The handshake runs on the thread pool. Everything that follows is encrypted.</summary>
    /// <param name="handshake">One side's part of the handshake; returns what it found out about the other side.</param>
    protected async Task EncryptAsync(Func<SslStream, Task<ConnectionSecurity>> handshake)
    {
        var tls = new SslStream(new SocketStream(_socket!, _out));
        _socket!.IsAside = true; // Reads continue on the thread pool, so that the slow handshake does not block the event loop.
        _security = await handshake(tls);
        _socket.IsAside = false;
        _in = tls;
        _out.Encrypt(tls);
    }

    /// <summary>Reads exactly these many bytes before the first frame. False if the connection has ended.</summary>
    protected async Task<bool> SkipAsync(int bytes) =>
        await _in.ReadAtLeastAsync(new byte[bytes], bytes, throwOnEndOfStream: false) == bytes;

    /// <summary>Sends the settings and the headers that open this direction. Data may follow.</summary>
    protected void SendOpeningFrames(ReadOnlySpan<byte> preface, byte[] settings, byte[] headers)
    {
        _out.Begin(preface);
        _out.Write(FrameType.Settings, flags: 0, WholeConnection, settings, more: true);
        _out.Write(FrameType.WindowUpdate, flags: 0, WholeConnection, BigEndian(ReceiveWindowBytes - DefaultWindow), more: true);
        _out.Write(FrameType.Headers, FrameHead.EndHeaders, StreamNumber, headers);
        _ = SendAsync();
    }

    /// <summary>Reads until the connection ends. Never throws.</summary>
    protected async Task ReadAsync()
    {
        Exception? cause = null;
        try
        {
            await ReadFramesAsync();
        }
        catch (Exception e)
        {
            cause = e;
        }

        var reason = cause is null ? "" : $": {cause.Message}";
        End(cause as RpcException ?? ClosedError($"the connection to {Target} was lost{reason}", cause));
        Close();
    }

    /// <summary>Closes the connection. Only for the task that reads it.</summary>
    protected void Close()
    {
        Abort();
        CloseSocket();
    }

    /// <summary>Headers have arrived. They open or end the other direction.</summary>
    protected abstract void OnHeaders(List<KeyValuePair<string, string>> headers, bool endStream);

    /// <summary>The trailers with which this side ends its direction; null for none.</summary>
    protected abstract byte[]? Trailers { get; }

    /// <summary>The other direction has ended.</summary>
    protected virtual void End(Exception? cause)
    {
        _hasEnded = true;
        _received.Writer.Complete(cause);
    }

    /// <inheritdoc/>
    public override ValueTask CompleteWritingAsync() => _toSend.Writer.CompleteAsync();

    /// <inheritdoc/>
    public override void Took(long bytes)
    {
        // The reader has consumed bytes, so the other side may send as many more. No lock is needed, because there is only one reader.
        _bytesSinceWindowUpdate += bytes;
        if (_bytesSinceWindowUpdate >= SpareBytes / 2)
        {
            var increment = BigEndian((int)_bytesSinceWindowUpdate);
            _bytesSinceWindowUpdate = 0;
            try
            {
                _out.Write(FrameType.WindowUpdate, flags: 0, WholeConnection, increment);
                _out.Write(FrameType.WindowUpdate, flags: 0, StreamNumber, increment);
            }
            catch (Exception e) when (e is IOException or ObjectDisposedException)
            {
                Abort(); // The reader notices that soon.
            }
        }
    }

    /// <inheritdoc/>
    public override void MoveTo(EventLoop loop) => _loop = loop;

    /// <inheritdoc/>
    public override void Abort()
    {
        lock (_gate)
        {
            if (_isAborted)
            {
                return;
            }

            _isAborted = true;
            _socket?.Abort(); // Wakes the reading task, which closes the socket.
        }

        _toSend.Reader.CancelPendingRead();
        _windowOpened.Release();
        _closed.Cancel();
    }

    /// <inheritdoc/>
    public override ValueTask DisposeAsync()
    {
        Abort();
        return default;
    }

    private static byte[] BigEndian(int number)
    {
        var bytes = new byte[4];
        BinaryPrimitives.WriteInt32BigEndian(bytes, number);
        return bytes;
    }

    private async Task ReadFramesAsync()
    {
        var buffer = new byte[4 * FrameHead.MaxLength];
        var (start, end) = (0, 0); // The received bytes that are not parsed yet.
        while (true)
        {
            // Handle all complete frames.
            while (end - start >= FrameHead.Bytes)
            {
                var head = FrameHead.Read(buffer.AsSpan(start));
                if (head.Length > FrameHead.MaxLength)
                {
                    throw MalformedFrame();
                }

                if (end - start < FrameHead.Bytes + head.Length)
                {
                    break;
                }

                OnFrame(head, buffer.AsSpan(start + FrameHead.Bytes, head.Length));
                start += FrameHead.Bytes + head.Length;
            }

            if (_hasUnflushedData && !_hasEnded)
            {
                // Runs the waiting reader on this thread. The pipe has no limit, so this never waits.
                _hasUnflushedData = false;
                if ((await _received.Writer.FlushAsync(CancellationToken.None)).IsCompleted)
                {
                    return;
                }
            }

            // Only this task may move the socket, because only it reads and closes the socket.
            if (_socket!.Loop != _loop)
            {
                _socket.MoveTo(_loop);
            }

            // Move the incomplete frame to the front, and receive more after it.
            buffer.AsSpan(start, end - start).CopyTo(buffer);
            (start, end) = (0, end - start);
            var count = await _in.ReadAsync(buffer.AsMemory(end), CancellationToken.None);
            if (count == 0)
            {
                return;
            }

            end += count;
        }
    }

    private void OnFrame(FrameHead head, ReadOnlySpan<byte> payload)
    {
        var mayBePadded = head.Type is FrameType.Data or FrameType.Headers;
        if (mayBePadded && (head.Flags & FrameHead.Padded) != 0)
        {
            var padding = payload[0];
            payload = payload.Length > padding ? payload[1..^padding] : throw MalformedFrame();
        }

        switch (head.Type)
        {
            case FrameType.Data:
                _received.Writer.Write(payload);
                _hasUnflushedData = true;
                if ((head.Flags & FrameHead.EndStream) != 0)
                {
                    End(null);
                }

                break;
            case FrameType.Headers when (head.Flags & FrameHead.EndHeaders) != 0:
                var block = (head.Flags & FrameHead.Priority) != 0 ? payload[PriorityBytes..] : payload;
                OnHeaders(HeaderBlock.Read(block), (head.Flags & FrameHead.EndStream) != 0);
                break;
            case FrameType.Settings when (head.Flags & FrameHead.Ack) == 0:
                OnSettings(payload);
                _out.Write(FrameType.Settings, FrameHead.Ack, WholeConnection, []);
                break;
            case FrameType.Ping when (head.Flags & FrameHead.Ack) == 0:
                _out.Write(FrameType.Ping, FrameHead.Ack, WholeConnection, payload.ToArray());
                break;
            case FrameType.WindowUpdate:
                GrowSendWindow(head.Stream, BinaryPrimitives.ReadInt32BigEndian(payload));
                break;
            case FrameType.ResetStream when !_hasEnded: // Kestrel sends one after the status to say that it reads no more.
                throw ClosedError($"{Target} reset the stream");

            // GOAWAY names the last stream that the other side has processed, and then an error code.
            case FrameType.GoAway when BinaryPrimitives.ReadInt32BigEndian(payload) < StreamNumber:
                throw BinaryPrimitives.ReadInt32BigEndian(payload[4..]) == RpcException.Http11Required
                    ? RpcException.WrongPort(Target)
                    : ClosedError($"{Target} takes no stream");
            case FrameType.Headers or FrameType.Continuation:
                throw MalformedFrame(); // Headers longer than a frame never occur here.
        }
    }

    private static RpcException ClosedError(string message, Exception? cause = null) =>
        new(RpcFailure.Closed, new RpcStatus(RpcCode.Unavailable, message), cause);

    private RpcException MalformedFrame() => RpcException.Protocol(RpcCode.Internal, $"{Target} sent a malformed frame");

    private void OnSettings(ReadOnlySpan<byte> settings)
    {
        for (; settings.Length >= SettingBytes; settings = settings[SettingBytes..])
        {
            if (BinaryPrimitives.ReadUInt16BigEndian(settings) == WindowSetting)
            {
                // A new initial size changes the open stream's window by the difference (RFC 9113, section 6.9.2).
                var initialSize = BinaryPrimitives.ReadInt32BigEndian(settings[2..]);
                var difference = initialSize - _initialStreamWindow;
                _initialStreamWindow = initialSize;
                GrowSendWindow(StreamNumber, difference);
            }
        }
    }

    private void GrowSendWindow(int stream, long bytes)
    {
        lock (_gate)
        {
            ref var window = ref stream == WholeConnection ? ref _connectionWindow : ref _streamWindow;
            window += bytes;
            if (!_waitsForWindow || _connectionWindow <= 0 || _streamWindow <= 0)
            {
                return;
            }

            _waitsForWindow = false;
        }

        _windowOpened.Release();
    }

    /// <summary>
    /// Reserves up to this many bytes of the windows. Returns 0 if one of them is full; <c>_windowOpened</c> is then released later.
    /// </summary>
    private int ReserveSendWindow(long wanted)
    {
        lock (_gate)
        {
            var window = Math.Min(_streamWindow, _connectionWindow);
            var frameBytes = (int)Math.Min(Math.Min(wanted, FrameHead.MaxLength), window);
            _waitsForWindow = frameBytes <= 0;
            if (frameBytes > 0)
            {
                _streamWindow -= frameBytes;
                _connectionWindow -= frameBytes;
            }

            return Math.Max(frameBytes, 0);
        }
    }

    private void SendEndOfStream()
    {
        if (Trailers is { } trailers)
        {
            _out.Write(FrameType.Headers, FrameHead.EndStream | FrameHead.EndHeaders, StreamNumber, trailers);
        }
        else
        {
            _out.Write(FrameType.Data, FrameHead.EndStream, StreamNumber, []);
        }
    }

    /// <summary>
    /// Sends flushed bytes on the thread that flushes them, unless a window or the kernel's buffer is full. Never throws.
    /// </summary>
    private async Task SendAsync()
    {
        var from = _toSend.Reader;
        try
        {
            while (true)
            {
                var result = await from.ReadAsync();
                if (_isAborted)
                {
                    break;
                }

                var unsent = result.Buffer;
                while (!unsent.IsEmpty)
                {
                    var frameBytes = ReserveSendWindow(unsent.Length);
                    if (frameBytes == 0)
                    {
                        await _windowOpened.WaitAsync();
                        if (_isAborted)
                        {
                            return;
                        }

                        continue;
                    }

                    var frame = unsent.Slice(0, frameBytes);
                    unsent = unsent.Slice(frameBytes);
                    var head = new FrameHead(frameBytes, FrameType.Data, Flags: 0, StreamNumber);
                    if (_out.Write(head, frame, more: !unsent.IsEmpty) is { } drained)
                    {
                        await drained;
                    }
                }

                from.AdvanceTo(result.Buffer.End);
                if (result.IsCompleted)
                {
                    SendEndOfStream();
                    break;
                }
            }
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException)
        {
            Abort();
        }
        finally
        {
            await from.CompleteAsync();
        }
    }
}
