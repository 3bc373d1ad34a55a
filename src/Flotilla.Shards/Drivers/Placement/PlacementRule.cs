using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Placement;

/// <summary>Why a shard gets a new member. An earlier reason outweighs all later ones.</summary>
public enum PlacementReason
{
    /// <summary>It has fewer members than it should.</summary>
    Missing,

    /// <summary>An operator removes a voter.</summary>
    Drained,

    /// <summary>Two voters are in one zone.</summary>
    Zone,

    /// <summary>A voter is gone.</summary>
    Gone,

    /// <summary>A voter's disk is crowded.</summary>
    Crowded,

    /// <summary>A voter's node has at least two replicas more than another node.</summary>
    Balance,
}

/// <summary>A shard gets a copy at <paramref name="To"/>, which takes the place of <paramref name="From"/>, or of none.</summary>
public sealed record PlacementStep(ShardId Shard, PlacementReason Reason, NodeId From, NodeId To);

/// <summary>
/// Decides where a shard's replicas belong (docs/internals/placement.md). A pure function, which each leader applies to its own shards.
/// </summary>
/// <remarks>
/// A set of members has a cost for each <see cref="PlacementReason"/>, and costs are compared in that order. The rule takes the step that
/// lowers them most.
/// <list type="number">
/// <item>No step lowers the number of voters, or of those that answer: each adds a node that answers, and replaces at most one.</item>
/// <item>Steps end, since each lowers the cost of the whole cluster. For balance that is the sum of the squares of the counts.</item>
/// <item>Unasked, a replica moves only between nodes with a zone, and never so that more voters share a zone. So nothing is copied while
/// one of three zones is dark.</item>
/// </list>
/// </remarks>
public static class PlacementRule
{
    /// <summary>The next step of a shard; null if it is where it belongs, or no node can help.</summary>
    public static PlacementStep? Next(ShardMembership shard, Fleet fleet)
    {
        ArgumentNullException.ThrowIfNull(shard);
        ArgumentNullException.ThrowIfNull(fleet);
        var lostLearners = shard.Learners.Count(learner => shard.Gone.Contains(learner) && fleet.Find(learner)?.Zone is not null);
        if (shard.Voters.Count + shard.Learners.Count - (fleet.MovesUnasked ? lostLearners : 0) < fleet.Replicas)
        {
            return BestAddition(shard, fleet) is { IsNone: false } added ? new(shard.Shard, PlacementReason.Missing, default, added) : null;
        }

        if (shard.IsCopying)
        {
            return null;
        }

        var swaps =
            from to in Candidates(shard, fleet)
            from old in shard.Voters
            let cost = CostOfSwap(shard, old, to, fleet)
            where cost.Reason is { } reason && MaySwap(shard, reason, old, to, fleet)
            select (Cost: cost, Step: new PlacementStep(shard.Shard, cost.Reason!.Value, old, to.Id));
        return swaps.OrderBy(static swap => swap.Cost.Rank)
            .ThenBy(static swap => (Shuffle(swap.Step.Shard, swap.Step.To), Shuffle(swap.Step.Shard, swap.Step.From)))
            .FirstOrDefault().Step;
    }

    /// <summary>The best node for another member of a shard, which may have none yet. None if no node can take it.</summary>
    public static NodeId BestAddition(ShardMembership shard, Fleet fleet)
    {
        ArgumentNullException.ThrowIfNull(shard);
        ArgumentNullException.ThrowIfNull(fleet);
        return Candidates(shard, fleet)
            .MinBy(node => (InZone(shard, node.Zone, fleet), node.IsCrowded, fleet.CountOf(node.Id), Shuffle(shard.Shard, node.Id)))
            ?.Id ?? default;
    }

    // The best node of each zone. One with spare room is also good for every other reason.
    private static IEnumerable<FleetNode> Candidates(ShardMembership shard, Fleet fleet) => fleet.Targets
        .Select(zone => Best(zone, shard, needsSpare: true) ?? Best(zone, shard, needsSpare: false))
        .OfType<FleetNode>();

    private static FleetNode? Best(FleetNode[][] zone, ShardMembership shard, bool needsSpare)
    {
        foreach (var rank in zone)
        {
            // Each shard begins elsewhere among equal nodes, so that leaders do not all choose the same one.
            var first = (int)(StableHash.Mix((ulong)shard.Shard.Value) % (ulong)rank.Length);
            for (var i = 0; i < rank.Length; i++)
            {
                var node = rank[(first + i) % rank.Length];
                if (MayHost(shard, node) && (!needsSpare || HasSpareRoom(shard, node)))
                {
                    return node;
                }
            }
        }

        return null;
    }

    private static bool MayHost(ShardMembership shard, FleetNode node) =>
        node.Room >= shard.Bytes && !shard.Has(node.Id) && !shard.HasRemoved(node.Id, node.Directory) && !shard.Refusing.Contains(node.Id);

    private static bool HasSpareRoom(ShardMembership shard, FleetNode node) => node.SpareBytes > shard.Bytes;

    private static bool MaySwap(ShardMembership shard, PlacementReason reason, NodeId old, FleetNode to, Fleet fleet)
    {
        if (reason == PlacementReason.Drained)
        {
            return true;
        }

        // A voter of which nothing is known yet may be in any zone.
        if (!fleet.MovesUnasked || to.Zone is null || fleet.Find(old)?.Zone is null || shard.Voters.Any(voter => fleet.Find(voter) is null))
        {
            return false;
        }

        return reason switch
        {
            PlacementReason.Crowded => HasSpareRoom(shard, to),
            PlacementReason.Balance => HasSpareRoom(shard, to) && shard.Silent.Count == 0 && !shard.MovesSlots,
            _ => true,
        };
    }

    private static Cost CostOfSwap(ShardMembership shard, NodeId old, FleetNode to, Fleet fleet)
    {
        var from = fleet.Find(old);
        var pairsBefore = Math.Max(0, InZone(shard, from?.Zone, fleet) - 1);
        var pairsAfter = InZone(shard, to.Zone, fleet) - (to.Zone is not null && to.Zone == from?.Zone ? 1 : 0);
        return new Cost(
            Drained: shard.Drained.Contains(old) ? -1 : 0,
            Zone: pairsAfter - pairsBefore,
            Gone: shard.Gone.Contains(old) ? -1 : 0,
            Crowded: (to.IsCrowded ? 1 : 0) - (from is { IsCrowded: true } ? 1 : 0),
            Balance: fleet.CountOf(to.Id) - (fleet.CountOf(old) - 1));
    }

    private static int InZone(ShardMembership shard, string? zone, Fleet fleet) =>
        zone is null ? 0 : shard.Voters.Concat(shard.Learners).Count(member => fleet.Find(member)?.Zone == zone);

    private static ulong Shuffle(ShardId shard, NodeId node)
    {
        var hash = new StableHash((ulong)shard.Value);
        hash.Add(System.Text.Encoding.UTF8.GetBytes(node.Value));
        return hash.Value;
    }

    /// <summary>By how much a swap changes each cost.</summary>
    private readonly record struct Cost(int Drained, int Zone, int Gone, int Crowded, int Balance)
    {
        public (int, int, int, int, int) Rank => (Drained, Zone, Gone, Crowded, Balance);

        /// <summary>The first cost that changes, if it falls; else null.</summary>
        public PlacementReason? Reason => Rank switch
        {
            ( < 0, _, _, _, _) => PlacementReason.Drained,
            (0, < 0, _, _, _) => PlacementReason.Zone,
            (0, 0, < 0, _, _) => PlacementReason.Gone,
            (0, 0, 0, < 0, _) => PlacementReason.Crowded,
            (0, 0, 0, 0, < 0) => PlacementReason.Balance,
            _ => null,
        };
    }
}
