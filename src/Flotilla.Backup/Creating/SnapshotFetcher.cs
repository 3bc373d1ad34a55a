using System.Net.Http.Json;
using System.Text.Json;
using Flotilla.Backup.Format;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Creating;

/// <summary>
/// Fetches all shards from one backup snapshot, so that the file contains each transaction completely or not at all. A backup snapshot is a
/// consistent state of all shards, which the nodes keep for as long as this class renews it. The HTTP API calls it a "view". Not
/// thread-safe.
/// </summary>
/// <param name="client">Looks up the addresses of the nodes.</param>
/// <param name="source">Fetches one shard.</param>
/// <param name="backup">The file.</param>
/// <param name="onlyNode">If not null, shards that have a replica on this node are read only from this node.</param>
internal sealed class SnapshotFetcher(IClusterTransport client, ShardSource source, BackupWriter backup, string? onlyNode) : IDisposable
{
    /// <summary>
    /// The maximum number of attempts. The backup starts over if all nodes that hold a shard's backup snapshot restart or fail.
    /// </summary>
    private const int MaxSnapshots = 8;

    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan RenewEvery = TimeSpan.FromSeconds(8);
    private static readonly TimeSpan NotifyTimeout = TimeSpan.FromSeconds(1);

    private readonly FlotillaClientOptions _options = client.Options;

    private readonly HttpClient _http =
        DirectHttp.Client(TimeSpan.FromSeconds(1), Timeout.InfiniteTimeSpan, client.Options.Credentials, client.Options.TimeProvider);

    /// <summary>The latest status that the cluster has sent; null before the first.</summary>
    private StatusDocument? _status;

    /// <summary>Why the latest attempt has failed. It becomes the result if no later attempt succeeds.</summary>
    private string? _reason;

    private long NowMs => _options.TimeProvider.MonotonicMs();

    /// <summary>The endpoints, then the live nodes. A node may reach leaders that an endpoint does not.</summary>
    private IEnumerable<HostPort> Endpoints => _options.Endpoints.Union(AddressesOf(static node => node.Alive));

    /// <summary>Fetches all shards, and discards any that the file already has. Returns null, or the reason for a failure.</summary>
    public async Task<string?> FetchAsync(ulong clusterId, CancellationToken stop)
    {
        for (var snapshots = 0; snapshots < MaxSnapshots; snapshots++)
        {
            if (await CreateAsync(stop) is not var (snapshot, endpoint))
            {
                break; // No endpoint could create a backup snapshot.
            }

            using var timer = new PeriodicTimer(RenewEvery, _options.TimeProvider);
            var renewing = RenewAsync(snapshot, endpoint, timer);
            try
            {
                source.Clear();
                backup.Clear();
                var hasAllShards = await snapshot.Shards.ToAsyncEnumerable()
                    .AllAsync((shard, cancel) => TryFetchAsync(clusterId, snapshot, shard, cancel), stop);
                if (hasAllShards)
                {
                    return source.Cover.Missing.IsEmpty ? null : $"no shard has {source.Cover.Missing.Count} of the slots";
                }
            }
            finally
            {
                timer.Dispose(); // Ends the loop of RenewAsync.
                await renewing;
                await NotifyNodesAsync(HttpMethod.Delete, snapshot, endpoint);
            }
        }

        return _reason;
    }

    /// <inheritdoc/>
    public void Dispose() => _http.Dispose();

    /// <summary>Asks one endpoint after another to create a backup snapshot. Returns null if none succeeds within the timeout.</summary>
    private async Task<(BackupViewDocument Snapshot, HostPort Endpoint)?> CreateAsync(CancellationToken stop)
    {
        _reason = null;
        var begunMs = NowMs;
        for (var turn = 0; ; turn++)
        {
            _status = RefusedException.Check(await client.StatusAsync(stop)).Document ?? _status;
            var endpoint = Endpoints.ElementAt(turn % Endpoints.Count());
            using var answer = await SendAsync(HttpMethod.Post, $"http://{endpoint}/backup", _options.Timeout, stop);
            if (answer is { IsSuccessStatusCode: true } && await SnapshotOfAsync(answer, stop) is { Shards: not null } snapshot)
            {
                return (snapshot, endpoint);
            }

            var error = answer is null ? null : await RefusedException.ErrorOfAsync(answer, stop);
            if (error is not null && RefusedException.IsDenial(error))
            {
                throw new RefusedException(error);
            }

            if (error is not null)
            {
                _reason = $"{error.Message} ({error.Code})";
            }

            _reason ??= $"{endpoint} does not answer";

            // One unresponsive node may use up the whole timeout, so a second node is always tried.
            if (turn > 0 && NowMs - begunMs > _options.Timeout.TotalMilliseconds)
            {
                return null;
            }

            await Task.Delay(RetryPause, _options.TimeProvider, stop);
        }
    }

    /// <summary>Fetches one shard from any node that holds its backup snapshot. Returns false if no node can provide it.</summary>
    private async ValueTask<bool> TryFetchAsync(
        ulong clusterId, BackupViewDocument snapshot, KeptShardDocument shard, CancellationToken stop)
    {
        var usesRequestedNode = onlyNode is not null && MayBeVoter(onlyNode, shard.Shard);
        List<string> nodes = usesRequestedNode ? [onlyNode!] : [.. shard.Nodes];

        // Keep trying until all these nodes have lost the backup snapshot, or no data has arrived for the length of the timeout.
        var begunMs = NowMs;
        while (nodes.Count > 0 && NowMs - Math.Max(begunMs, source.LastReceivedMs) <= _options.Timeout.TotalMilliseconds)
        {
            foreach (var node in nodes.ToArray())
            {
                var http = AddressesOf(known => known.Id == node).Concat(_options.Endpoints).First();
                var why = await source.TryFetchAsync(node, http, new BackupShard(clusterId, shard.Shard), snapshot.View, backup, stop);
                if (why is null)
                {
                    return true;
                }

                _reason = $"shard {shard.Shard} could not be read: node {node}: {why}";
                if (source.IsSnapshotGone)
                {
                    nodes.Remove(node);
                }
            }

            await Task.Delay(RetryPause, _options.TimeProvider, stop);
        }

        return false;
    }

    // Without a status that could tell, the node is assumed to be a voter.
    private bool MayBeVoter(string node, int shard) =>
        _status is null || _status.Shards.Any(known => known.Id == shard && known.Voters.Contains(node, StringComparer.Ordinal));

    // Nodes renew a backup snapshot only while they send it, but a slow store may also delay the backup between two shards.
    private async Task RenewAsync(BackupViewDocument snapshot, HostPort creator, PeriodicTimer timer)
    {
        while (await timer.WaitForNextTickAsync())
        {
            await NotifyNodesAsync(HttpMethod.Post, snapshot, creator);
        }
    }

    // Renews (POST) or releases (DELETE) a backup snapshot, even after Ctrl+C. If the request fails, the snapshot expires by itself.
    private async Task NotifyNodesAsync(HttpMethod method, BackupViewDocument snapshot, HostPort creator)
    {
        // Try the endpoint that has created the snapshot, and then one other.
        foreach (var endpoint in Endpoints.Prepend(creator).Distinct().Take(2))
        {
            using var answer = await SendAsync(method, $"http://{endpoint}/backup?view={snapshot.View}", NotifyTimeout, default);
            if (answer is { IsSuccessStatusCode: true })
            {
                return;
            }
        }
    }

    private async Task<HttpResponseMessage?> SendAsync(HttpMethod method, string url, TimeSpan timeout, CancellationToken stop)
    {
        using var limit = new TimeLimit(timeout, _options.TimeProvider, stop);
        using var request = new HttpRequestMessage(method, url);
        try
        {
            return await _http.SendAsync(request, limit.Token);
        }
        catch (Exception e) when (e is HttpRequestException or IOException or OperationCanceledException && !stop.IsCancellationRequested)
        {
            return null;
        }
    }

    private static async Task<BackupViewDocument?> SnapshotOfAsync(HttpResponseMessage answer, CancellationToken stop)
    {
        try
        {
            return await answer.Content.ReadFromJsonAsync(DocumentsJson.Default.BackupViewDocument, stop);
        }
        catch (JsonException)
        {
            return null;
        }
    }

    private IEnumerable<HostPort> AddressesOf(Func<NodeDocument, bool> filter) => (_status?.Nodes ?? []).Where(filter)
        .Select(static node => HostPort.TryParse(node.Http, out var http, out _) ? http : (HostPort?)null).OfType<HostPort>();
}
