using System.Net.Http.Json;
using Flotilla.Contracts.Http;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.State.Quotas;
using Flotilla.Testing;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests.Quotas;

/// <summary>What stories about quotas do again and again.</summary>
internal static class QuotaSteps
{
    public const string Database = "{redis:1}";

    public static readonly TimeSpan ChangeTimeout = TimeSpan.FromSeconds(3);

    /// <summary>Sets a quota, and waits until all shards have counted it and may evict.</summary>
    public static async Task SetQuotaAsync(this SimulatedCluster cluster, string prefix, long maxBytes, bool evicts = false)
    {
        var node = cluster.Nodes()[0];
        await Claim.WithinAsync(1, () => node.Access.State.IsKnown, "the node knows the quotas so far");
        var answer = await node.Changes.SetQuotaAsync(prefix, new Quota(prefix, maxBytes, evicts), ChangeTimeout);
        Assert.True(answer.Code == ChangeCode.Done, $"{answer.Code} {answer.Detail}");
        await Claim.PassAsync(1.2);
    }

    /// <summary>What <c>GET /quotas</c> says of one, once the nodes have published their last changes.</summary>
    public static async Task<QuotaDocument> QuotaAsync(this SimulatedCluster cluster, string prefix)
    {
        await Claim.PassAsync(0.25);
        using var http = cluster.HttpTo(cluster.Running.First());
        var all = await http.GetFromJsonAsync("/quotas", DocumentsJson.Default.QuotasDocument);
        return all!.Quotas.Single(quota => quota.Prefix == prefix);
    }

    /// <summary>Checks that a quota without inner ones counts what a scan finds.</summary>
    public static async Task CheckCountAsync(this SimulatedCluster cluster, string prefix)
    {
        var quota = await cluster.QuotaAsync(prefix);
        using var http = cluster.HttpTo(cluster.Running.First());
        var scan = await http.GetFromJsonAsync($"/sizes?prefix={Uri.EscapeDataString(prefix)}", DocumentsJson.Default.SizesDocument);
        Assert.Equal((scan!.Keys, scan.Bytes, true), (quota.Keys, quota.Bytes, quota.Counted));
    }

    /// <summary>A Redis client of a node that has selected the <see cref="Database"/>.</summary>
    public static async Task<RedisConnection> DatabaseAtAsync(this SimulatedCluster cluster, int node)
    {
        var client = await cluster.RedisToAsync(node);
        Assert.Equal("+OK", await client.CallAsync("SELECT", "1"));
        return client;
    }

    public static NodeOptions WithSmallCache(NodeOptions options) =>
        options with { Replica = options.Replica with { MaxCacheBytes = 16 << 10 } };
}
