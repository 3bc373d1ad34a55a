using System.Buffers;
using System.IO.Pipelines;
using System.Runtime.CompilerServices;
using Google.Protobuf;

namespace Flotilla.Wire.Rpc;

/// <summary>
/// Reads length-prefixed messages from a pipe without a copy: <c>while (await WaitAsync(ct)) while (TryRead(out var m)) …</c>. A
/// message is valid until the next <see cref="WaitAsync"/>. Not thread-safe.
/// </summary>
internal sealed class RpcMessageReader(PipeReader input, int maxMessageBytes, string target)
{
    private ReadOnlySequence<byte> _buffer;
    private bool _holdsBuffer; // _buffer was read from the pipe, and has not been given back with AdvanceTo yet.
    private bool _completed;

    /// <summary>
    /// Takes the bytes that have arrived so far, and returns whether they are the whole stream, so that no read will have to wait. Call
    /// this only before the first wait.
    /// </summary>
    public bool HasAll()
    {
        try
        {
            _holdsBuffer = input.TryRead(out var result);
            _buffer = result.Buffer;
            _completed = result.IsCompleted;
            return _completed;
        }
        catch (Exception e) when (RpcException.IsTransport(e))
        {
            throw RpcException.FromTransport(e, target);
        }
    }

    /// <summary>Waits for a complete message. False: the other side has ended the stream cleanly.</summary>
    public ValueTask<bool> WaitAsync(CancellationToken cancellation) => FillAsync(needsWholeMessage: true, cancellation);

    /// <summary>
    /// Waits for the length of the next message, which need not be complete yet. Null: the other side has ended the stream cleanly.
    /// </summary>
    public async ValueTask<int?> WaitForLengthAsync(CancellationToken cancellation)
    {
        if (!await FillAsync(needsWholeMessage: false, cancellation))
        {
            return null;
        }

        return RpcFraming.TryPeek(_buffer, maxMessageBytes, out var length) ? length : null;
    }

    // Reads from the pipe until the buffer has the next message, or only its length prefix. Returns false at the end of the stream.
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<bool> FillAsync(bool needsWholeMessage, CancellationToken cancellation)
    {
        try
        {
            while (true)
            {
                if (_holdsBuffer)
                {
                    if (RpcFraming.TryPeek(_buffer, maxMessageBytes, out var length)
                        && (!needsWholeMessage || _buffer.Length >= RpcFraming.PrefixBytes + length))
                    {
                        return true;
                    }

                    // The buffer has too few bytes. Give it back as examined but not consumed, so that the next read waits for more.
                    var truncated = _completed && !_buffer.IsEmpty;
                    input.AdvanceTo(_buffer.Start, _buffer.End);
                    _holdsBuffer = false;
                    _buffer = default;
                    if (truncated)
                    {
                        throw RpcException.Protocol(RpcCode.Internal, "the stream ended inside a message");
                    }
                }

                if (_completed)
                {
                    return false;
                }

                var result = await input.ReadAsync(cancellation);
                if (result.IsCanceled)
                {
                    throw new OperationCanceledException(cancellation);
                }

                _buffer = result.Buffer;
                _holdsBuffer = true;
                _completed = result.IsCompleted;
            }
        }
        catch (Exception e) when (e is not RpcException && RpcException.IsTransport(e) && !cancellation.IsCancellationRequested)
        {
            throw RpcException.FromTransport(e, target);
        }
    }

    /// <summary>Takes the next message if it is complete.</summary>
    public bool TryRead(out ReadOnlySequence<byte> message)
    {
        if (_holdsBuffer)
        {
            return RpcFraming.TryRead(ref _buffer, maxMessageBytes, out message);
        }

        message = default;
        return false;
    }

    /// <summary>Reads the only message of a unary call and the end of the stream.</summary>
    public async ValueTask<T> ReadSingleAsync<T>(MessageParser<T> parser, CancellationToken cancellation)
        where T : class, IMessage<T>
    {
        if (!await WaitAsync(cancellation) || !TryRead(out var bytes))
        {
            throw RpcException.Protocol(RpcCode.Internal, "the message of the call is missing");
        }

        var message = Parse(parser, bytes);
        if (await WaitAsync(cancellation))
        {
            throw RpcException.Protocol(RpcCode.Internal, "the call takes one message and has more");
        }

        return message;
    }

    /// <summary>Decodes a message.</summary>
    public static T Parse<T>(MessageParser<T> parser, ReadOnlySequence<byte> bytes)
        where T : class, IMessage<T>
    {
        try
        {
            return parser.ParseFrom(bytes);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // Catches more than InvalidProtocolBufferException: in fuzzing, the library's parser threw an IndexOutOfRangeException.
            throw new RpcException(
                RpcFailure.Protocol,
                RpcStatus.WithCode(RpcCode.InvalidArgument, "bad_request", $"not a valid {typeof(T).Name}: {e.Message}"),
                e);
        }
    }
}
