using System.Net.Http;
using System.Net.Sockets;
using Microsoft.AspNetCore.Connections;

namespace Flotilla.Wire.Rpc;

/// <summary>How a call or a stream failed.</summary>
public enum RpcFailure
{
    /// <summary>The server answered with a status.</summary>
    Status = 0,

    /// <summary>The connection was refused. The host is up, but the server's process is gone.</summary>
    Refused = 1,

    /// <summary>No connection for another reason: an unknown name, no route, or no answer in time.</summary>
    Unreachable = 2,

    /// <summary>The connection or the stream broke while it was in use.</summary>
    Closed = 3,

    /// <summary>The connection was open, but the time was over.</summary>
    TimedOut = 4,

    /// <summary>The other side violated the protocol, or a message was over the limit.</summary>
    Protocol = 5,

    /// <summary>The caller's token was cancelled.</summary>
    Cancelled = 6,
}

/// <summary>A call or a stream has failed. Apart from programmer errors, this is the only exception of this library.</summary>
public sealed class RpcException : Exception
{
    /// <summary>The HTTP/2 error of a server that only speaks HTTP/1.1, sent before it reads any request (RFC 9113, section 7).</summary>
    internal const long Http11Required = 0xd;

    private const long Http2ProtocolError = 0x1;
    private const string WrongPortMessage =
        "serves HTTP/1.1, not gRPC: it looks like the HTTP port of a node, and its RPC address is needed";

    /// <summary>A failure with its status.</summary>
    public RpcException(RpcFailure failure, RpcStatus status, Exception? inner = null)
        : base(status.ToString(), inner)
    {
        Failure = failure;
        Status = status;
    }

    /// <summary>A status that the other side has sent, or that is to be sent to it.</summary>
    public RpcException(RpcStatus status)
        : this(RpcFailure.Status, status)
    {
    }

    /// <summary>How the call failed.</summary>
    public RpcFailure Failure { get; }

    /// <summary>The status.</summary>
    public RpcStatus Status { get; }

    /// <summary>The status code.</summary>
    public RpcCode Code => Status.Code;

    /// <summary>The server speaks only HTTP/1.1, and has read no call.</summary>
    public bool IsWrongPort { get; private init; }

    /// <summary>
    /// Whether the server may have executed the call. False if no connection was made, or if the status has a Flotilla error code that
    /// means a refusal. A status without such a code proves nothing: a proxy or a library may have produced it after the request was
    /// sent.
    /// </summary>
    public bool MayBeDone => Failure switch
    {
        RpcFailure.Refused or RpcFailure.Unreachable => false,
        RpcFailure.Status => Status.FlotillaCode is null or "indeterminate" or "internal" or "under_way",
        _ => true,
    };

    internal static RpcException Protocol(RpcCode code, string message, string? flotillaCode = null) =>
        new(RpcFailure.Protocol, flotillaCode is null ? new RpcStatus(code, message) : RpcStatus.WithCode(code, flotillaCode, message));

    internal static RpcException WrongPort(string target, Exception? inner = null) =>
        new(RpcFailure.Closed, new RpcStatus(RpcCode.Unavailable, $"{target} {WrongPortMessage}"), inner) { IsWrongPort = true };

    internal static RpcException Deadline() =>
        new(RpcFailure.TimedOut, new RpcStatus(RpcCode.DeadlineExceeded, "the deadline of the call has passed"));

    internal static RpcException CancelledByCaller(Exception? inner = null) =>
        new(RpcFailure.Cancelled, new RpcStatus(RpcCode.Cancelled, "the caller gave up"), inner);

    /// <summary>Whether a broken connection or stream can throw this exception, at either end.</summary>
    internal static bool IsTransport(Exception error) =>
        error is HttpRequestException
            or IOException
            or SocketException
            or ConnectionAbortedException
            or OperationCanceledException
            or ObjectDisposedException
            or InvalidOperationException;

    /// <summary>Translates an exception of the transport.</summary>
    internal static RpcException FromTransport(Exception error, string target)
    {
        for (var e = error; e is not null; e = e.InnerException)
        {
            switch (e)
            {
                case RpcException rpc:
                    return rpc;
                case SocketException { SocketErrorCode: SocketError.ConnectionRefused }:
                    return new(RpcFailure.Refused, new RpcStatus(RpcCode.Unavailable, $"cannot connect to {target}: {e.Message}"), error);
                case HttpProtocolException { ErrorCode: Http11Required }:
                    return WrongPort(target, error);
                case HttpProtocolException { ErrorCode: Http2ProtocolError }
                    when e.Message.Contains("ping", StringComparison.OrdinalIgnoreCase):
                    // The framework has no exception type for an unanswered ping. Only the message tells it from other protocol errors.
                    return new(RpcFailure.TimedOut, new RpcStatus(RpcCode.Unavailable, $"{target} did not answer pings"), error);
                default:
                    break;
            }
        }

        var neverConnected = error is HttpRequestException
        {
            HttpRequestError: HttpRequestError.ConnectionError
                or HttpRequestError.NameResolutionError
                or HttpRequestError.SecureConnectionError,
        };
        var message = neverConnected
            ? $"cannot connect to {target}: {InnermostCause(error).Message}"
            : $"the connection to {target} was lost: {InnermostCause(error).Message}";
        return new(neverConnected ? RpcFailure.Unreachable : RpcFailure.Closed, new RpcStatus(RpcCode.Unavailable, message), error);
    }

    private static Exception InnermostCause(Exception error)
    {
        while (error.InnerException is { } inner)
        {
            error = inner;
        }

        return error;
    }
}
