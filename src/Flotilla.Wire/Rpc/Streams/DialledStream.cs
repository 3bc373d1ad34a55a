using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;

namespace Flotilla.Wire.Rpc.Streams;

/// <summary>
/// The client side of a gRPC stream between two processes that has an HTTP/2 connection to itself. This class connects, does the TLS
/// handshake, sends the request headers, and reads the final status. An <see cref="AcceptedStream"/> is the server side.
/// </summary>
internal sealed class DialledStream : StreamConnection
{
    /// <summary>
    /// An HTTP/2 setting that announces a connection for one stream. A listener that knows the setting serves the stream with
    /// <see cref="AcceptedStream"/>. Other servers ignore unknown settings (RFC 9113, section 6.5.2), and serve a normal call.
    /// </summary>
    private const ushort OneStreamSetting = 0xF107;

    private readonly HostPort _address;
    private readonly byte[] _headers;
    private readonly RpcChannelOptions _options;
    private readonly TaskCompletionSource _opened = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private RpcStatus _status = new(RpcCode.Unknown, "the call ended without a status");

    private DialledStream(HostPort address, string path, RpcChannelOptions options)
        : base(address.ToString(), options.MaxFrameBytes, (options.Loops ?? Machine.Current.SharedLoops).Next())
    {
        _address = address;
        _options = options;
        _headers = HeaderBlock.Write(
        [
            new(":method", "POST"), new(":scheme", "http"), new(":path", path), new(":authority", Target),
            new("content-type", "application/grpc"), new("te", "trailers"),
        ]);
    }

    /// <summary>
    /// The first bytes of such a connection, by which a listener recognizes it: the HTTP/2 preface, the header of a SETTINGS frame with
    /// 24 bytes, and the id of its first setting.
    /// </summary>
    public static byte[] Sign { get; } =
        [.. Preface, 0, 0, 24, (byte)FrameType.Settings, 0, 0, 0, 0, 0, OneStreamSetting >> 8, OneStreamSetting & 0xff];

    /// <inheritdoc/>
    public override RpcStatus Status => _status;

    /// <inheritdoc/>
    protected override byte[]? Trailers => null;

    /// <summary>
    /// Whether a connection begins with a TLS handshake for such a stream. The client's first message names the application protocol (ALPN)
    /// unencrypted, so a search for that name is enough.
    /// </summary>
    public static bool BeginsTls(ReadOnlySpan<byte> firstBytes) =>
        firstBytes is [TlsConnections.FirstByte, ..] && firstBytes.IndexOf(Protocol.Protocol.Span) >= 0;

    /// <summary>Connects, and returns when the server has accepted the stream: see <see cref="RpcChannel.OpenDuplexAsync"/>.</summary>
    public static async Task<RpcDuplex> OpenAsync(
        HostPort address, string path, RpcChannelOptions options, TimeSpan timeout, CancellationToken cancellation)
    {
        var stream = new DialledStream(address, path, options);
        _ = stream.RunAsync();
        try
        {
            await stream._opened.Task.Within(timeout, cancellation);
            return stream.Duplex;
        }
        catch (Exception e)
        {
            stream.Abort();
            throw e switch
            {
                TimeoutException => RpcException.Deadline(),
                OperationCanceledException => RpcException.CancelledByCaller(e),
                _ => e,
            };
        }
    }

    /// <summary>
    /// Called when the server has sent its last message. That ends the call, even if this side has more to send (RFC 9113, section 8.1).
    /// </summary>
    public override void ReadToEnd() => Abort();

    /// <inheritdoc/>
    protected override void OnHeaders(List<KeyValuePair<string, string>> headers, bool endStream)
    {
        // This is called for the response headers, which accept the stream, and for the trailers, which end it and have no HTTP status.
        var httpStatus = headers.Find(static header => header.Key == ":status").Value;
        if (httpStatus is not (null or "200"))
        {
            var code = httpStatus == "404" ? RpcCode.Unimplemented : RpcCode.Unknown;
            throw RpcException.Protocol(code, $"{Target} answered HTTP {httpStatus}: is this its RPC address?");
        }

        if (!endStream)
        {
            _opened.TrySetResult();
            return;
        }

        _status = RpcStatus.Of(headers);
        if (_opened.Task.IsCompleted)
        {
            End(null);
            return;
        }

        // The server has ended the stream without ever accepting it.
        End(_status.IsOk ? RpcException.Protocol(RpcCode.Internal, $"{Target} ended the stream at once") : new RpcException(_status));
    }

    /// <inheritdoc/>
    protected override void End(Exception? cause)
    {
        _opened.TrySetException(cause ?? new RpcException(_status));
        base.End(cause);
    }

    private async Task RunAsync()
    {
        try
        {
            if (!await ConnectAsync())
            {
                return;
            }

            SendOpeningFrames(Preface, FirstSettings((OneStreamSetting, 1)), _headers);
        }
        catch (Exception e)
        {
            var isRefused = e is SocketException { SocketErrorCode: SocketError.ConnectionRefused };
            var failure = isRefused ? RpcFailure.Refused : RpcFailure.Unreachable;
            End(new RpcException(failure, new RpcStatus(RpcCode.Unavailable, $"cannot connect to {Target}: {e.Message}"), e));
            Close();
            return;
        }

        await ReadAsync();
    }

    /// <summary>Connects, with TLS if there are credentials. False: the stream was aborted before.</summary>
    private async Task<bool> ConnectAsync()
    {
        if (!TryUseSocket(await DialAsync()))
        {
            return false;
        }

        if (_options.Credentials is not { } credentials)
        {
            return true;
        }

        var credentialsAtHandshake = credentials.Set;
        var handshake = new ClientHandshake(_address, credentials, Protocol, SslApplicationProtocol.Http2);
        try
        {
            await EncryptAsync(async tls =>
            {
                await tls.AuthenticateAsClientAsync(handshake.Options, CancellationToken.None);
                var peerCert = tls.RemoteCertificate as X509Certificate2;

                // Aborts the stream later, should the server's certificate no longer be trusted after the credentials were reloaded.
                _ = TrustMonitor.FollowAsync(credentials, credentialsAtHandshake, peerCert?.RawData, Abort, Closed);
                if (peerCert is null)
                {
                    return new ConnectionSecurity { IsTls = true };
                }

                return new ConnectionSecurity(credentials, DateOfMaking.Of(peerCert)) { IsTls = true, Identity = Identity.Of(peerCert) };
            });
            return true;
        }
        catch (Exception e) when (e is IOException or SocketException or AuthenticationException)
        {
            CloseSocket();
            if (!credentials.AlsoPlain || !handshake.MayBePlain)
            {
                throw handshake.Explain(e);
            }

            // The server may not use TLS, and plaintext is allowed, so connect again without TLS.
            return TryUseSocket(await DialAsync());
        }
    }

    private Task<TcpSocket> DialAsync() => Machine.Current.ConnectAsync(_address, _options.ConnectTimeout);
}
