using System.Text;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Redis;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>
/// Looks for reasons why Flotilla may not hold what it has acknowledged. The verdict depends on that, because a key is not read back after
/// it was copied.
/// </summary>
/// <param name="client">Flotilla.</param>
/// <param name="retries">Decides how long to retry.</param>
internal sealed class TargetCheck(FlotillaClient client, CopyRetries retries)
{
    // The header Date has whole seconds, and a server renews it once a second.
    private static readonly TimeSpan DateResolution = TimeSpan.FromSeconds(2);

    private IReadOnlyList<QuotaDocument> _quotasAtStart = [];

    /// <summary>Notes how much the quotas have evicted so far. Call it before the first write.</summary>
    public async Task BeginAsync() => _quotasAtStart = await ReadQuotasAsync();

    /// <summary>Names a shard that can lose acknowledged writes; null if there is none.</summary>
    public async Task<string?> FindAsyncShardAsync() =>
        (await ReadStatusAsync()).Shards.FirstOrDefault(static shard => shard.Mode is "async") is { } shard
            ? $"shard {shard.Id} of Flotilla is in the mode async, which can lose acknowledged writes"
            : null;

    /// <summary>Names a node or router that neither answers nor has stopped, and so may still apply an old write; or null.</summary>
    public async Task<string?> FindHungNodeAsync()
    {
        foreach (var node in (await ReadStatusAsync()).Nodes.Where(static node => !node.Alive))
        {
            if (HostPort.TryParse(node.Http, out var address, out _) && await HangsAsync(address))
            {
                return $"node {node.Id} of Flotilla hangs, and may still apply an old write. Restart or remove it";
            }
        }

        // The status does not list routers.
        foreach (var endpoint in client.Options.Endpoints)
        {
            if (await HangsAsync(endpoint))
            {
                return $"the endpoint {endpoint} of Flotilla hangs, and may still forward an old write. Restart it";
            }
        }

        return null;
    }

    /// <summary>
    /// Says by how much this machine's clock differs from Flotilla's; null if the difference is within the tolerance. The expiry of a
    /// collection is sent as a time by this machine's clock, so with a wrong clock the collection would expire early or late.
    /// </summary>
    public async Task<string?> FindClockSkewAsync(TimeSpan tolerance)
    {
        var date = await retries.RepeatAsync(async () => await ReadDateAsync() is { } read
            ? (read, CallOutcome.Ok, null)
            : (default(DateTimeOffset), CallOutcome.Unavailable, new CallError("unreachable", "no endpoint has sent its time", 0)));
        var ahead = retries.Time.GetUtcNow() - date;
        var direction = ahead > TimeSpan.Zero ? "ahead of" : "behind";
        return ahead.Duration() > tolerance + DateResolution
            ? $"the clock of this machine is {ahead.Duration().TotalSeconds:0} s {direction} Flotilla's"
            : null;
    }

    /// <summary>Counts the records that quotas have evicted from the copied keys since <see cref="BeginAsync"/>.</summary>
    public async Task ReportEvictionsAsync(RedisSource source, Findings notCopied)
    {
        foreach (var quota in await ReadQuotasAsync())
        {
            var prefix = Encoding.UTF8.GetBytes(quota.Prefix);
            var evictedAtStart = _quotasAtStart.FirstOrDefault(earlier => earlier.Prefix == quota.Prefix)?.Evicted ?? 0;
            if (source.Databases.Exists(database => Overlaps(prefix, source.PrefixOf(database), source.Match)))
            {
                // A lower count means that the quota has begun to count again.
                var evicted = quota.Evicted >= evictedAtStart ? quota.Evicted - evictedAtStart : quota.Evicted;
                notCopied.Add("evicted by the quota of this prefix", prefix, evicted);
            }
        }
    }

    private static bool Overlaps(ReadOnlySpan<byte> quota, ReadOnlyMemory<byte> database, byte[] match)
    {
        var copied = RedisDatabase.KeyOf(database, Glob.PrefixOf(match)).Span;
        var isInSameDatabase = RedisDatabase.PrefixLength(quota) == database.Length;
        return copied.StartsWith(quota) || (isInSameDatabase && quota.StartsWith(copied));
    }

    private async Task<bool> HangsAsync(HostPort address)
    {
        using var direct = new FlotillaClient(client.Options with { Endpoints = [address], DirectRouting = false });
        return await direct.StatusAsync(retries.Stop) is { Error.Code: "timeout" };
    }

    private Task<StatusDocument> ReadStatusAsync() => retries.ReadAsync(() => client.StatusAsync(retries.Stop));

    // A sum lacks the evictions of a shard whose leader has not answered, as during an election. So this waits for complete sums.
    private async Task<IReadOnlyList<QuotaDocument>> ReadQuotasAsync()
    {
        var report = await retries.ReadAsync(async () =>
        {
            var result = await client.QuotasAsync(retries.Stop);
            return result.Document?.Quotas.FirstOrDefault(static quota => quota is { Evict: true, Counted: false }) is { } partial
                ? new DocumentResult<QuotasDocument>(
                    CallOutcome.Unavailable, null, new CallError("no_quorum", $"a shard has not reported on the quota {partial.Prefix}", 0))
                : result;
        });
        return report.Quotas;
    }

    // The HTTP header Date of the first endpoint that answers.
    private async Task<DateTimeOffset?> ReadDateAsync()
    {
        var options = client.Options;
        using var http = DirectHttp.Client(options.ConnectTimeout, options.Timeout, options.Credentials, options.TimeProvider);
        foreach (var endpoint in options.Endpoints)
        {
            try
            {
                using var response = await http.GetAsync(new Uri($"http://{endpoint}/livez"), retries.Stop);
                return response.Headers.Date;
            }
            catch (Exception e) when (e is HttpRequestException or OperationCanceledException && !retries.Stop.IsCancellationRequested)
            {
                // Try the next endpoint.
            }
        }

        return null;
    }
}
