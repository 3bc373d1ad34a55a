using Flotilla.Shards.Admission.Scripting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Shards.Admission.Quotas;

/// <summary>The quotas to which the scripts of a round must not add: those that are full, and caches that evict too slowly.</summary>
internal sealed class QuotaShortage(QuotaRules rules, QuotaTable table, HashSet<Quota> full, HashSet<Quota> overfull) : IShortage
{
    /// <summary>The current shortage; null if all quotas have free space.</summary>
    public static QuotaShortage? Of(QuotaRules rules)
    {
        if (!rules.Counts.Any)
        {
            return null;
        }

        var table = rules.Table;
        var full = Those(quota => rules.FreesSpace(quota) ? rules.IsOverfull(quota) : rules.FreeSpaceOf(quota) <= 0);
        return full.Count == 0 ? null : new QuotaShortage(rules, table, full, Those(rules.IsOverfull));

        HashSet<Quota> Those(Func<int, bool> condition) => [.. table.All.Where((_, quota) => rules.LimitOf(quota) > 0 && condition(quota))];
    }

    public bool IsSevereFor(ReadOnlyMemory<byte> key) => overfull.Contains(table.Find(key.Span)!);

    public bool Covers(ReadOnlyMemory<byte> key) => table.Find(key.Span) is { } quota && full.Contains(quota);

    public ReadOnlyMemory<byte>? GrownBy(ScriptCall call, ReadOnlyMemory<byte> database, bool countersExist)
    {
        foreach (var key in QuotaRules.GrownKeys(table, call.Command, call.Arguments, database, _ => countersExist).Where(Covers))
        {
            return key;
        }

        return null;
    }

    // The table may have changed since the round began.
    public CommandResult Refuse(ReadOnlyMemory<byte> key) =>
        rules.Table == table ? rules.Refuse(table.IndexOf(key.Span)) : CommandResult.Of(BusyCause.Queue);
}
