using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Cluster;
using Flotilla.Shards.Drivers.Recovery;
using Flotilla.Topology;

namespace Flotilla.Node.Operations.Shards;

/// <summary>
/// Reports the slots that no shard owns. During a move, gossip may tell that a slot has left its source before it tells that the slot has
/// arrived. So a slot counts only if it had no owner at the previous check either.
/// </summary>
internal sealed class UnownedSlots(ClusterState cluster, Gossip gossip) : PeriodicTask("the search for slots without an owner")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(5);

    private SlotSet _previous = SlotSet.Empty;
    private volatile SlotSet _lasting = SlotSet.Empty;

    /// <summary>The slots that have had no owner for some seconds. Any thread may read it.</summary>
    public SlotSet Slots => _lasting.IsEmpty ? _lasting : _lasting.Intersect(gossip.View.Unowned);

    /// <summary>Names the slots. Any thread may read it.</summary>
    public IEnumerable<StatusProblem> Problems => Slots is { IsEmpty: false } slots
        ?
        [
            new(
                StatusProblem.Bad,
                SlotLosses.Sentence(slots, "have no owner, so their keys can be neither read nor written")
                    + " If all nodes reach each other, a recovery has lost these slots.",
                ShellLine.Flotilla("recover --all-shards"))
            { Kind = StatusKinds.SlotsWithoutOwner },
        ]
        : [];

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        // A node that has just joined does not know the shards yet.
        var unowned = gossip.IsComparedOrAlone && cluster.Table.Shards.Count > 0 ? gossip.View.Unowned : SlotSet.Empty;
        _lasting = unowned.Intersect(_previous);
        _previous = unowned;
        return new(Period);
    }
}
