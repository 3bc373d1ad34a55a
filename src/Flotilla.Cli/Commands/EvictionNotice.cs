using System.Text;
using Flotilla.Cli.Queues;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Primitives;
using Flotilla.Server;
using Flotilla.Server.Status;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Cli.Commands;

/// <summary>
/// Finds out whether a quota change puts existing records at risk, so that the operator can be asked to confirm it. A "cache" is a quota
/// that evicts records when it is full. Quotas can be nested, and a record counts only against the one with the longest matching prefix. So
/// removing a quota can also expose its records to an enclosing cache. A quota is "counted" if its numbers of keys and bytes are
/// complete; otherwise they are only lower bounds.
/// </summary>
/// <param name="invocation">The command's invocation.</param>
/// <param name="before">The cluster's quotas before the change.</param>
internal sealed class EvictionNotice(Invocation invocation, QuotasDocument before)
{
    /// <summary>A cache evicts down to about this fraction of its quota.</summary>
    private const double EvictionTarget = 0.9;

    private static readonly TimeSpan DefaultMeasureTimeout = TimeSpan.FromMinutes(10);

    /// <summary>
    /// The warning to show before a quota is set, or is removed if the new quota is null. Returns null if no record is at risk.
    /// </summary>
    public async Task<string?> OfAsync(string prefix, Quota? newQuota)
    {
        var warning = await RecordWarningAsync(prefix, newQuota);
        return warning is null ? null : warning + await QueueWarningAsync(prefix, newQuota);
    }

    // Jobs are records too, so eviction could lose them. Names a job queue that would be evictable after the change; empty if the search
    // finds none.
    private async Task<string> QueueWarningAsync(string prefix, Quota? newQuota)
    {
        var quotas = before.Quotas.Where(quota => quota.Prefix != prefix).Select(static quota => (quota.Prefix, quota.Evict)).ToList();
        if (newQuota is not null)
        {
            quotas.Add((prefix, newQuota.Evicts));
        }

        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var found = await new QueueDirectory(invocation.Shell, client).SearchAsync(prefix);
        var queues = found.Document?.Queues.Select(static queue => new QueueKeys(queue.Prefix, queue.Name)) ?? [];
        return queues.FirstOrDefault(queue => queue.IsEvictable(quotas)) is { } first
            ? $"\nWorkers would refuse to start, because {Printable.Field(first.EvictionWarning)}"
            : "";
    }

    private async Task<string?> RecordWarningAsync(string prefix, Quota? newQuota)
    {
        var current = before.Quotas.FirstOrDefault(quota => quota.Prefix == prefix);
        if (newQuota is null)
        {
            return current is null ? null : RemovalWarning(current);
        }

        if (newQuota.Evicts)
        {
            return await CacheWarningAsync(prefix, current, newQuota);
        }

        // A quota that does not evict loses no records. But clients of a former cache do not expect their writes to be refused.
        return current is { Evict: true }
            ? $"{QuotaGrid.NameOf(prefix)} is a cache. Without --evict it refuses writes when it is full."
            : null;
    }

    // The records of a removed quota count against the nearest enclosing quota, which may be a cache.
    private string? RemovalWarning(QuotaDocument removed)
    {
        // The quotas are sorted by prefix, so the last enclosing quota is the nearest one.
        var outer = before.Quotas.LastOrDefault(quota => IsNestedIn(removed.Prefix, quota.Prefix));
        var mayHaveRecords = removed.Keys > 0 || !removed.Counted;
        if (outer is not { Evict: true } || !mayHaveRecords)
        {
            return null;
        }

        var excessBytes = outer.Bytes + removed.Bytes - (EvictionTarget * outer.MaxBytes);
        return Notice(removed.Prefix, removed, outer.Prefix, excessBytes);
    }

    // The prefix becomes a cache, or stays a cache with a new limit. `current` is null if the prefix has no quota yet.
    private async Task<string?> CacheWarningAsync(string prefix, QuotaDocument? current, Quota newQuota)
    {
        var records = current is { Counted: true } ? current : await MeasureAsync(prefix);
        var excessBytes = records.Bytes - (EvictionTarget * newQuota.MaxBytes);
        var isKnownEmpty = records is { Counted: true, Keys: 0 };
        var isKnownToFit = records.Counted && excessBytes <= 0;

        // The records of an existing cache are already evictable, so only a lower limit that they may exceed is a new risk.
        var addsNoRisk = current is { Evict: true } && (current.MaxBytes <= newQuota.MaxBytes || isKnownToFit);
        return isKnownEmpty || addsNoRisk ? null : Notice(prefix, records, prefix, excessBytes);
    }

    private static bool IsNestedIn(string nested, string outer) =>
        nested.Length > outer.Length && nested.StartsWith(outer, StringComparison.Ordinal);

    private static string Notice(string prefix, QuotaDocument records, string cachePrefix, double excessBytes)
    {
        var atOnce = excessBytes > 0
            ? $"About {ByteSize.Text((long)excessBytes)} will be evicted immediately"
            : "Nothing will be evicted now";
        return $"{QuotaGrid.NameOf(prefix)} has {(records.Counted ? "" : "at least ")}{records.Keys:N0} records of "
            + $"{ByteSize.Text(records.Bytes)}. From now on the quota for {QuotaGrid.NameOf(cachePrefix)} may evict any of them. "
            + (records.Counted ? $"{atOnce}." : "They could not all be counted, so any number may be evicted immediately.");
    }

    // Measures the records under a prefix, excluding those of nested quotas. The result is no real quota: only its counts have a meaning.
    private async Task<QuotaDocument> MeasureAsync(string prefix)
    {
        var options = CommonFlags.ClientOptions(invocation);
        var timeout = invocation.Has(CommonFlags.Timeout) ? options.Timeout : DefaultMeasureTimeout;
        using var client = new FlotillaClient(options with { Timeout = timeout, ReadAttemptTimeout = timeout });
        var (_, sizes, error) = await client.SizesAsync(Encoding.UTF8.GetBytes(prefix), limit: 1, invocation.Shell.Stop);
        invocation.Shell.Stop.ThrowIfCancellationRequested();
        if (sizes is null)
        {
            invocation.Warn($"the records can't be counted: {Printable.Field(error?.Message ?? "no answer")}");
        }

        // The totals include only the records that the user may read. A user who may write the whole prefix may also read all of it.
        var config = await client.ConfigAsync(invocation.Shell.Stop);
        var writablePrefixes = config.Document?.WritablePrefixes ?? [""]; // The empty prefix stands for all keys.
        var seesAll = writablePrefixes.Any(allowed => prefix.StartsWith(allowed, StringComparison.Ordinal));
        var nested = before.Quotas.Where(quota => IsNestedIn(quota.Prefix, prefix)).ToList();
        return new QuotaDocument(prefix, 0, Evict: false)
        {
            Keys = Math.Max(0, (sizes?.Keys ?? 0) - nested.Sum(static quota => quota.Keys)),
            Bytes = Math.Max(0, (sizes?.Bytes ?? 0) - nested.Sum(static quota => quota.Bytes)),
            Counted = seesAll && sizes is { TotalIsExact: true },
        };
    }
}
