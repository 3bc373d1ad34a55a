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
/// removing a quota can also expose its records to an enclosing cache.
/// </summary>
internal sealed class EvictionNotice(Invocation invocation, QuotasDocument present)
{
    /// <summary>A cache evicts down to about this fraction of its quota.</summary>
    private const double EvictionTarget = 0.9;

    private static readonly TimeSpan WaitTimeout = TimeSpan.FromMinutes(10);

    /// <summary>
    /// The warning to show before a quota is set, or is removed if the new quota is null. Returns null if no record is at risk.
    /// </summary>
    public async Task<string?> OfAsync(string prefix, Quota? next) =>
        await RecordWarningAsync(prefix, next) is { } notice ? notice + await QueueWarningAsync(prefix, next) : null;

    /// <summary>Whether the total includes all records. Nodes before release 1.10.0 tell that only through their warnings.</summary>
    internal static bool IsTotalExact(SizesDocument sizes) => sizes.TotalIsExact ?? sizes.Warnings.All(
        static text => EarlierProblems.Recognize(new(StatusProblem.Warning, text)).Kind == EarlierProblems.IncompleteRows);

    // Names a job queue that would be evictable after the change; empty if the search finds none.
    private async Task<string> QueueWarningAsync(string prefix, Quota? next)
    {
        var quotas = present.Quotas.Where(quota => quota.Prefix != prefix).Select(static quota => (quota.Prefix, quota.Evict)).ToList();
        quotas.AddRange(next is null ? [] : [(prefix, next.Evicts)]);
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var found = await new QueueDirectory(invocation.Shell, client).SearchAsync(prefix);
        var queues = found.Document?.Queues.Select(static queue => new QueueKeys(queue.Prefix, queue.Name)) ?? [];
        return queues.FirstOrDefault(queue => queue.IsEvictable(quotas)) is { } first
            ? $"\nWorkers would refuse to start, because {Printable.Field(first.EvictionWarning)}"
            : "";
    }

    private async Task<string?> RecordWarningAsync(string prefix, Quota? next)
    {
        var own = present.Quotas.FirstOrDefault(quota => quota.Prefix == prefix);
        var outer = present.Quotas.LastOrDefault(quota => IsWithin(prefix, quota.Prefix));
        if (next is null)
        {
            return own is not null && outer is { Evict: true } && (own.Keys > 0 || !own.Counted)
                ? Notice(prefix, own, outer.Prefix, outer.Bytes + own.Bytes - (EvictionTarget * outer.MaxBytes))
                : null;
        }

        if (!next.Evicts)
        {
            return own is { Evict: true }
                ? $"{QuotaGrid.NameOf(prefix)} is a cache. Without --evict it refuses writes when it is full."
                : null;
        }

        var records = own is { Counted: true } ? own : await MeasureAsync(prefix);
        var excess = records.Bytes - (EvictionTarget * next.MaxBytes);
        var changesNothing = own is { Evict: true } && (own.MaxBytes <= next.MaxBytes || (records.Counted && excess <= 0));
        return changesNothing || records is { Counted: true, Keys: 0 } ? null : Notice(prefix, records, prefix, excess);
    }

    private static bool IsWithin(string inner, string outer) =>
        inner.Length > outer.Length && inner.StartsWith(outer, StringComparison.Ordinal);

    private static string Notice(string prefix, QuotaDocument records, string cache, double excess)
    {
        var atOnce = excess > 0 ? $"About {ByteSize.Text((long)excess)} will be evicted immediately" : "Nothing will be evicted now";
        return $"{QuotaGrid.NameOf(prefix)} has {(records.Counted ? "" : "at least ")}{records.Keys:N0} records of "
            + $"{ByteSize.Text(records.Bytes)}. From now on the quota for {QuotaGrid.NameOf(cache)} may evict any of them. "
            + (records.Counted ? $"{atOnce}." : "They could not all be counted, so any number may be evicted immediately.");
    }

    // Measures the records under a prefix, excluding those of nested quotas.
    private async Task<QuotaDocument> MeasureAsync(string prefix)
    {
        var options = CommonFlags.ClientOptions(invocation);
        var timeout = invocation.Has(CommonFlags.Timeout) ? options.Timeout : WaitTimeout;
        using var client = new FlotillaClient(options with { Timeout = timeout, ReadAttemptTimeout = timeout });
        var (_, sizes, error) = await client.SizesAsync(Encoding.UTF8.GetBytes(prefix), limit: 1, invocation.Shell.Stop);
        invocation.Shell.Stop.ThrowIfCancellationRequested();
        if (sizes is null)
        {
            invocation.Warn($"the records can't be counted: {Printable.Field(error?.Message ?? "no answer")}");
        }

        // The totals include only the records that the user may read.
        var config = await client.ConfigAsync(invocation.Shell.Stop);
        var seesAll = (config.Document?.WritablePrefixes ?? [""]).Any(allowed => prefix.StartsWith(allowed, StringComparison.Ordinal));
        var inner = present.Quotas.Where(quota => IsWithin(quota.Prefix, prefix)).ToList();
        return new QuotaDocument(prefix, 0, Evict: false)
        {
            Keys = Math.Max(0, (sizes?.Keys ?? 0) - inner.Sum(static quota => quota.Keys)),
            Bytes = Math.Max(0, (sizes?.Bytes ?? 0) - inner.Sum(static quota => quota.Bytes)),
            Counted = seesAll && sizes is not null && IsTotalExact(sizes),
        };
    }
}
