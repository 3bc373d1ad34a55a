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
/// The socket of one client. It receives commands into <see cref="Commands"/>, sends replies, and bounds the memory of both. An idle
/// connection holds no buffer. Not thread-safe, except where a member says otherwise.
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
    private const int FreeBytes = 8 << 10;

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

    private Task<byte[]>? _backgroundRead; // A read that continues while replies are sent; null if there is none.
    private long _heldBytes; // The request memory that is reserved for received bytes.
    private long _arrivedBytes; // Bytes of commands since the last ReceiveAsync, including those already taken from the reader.
    private bool _wasReadFull; // The last read filled its buffer.
    private bool _hasPlace;
    private bool _hasUnread; // Bytes have arrived that ReceiveAsync has not reported yet.
    private bool _hasEnded;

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

    // A buffer doubles when it grows.
    private long PartBytes => (2L * Commands.Waiting) + KeptBytes;

    /// <summary>Completes when <see cref="ReceiveAsync"/> need not wait. Replies may be sent meanwhile.</summary>
    public Task Arrival => _hasUnread || _hasEnded ? Task.CompletedTask : _backgroundRead ??= ReadInBackgroundAsync();

    /// <summary>
    /// Where possible, waits for data, so that <see cref="ReceiveAsync"/> completes synchronously and allocates no task. The result is 0.
    /// </summary>
    public ValueTask<int> WaitAsync() =>
        _hasUnread || _hasEnded || _heldBytes > 0 || _backgroundRead is not null || stream != socket
            ? default
            : socket.ReadAsync(default);

    /// <summary>Waits for more bytes. False if the client sends no more.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<bool> ReceiveAsync()
    {
        if (!_hasUnread && !_hasEnded)
        {
            using var stalled = _heldBytes == 0 ? null : socket.AbortAfter(StalledMs);
            if (_backgroundRead is not null)
            {
                TakeBackgroundRead(await _backgroundRead);
            }
            else
            {
                _ = await stream.ReadAsync(Memory<byte>.Empty);
                Took(await stream.ReadAsync(Commands.FreeSpace(ReadBytes)));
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
            socket.ExtendTurn(2 * ReadBytes);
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
            await Waits.Any(work, _backgroundRead ??= ReadInBackgroundAsync());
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
        Release(); // The commands before the blocking one are answered.
        var hasCapacity = Commands.Waiting < FreeBytes / 2 || MayReceiveAhead(0);
        await Waits.Any(hasCapacity ? [_backgroundRead ??= ReadInBackgroundAsync(), .. others] : others);
        if (_backgroundRead is { IsCompleted: true })
        {
            TakeBackgroundRead(await _backgroundRead);
        }
    }

    /// <summary>
    /// Sends replies from a pooled buffer. Aborts the connection if many replies must wait for the client and there is no memory for them.
    /// </summary>
    /// <param name="replies">The replies.</param>
    /// <param name="isPromised">The memory was reserved before the commands ran, so a lack of memory never aborts the connection.</param>
    /// <exception cref="IOException">The connection is broken.</exception>
    public ValueTask SendAsync(ReadOnlyMemory<byte> replies, bool isPromised = false) =>
        WriteAsync(replies, replies.Length > FreeBytes ? BitOperations.RoundUpToPowerOf2((uint)replies.Length) : 0, isPromised);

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
    public bool TryHold() => TryHold(PartBytes);

    /// <summary>Releases memory once all complete commands are answered. Only a large, partly received command keeps its memory.</summary>
    public void Release()
    {
        ReturnPlace();
        ReleaseAbove(PartBytes > FreeBytes ? PartBytes : 0);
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
            _hasEnded = (await (_backgroundRead ?? ReadInBackgroundAsync())).Length == 0;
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

    private ValueTask WriteAsync(ReadOnlyMemory<byte> bytes, long cost, bool isPromised = false)
    {
        metrics.CountSent(bytes.Length);
        var sent = stream.WriteAsync(bytes);
        return sent.IsCompleted ? sent : WaitForClientAsync(sent.AsTask(), cost, isPromised);
    }

    /// <summary>
    /// Waits for a send to finish, and keeps receiving meanwhile. Many libraries read no reply until they have sent a whole pipeline, so
    /// the two sides would otherwise deadlock.
    /// </summary>
    private async ValueTask WaitForClientAsync(Task sending, long cost, bool isPromised)
    {
        ReturnPlace();
        if (isPromised)
        {
            cost = Math.Max(0, cost - ReservedBytes());
            memory.Take(cost);
        }
        else if (cost > 0 && !memory.TryTakeForAnswer(cost))
        {
            // Throw without waiting for the send to fail, because other clients would need more buffers in the meantime.
            Abort();
            throw new IOException("There is no memory for replies that the client does not read.");
        }

        try
        {
            using var unread = isPromised ? null : memory.AwaitClient(() => cost + _heldBytes + ReservedBytes(), Abort, IsSpared);
            while (MayReceiveAhead(cost))
            {
                await Waits.Any(sending, _backgroundRead ??= ReadInBackgroundAsync());
                if (sending.IsCompleted || !_backgroundRead.IsCompletedSuccessfully)
                {
                    break;
                }

                TakeBackgroundRead(await _backgroundRead);
            }

            await sending;
        }
        finally
        {
            memory.Return(cost);
        }
    }

    private bool MayReceiveAhead(long cost) =>
        !_hasEnded && Commands.Waiting + cost < Math.Min(MaxAheadBytes, memory.MaxBytes / 4)
        && TryHold(WaitingBytes + ReadBytes);

    // A command is in memory twice: as received, and in its sub-batch. Half of the memory stays free for requests that can't run without
    // it.
    private bool TryHoldAnotherRead()
    {
        var bytes = (2 * (_arrivedBytes + ReadBytes)) + KeptBytes;
        return memory.Held + bytes - _heldBytes <= memory.MaxBytes / 2 && TryTakePlace() && TryHold(bytes);
    }

    private bool TryHold(long bytes)
    {
        if (bytes > Math.Max(FreeBytes, _heldBytes))
        {
            // Long commands leave a quarter of the memory to short ones and to replies.
            if (!memory.TryTake(bytes - _heldBytes, bytes > 2 * RequestMemory.Small ? memory.MaxBytes / 4 * 3 : memory.MaxBytes))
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

    // Reads into a separate buffer, because commands are taken from the reader while this read is pending.
    private async Task<byte[]> ReadInBackgroundAsync()
    {
        _ = await stream.ReadAsync(Memory<byte>.Empty);
        using var buffer = MemoryPool<byte>.Shared.Rent(ReadBytes);
        var count = await stream.ReadAsync(buffer.Memory);
        return buffer.Memory[..count].ToArray();
    }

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
        Took(bytes.Length);
    }

    private void Took(int count)
    {
        Commands.Took(count);
        metrics.CountReceived(count);
        _arrivedBytes += count;
        _wasReadFull = count >= ReadBytes;
        _hasUnread |= count > 0;
        _hasEnded = count == 0;
    }
}
