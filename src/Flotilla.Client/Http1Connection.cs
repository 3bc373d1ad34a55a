using System.Buffers;
using System.Net.Security;
using System.Net.Sockets;
using System.Runtime.CompilerServices;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;

namespace Flotilla.Client;

/// <summary>How far a request without an answer got. This decides whether it may be sent again.</summary>
internal enum Reached
{
    /// <summary>The server can't have received the whole request, so it was not executed.</summary>
    NotSent,

    /// <summary>The request may have been executed, or may still be.</summary>
    Unclear,
}

/// <summary>A request failed without an answer.</summary>
/// <param name="reached">Whether the request may have been executed.</param>
/// <param name="timedOut">The time was over. False if the connection broke.</param>
/// <param name="message">An explanation for people.</param>
/// <param name="cause">The error of the socket.</param>
internal sealed class Http1Exception(Reached reached, bool timedOut, string message, Exception? cause) : IOException(message, cause)
{
    /// <summary>The connection was refused, or ended before TLS began, so no process serves there.</summary>
    public bool Refused => Reached == Reached.NotSent
        && InnerException is SocketException { SocketErrorCode: SocketError.ConnectionRefused } or HandshakeException { IsFinal: false };

    /// <summary>The port serves another protocol.</summary>
    public bool IsWrongPort { get; init; }

    /// <summary>No retry at this endpoint helps: it is the wrong port, a certificate is refused, or the process has no TLS.</summary>
    public bool IsFinal => IsWrongPort || InnerException is HandshakeException { IsFinal: true };

    /// <summary>Whether the request may have been executed.</summary>
    public Reached Reached { get; } = reached;

    /// <summary>The time was over. False if the connection broke.</summary>
    public bool TimedOut { get; } = timedOut;
}

/// <summary>An answer. The body's memory belongs to the connection, and is valid until its next request.</summary>
internal readonly record struct Http1Response(int Status, ReadOnlyMemory<byte> Body, string? ETag, TimeSpan? RetryAfter)
{
    /// <summary>Whether the record's shard is in mode quorum or async; null if the answer does not say.</summary>
    public bool? IsRegisterMode { get; init; }

    /// <summary>The type of the record's value; null for a string.</summary>
    public string? ValueType { get; init; }

    /// <summary>When the record expires; 0 for never.</summary>
    public long ExpiresAtMs { get; init; }
}

/// <summary>
/// One HTTP/1.1 connection with one request at a time. Unlike <see cref="HttpClient"/>, it tells whether a failed request can
/// have reached the server. Not thread-safe.
/// </summary>
internal sealed class Http1Connection : IDisposable
{
    /// <summary>
    /// Servers close a connection only after a much longer idle time. Below this time, a check of the socket is not worth a
    /// system call.
    /// </summary>
    private const int TrustedIdleMs = 50;

    private const long Idle = long.MaxValue;
    private const long TimedOut = -1;

    private readonly Socket _socket;
    private readonly SslStream? _tls;
    private readonly Http1ResponseParser _parser = new();
    private readonly TimeProvider _time;
    private readonly GuardedTimer _timer;
    private readonly Lock _timerGate = new();

    /// <summary>
    /// The deadline of the request under way, or <see cref="Idle"/> or <see cref="TimedOut"/>. The answer and the timer race to replace
    /// the deadline, and the winner decides whether the request completes or is aborted.
    /// </summary>
    private long _deadline = Idle;
    private long _timerDue = Idle;
    private long _requestedAt;

    private Http1Connection(Socket socket, SslStream? tls, HostPort endpoint, TimeProvider time)
    {
        _socket = socket;
        _tls = tls;
        _time = time;
        Endpoint = endpoint;
        AnsweredAt = time.MonotonicMs();
        _timer = new GuardedTimer(AbortIfLate, time);
    }

    /// <summary>The address of the server.</summary>
    public HostPort Endpoint { get; }

    /// <summary>The certificates with which the connection was opened. When their files are replaced, so is the connection.</summary>
    public CertificateSet? Certificates { get; private init; }

    /// <summary>The next request. The user of the connection clears this buffer and writes headers and body into it.</summary>
    public ArrayBufferWriter<byte> Request { get; } = new(1024);

    /// <summary>False after an error, or if the server closes the connection. Dispose the connection then.</summary>
    public bool IsReusable { get; private set; } = true;

    /// <summary>When the last answer arrived, or the connection began, in milliseconds of the client's clock.</summary>
    public long AnsweredAt { get; private set; }

    /// <summary>When the request was sent that got no answer. Null if there is none.</summary>
    public long? UnansweredSince { get; private set; }

    /// <summary>Connects, with TLS if there are credentials.</summary>
    /// <exception cref="Http1Exception">There is no connection. The exception has <see cref="Reached.NotSent"/>.</exception>
    public static async ValueTask<Http1Connection> ConnectAsync(HostPort endpoint, FlotillaClientOptions options, TimeSpan timeout)
    {
        try
        {
            var (credentials, time) = (options.Credentials, options.TimeProvider);
            var certificates = credentials?.Set;
            var (socket, tls) = await TlsDial.ConnectAsync(endpoint, credentials, SslApplicationProtocol.Http11, timeout, default, time);
            return new Http1Connection(socket, tls, endpoint, time) { Certificates = certificates };
        }
        catch (HandshakeException failure)
        {
            throw new Http1Exception(Reached.NotSent, timedOut: false, failure.Message, failure);
        }
        catch (SocketException failure)
        {
            var timedOut = failure.SocketErrorCode == SocketError.TimedOut;
            throw new Http1Exception(Reached.NotSent, timedOut, $"{endpoint} can't be reached: {failure.Message}", failure);
        }
    }

    /// <summary>
    /// False if the server has closed the idle connection, or has sent something without a request. Without this check, a request
    /// on a closed connection would fail with an unclear outcome.
    /// </summary>
    public bool IsFresh()
    {
        try
        {
            return IsReusable && (_time.MonotonicMs() - AnsweredAt <= TrustedIdleMs || !_socket.Poll(0, SelectMode.SelectRead));
        }
        catch (Exception failure) when (failure is SocketException or ObjectDisposedException)
        {
            return false;
        }
    }

    /// <summary>Sends <see cref="Request"/> and reads the answer.</summary>
    /// <exception cref="Http1Exception">There is no answer, and the connection can't be used again.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<Http1Response> ExchangeAsync(TimeSpan timeout)
    {
        IsReusable = false;
        _requestedAt = _time.MonotonicMs();
        var deadline = _requestedAt + Math.Max(1, (long)timeout.TotalMilliseconds);
        Volatile.Write(ref _deadline, deadline);
        ArmTimer(deadline, _requestedAt);
        var sent = false;
        try
        {
            if (_tls is not null)
            {
                await _tls.WriteAsync(Request.WrittenMemory, CancellationToken.None);
            }
            else
            {
                var unsent = Request.WrittenMemory;
                while (!unsent.IsEmpty)
                {
                    var sentBytes = await _socket.SendAsync(unsent, SocketFlags.None, CancellationToken.None);
                    unsent = unsent[sentBytes..];
                }
            }

            sent = true;
            _parser.Reset();
            var isComplete = false;
            while (!isComplete)
            {
                isComplete = _parser.Received(await ReceiveAsync());
            }

            var isInTime = Interlocked.Exchange(ref _deadline, Idle) >= 0; // If it was TimedOut, the timer has closed the socket.
            IsReusable = isInTime && _parser.KeepAlive;
            AnsweredAt = _time.MonotonicMs();
            return new Http1Response(_parser.Status, _parser.Body, _parser.ETag, _parser.RetryAfter)
            {
                IsRegisterMode = _parser.IsRegisterMode,
                ValueType = _parser.ValueType,
                ExpiresAtMs = _parser.ExpiresAtMs,
            };
        }
        catch (Exception cause) when (cause is SocketException or ObjectDisposedException or IOException)
        {
            UnansweredSince = _requestedAt;
            throw Explain(cause, sent, timeout);
        }
        finally
        {
            Volatile.Write(ref _deadline, Idle);
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        IsReusable = false;
        _timer.Dispose();
        _tls?.Dispose();
        _socket.Dispose();
    }

    private ValueTask<int> ReceiveAsync() => _tls is null
        ? _socket.ReceiveAsync(_parser.Space, SocketFlags.None, CancellationToken.None)
        : _tls.ReadAsync(_parser.Space, CancellationToken.None);

    /// <summary>
    /// Makes the timer fire at this deadline or earlier. It stays set when a request ends: setting and clearing it for each of thousands
    /// of requests a second would cost more than the parsing.
    /// </summary>
    private void ArmTimer(long deadline, long now)
    {
        lock (_timerGate)
        {
            if (deadline < _timerDue)
            {
                _timerDue = deadline;
                _timer.Change((int)Math.Min(deadline - now, int.MaxValue), Timeout.Infinite);
            }
        }
    }

    /// <summary>Aborts the current request if its deadline has passed. The compare-and-swap spares a request that has just ended.</summary>
    private void AbortIfLate()
    {
        lock (_timerGate)
        {
            // Mark the timer as unset before the deadline is read. A request that starts after that read then sets the timer itself.
            _timerDue = Idle;
        }

        var deadline = Volatile.Read(ref _deadline);
        var now = _time.MonotonicMs();
        if (deadline > now)
        {
            ArmTimer(deadline, now);
        }
        else if (deadline >= 0 && Interlocked.CompareExchange(ref _deadline, TimedOut, deadline) == deadline)
        {
            _socket.Dispose();
        }
    }

    private Http1Exception Explain(Exception cause, bool sent, TimeSpan timeout) => Volatile.Read(ref _deadline) switch
    {
        // The time may have been over just after the last byte was sent.
        TimedOut =>
            new Http1Exception(Reached.Unclear, timedOut: true, $"{Endpoint} did not answer within {timeout.TotalSeconds:0.###} s", cause),
        _ when cause is Http1ProtocolException =>
            new Http1Exception(Reached.Unclear, timedOut: false, $"{Endpoint}: {cause.Message}", cause),

        // If sending fails, the kernel has not accepted the last byte. So the server can't have the whole request.
        _ => new Http1Exception(
            sent ? Reached.Unclear : Reached.NotSent, timedOut: false,
            $"the connection to {Endpoint} broke: {(cause.InnerException as SocketException ?? cause).Message}", cause),
    };
}
