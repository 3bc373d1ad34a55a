using System.Buffers;
using System.Net.Security;
using System.Numerics;
using System.Runtime.CompilerServices;
using System.Text;
using Flotilla.Machines.Sockets;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Redis.Statistics;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Connection;

/// <summary>
/// The socket of one Redis client. It receives commands into <see cref="Commands"/>, sends replies, and bounds the memory of both. An idle
/// connection holds no buffer. Not thread-safe, except where a member says otherwise.
/// <para>Buffers beyond a small allowance must be reserved in <see cref="RequestMemory"/>, the budget that all clients share. To "hold"
/// bytes means to have them reserved there. A "place" is one of a few permits (<see cref="BulkPlaces"/>) that let a connection collect a
/// long pipeline from several reads, so that the commands are committed together.</para>
/// <para>Usually the stream reads straight into <see cref="Commands"/>. While the connection waits for something else, such as a send or a
/// blocking command, a background read receives into a buffer of its own. At most one read is pending at any time.</para>
/// </summary>
/// <param name="socket">The connection.</param>
/// <param name="stream">The socket, or TLS over it.</param>
/// <param name="memory">The memory for long requests and replies.</param>
/// <param name="places">The places for connections that gather long pipelines.</param>
/// <param name="metrics">Counts the bytes.</param>
internal sealed class ClientStream(LoopSocket socket, Stream stream, RequestMemory memory, BulkPlaces places, RedisMetrics metrics)
    : IDisposable
{
    private const int ReadBytes = 16 << 10;

    /// <summary>The memory per connection that is not accounted for, because the connection limit already bounds the total.</summary>
    private const int UnreservedBytes = 8 << 10;

    /// <summary>
    /// The maximum size of the commands that are buffered while the client reads no replies. A quarter of the request memory is a second
    /// limit.
    /// </summary>
    private const long MaxAheadBytes = 64 << 20;

    /// <summary>
    /// How long a partly received large command may wait for more bytes. Meanwhile it holds memory that other clients need.
    /// </summary>
    private const int StalledMs = 30_000;

    private static readonly byte[] LineEnd = "\r\n"u8.ToArray();

#pragma warning disable CA2213 // It has no timer to dispose of, and another thread may still cancel it after the connection has closed.
    private readonly CancellationTokenSource _woken = new();
#pragma warning restore CA2213
    private Task<byte[]>? _backgroundRead; // A read that continues while replies are sent; null if there is none.
    private long _heldBytes; // The request memory that is reserved for received bytes.
    private long _arrivedBytes; // Bytes of commands since the last ReceiveAsync, including those already taken from the reader.
    private bool _wasReadFull; // The last read filled its buffer.
    private bool _hasPlace;
    private bool _hasUnread; // Bytes have arrived that ReceiveAsync has not reported yet.
    private bool _hasEnded;

    /// <summary>The connection, below TLS.</summary>
    public LoopSocket Socket => socket;

    /// <summary>The commands that have arrived.</summary>
    public RespReader Commands { get; } = new(RespLimits.Unauthenticated);

    /// <summary>
    /// The memory of commands that stay after they were read, such as those of an open transaction. It is reserved together with the memory
    /// of a partly received command.
    /// </summary>
    public int KeptBytes { get; set; }

    /// <summary>True if the client has stopped sending, or the listener is stopping.</summary>
    public bool HasEnded => socket.HasEnded || _hasEnded;

    /// <summary>Returns the memory that is reserved for the client's replies elsewhere. It may be called on any thread.</summary>
    public Func<long> ReservedBytes { get; set; } = static () => 0;

    /// <summary>True if the client has asked not to be disconnected when other clients need memory (<c>CLIENT NO-EVICT</c>).</summary>
    public bool IsSpared { get; set; }

    /// <summary>True if the client has sent more than one read could take, so that more data is probably on its way.</summary>
    public bool SendsInBulk => _arrivedBytes > ReadBytes && (Commands.Waiting > 0 || _wasReadFull);

    private long WaitingBytes => Commands.Waiting + KeptBytes;

    // The memory to reserve for commands that have not run yet. Received bytes count twice, because their buffer doubles when it grows.
    private long BufferedBytes => (2L * Commands.Waiting) + KeptBytes;

    /// <summary>Completes when <see cref="ReceiveAsync"/> need not wait. Replies may be sent meanwhile.</summary>
    public Task Arrival => _hasUnread || _hasEnded ? Task.CompletedTask : EnsureBackgroundRead();

    /// <summary>Whether the next receive is a plain read, so that the connection can wait for it without allocating a task.</summary>
    public bool IsIdle => !_hasUnread && !_hasEnded && _heldBytes == 0 && _backgroundRead is null;

    /// <summary>Whether the connection is encrypted.</summary>
    public bool UsesTls => stream != socket;

    /// <summary>Without TLS: waits until the socket may have data, or until <see cref="Wake"/>. The result is always 0.</summary>
    public ValueTask<int> WaitAsync() => socket.ReadAsync(default);

    /// <summary>With TLS: waits until <see cref="ReceiveAsync"/> has something to report. False after <see cref="Wake"/>.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<bool> WaitWithTlsAsync()
    {
        try
        {
            _ = await stream.ReadAsync(Memory<byte>.Empty, _woken.Token);
            return true;
        }
        catch (OperationCanceledException) when (_woken.IsCancellationRequested)
        {
            return false;
        }
    }

    /// <summary>Ends the present or the next wait. The connection must not wait in these ways again. Any thread may call this.</summary>
    public void Wake()
    {
        _woken.Cancel();
        socket.WakeReader();
    }

    /// <summary>Reads after <see cref="WaitAsync"/>. True if <see cref="ReceiveAsync"/> now has something to report.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public bool TryReceive()
    {
        if (socket.TryRead(Commands.FreeSpace(ReadBytes).Span) is not { } count)
        {
            return false;
        }

        RecordReceived(count);
        return true;
    }

    /// <summary>Starts the timeout for a partly received command that holds memory. Dispose of it when more bytes arrive.</summary>
    public IDisposable? AbortIfStalled() => _heldBytes == 0 ? null : socket.AbortAfter(StalledMs);

    /// <summary>Waits for more bytes. False if the client sends no more.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<bool> ReceiveAsync()
    {
        if (!_hasUnread && !_hasEnded)
        {
            using var stallTimer = AbortIfStalled();
            if (_backgroundRead is not null)
            {
                TakeBackgroundRead(await _backgroundRead);
            }
            else
            {
                // A read of zero bytes waits for data without occupying a buffer.
                _ = await stream.ReadAsync(Memory<byte>.Empty);
                RecordReceived(await stream.ReadAsync(Commands.FreeSpace(ReadBytes)));
            }
        }

        _arrivedBytes = Commands.Waiting;
        return TakeUnread();
    }

    /// <summary>
    /// Takes one of the <see cref="BulkPlaces"/>; false if none is free. The place is held until <see cref="Release"/>, or until a send has
    /// to wait for the client.
    /// </summary>
    public bool TryTakePlace()
    {
        _hasPlace = _hasPlace || places.TryTake();
        return _hasPlace;
    }

    /// <summary>Receives more of the data that has already arrived. False if there is none, or no memory for it.</summary>
    public bool TryReceiveMore()
    {
        if (_hasEnded || _arrivedBytes >= BulkPlaces.Bytes)
        {
            return false;
        }

        // After a full read TLS may have more in its own buffer.
        var mayHaveMore = _backgroundRead?.IsCompleted ?? (socket.MayHaveMore || _wasReadFull);
        if (!mayHaveMore || !TryHoldAnotherRead())
        {
            return false;
        }

        if (_backgroundRead is null)
        {
            socket.ExtendTurn(2 * ReadBytes); // The event loop limits what a socket reads in one turn. Allow this read in the current turn.
            _backgroundRead = ReadInBackgroundAsync();
        }

        return TryTakeBackgroundRead() && TakeUnread();
    }

    /// <summary>
    /// Receives until a task completes or the buffer limit is reached. The next <see cref="ReceiveAsync"/> reports any failure.
    /// </summary>
    public async Task ReceiveDuringAsync(Task work)
    {
        while (!work.IsCompleted && !_hasEnded && Commands.Waiting < BulkPlaces.Bytes / 2 && TryHoldAnotherRead())
        {
            await Waits.Any(work, EnsureBackgroundRead());
            if (!TryTakeBackgroundRead())
            {
                return;
            }
        }
    }

    /// <summary>Waits until a task completes or data arrives, so that the disconnection of a blocked client is noticed.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async Task ReceiveAheadAsync(Task[] others)
    {
        Release(); // The commands before the blocking one have been answered, so their memory is no longer needed.
        var hasCapacity = Commands.Waiting < UnreservedBytes / 2 || TryHoldReadAhead(replyBytes: 0);
        await Waits.Any(hasCapacity ? [EnsureBackgroundRead(), .. others] : others);
        if (_backgroundRead is { IsCompleted: true })
        {
            TakeBackgroundRead(await _backgroundRead);
        }
    }

    /// <summary>
    /// Sends replies from a pooled buffer. Aborts the connection if many replies must wait for the client and there is no memory for them.
    /// </summary>
    /// <param name="replies">The replies.</param>
    /// <param name="isReserved">The memory was reserved before the commands ran, so a lack of memory never aborts the connection.</param>
    /// <exception cref="IOException">The connection is broken.</exception>
    public ValueTask SendAsync(ReadOnlyMemory<byte> replies, bool isReserved = false)
    {
        // The size of a pooled buffer is a power of two.
        var replyBytes = replies.Length > UnreservedBytes ? BitOperations.RoundUpToPowerOf2((uint)replies.Length) : 0;
        return WriteAsync(replies, replyBytes, isReserved);
    }

    /// <summary>Sends a bulk string without a copy. The value is in a record, or its memory is reserved already.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async ValueTask SendValueAsync(ReadOnlyMemory<byte> value)
    {
        await WriteAsync(Encoding.ASCII.GetBytes($"${value.Length}\r\n"), 0);
        await WriteAsync(value, 0);
        await WriteAsync(LineEnd, 0);
    }

    /// <summary>
    /// Reserves memory for the received bytes that have not been executed, until <see cref="Release"/>. False if there is none.
    /// </summary>
    public bool TryHold() => TryHold(BufferedBytes);

    /// <summary>Releases memory once all complete commands are answered. Only a large, partly received command keeps its memory.</summary>
    public void Release()
    {
        ReturnPlace();
        ReleaseAbove(BufferedBytes > UnreservedBytes ? BufferedBytes : 0);
    }

    /// <summary>Tells the client that no more replies follow.</summary>
    /// <param name="dropsRest">
    /// Also reads and drops what the client still sends. A socket that is closed with unread bytes resets the connection, so a client in
    /// the middle of a long command would never read its error.
    /// </param>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async Task EndAsync(bool dropsRest)
    {
        Dispose();
        using var timeout = socket.AbortAfter(StalledMs);
        if (stream is SslStream tls)
        {
            await tls.ShutdownAsync();
        }

        socket.EndWriting();
        while (dropsRest && !_hasEnded)
        {
            var dropped = await (_backgroundRead ?? ReadInBackgroundAsync());
            _hasEnded = dropped.Length == 0;
            _backgroundRead = null;
        }
    }

    /// <summary>Aborts the connection. Any thread may call this.</summary>
    public void Abort() => socket.Abort();

    /// <inheritdoc/>
    public void Dispose()
    {
        ReturnPlace();
        ReleaseAbove(0);
        Commands.Dispose();
    }

    // replyBytes is the memory to reserve if the send has to wait for the client; 0 if the bytes need no reservation.
    private ValueTask WriteAsync(ReadOnlyMemory<byte> bytes, long replyBytes, bool isReserved = false)
    {
        metrics.CountSent(bytes.Length);
        var sent = stream.WriteAsync(bytes);
        return sent.IsCompleted ? sent : WaitForClientAsync(sent.AsTask(), replyBytes, isReserved);
    }

    /// <summary>
    /// Waits for a send to finish, and keeps receiving meanwhile. Many libraries read no reply until they have sent a whole pipeline, so
    /// the two sides would otherwise deadlock.
    /// </summary>
    private async ValueTask WaitForClientAsync(Task sending, long replyBytes, bool isReserved)
    {
        ReturnPlace();

        // The kernel takes only a small part of a long reply, so even the fastest client gets here.
        replyBytes = Math.Max(0, replyBytes - ReservedBytes());
        if (isReserved)
        {
            memory.Take(replyBytes);
        }
        else if (replyBytes > 0 && !memory.TryTakeForAnswer(replyBytes) && !memory.TryOverdraw(replyBytes))
        {
            // Throw without waiting for the send to fail, because other clients would need more buffers in the meantime.
            Abort();
            throw new IOException("There is no memory for replies that the client does not read.");
        }

        try
        {
            // Register as a slow reader, which may be disconnected if other clients need its memory.
            using var slowReader = isReserved
                ? null
                : memory.AwaitClient(() => replyBytes + _heldBytes + ReservedBytes(), Abort, IsSpared);
            using var inKernel = isReserved ? null : new UnsentBytes(memory, Abort, IsSpared);
            while (TryHoldReadAhead(replyBytes))
            {
                var read = EnsureBackgroundRead();
                await Waits.Any(sending, read);
                if (sending.IsCompleted || !read.IsCompletedSuccessfully)
                {
                    break;
                }

                TakeBackgroundRead(await read);
            }

            await sending;
        }
        finally
        {
            memory.Return(replyBytes);
        }
    }

    // Reserves memory for one more read while the connection can't execute commands. False if it has buffered too much, or the client has
    // stopped sending.
    private bool TryHoldReadAhead(long replyBytes)
    {
        if (_hasEnded)
        {
            return false;
        }

        var maxBufferedBytes = Math.Min(MaxAheadBytes, memory.MaxBytes / 4);
        return Commands.Waiting + replyBytes < maxBufferedBytes && TryHold(WaitingBytes + ReadBytes);
    }

    // Takes a place and reserves memory to extend a pipeline by one more read. Each command counts twice: once as it was received, and once
    // in the request to its shard. Longer pipelines are only an optimization, so they must leave half of the memory free.
    private bool TryHoldAnotherRead()
    {
        var bytes = (2 * (_arrivedBytes + ReadBytes)) + KeptBytes;
        var heldByAllClients = memory.Held + bytes - _heldBytes;
        return heldByAllClients <= memory.MaxBytes / 2 && TryTakePlace() && TryHold(bytes);
    }

    // Raises this connection's reservation to a total of so many bytes. False if the memory is not available.
    private bool TryHold(long bytes)
    {
        if (bytes > Math.Max(UnreservedBytes, _heldBytes))
        {
            // Long commands leave a quarter of the memory to short ones and to replies.
            var isLong = bytes > 2 * RequestMemory.Small;
            var limit = isLong ? memory.MaxBytes / 4 * 3 : memory.MaxBytes;
            if (!memory.TryTake(bytes - _heldBytes, limit))
            {
                return false;
            }

            _heldBytes = bytes;
        }

        return true;
    }

    private void ReturnPlace()
    {
        if (_hasPlace)
        {
            _hasPlace = false;
            places.Return();
        }
    }

    private void ReleaseAbove(long bytes)
    {
        if (_heldBytes > bytes)
        {
            memory.Return(_heldBytes - bytes);
            _heldBytes = bytes;
        }
    }

    // Returns the background read, and starts one if there is none.
    private Task<byte[]> EnsureBackgroundRead() => _backgroundRead ??= ReadInBackgroundAsync();

    // Reads into a separate buffer, because commands are taken from the reader while this read is pending.
    private async Task<byte[]> ReadInBackgroundAsync()
    {
        _ = await stream.ReadAsync(Memory<byte>.Empty);
        using var buffer = MemoryPool<byte>.Shared.Rent(ReadBytes);
        var count = await stream.ReadAsync(buffer.Memory);
        return buffer.Memory[..count].ToArray();
    }

    // Returns whether bytes have arrived since the last call, and clears that flag.
    private bool TakeUnread()
    {
        var hadUnread = _hasUnread;
        _hasUnread = false;
        return hadUnread;
    }

    private bool TryTakeBackgroundRead()
    {
        if (_backgroundRead is not { IsCompletedSuccessfully: true })
        {
            return false;
        }

        TakeBackgroundRead(_backgroundRead.Result);
        return true;
    }

    private void TakeBackgroundRead(byte[] bytes)
    {
        _backgroundRead = null;
        bytes.CopyTo(Commands.FreeSpace(Math.Max(1, bytes.Length)));
        RecordReceived(bytes.Length);
    }

    // Records a read that has put its bytes into the buffer of Commands. A count of 0 means that the client has stopped sending.
    private void RecordReceived(int count)
    {
        Commands.Took(count);
        metrics.CountReceived(count);
        _arrivedBytes += count;
        _wasReadFull = count >= ReadBytes;
        _hasUnread |= count > 0;
        _hasEnded = count == 0;
    }
}
