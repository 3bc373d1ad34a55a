using Flotilla.Shards.State;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Applies a log entry that evicts records from a cache, which is a key prefix whose quota makes space by eviction. The leader has only
/// named the records. This class checks each of them again, so the safety of eviction depends on the following rules alone.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>Only a cache loses records.</b> The quota table of this log, at this entry, must say that the key's quota evicts.</item>
/// <item><b>A record that was written since the leader saw it stays.</b></item>
/// <item><b>A record that a transaction has locked stays,</b> as does one whose slot is not served here.</item>
/// <item><b>No count, cache or clock decides.</b> So all replicas remove the same records.</item>
/// <item><b>An eviction is a delete</b> for watches, <c>WATCH</c> and the guards of scripts. A collection is evicted as a whole.</item>
/// </list>
/// </remarks>
internal sealed class Eviction(StateMachine machine)
{
    /// <summary>Evicts the victims of a step. The records are removed as the result is enumerated.</summary>
    public IEnumerable<Pause> Apply(ShardLogEntry.Evict step) =>
        machine.Store.ForEach(step.Victims.Where(victim => MayGo(victim.Key)), static victim => victim.Key, Remove);

    private bool MayGo(ReadOnlyMemory<byte> key) =>
        machine.Ownership.Quotas.Find(key.Span) is { Evicts: true }
        && machine.Transactions.HolderOf(key) is null
        && machine.SlotRefusal(Slot.Of(key.Span), stale: false) is null;

    private void Remove((ReadOnlyMemory<byte> Key, Version Version) victim)
    {
        if (machine.Store.TryGet(victim.Key.Span, out var record) && record.Version == victim.Version)
        {
            machine.Writer.Evict(victim.Key.Span, in record);
            machine.Store.Quotas.All[machine.Store.Quotas.Table.IndexOf(victim.Key.Span)].Evicted++;
        }
    }
}
