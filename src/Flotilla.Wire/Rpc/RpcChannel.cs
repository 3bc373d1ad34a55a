using System.IO.Pipelines;
using System.Net;
using System.Net.Http;
using System.Net.Http.Headers;
using System.Net.Security;
using System.Runtime.CompilerServices;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Wire.Rpc.Streams;
using Google.Protobuf;

namespace Flotilla.Wire.Rpc;

/// <summary>
/// A gRPC client for one server, over HTTP/2 without a proxy. It resolves the host name at each connect. Calls share
/// connections; each duplex stream has its own. Thread-safe.
/// </summary>
public sealed class RpcChannel : IDisposable
{
    private static readonly MediaTypeHeaderValue GrpcType = new("application/grpc");
    private readonly RpcChannelOptions _options;
    private readonly HttpMessageInvoker _calls;
    private readonly string _baseUrl;
    private readonly ProtocolCheck _protocolCheck = new();

    /// <summary>Creates a channel to <paramref name="address"/>. It connects at the first call.</summary>
    public RpcChannel(HostPort address, RpcChannelOptions? options = null)
    {
        Address = address;
        _options = options ?? new RpcChannelOptions();
        _baseUrl = $"http://{address}";
        _calls = new HttpMessageInvoker(Machine.Current.HttpHandler(CreateHandler(), _options.ConnectTimeout));
    }

    /// <summary>The server's address.</summary>
    public HostPort Address { get; }

    /// <summary>Makes a unary call: one request, one answer.</summary>
    /// <param name="path"><c>/package.Service/Method</c>.</param>
    /// <param name="request">The request.</param>
    /// <param name="parser">Parses the answer.</param>
    /// <param name="timeout">The time limit, which the server gets too; null for none.</param>
    /// <param name="cancellation">Cancels the call, also at the server.</param>
    /// <exception cref="RpcException">The status is not Ok, or the call failed.</exception>
    public Task<TResponse> UnaryAsync<TResponse>(
        string path, IMessage request, MessageParser<TResponse> parser, TimeSpan? timeout = null, CancellationToken cancellation = default)
        where TResponse : class, IMessage<TResponse> => UnaryAsync(path, request, parser, [], timeout, cancellation);

    /// <summary>Makes a unary call with metadata.</summary>
    /// <param name="path"><c>/package.Service/Method</c>.</param>
    /// <param name="request">The request.</param>
    /// <param name="parser">Parses the answer.</param>
    /// <param name="metadata">Headers to send: names in lower case, values in ASCII.</param>
    /// <param name="timeout">The time limit, which the server gets too; null for none.</param>
    /// <param name="cancellation">Cancels the call, also at the server.</param>
    /// <exception cref="RpcException">The status is not Ok, or the call failed.</exception>
    public async Task<TResponse> UnaryAsync<TResponse>(
        string path,
        IMessage request,
        MessageParser<TResponse> parser,
        IReadOnlyList<KeyValuePair<string, string>> metadata,
        TimeSpan? timeout,
        CancellationToken cancellation)
        where TResponse : class, IMessage<TResponse>
    {
        ArgumentNullException.ThrowIfNull(parser);
        ArgumentNullException.ThrowIfNull(metadata);
        using var timeLimit = TimeLimitOf(timeout, cancellation);
        try
        {
            using var response = await SendAsync(_calls, path, BodyOf(request), metadata, timeout, timeLimit.Token);
            var reader = ReaderOf(await response.Content.ReadAsStreamAsync(timeLimit.Token));
            if (!await reader.WaitAsync(timeLimit.Token) || !reader.TryRead(out var bytes))
            {
                ThrowUnlessOk(StatusOf(response));
                throw RpcException.Protocol(RpcCode.Internal, "the answer has no message");
            }

            var message = RpcMessageReader.Parse(parser, bytes);
            if (await reader.WaitAsync(timeLimit.Token))
            {
                throw RpcException.Protocol(RpcCode.Internal, "the answer has more than one message");
            }

            ThrowUnlessOk(StatusOf(response));
            return message;
        }
        catch (Exception e) when (e is not RpcException && RpcException.IsTransport(e))
        {
            throw ToRpcException(e, timeLimit, cancellation);
        }
    }

    /// <summary>
    /// Makes a server-streaming call: one request, many answers. Ending the enumeration early cancels the call at the server.
    /// </summary>
    /// <inheritdoc cref="UnaryAsync{TResponse}(string, IMessage, MessageParser{TResponse}, TimeSpan?, CancellationToken)"/>
    public async IAsyncEnumerable<TResponse> ServerStreamingAsync<TResponse>(
        string path,
        IMessage request,
        MessageParser<TResponse> parser,
        TimeSpan? timeout = null,
        [EnumeratorCancellation] CancellationToken cancellation = default)
        where TResponse : class, IMessage<TResponse>
    {
        using var timeLimit = TimeLimitOf(timeout, cancellation);
        HttpResponseMessage? response = null;
        try
        {
            // C# allows no "yield return" inside a try block with a catch. So only the waiting is in the inner try block, and the first
            // iteration also sends the request there.
            RpcMessageReader? reader = null;
            while (true)
            {
                var hasMessage = false;
                try
                {
                    if (reader is null)
                    {
                        response = await SendAsync(_calls, path, BodyOf(request), [], timeout, timeLimit.Token);
                        reader = ReaderOf(await response.Content.ReadAsStreamAsync(timeLimit.Token));
                    }

                    hasMessage = await reader.WaitAsync(timeLimit.Token);
                }
                catch (Exception e) when (e is not RpcException && RpcException.IsTransport(e))
                {
                    throw ToRpcException(e, timeLimit, cancellation);
                }

                if (!hasMessage)
                {
                    ThrowUnlessOk(StatusOf(response!));
                    yield break;
                }

                while (reader.TryRead(out var bytes))
                {
                    yield return RpcMessageReader.Parse(parser, bytes);
                }
            }
        }
        finally
        {
            response?.Dispose();
        }
    }

    /// <summary>
    /// Opens a bidirectional stream on a connection of its own. Completes when the server has accepted the stream.
    /// <see cref="RpcException.Failure"/> says whether the connection was refused, the host was unreachable or the server did not
    /// answer.
    /// </summary>
    /// <param name="path"><c>/package.Service/Method</c>.</param>
    /// <param name="timeout">The time limit for opening the stream.</param>
    /// <param name="cancellation">Cancels the opening.</param>
    public Task<RpcDuplex> OpenDuplexAsync(string path, TimeSpan timeout, CancellationToken cancellation = default) =>
        DialledStream.OpenAsync(Address, path, _options, timeout, cancellation);

    /// <summary>Closes the connections for calls. Duplex streams stay open.</summary>
    public void Dispose() => _calls.Dispose();

    internal static RpcStatus StatusOf(HttpResponseMessage response)
    {
        // An answer without a message may have its status in the headers ("Trailers-Only").
        HttpHeaders source = Header(response.TrailingHeaders, "grpc-status") is null ? response.Headers : response.TrailingHeaders;
        return RpcStatus.Of(source.Select(static header => KeyValuePair.Create(header.Key, string.Join(',', header.Value))));
    }

    private static string? Header(HttpHeaders headers, string name) =>
        headers.TryGetValues(name, out var values) ? values.FirstOrDefault() : null;

    private static void ThrowUnlessOk(RpcStatus status)
    {
        if (!status.IsOk)
        {
            throw new RpcException(status);
        }
    }

    private static TimeLimit TimeLimitOf(TimeSpan? timeout, CancellationToken cancellation) =>
        new(timeout ?? Timeout.InfiniteTimeSpan, Machine.Current, cancellation);

    private static ByteArrayContent BodyOf(IMessage request)
    {
        var content = new ByteArrayContent(RpcFraming.ToArray(request));
        content.Headers.ContentType = GrpcType;
        return content;
    }

    private RpcException ToRpcException(Exception error, CancellationTokenSource timeLimit, CancellationToken caller)
    {
        if (caller.IsCancellationRequested)
        {
            return RpcException.CancelledByCaller(error);
        }

        var failure = timeLimit.IsCancellationRequested ? RpcException.Deadline() : RpcException.FromTransport(error, Address.ToString());

        // A server that speaks another protocol has certainly not executed the call. Report that instead of an unknown outcome.
        var otherProtocol = failure.MayBeDone ? _protocolCheck.Other : null;
        return otherProtocol switch
        {
            null => failure,
            ProtocolCheck.Http1Only => RpcException.WrongPort(Address.ToString(), error),
            var other => new RpcException(
                RpcFailure.Unreachable,
                new RpcStatus(RpcCode.Unavailable, $"{Address} speaks {other}, not gRPC: the RPC address of a node is needed"),
                error),
        };
    }

    private RpcMessageReader ReaderOf(Stream stream) =>
        new(PipeReader.Create(stream, new StreamPipeReaderOptions(bufferSize: 16 << 10)), _options.MaxMessageBytes, Address.ToString());

    private async Task<HttpResponseMessage> SendAsync(
        HttpMessageInvoker invoker, string path, HttpContent content, IReadOnlyList<KeyValuePair<string, string>> metadata,
        TimeSpan? timeout, CancellationToken cancellation)
    {
        var request = new HttpRequestMessage(HttpMethod.Post, _baseUrl + path)
        {
            Version = HttpVersion.Version20,
            VersionPolicy = HttpVersionPolicy.RequestVersionExact,
            Content = content,
        };
        content.Headers.ContentType ??= GrpcType;
        request.Headers.TE.Add(new TransferCodingWithQualityHeaderValue("trailers"));
        if (timeout is { } time)
        {
            request.Headers.TryAddWithoutValidation("grpc-timeout", RpcText.FormatTimeout(time));
        }

        // Metadata goes into the request's headers, because the content's headers reject names such as authorization.
        foreach (var (name, value) in metadata)
        {
            request.Headers.TryAddWithoutValidation(name, value);
        }

        if (_options.Credentials?.Token is { } token)
        {
            request.Headers.TryAddWithoutValidation("authorization", $"Bearer {token}");
        }

        var response = await invoker.SendAsync(request, cancellation);
        if (response.StatusCode != HttpStatusCode.OK)
        {
            var code = response.StatusCode;
            response.Dispose();
            throw RpcException.Protocol(
                code == HttpStatusCode.NotFound ? RpcCode.Unimplemented : RpcCode.Unknown,
                $"{Address} answered HTTP {(int)code}: is this its RPC address?");
        }

        return response;
    }

    private SocketsHttpHandler CreateHandler() => new()
    {
        UseProxy = false,
        UseCookies = false,
        AllowAutoRedirect = false,
        AutomaticDecompression = DecompressionMethods.None,
        ActivityHeadersPropagator = null,
        EnableMultipleHttp2Connections = true,
        InitialHttp2StreamWindowSize = RpcKestrel.StreamWindowBytes,
        KeepAlivePingDelay = _options.PingAfter,
        KeepAlivePingTimeout = _options.PingTimeout,

        // Ping also between calls, because a call with a short deadline would end before a ping could show that the connection is dead.
        KeepAlivePingPolicy = HttpKeepAlivePingPolicy.Always,
        ConnectCallback = TlsDial.ForHttp(_options.Credentials, SslApplicationProtocol.Http2, _options.ConnectTimeout),
        PlaintextStreamFilter = (context, _) => new(_protocolCheck.Watch(context.PlaintextStream)),
    };
}
