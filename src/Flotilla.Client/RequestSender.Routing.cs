using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <content>Learns the leaders of shards from <c>/config</c> and from answers.</content>
internal sealed partial class RequestSender
{
    private static readonly TimeSpan RefreshPause = TimeSpan.FromMilliseconds(100);

    // The answer that named a new leader has already corrected one slot, so the rest can wait. /config is long while slots move.
    private static readonly TimeSpan LeisurelyRefreshPause = TimeSpan.FromMilliseconds(500);

    private readonly SemaphoreSlim _refreshGate = new(1);
    private RoutingTable _routing = RoutingTable.Empty;
    private long _refreshedAt;
    private string? _clusterId;

    /// <summary>The known leaders; for tests.</summary>
    internal RoutingTable Routing => Volatile.Read(ref _routing);

    /// <summary>Returns the known leaders. Requests <c>/config</c> first if none is known.</summary>
    public async ValueTask<RoutingTable> LearnRoutingAsync(CancellationToken cancel)
    {
        if (Routing.IsEmpty)
        {
            await RefreshAsync(force: true, cancel);
        }

        return Routing;
    }

    /// <summary>Requests <c>/config</c> in the background, because a known leader no longer leads.</summary>
    public void Refresh() => _ = RefreshInBackgroundAsync();

    private void Learn(int slot, HostPort leader)
    {
        if (slot < 0)
        {
            return;
        }

        RoutingTable before;
        RoutingTable after;
        do
        {
            before = Routing;
            after = before.With(slot, leader);
        }
        while (Interlocked.CompareExchange(ref _routing, after, before) != before);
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
    private async ValueTask<string?> ClusterAsync(CancellationToken cancel)
    {
        foreach (var pool in _endpoints.OrderBy(static pool => pool.IsSuspect))
        {
            if (Volatile.Read(ref _clusterId) is { } known)
            {
                return known;
            }

            var (refusal, id) = await AttemptAsync(
                new KvRequest { Method = "GET", Path = "/status" }, pool, forward: null, TimeSpan.FromSeconds(1),
                static response => JsonSerializer.Deserialize(response.Body.Span, DocumentsJson.Default.StatusDocument)?.ClusterId, cancel);
            if (refusal is null && id is not null)
            {
                Volatile.Write(ref _clusterId, id);
            }
        }

        return Volatile.Read(ref _clusterId);
    }

    private async Task RefreshInBackgroundAsync()
    {
        // The next request would meet the same error, and reports it.
        try
        {
            await Task.Yield();
            await RefreshAsync(force: false, _closed.Token);
        }
        catch (Exception)
        {
            return;
        }
    }

    /// <summary>
    /// Requests <c>/config</c> from one endpoint after the other, until one answers. Without <paramref name="force"/>, does
    /// nothing if a refresh is under way or was recent.
    /// </summary>
    private async Task RefreshAsync(bool force, CancellationToken cancel)
    {
        if (!await _refreshGate.WaitAsync(force ? Timeout.Infinite : 0, cancel))
        {
            return;
        }

        try
        {
            // Another caller has just tried, so trying again would not help.
            if ((force && !Routing.IsEmpty) || _time.GetElapsedTime(_refreshedAt) < RefreshPause)
            {
                return;
            }

            var request = new KvRequest { Method = "GET", Path = "/config" };
            var candidates = _endpoints.Concat(Routing.Nodes.Select(Pool)).OrderBy(p => p.IsSuspect).ToList();
            foreach (var pool in candidates)
            {
                var (refusal, config) = await AttemptAsync(
                    request, pool, forward: null, TimeSpan.FromSeconds(1),
                    static response => JsonSerializer.Deserialize(response.Body.Span, DocumentsJson.Default.ConfigDocument), cancel);
                if (refusal is null && config is { Nodes: not null, Shards: not null })
                {
                    RoutingTable before;
                    do
                    {
                        before = Routing;
                    }
                    while (Interlocked.CompareExchange(ref _routing, before.With(config), before) != before);
                    ForgetOldAddresses();
                    break;
                }
            }

            _refreshedAt = _time.GetTimestamp();
        }
        finally
        {
            _refreshGate.Release();
        }
    }
}
