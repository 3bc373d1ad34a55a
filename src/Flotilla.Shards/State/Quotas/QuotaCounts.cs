using Flotilla.Data;
using Flotilla.Redis.Collections;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Quotas;

/// <summary>
/// How much of each quota a replica's records use. Only owned slots count, and all elements of a collection count under the collection's
/// key. Replicas finish counting at different times, so no result of a log entry may depend on these counts.
/// </summary>
internal sealed class QuotaCounts
{
    private PrefixCount[] _counts = [];

    public QuotaTable Table { get; private set; } = QuotaTable.Empty;

    /// <summary>The slots that count.</summary>
    public SlotSet Slots { get; private set; } = SlotSet.Empty;

    /// <summary>Whether any quota exists.</summary>
    public bool Any => _counts.Length > 0;

    /// <summary>
    /// Whether this shard gets a share above 0 of any quota that evicts, and so acts as a cache (see <see cref="ShareOf"/>).
    /// </summary>
    public bool HasShareOfCache { get; private set; }

    /// <summary>The counts, in the order of the table.</summary>
    public IReadOnlyList<PrefixCount> All => _counts;

    /// <summary>The size of a record, as quotas count it.</summary>
    public static RecordCount SizeOf(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
        new(1, 0, key.Length + Root.SizeOf(value, value.Length));

    /// <summary>Adopts the shard's current quotas and slots. A quota whose prefix was already in the old table keeps its count.</summary>
    public void Follow(QuotaTable table, SlotSet slots)
    {
        if (ReferenceEquals(slots, Slots) && table == Table)
        {
            return;
        }

        if (Any && !slots.Equals(Slots))
        {
            Array.ForEach(_counts, count => count.ChangeSlots(Slots, slots));
        }

        Slots = slots;
        if (table != Table)
        {
            // Builds one count for each quota of the new table, and reuses the count of a prefix that the old table had too.
            var oldCounts = _counts.ToDictionary(static count => (ReadOnlyMemory<byte>)count.Prefix, SameBytes.Instance);
            var prefixes = Enumerable.Range(0, table.All.Count).Select(table.PrefixOf);
            _counts = [.. prefixes.Select(prefix => oldCounts.GetValueOrDefault(prefix) ?? new PrefixCount(prefix))];
            Table = table;
        }

        HasShareOfCache = table.All.Where((quota, index) => quota.Evicts && ShareOf(index) > 0).Any();
    }

    /// <summary>Updates the counts for a record that is about to change.</summary>
    /// <param name="store">The store, which must be able to look up the key.</param>
    /// <param name="key">The key.</param>
    /// <param name="value">The record's new value.</param>
    /// <param name="isRemoved">Whether the record is being removed instead of written.</param>
    public void NoteChange(IRecordView store, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isRemoved)
    {
        var index = Table.IndexOf(key);
        if (index == QuotaTable.None || !Slots.Contains(Slot.Of(key)))
        {
            return;
        }

        var before = store.TryGet(key, out var old) ? SizeOf(key, old.Value.Span) : default;
        var change = (isRemoved ? default : SizeOf(key, value)).Minus(before);

        // The change counts for the key's own quota, and for each quota that encloses it.
        for (; index != QuotaTable.None; index = Table.OuterOf(index))
        {
            _counts[index].Add(key, change);
        }
    }

    /// <summary>The usage of a quota, excluding nested quotas; null until the quota and those nested in it have been counted.</summary>
    public RecordCount? UseOf(int index)
    {
        if (_counts[index].Total is not { } use)
        {
            return null;
        }

        // The table is sorted by prefix, so the nested quotas directly follow this one. Only the direct children are subtracted, because
        // their totals include the quotas nested in them.
        for (var inner = index + 1; inner < _counts.Length && Table.OuterOf(inner) >= index; inner++)
        {
            if (Table.OuterOf(inner) != index)
            {
                continue;
            }

            if (_counts[inner].Total is not { } childTotal)
            {
                return null;
            }

            use = use.Minus(childTotal);
        }

        return use;
    }

    /// <summary>
    /// This shard's share of a quota's limit, in proportion to its slots. If the prefix has a hash tag, the shard that owns the tag's slot
    /// gets the whole limit.
    /// </summary>
    public long ShareOf(int index)
    {
        var ownedSlots = _counts[index].PartIn(Slots); // With a hash tag, either all slots or none.
        return ((Table.All[index].MaxBytes * ownedSlots) + Slot.Count - 1) / Slot.Count; // rounded up
    }
}
