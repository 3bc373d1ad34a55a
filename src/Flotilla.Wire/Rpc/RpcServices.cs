using Flotilla.Machines.Connections;
using Google.Protobuf;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Wire.Rpc;

/// <summary>
/// The methods of a gRPC server, and the routing of HTTP/2 requests to them. Register all methods before serving. Serving is
/// thread-safe.
/// </summary>
public sealed partial class RpcServices(ILoggerFactory? loggers = null)
{
    private const string PeerService = "/flotilla.peer.v1.Peer";

    private readonly Dictionary<string, RpcMethod> _methods = new(StringComparer.Ordinal);
    private readonly ILogger _log = (loggers ?? NullLoggerFactory.Instance).CreateLogger<RpcServices>();

    /// <summary>
    /// Called with the path and the connection of each call before its handler. A status ends the call; null accepts it. If this
    /// is null (the default), all calls are accepted. Set it before serving.
    /// </summary>
    public Func<string, ConnectionSecurity, RpcStatus?>? Refusal { get; init; }

    /// <summary>
    /// Called for each call with a single request, with the request's length, before its bytes are read. A status ends the call;
    /// null accepts it. If this is null (the default), all are accepted. Set it before serving.
    /// </summary>
    public Func<RpcCall, int, RpcStatus?>? Admission { get; set; }

    /// <summary>
    /// Returns the answer to HTTP/1.1 requests, which reach this port by mistake: it says where HTTP is served. If this is null
    /// (the default), the answer does not say so. Set it before serving.
    /// </summary>
    public Func<string>? Http1Answer { get; init; }

    /// <summary>
    /// While a node starts, it serves only some methods. A call of any other method waits for this task, and is passed to its result.
    /// If this is null (the default), such a call fails as unimplemented.
    /// </summary>
    public Task<RpcServices>? Later { get; init; }

    /// <summary>Adds a unary method: one request, one answer.</summary>
    /// <param name="path"><c>/package.Service/Method</c>.</param>
    /// <param name="parser">Parses the request.</param>
    /// <param name="handler">Returns the answer or a status. May throw <see cref="RpcException"/>.</param>
    /// <param name="maxRequestBytes">Longer requests are refused with RESOURCE_EXHAUSTED.</param>
    public RpcServices Unary<TRequest, TResponse>(
        string path,
        MessageParser<TRequest> parser,
        Func<TRequest, RpcCall, ValueTask<RpcReply<TResponse>>> handler,
        int maxRequestBytes = RpcFraming.DefaultMaxMessageBytes)
        where TRequest : class, IMessage<TRequest>
        where TResponse : class, IMessage<TResponse>
    {
        ArgumentNullException.ThrowIfNull(parser);
        return Add(path, new RpcUnaryMethod<TRequest, TResponse>(parser.WithDiscardUnknownFields(true), handler, maxRequestBytes));
    }

    /// <summary>Adds a server-streaming method: one request, many answers.</summary>
    /// <param name="path"><c>/package.Service/Method</c>.</param>
    /// <param name="parser">Parses the request.</param>
    /// <param name="handler">Writes messages, and returns the status that ends the call.</param>
    /// <param name="maxRequestBytes">Longer requests are refused with RESOURCE_EXHAUSTED.</param>
    public RpcServices ServerStreaming<TRequest, TResponse>(
        string path,
        MessageParser<TRequest> parser,
        Func<TRequest, RpcStreamWriter<TResponse>, RpcCall, Task<RpcStatus>> handler,
        int maxRequestBytes = RpcFraming.DefaultMaxMessageBytes)
        where TRequest : class, IMessage<TRequest>
        where TResponse : class, IMessage<TResponse>
    {
        ArgumentNullException.ThrowIfNull(parser);
        return Add(
            path, new RpcServerStreamingMethod<TRequest, TResponse>(parser.WithDiscardUnknownFields(true), handler, maxRequestBytes));
    }

    /// <summary>
    /// Adds a method with a stream of messages in both directions. The server's limits on size and rate of a request's body do
    /// not apply. The limit on frames, and HTTP/2's pings and windows, replace them.
    /// </summary>
    /// <param name="path"><c>/package.Service/Method</c>.</param>
    /// <param name="handler">Owns the stream, and returns the status that ends the call.</param>
    /// <param name="maxFrameBytes">The longest message, in both directions.</param>
    public RpcServices Duplex(string path, Func<RpcDuplex, Task<RpcStatus>> handler, int maxFrameBytes = RpcFraming.DefaultMaxFrameBytes) =>
        Add(path, new RpcDuplexMethod(handler, maxFrameBytes));

    /// <summary>Serves a stream that has its own connection. Never throws.</summary>
    internal async Task<RpcStatus> ServeAsync(string path, RpcDuplex stream)
    {
        if (Refusal?.Invoke(path, stream.Security) is { } refused)
        {
            return refused;
        }

        if (!_methods.TryGetValue(path, out var method) || method is not RpcDuplexMethod duplex)
        {
            return new RpcStatus(RpcCode.Unimplemented, $"there is no stream {path}");
        }

        try
        {
            return await duplex.Handler(stream);
        }
        catch (RpcException e)
        {
            return e.Status;
        }
        catch (Exception e)
        {
            if (!stream.Closed.IsCancellationRequested)
            {
                HandlerFailed(path, e);
            }

            return new RpcStatus(RpcCode.Internal, "the server failed to answer; its log says why");
        }
    }

    private RpcStatus? RefusalOf(string path, HttpContext context) =>
        Refusal?.Invoke(path, context.Features.Get<ConnectionSecurity>() ?? new ConnectionSecurity());

    /// <summary>Serves one request. This is the whole application of a <see cref="RpcListener"/>.</summary>
    public async Task InvokeAsync(HttpContext context)
    {
        ArgumentNullException.ThrowIfNull(context);
        var request = context.Request;
        if (!HttpMethods.IsPost(request.Method) || !IsGrpc(request.ContentType) || !HttpProtocol.IsHttp2(request.Protocol))
        {
            // The gRPC protocol requires 415 here, so that other clients see an HTTP error.
            context.Response.StatusCode = StatusCodes.Status415UnsupportedMediaType;
            context.Response.ContentType = "text/plain";
            await context.Response.WriteAsync(
                "This is a gRPC listener: POST /package.Service/Method over HTTP/2 with content-type application/grpc.\n",
                context.RequestAborted);
            return;
        }

        context.Response.ContentType = "application/grpc";
        if (request.Headers.TryGetValue("grpc-encoding", out var encoding) && encoding != "identity" && !string.IsNullOrEmpty(encoding))
        {
            context.Response.Headers["grpc-accept-encoding"] = "identity";
            var message = $"grpc-encoding {encoding} is not understood; only identity is";
            Finish(context, RpcStatus.WithCode(RpcCode.Unimplemented, "not_implemented", message));
            return;
        }

        var path = request.Path.Value ?? "";
        if (!_methods.TryGetValue(path, out var method))
        {
            await HandleUnknownMethodAsync(context, path);
            return;
        }

        // A connection that was accepted beyond the listener's limit may only be used by other nodes. A client gets a refusal.
        if (context.Features.Get<OpenConnection>() is { IsExtra: true } extra
            && !request.Path.StartsWithSegments(PeerService, StringComparison.Ordinal))
        {
            Finish(
                context,
                RpcStatus.WithCode(
                    RpcCode.ResourceExhausted,
                    "overloaded",
                    "this node has reached its limit of client connections: nothing was done; try again later, or at another node"));
            extra.GiveWay(); // Lets the listener close this connection for a new one.
            return;
        }

        if (RefusalOf(path, context) is { } refused)
        {
            Finish(context, refused);
            return;
        }

        TimeSpan? timeout = null;
        if (request.Headers.TryGetValue("grpc-timeout", out var text))
        {
            if (!RpcText.TryParseTimeout(text.ToString(), out var time))
            {
                Finish(context, RpcStatus.WithCode(RpcCode.InvalidArgument, "bad_request", $"'{text}' is not a grpc-timeout"));
                return;
            }

            timeout = time;
        }

        await InvokeAsync(context, method, timeout);
    }

    private async Task HandleUnknownMethodAsync(HttpContext context, string path)
    {
        if (RefusalOf(path, context) is { } refusal)
        {
            Finish(context, refusal);
            return;
        }

        if (Later is not { } starting)
        {
            Finish(context, RpcStatus.WithCode(RpcCode.Unimplemented, "not_implemented", $"there is no method {path}"));
            return;
        }

        // The node is still starting. Wait for its full set of services, unless the caller gives up first, and pass the call on to them.
        await ((Task)starting).Until(context.RequestAborted).Quietly();
        if (starting.IsCompletedSuccessfully)
        {
            var allServices = await starting;
            await allServices.InvokeAsync(context);
        }
    }

    /// <summary>Adds a route for each method to an ASP.NET Core router. The router answers calls of unknown methods.</summary>
    public void Map(IEndpointRouteBuilder routes)
    {
        ArgumentNullException.ThrowIfNull(routes);
        foreach (var path in _methods.Keys)
        {
            routes.MapPost(path, InvokeAsync);
        }
    }

    private static bool IsGrpc(string? contentType)
    {
        const string grpc = "application/grpc";
        if (contentType is null || !contentType.StartsWith(grpc, StringComparison.OrdinalIgnoreCase))
        {
            return false;
        }

        var suffix = contentType.AsSpan(grpc.Length);
        return suffix.IsEmpty || suffix[0] == ';' || suffix.StartsWith("+proto", StringComparison.OrdinalIgnoreCase);
    }

    private static void Finish(HttpContext context, RpcStatus status)
    {
        // A failure without a message is sent in one block of headers ("Trailers-Only").
        var response = context.Response;
        var target = status.IsOk || response.HasStarted
            ? context.Features.GetRequiredFeature<IHttpResponseTrailersFeature>().Trailers
            : response.Headers;
        foreach (var (name, value) in status.ToHeaders())
        {
            target[name] = value;
        }
    }

    private async Task InvokeAsync(HttpContext context, RpcMethod method, TimeSpan? timeout)
    {
        RpcStatus status;
        using var call = new RpcCall(context, timeout) { Admission = Admission };
        try
        {
            status = await method.InvokeAsync(context, call);
        }
        catch (RpcException e)
        {
            status = e.Status;
        }
        catch (Exception) when (context.RequestAborted.IsCancellationRequested)
        {
            // The caller has closed the connection, so it can't receive a status.
            return;
        }
        catch (Exception e) when (e is (OperationCanceledException or IOException) && call.IsPastDeadline)
        {
            status = new RpcStatus(RpcCode.DeadlineExceeded, "the deadline of the call has passed");
        }
        catch (Exception e)
        {
            HandlerFailed(call.Path, e);
            status = new RpcStatus(RpcCode.Internal, "the server failed to answer; its log says why");
        }

        if (!context.RequestAborted.IsCancellationRequested)
        {
            Finish(context, status);
        }
    }

    private RpcServices Add(string path, RpcMethod method)
    {
        ArgumentNullException.ThrowIfNull(path);
        var hasServiceAndMethod = path.Length >= "/S/M".Length && path[0] == '/' && path.IndexOf('/', 1) > 1;
        if (!hasServiceAndMethod)
        {
            throw new ArgumentException($"'{path}' is not of the form /package.Service/Method", nameof(path));
        }

        _methods.Add(path, method);
        return this;
    }

    [LoggerMessage(
        EventId = 5001,
        Level = LogLevel.Error,
        Message =
            "The handler of {Path} failed, so its caller got INTERNAL and does not know whether anything was done. This is a defect: "
            + "report it with this trace.")]
    private partial void HandlerFailed(string path, Exception error);
}
