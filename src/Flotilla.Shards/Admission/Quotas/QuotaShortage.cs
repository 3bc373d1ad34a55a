using Flotilla.Shards.Admission.Scripting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Shards.Admission.Quotas;

/// <summary>
/// The quotas to which Lua scripts must not add data: those that are full, and caches whose eviction lags far behind. What a script writes
/// is known only while it runs, so the leader takes this snapshot before each <em>round</em> (a group of scripts that run together), and
/// checks each command against it. A quota is <em>overfull</em> if it is far beyond its limit.
/// </summary>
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
        var full = QuotasWhere(IsFull);
        return full.Count == 0 ? null : new QuotaShortage(rules, table, full, QuotasWhere(rules.IsOverfull));

        // A cache is a quota that evicts. While eviction works, it may exceed its limit for a while.
        bool IsFull(int quota) => rules.FreesSpace(quota) ? rules.IsOverfull(quota) : rules.FreeSpaceOf(quota) <= 0;

        HashSet<Quota> QuotasWhere(Func<int, bool> condition) =>
            [.. table.All.Where((_, quota) => rules.LimitOf(quota) > 0 && condition(quota))];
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

    // If the quotas have changed since the round began, the key's quota may be gone. The client is then told to retry instead.
    public CommandResult Refuse(ReadOnlyMemory<byte> key) =>
        rules.Table == table ? rules.Refuse(table.IndexOf(key.Span)) : CommandResult.Of(BusyCause.Queue);
}
