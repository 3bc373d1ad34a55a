using System.Collections.Concurrent;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>
/// Chooses the endpoint for each attempt. Learns the shards and their leaders from <c>/config</c> and from answers. Thread-safe.
/// </summary>
internal sealed class NodeDirectory : IDisposable
{
    private const int MaxAttemptsAtLeader = 4;

    // The least time between two requests for /config.
    private static readonly TimeSpan RefreshPause = TimeSpan.FromMilliseconds(100);

    // The pause is longer after an answer has named the new leader. That hint has already corrected the slot in use, and /config is a
    // large document while slots move.
    private static readonly TimeSpan PauseAfterHint = TimeSpan.FromMilliseconds(500);

    // The pause is longest if only the shard of each slot is needed: an outdated shard just puts a request into the wrong queue.
    private static readonly TimeSpan PauseForShards = TimeSpan.FromSeconds(10);

    private readonly FlotillaClientOptions _options;
    private readonly ConcurrentDictionary<HostPort, ConnectionPool> _pools = new();
    private readonly ConnectionPool[] _endpoints;
    private readonly Lock _gate = new();
    private RoutingTable _routing = RoutingTable.Empty;
    private Task _refreshing = Task.CompletedTask;
    private long? _refreshedAt;
    private string? _clusterId;
    private volatile bool _isDisposed;

    public NodeDirectory(FlotillaClientOptions options)
    {
        _options = options;
        _endpoints =
        [
            .. options.Endpoints.Select(endpoint => _pools.GetOrAdd(endpoint, new ConnectionPool(endpoint, options, cluster: null))),
        ];
    }

    /// <summary>The known shards and leaders.</summary>
    public RoutingTable Routing => Volatile.Read(ref _routing);

    /// <summary>The learned addresses that requests may go to.</summary>
    private ReadOnlySpan<HostPort> LearnedNodes => _options.DirectRouting ? Routing.Nodes.AsSpan() : [];

    /// <summary>Requests <c>/config</c> if no leader is known. The task does not fail.</summary>
    public Task LearnLeadersAsync() => Routing.IsEmpty ? RefreshAsync(RefreshPause) : Task.CompletedTask;

    /// <summary>
    /// Keeps the shards of the slots up to date, also without direct routing. Only the first call waits. The task does not fail.
    /// </summary>
    public Task LearnShardsAsync()
    {
        var refresh = RefreshAsync(PauseForShards);
        lock (_gate)
        {
            return _refreshedAt is null ? refresh : Task.CompletedTask;
        }
    }

    /// <summary>Requests <c>/config</c> in the background, because a known leader has failed or no longer leads.</summary>
    /// <param name="hasHint">The answer has named the new leader.</param>
    public void Refresh(bool hasHint = false) => _ = RefreshAsync(hasHint ? PauseAfterHint : RefreshPause);

    /// <summary>Notes the leader that an answer has named.</summary>
    public void Learn(int slot, HostPort leader) => Update(routing => routing.With(slot, leader));

    /// <summary>The connections to an address.</summary>
    public ConnectionPool Pool(HostPort endpoint)
    {
        if (_pools.TryGetValue(endpoint, out var pool))
        {
            return pool;
        }

        pool = _pools.GetOrAdd(endpoint, new ConnectionPool(endpoint, _options, ClusterIdAsync));
        if (_isDisposed)
        {
            pool.Dispose();
        }

        return pool;
    }

    /// <summary>The leader of a slot's shard; null if another endpoint must be asked.</summary>
    public ConnectionPool? TryLeader(int slot, int attempt)
    {
        if (attempt >= MaxAttemptsAtLeader || Routing.LeaderOf(slot) is not { } leader)
        {
            return null;
        }

        var pool = Pool(leader);
        if (pool.IsPreferred())
        {
            return pool;
        }

        Refresh();
        return null;
    }

    /// <summary>An endpoint that has not failed recently, if there is one.</summary>
    /// <param name="rotation">Spreads calls over the endpoints.</param>
    /// <param name="attempt">How many attempts of this call have ended.</param>
    public ConnectionPool Any(uint rotation, int attempt)
    {
        var learned = LearnedNodes;
        var count = _endpoints.Length + learned.Length;
        if (count == 1)
        {
            return _endpoints[0];
        }

        var first = (int)((rotation + (uint)attempt) % (uint)_endpoints.Length);
        for (var i = 0; i < count; i++)
        {
            // The client's own endpoints come first, then the nodes that it has learned.
            var pool = i < _endpoints.Length
                ? _endpoints[(first + i) % _endpoints.Length]
                : Pool(learned[(i + attempt) % learned.Length]);
            if (pool.IsPreferred())
            {
                return pool;
            }
        }

        return _endpoints[first];
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _isDisposed = true;
        foreach (var pool in _pools.Values)
        {
            pool.Dispose();
        }
    }

    private void Update(Func<RoutingTable, RoutingTable> change)
    {
        RoutingTable before;
        do
        {
            before = Routing;
        }
        while (Interlocked.CompareExchange(ref _routing, change(before), before) != before);
    }

    /// <summary>Begins a refresh, unless one is running or the last one ended within the pause. Returns the latest one.</summary>
    private Task RefreshAsync(TimeSpan pause)
    {
        var refresh = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_gate)
        {
            if (!_refreshing.IsCompleted || WasRefreshedWithin(pause))
            {
                return _refreshing;
            }

            _refreshing = refresh.Task;
        }

        _ = RunAsync();
        return refresh.Task;

        async Task RunAsync()
        {
            // A failure is ignored here, because the caller's next request meets the same error and reports it.
            await ReadConfigAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            lock (_gate)
            {
                _refreshedAt = _options.TimeProvider.GetTimestamp();
            }

            refresh.SetResult();
        }
    }

    private bool WasRefreshedWithin(TimeSpan time) => _refreshedAt is { } last && _options.TimeProvider.GetElapsedTime(last) < time;

    /// <summary>Requests <c>/config</c> from one endpoint after the other, until one answers.</summary>
    private async Task ReadConfigAsync()
    {
        var knownPools = _endpoints.Concat(LearnedNodes.ToArray().Select(Pool));
        var suspectsLast = knownPools.OrderBy(static pool => pool.IsSuspect).ToList();
        foreach (var pool in suspectsLast)
        {
            if (await TryGetAsync(pool, "/config", DocumentsJson.Default.ConfigDocument) is { Nodes: not null, Shards: not null } config)
            {
                Update(routing => routing.With(config));
                ForgetOldAddresses();
                return;
            }
        }
    }

    /// <summary>Drops the pools of learned addresses that no node has any more. Containers get new ones at each start.</summary>
    private void ForgetOldAddresses()
    {
        foreach (var address in _pools.Keys.Except(Routing.Nodes).Except(_options.Endpoints))
        {
            if (_pools.TryRemove(address, out var pool))
            {
                pool.Retire();
            }
        }
    }

    /// <summary>The id of the endpoints' cluster; null if no endpoint tells it.</summary>
    private async ValueTask<string?> ClusterIdAsync()
    {
        foreach (var pool in _endpoints.OrderBy(static pool => pool.IsSuspect))
        {
            if (Volatile.Read(ref _clusterId) is { } known)
            {
                return known;
            }

            if (await TryGetAsync(pool, "/status", DocumentsJson.Default.StatusDocument) is { ClusterId: { } id })
            {
                Volatile.Write(ref _clusterId, id);
            }
        }

        return Volatile.Read(ref _clusterId);
    }

    // This request bypasses the connection limit. Otherwise it could deadlock with calls that hold connections while they wait for it.
    private async ValueTask<T?> TryGetAsync<T>(ConnectionPool pool, string path, JsonTypeInfo<T> type)
        where T : class
    {
        var request = new KvRequest { Method = "GET", Path = path };
        var attempt = new Attempt<T?>(request, pool, _options, response => JsonSerializer.Deserialize(response.Body.Span, type));
        return (await attempt.RunAsync(TimeSpan.FromSeconds(1), CancellationToken.None)).Value;
    }
}
