using System.Net.Sockets;
using System.Security.Authentication;
using Flotilla.Contracts;

namespace Flotilla.Client;

/// <summary>
/// Renews leases on the caller's thread (<see cref="FlotillaClient.TryRenew"/>). Renewals that follow each other share one connection,
/// since a process may hold thousands of leases. Thread-safe.
/// </summary>
internal sealed class LeaseRenewer
{
    // A node that has many connections may close one that was idle for a second.
    private const int KeptMs = 500;

    private readonly FlotillaClientOptions _options;
    private readonly Lock _gate = new();
    private GuardedTimer? _closer;
    private BlockingConnection? _idle;
    private long _idleSinceMs;
    private int _endpoint;

    public LeaseRenewer(FlotillaClientOptions options) => _options = options;

    /// <inheritdoc cref="FlotillaClient.TryRenew"/>
    public bool TryRenew(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, TimeSpan timeToLive, TimeSpan timeout)
    {
        var first = Volatile.Read(ref _endpoint);
        foreach (var endpoint in Enumerable.Range(first, _options.Endpoints.Count).Select(next => next % _options.Endpoints.Count))
        {
            Volatile.Write(ref _endpoint, endpoint);
            var connection = Rent(_options.Endpoints[endpoint], timeout);
            try
            {
                var got = connection.Send(new KvRequest { Method = "GET", Key = key, RawAnswer = true });
                var isLost = got.Status == 404 || (got.Status == 200 && !got.Body.Span.SequenceEqual(value.Span));
                var renewal = new PutOptions { IfVersion = got.ETag, TimeToLive = timeToLive };
                var isRenewed = !isLost && got is { Status: 200, ETag: not null }
                    && connection.Send(FlotillaClient.PutOf(key, value, renewal)).Status == 200;
                Keep(connection);
                if (isLost || isRenewed)
                {
                    return isRenewed;
                }
            }
            catch (Exception e) when (e is IOException or SocketException or AuthenticationException)
            {
                connection.Dispose(); // The next endpoint may answer.
            }
        }

        return false;
    }

    private BlockingConnection Rent(HostPort endpoint, TimeSpan timeout)
    {
        lock (_gate)
        {
            // The timer needs the thread pool, which may be blocked.
            var isFresh = _options.TimeProvider.MonotonicMs() - _idleSinceMs < KeptMs;
            if (isFresh && _idle is { } idle && idle.Endpoint == endpoint && idle.Timeout == timeout)
            {
                _idle = null;
                return idle;
            }
        }

        return new BlockingConnection(endpoint, _options.Credentials, timeout);
    }

    private void Keep(BlockingConnection connection)
    {
        lock (_gate)
        {
            _idle?.Dispose();
            _idle = connection;
            _idleSinceMs = _options.TimeProvider.MonotonicMs();
            _closer ??= new GuardedTimer(Close, _options.TimeProvider);
            _closer.Change(KeptMs, Timeout.Infinite);
        }
    }

    private void Close()
    {
        lock (_gate)
        {
            _idle?.Dispose();
            _idle = null;
            _closer?.Dispose();
            _closer = null;
        }
    }
}
