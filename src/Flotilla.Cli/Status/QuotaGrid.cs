using Flotilla.Cli.Output;
using Flotilla.Contracts.Http;
using Flotilla.Primitives;
using Flotilla.Server;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Cli.Status;

/// <summary>The table of quotas in <c>status</c> and <c>quota list</c>.</summary>
internal static class QuotaGrid
{
    /// <summary>What a quota is called, for a terminal.</summary>
    public static string NameOf(string prefix) => Printable.Field(Quota.NameOf(prefix));

    public static Grid Of(IEnumerable<QuotaDocument> quotas)
    {
        var grid = new Grid("quotas", "quota", "when full", "limit", "used", "keys", "fullest shard", "refused", "evicted");
        foreach (var quota in quotas)
        {
            var about = quota.Counted ? "" : "~";
            grid.Add(
                NameOf(quota.Prefix),
                quota.Evict ? "evicts" : "refuses",
                ByteSize.Text(quota.MaxBytes) + (quota.DiskLimitBytes is { } disks ? $" (disks: {ByteSize.Text(disks)})" : ""),
                about + ByteSize.Text(quota.Bytes),
                $"{about}{quota.Keys}",
                quota.FullestShard is { } shard ? $"{shard}: {quota.FullestPercent} %" : "-",
                $"{quota.Refused}",
                $"{quota.Evicted}");
        }

        return grid;
    }
}
