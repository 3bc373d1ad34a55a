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
    private const int MaxIdleMs = 500;

    private readonly FlotillaClientOptions _options;
    private readonly Lock _gate = new();
    private GuardedTimer? _closer;
    private BlockingConnection? _idle;
    private long _idleSinceMs;
    private int _lastEndpointIndex;

    public LeaseRenewer(FlotillaClientOptions options) => _options = options;

    /// <inheritdoc cref="FlotillaClient.TryRenew"/>
    public bool TryRenew(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, TimeSpan timeToLive, TimeSpan timeout)
    {
        // Try each endpoint once, beginning with the one that was used last.
        var first = Volatile.Read(ref _lastEndpointIndex);
        foreach (var endpoint in Enumerable.Range(first, _options.Endpoints.Count).Select(next => next % _options.Endpoints.Count))
        {
            Volatile.Write(ref _lastEndpointIndex, endpoint);
            var connection = Rent(_options.Endpoints[endpoint], timeout);
            try
            {
                var record = connection.Send(new KvRequest { Method = "GET", Key = key, RawAnswer = true });
                var isLost = record.Status == 404 || (record.Status == 200 && !record.Body.Span.SequenceEqual(value.Span));
                var renewal = new PutOptions { IfVersion = record.ETag, TimeToLive = timeToLive };
                var isStillHeld = !isLost && record is { Status: 200, ETag: not null };
                var isRenewed = false;
                if (isStillHeld)
                {
                    isRenewed = connection.Send(FlotillaClient.PutOf(key, value, renewal)).Status == 200;
                }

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
            // Check the age here too, because the timer that closes an idle connection needs the thread pool, which may be blocked.
            var isFresh = _options.TimeProvider.MonotonicMs() - _idleSinceMs < MaxIdleMs;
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
            _closer.Change(MaxIdleMs, Timeout.Infinite);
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
