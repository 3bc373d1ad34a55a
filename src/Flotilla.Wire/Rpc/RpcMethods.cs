using System.IO.Pipelines;
using Flotilla.Machines.Connections;
using Google.Protobuf;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core.Features;

namespace Flotilla.Wire.Rpc;

/// <summary>One method of a service.</summary>
internal abstract class RpcMethod
{
    /// <summary>Answers one call. The caller of this method sends the trailers.</summary>
    public abstract Task<RpcStatus> InvokeAsync(HttpContext context, RpcCall call);

    /// <summary>
    /// Reads the only message of a call. If there is no memory for the message, reads nothing of it and returns the refusal.
    /// </summary>
    protected static async ValueTask<(T? Request, RpcStatus Refusal)> ReadAsync<T>(
        HttpContext context, RpcCall call, MessageParser<T> parser, int maxBytes)
        where T : class, IMessage<T>
    {
        var reader = new RpcMessageReader(context.Request.BodyReader, maxBytes, "the caller");

        // Using call.Cancellation starts a timer, which is not needed if the whole request has already arrived.
        var cancellation = reader.HasAll() ? CancellationToken.None : call.Cancellation;
        if (call.Admission is { } admission)
        {
            var announced = await reader.WaitForLengthAsync(cancellation);
            if (announced is { } length && admission(call, length) is { } refusal)
            {
                return (null, refusal);
            }
        }

        return (await reader.ReadSingleAsync(parser, cancellation), default);
    }
}

/// <summary>A unary method: one request, one answer.</summary>
internal sealed class RpcUnaryMethod<TRequest, TResponse>(
    MessageParser<TRequest> parser, Func<TRequest, RpcCall, ValueTask<RpcReply<TResponse>>> handler, int maxRequestBytes) : RpcMethod
    where TRequest : class, IMessage<TRequest>
    where TResponse : class, IMessage<TResponse>
{
    private const int FlushAboveBytes = 32 << 10;

    public override async Task<RpcStatus> InvokeAsync(HttpContext context, RpcCall call)
    {
        var (request, refusal) = await ReadAsync(context, call, parser, maxRequestBytes);
        if (request is null)
        {
            return refusal;
        }

        var reply = await handler(request, call);
        if (!reply.Status.IsOk)
        {
            return reply.Status;
        }

        // Without a flush, message and trailers are sent together when the response completes. A long message is sent earlier.
        var message = reply.Message ?? throw new InvalidOperationException($"the handler of {call.Path} answered Ok without a message");
        var writtenBytes = RpcFraming.Write(context.Response.BodyWriter, message);
        if (writtenBytes > FlushAboveBytes)
        {
            await context.Response.BodyWriter.FlushAsync(call.Cancellation);
        }

        return reply.Status;
    }
}

/// <summary>A server-streaming method: one request, many answers.</summary>
internal sealed class RpcServerStreamingMethod<TRequest, TResponse>(
    MessageParser<TRequest> parser,
    Func<TRequest, RpcStreamWriter<TResponse>, RpcCall, Task<RpcStatus>> handler,
    int maxRequestBytes) : RpcMethod
    where TRequest : class, IMessage<TRequest>
    where TResponse : class, IMessage<TResponse>
{
    public override async Task<RpcStatus> InvokeAsync(HttpContext context, RpcCall call)
    {
        var (request, refusal) = await ReadAsync(context, call, parser, maxRequestBytes);
        return request is null
            ? refusal
            : await handler(request, new RpcStreamWriter<TResponse>(context.Response.BodyWriter, call.Cancellation), call);
    }
}

/// <summary>Writes the answers of a server-streaming call. Not thread-safe.</summary>
/// <typeparam name="T">The type of the messages.</typeparam>
public sealed class RpcStreamWriter<T>
    where T : class, IMessage<T>
{
    private readonly PipeWriter _output;
    private readonly CancellationToken _cancellation;

    internal RpcStreamWriter(PipeWriter output, CancellationToken cancellation)
    {
        _output = output;
        _cancellation = cancellation;
    }

    /// <summary>Sends one message; waits while the caller does not read.</summary>
    /// <exception cref="OperationCanceledException">The call has ended.</exception>
    /// <exception cref="RpcException">The caller is gone.</exception>
    public async ValueTask WriteAsync(T message)
    {
        _cancellation.ThrowIfCancellationRequested();
        RpcFraming.Write(_output, message);
        var result = await _output.FlushAsync(_cancellation);
        if (result.IsCompleted)
        {
            // The caller is gone. The cancellation token may only be cancelled a moment later, so it can't be relied on here.
            throw RpcException.CancelledByCaller();
        }
    }
}

/// <summary>
/// A bidirectional method. Nodes of this release use a connection of their own for it (<see cref="Streams.AcceptedStream"/>).
/// This class serves all other callers.
/// </summary>
internal sealed class RpcDuplexMethod(Func<RpcDuplex, Task<RpcStatus>> handler, int maxFrameBytes) : RpcMethod
{
    /// <summary>Serves a stream.</summary>
    public Func<RpcDuplex, Task<RpcStatus>> Handler => handler;

    public override async Task<RpcStatus> InvokeAsync(HttpContext context, RpcCall call)
    {
        // By default, Kestrel ends a body after 30 MB, or if it is slower than 240 bytes a second. This stream is open for weeks.
        if (context.Features.Get<IHttpMaxRequestBodySizeFeature>() is { IsReadOnly: false } size)
        {
            size.MaxRequestBodySize = null;
        }

        if (context.Features.Get<IHttpMinRequestBodyDataRateFeature>() is { } rate)
        {
            rate.MinDataRate = null;
        }

        // Sends the headers at once, because the dialling end waits for them.
        await context.Response.StartAsync(call.Cancellation);
        await context.Response.BodyWriter.FlushAsync(call.Cancellation);
        await using var duplex = new RpcDuplex(
            context.Request.BodyReader, context.Response.BodyWriter, new ServerEnd(context, call), maxFrameBytes);
        return await handler(duplex);
    }

    private sealed class ServerEnd(HttpContext context, RpcCall call) : RpcDuplexEnd
    {
        private readonly string _target = call.Peer;

        public override string Target => _target;

        public override CancellationToken Closed => call.Cancellation;

        public override RpcStatus Status => RpcStatus.Ok;

        public override ConnectionSecurity Security => call.Security;

        public override ValueTask CompleteWritingAsync() =>
            throw new InvalidOperationException("the accepting end completes by returning from its handler");

        // The client has sent its last message. There is nothing to do, because this side may still send.
        public override void ReadToEnd()
        {
        }

        public override void Abort() => context.Abort();

        // The stream ends when the handler returns.
        public override ValueTask DisposeAsync() => default;
    }
}
