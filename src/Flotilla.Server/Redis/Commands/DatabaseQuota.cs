using System.Text;
using Flotilla.Contracts.Http;
using Flotilla.Redis;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Server.Redis.Commands;

/// <summary>Reports the quota of a client's database as Redis's <c>maxmemory</c>. Queue libraries check <c>maxmemory-policy</c>.</summary>
internal static class DatabaseQuota
{
    /// <summary>The quota of the whole selected database; null if it has none.</summary>
    public static Quota? Of(RedisClient client) => client.Served.Gateway.Status.Quotas.Find(client.State.Prefix.Span);

    /// <summary>The value of <c>maxmemory-policy</c>.</summary>
    public static string PolicyOf(RedisClient client) => Of(client) is { Evicts: true } ? "allkeys-lru" : "noeviction";

    /// <summary>The usage of the selected database's quota, and of the quotas for prefixes within that database.</summary>
    public static async Task<IReadOnlyList<QuotaDocument>> GatherAsync(RedisClient client)
    {
        var databaseQuota = Of(client);
        if (!client.Served.Gateway.Status.Quotas.All.Any(IsInSelectedDatabase))
        {
            return [];
        }

        await client.FlushAsync(); // Finished replies must not wait for a shard.
        return (await client.Served.Insight.QuotasAsync(IsInSelectedDatabase)).Quotas;

        bool IsInSelectedDatabase(Quota quota)
        {
            var prefix = Encoding.UTF8.GetBytes(quota.Prefix).AsSpan();
            var databasePrefix = prefix[..RedisDatabase.PrefixLength(prefix)];
            return quota == databaseQuota || databasePrefix.SequenceEqual(client.State.Prefix.Span);
        }
    }
}
