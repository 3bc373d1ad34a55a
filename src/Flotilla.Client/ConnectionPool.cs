using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>
/// Keeps idle connections to one endpoint, and remembers whether the endpoint works. An endpoint that has failed is a suspect until it
/// answers a probe, which is a small request without effect. Thread-safe.
/// </summary>
/// <param name="endpoint">The endpoint.</param>
/// <param name="options">The client's options.</param>
/// <param name="cluster">
/// Returns the id of the client's cluster, or null if no node tells it. Given only for a learned address, which came from the
/// cluster and not from the options of the client.
/// </param>
internal sealed class ConnectionPool(HostPort endpoint, FlotillaClientOptions options, Func<ValueTask<string?>>? cluster) : IDisposable
{
    private static readonly TimeSpan UnreachablePause = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan ProbePause = TimeSpan.FromMilliseconds(500);
    private const int CloseEveryMs = 10_000;

    private readonly bool _isLearned = cluster is not null;
    private readonly Lock _gate = new();
    private readonly IdleConnections<Http1Connection> _idle = new(options.MaxIdleConnections);
    private readonly EndpointHealth _health = new();
    private GuardedTimer? _idleTimer; // Closes the connections that have been idle for too long. It runs only while some are idle.
    private bool _disposed;
    private bool _isRetired;
    private bool _wasReached;
    private bool _speaksHttp;

    /// <summary>The endpoint.</summary>
    public HostPort Endpoint { get; } = endpoint;

    /// <summary>The address as the Host header contains it.</summary>
    public string Name { get; } = endpoint.ToString();

    /// <summary>The endpoint failed recently, so others are preferred.</summary>
    public bool IsSuspect => _health.IsSuspect(NowMs);

    /// <summary>
    /// No connection to this learned address has ever succeeded. The client may reach the cluster only through a tunnel, a proxy
    /// or a port forward. The endpoints then forward requests to this node.
    /// </summary>
    public bool IsBeyondReach => IsLearnedAndNeverReached && !IsPreferred();

    private bool IsLearnedAndNeverReached => _isLearned && !Volatile.Read(ref _wasReached);

    private long NowMs => options.TimeProvider.MonotonicMs();

    /// <summary>
    /// False if others are preferred, because the endpoint failed. Begins a probe if one is due, so that the endpoint is used again once
    /// it answers.
    /// </summary>
    public bool IsPreferred()
    {
        var now = NowMs;
        if (!_health.IsSuspect(now))
        {
            return true;
        }

        if (_health.BeginsProbe(now))
        {
            _ = ProbeAsync();
        }

        return false;
    }

    /// <summary>Prefers other endpoints for this time, although this one answers.</summary>
    public void Avoid(TimeSpan time) => _health.Avoid(MsAfter(time));

    /// <summary>Prefers other endpoints until this one answers a probe, which begins after this time at the earliest.</summary>
    public void Suspect(TimeSpan time) => _health.Failed(MsAfter(time));

    /// <summary>
    /// Calls <see cref="Suspect"/> after a failed connect, with a longer time for a learned address that has never been reachable.
    /// </summary>
    public void SuspectUnreached(TimeSpan time) => Suspect(IsLearnedAndNeverReached ? UnreachablePause : time);

    /// <summary>The endpoint has answered, so it is no longer suspect.</summary>
    public void Trust() => _health.Answered();

    /// <summary>
    /// Returns a connection that works as far as is known: an idle one, or a new one. Pass it to <see cref="Return"/> or dispose it.
    /// </summary>
    /// <param name="connectTimeout">The time to connect.</param>
    /// <param name="answerTimeout">The time for the first answer of an endpoint that has never answered.</param>
    /// <exception cref="Http1Exception">There is none. Nothing of the caller's request was sent.</exception>
    public ValueTask<Http1Connection> RentAsync(TimeSpan connectTimeout, TimeSpan answerTimeout)
    {
        while (true)
        {
            Http1Connection? idle;
            bool needsProbe;
            lock (_gate)
            {
                ObjectDisposedException.ThrowIf(_disposed, typeof(FlotillaClient));
                _ = _idle.TryTake(NowMs, out idle, out needsProbe);
            }

            if (idle is null)
            {
                return OpenAsync(connectTimeout, answerTimeout);
            }

            // A connection is not reused once the certificates with which it was opened have been replaced.
            if (idle.IsFresh() && ReferenceEquals(idle.Certificates, options.Credentials?.Recent))
            {
                return needsProbe ? RequireAnswerAsync(ValueTask.FromResult(idle), connectTimeout) : ValueTask.FromResult(idle);
            }

            idle.Dispose();
        }
    }

    /// <summary>Takes a connection back, and closes it if it can't be used again.</summary>
    public void Return(Http1Connection connection)
    {
        // If a request went unanswered, the idle connections that have been silent since then are probably dead too.
        if (connection.UnansweredSince is { } requested)
        {
            CloseIdle(requested);
        }

        if (!connection.IsReusable || !TryKeepIdle(connection))
        {
            connection.Dispose();
        }
    }

    /// <summary>Closes the idle connections, and keeps none from now on. Calls that have chosen this pool can still use it.</summary>
    public void Retire()
    {
        lock (_gate)
        {
            _isRetired = true;
            _idleTimer?.Dispose();
            _idleTimer = null;
        }

        CloseIdle(long.MaxValue);
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        Volatile.Write(ref _disposed, true);
        Retire();
    }

    private bool TryKeepIdle(Http1Connection connection)
    {
        lock (_gate)
        {
            if (_disposed || _isRetired || !_idle.TryAdd(connection, connection.AnsweredAt))
            {
                return false;
            }

            _idleTimer ??= new GuardedTimer(() => CloseIdle(NowMs - IdleConnections<Http1Connection>.LongestMs), options.TimeProvider);
            if (_idle.Count == 1)
            {
                _idleTimer.Change(CloseEveryMs, CloseEveryMs);
            }

            return true;
        }
    }

    /// <summary>Opens a new connection, with a probe first if it is in doubt whether the endpoint answers HTTP.</summary>
    private ValueTask<Http1Connection> OpenAsync(TimeSpan connectTimeout, TimeSpan answerTimeout)
    {
        // A paused process still accepts connections. If there is another endpoint to go to, a short probe is enough to find that out.
        // TLS needs no probe, because its handshake is an answer already.
        if (options.Endpoints.Count > 1 && options.Credentials is null && !IsSuspect)
        {
            return RequireAnswerAsync(ConnectAsync(connectTimeout), connectTimeout);
        }

        var isKnownAsHttp = _isLearned || Volatile.Read(ref _speaksHttp);
        return isKnownAsHttp ? ConnectAsync(connectTimeout) : ConnectFirstAsync(connectTimeout, answerTimeout);
    }

    private long MsAfter(TimeSpan time) => NowMs + (long)time.TotalMilliseconds;

    /// <summary>Closes the idle connections that have not answered since this time.</summary>
    private void CloseIdle(long silentSince)
    {
        IReadOnlyList<Http1Connection> silent;
        lock (_gate)
        {
            silent = _idle.TakeSilentSince(silentSince);
            if (_idle.Count == 0)
            {
                _idleTimer?.Change(Timeout.Infinite, Timeout.Infinite);
            }
        }

        foreach (var connection in silent)
        {
            connection.Dispose();
        }
    }

    private async Task ProbeAsync()
    {
        try
        {
            Return(await RequireAnswerAsync(ConnectAsync(options.ConnectTimeout), options.ConnectTimeout));
            Trust();
        }
        catch (Exception)
        {
            SuspectUnreached(ProbePause); // A request that finds no other endpoint meets the same error, and reports it.
        }
        finally
        {
            _health.Probed();
        }
    }

    /// <summary>
    /// Returns the connection once the server has answered on it, whatever the answer is. Takes at most a quarter of a call's time.
    /// </summary>
    private async ValueTask<Http1Connection> RequireAnswerAsync(ValueTask<Http1Connection> connecting, TimeSpan timeout)
    {
        var connection = await connecting;
        timeout = timeout < options.Timeout / 4 ? timeout : options.Timeout / 4;
        await CheckPortAsync(connection, timeout);
        if (connection.IsReusable)
        {
            return connection;
        }

        connection.Dispose();
        throw new Http1Exception(Reached.NotSent, timedOut: false, $"{Endpoint} is stopping", cause: null);
    }

    /// <summary>
    /// Connects to an endpoint that has never answered. A write sent to a port of another protocol would get no answer, and stay in doubt.
    /// </summary>
    private async ValueTask<Http1Connection> ConnectFirstAsync(TimeSpan connectTimeout, TimeSpan answerTimeout)
    {
        var connection = await ConnectAsync(connectTimeout);
        await CheckPortAsync(connection, answerTimeout);
        if (connection.IsReusable)
        {
            return connection;
        }

        connection.Dispose(); // Some proxies close each connection after one answer.
        return await ConnectAsync(connectTimeout);
    }

    /// <summary>Checks that the port speaks HTTP, by waiting for any HTTP response to a probe.</summary>
    /// <exception cref="Http1Exception">No HTTP response arrived. The connection is closed.</exception>
    private async ValueTask CheckPortAsync(Http1Connection connection, TimeSpan timeout)
    {
        var answer = await RequestFirstAsync(connection, KvRequest.ProbePath, timeout);

        // Only the RPC port of a node refuses the probe like this. It names the right address.
        if (answer.Status == 400 && ProblemAnswer.Of(answer) is { Detail: { } hint })
        {
            connection.Dispose();
            throw new Http1Exception(Reached.NotSent, timedOut: false, hint, cause: null) { IsWrongPort = true };
        }

        Volatile.Write(ref _speaksHttp, true);
    }

    /// <summary>Sends a preliminary request on the connection, before the caller's request.</summary>
    private async ValueTask<Http1Response> RequestFirstAsync(Http1Connection connection, string path, TimeSpan timeout)
    {
        try
        {
            connection.Request.ResetWrittenCount();
            new KvRequest { Method = "GET", Path = path }.Encode(connection.Request, Name, null, timeout, options.Credentials?.Token);
            return await connection.ExchangeAsync(timeout);
        }
        catch (Http1Exception failure)
        {
            Return(connection);
            var other = (failure.InnerException as Http1ProtocolException)?.Protocol;
            var message = other is null
                ? failure.Message
                : $"{Endpoint} speaks {other}, not HTTP/1.1: give the HTTP address of a node or router. Nothing was done.";
            throw new Http1Exception(Reached.NotSent, failure.TimedOut, message, failure) { IsWrongPort = other is not null };
        }
    }

    private async ValueTask<Http1Connection> ConnectAsync(TimeSpan timeout)
    {
        var isFirstContact = IsLearnedAndNeverReached;
        if (isFirstContact)
        {
            Suspect(timeout); // Only this caller waits for the first connection; the others use another endpoint.
        }

        var connection = await Http1Connection.ConnectAsync(Endpoint, options, timeout);
        if (isFirstContact)
        {
            await CheckClusterAsync(connection, timeout);
            Volatile.Write(ref _wasReached, true);
            Trust();
        }

        return connection;
    }

    /// <summary>
    /// Refuses a learned address at which another cluster answers. That happens if the client reaches its cluster through a
    /// tunnel: the nodes' addresses may then belong to other nodes here, such as those of <c>flotilla dev</c>.
    /// </summary>
    /// <exception cref="Http1Exception">Another cluster answers, or none. Nothing of the caller's request was sent.</exception>
    private async ValueTask CheckClusterAsync(Http1Connection connection, TimeSpan timeout)
    {
        try
        {
            if (await cluster!() is not { } expected)
            {
                return;
            }

            var answer = await RequestFirstAsync(connection, "/status", timeout);
            var found = answer.Status == 200
                ? JsonSerializer.Deserialize(answer.Body.Span, DocumentsJson.Default.StatusDocument)?.ClusterId
                : null;
            if (found == expected && connection.IsReusable)
            {
                return;
            }

            throw new Http1Exception(Reached.NotSent, timedOut: false, $"{Endpoint} is not a node of cluster {expected}", cause: null);
        }
        catch (Exception e)
        {
            connection.Dispose();
            throw e is JsonException ? new Http1Exception(Reached.NotSent, timedOut: false, e.Message, e) : e;
        }
    }
}
