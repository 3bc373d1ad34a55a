using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Placement;

/// <summary>Why a shard gets a new member, the most urgent reason first.</summary>
public enum PlacementReason
{
    /// <summary>The shard has fewer members than it should.</summary>
    Missing,

    /// <summary>A voter is gone.</summary>
    Gone,

    /// <summary>A voter's disk is full, and the shard takes writes without it.</summary>
    Full,

    /// <summary>An operator removes a voter.</summary>
    Drained,

    /// <summary>A voter's disk is crowded.</summary>
    Crowded,

    /// <summary>Too many voters are in one zone.</summary>
    Zone,

    /// <summary>A voter's node has at least two replicas more than another node.</summary>
    Balance,
}

/// <summary>A shard gets a copy at <paramref name="To"/>, which takes the place of <paramref name="From"/>, or of none.</summary>
public sealed record PlacementStep(ShardId Shard, PlacementReason Reason, NodeId From, NodeId To)
{
    /// <summary>The step gives the shard a working copy that it lacks. All other steps are voluntary.</summary>
    public bool IsRepair => Reason is PlacementReason.Missing or PlacementReason.Gone or PlacementReason.Full;
}

/// <summary>
/// Decides where a shard's replicas belong (docs/internals/placement.md). A pure function, which each leader applies to its own shards.
/// </summary>
/// <remarks>
/// A <em>swap</em> replaces one voter by a new node. Each <see cref="PlacementReason"/> allows certain swaps. The rule takes the best swap
/// among those with the most urgent reason.
/// <list type="number">
/// <item>No step lowers the number of voters, or of those that work: each adds a node that works, and replaces at most one.</item>
/// <item>The steps converge. Steps for failed or full nodes move replicas only away from nodes that get none, zone steps lower the voters
/// in excess, and balance lowers the sum of the squares of the counts without undoing a zone step.</item>
/// <item>Without an operator's request, a replica moves only between nodes with a zone, and a voluntary move needs spare capacity at its
/// target.</item>
/// <item>Where shards can survive the loss of a zone, only an operator or a full disk makes one give that up. So nothing is copied while
/// one of three zones is down.</item>
/// </list>
/// </remarks>
public static class PlacementRule
{
    /// <summary>The next step of a shard; null if it is where it belongs, or no node can help.</summary>
    public static PlacementStep? Next(ShardMembership shard, Fleet fleet)
    {
        ArgumentNullException.ThrowIfNull(shard);
        ArgumentNullException.ThrowIfNull(fleet);

        // First, add a member if the shard has too few. A learner that is gone does not count, if it may be replaced automatically.
        var lostLearners = shard.Learners.Count(learner => shard.Gone.Contains(learner) && fleet.Find(learner)?.Zone is not null);
        var members = shard.Voters.Count + shard.Learners.Count - (fleet.AutoBalances ? lostLearners : 0);
        if (members < fleet.Replicas)
        {
            var added = BestAddition(shard, fleet);
            return added.IsNone ? null : new PlacementStep(shard.Shard, PlacementReason.Missing, From: default, added);
        }

        if (shard.IsCopying)
        {
            return null;
        }

        var spreadsOverZones = !fleet.Zones.HasUndersized;

        // Otherwise try each candidate node against each voter. Take the most urgent reason, and then the swap with the best costs (see
        // Swap). The two hashes at the end only break ties.
        var steps =
            from to in Candidates(shard, fleet)
            from old in shard.Voters
            let swap = SwapOf(shard, old, to, fleet)
            let reason = ReasonFor(shard, swap, fleet)
            where reason is not null
            orderby reason, to.IsUnstable, spreadsOverZones ? swap.Excess : 0, swap.Crowding, swap.Imbalance, swap.Pairs,
                TieBreaker(shard.Shard, to.Id), TieBreaker(shard.Shard, old)
            select new PlacementStep(shard.Shard, reason.Value, old, to.Id);
        return steps.FirstOrDefault();
    }

    /// <summary>The best node for another member of a shard, which may have none yet. None if no node can take it.</summary>
    public static NodeId BestAddition(ShardMembership shard, Fleet fleet)
    {
        ArgumentNullException.ThrowIfNull(shard);
        ArgumentNullException.ThrowIfNull(fleet);
        var spreadsOverZones = !fleet.Zones.HasUndersized;
        var ranked =
            from node in Candidates(shard, fleet)
            let neighbours = MembersInZone(shard, node.Zone, fleet)
            orderby node.IsUnstable, spreadsOverZones ? neighbours : 0, node.IsCrowded, fleet.CountOf(node.Id), neighbours,
                TieBreaker(shard.Shard, node.Id)
            select node.Id;
        return ranked.FirstOrDefault();
    }

    // The best node of each zone. Stable nodes with spare space are preferred, because voluntary moves accept no other target.
    private static IEnumerable<FleetNode> Candidates(ShardMembership shard, Fleet fleet) => fleet.Targets
        .Select(zone => BestInZone(zone, shard, needsStableAndSpare: true) ?? BestInZone(zone, shard, needsStableAndSpare: false))
        .OfType<FleetNode>();

    private static FleetNode? BestInZone(FleetNode[][] ranks, ShardMembership shard, bool needsStableAndSpare)
    {
        foreach (var rank in ranks)
        {
            // Each shard begins elsewhere among equal nodes, so that leaders do not all choose the same one.
            var first = (int)(StableHash.Mix((ulong)shard.Shard.Value) % (ulong)rank.Length);
            for (var i = 0; i < rank.Length; i++)
            {
                var node = rank[(first + i) % rank.Length];
                if (MayHost(shard, node) && (!needsStableAndSpare || (HasSpareSpace(shard, node) && !node.IsUnstable)))
                {
                    return node;
                }
            }
        }

        return null;
    }

    private static bool MayHost(ShardMembership shard, FleetNode node) =>
        node.UsableSpace >= shard.Bytes && !shard.Has(node.Id) && !shard.HasRemoved(node.Id, node.Directory)
            && !shard.Refusing.Contains(node.Id);

    private static bool HasSpareSpace(ShardMembership shard, FleetNode node) => node.SpareBytes > shard.Bytes;

    private static PlacementReason? ReasonFor(ShardMembership shard, Swap swap, Fleet fleet)
    {
        var mayMoveUnasked = MayMoveUnasked(shard, swap, fleet);
        if (mayMoveUnasked && shard.Gone.Contains(swap.Old) && MayReplaceGone(shard, swap, fleet))
        {
            return PlacementReason.Gone;
        }

        var mayMoveLiveVoter = mayMoveUnasked && HasSpareSpace(shard, swap.To) && !shard.Silent.Contains(swap.Old);
        var leavesFullDisk = swap is { From: { IsFull: true, IsCrowded: true }, Crowding: < 0 };

        // A full voter misses writes only if the shard takes writes without it. Otherwise its copy is up to date, and needs no repair.
        if (mayMoveLiveVoter && leavesFullDisk && shard.SpareVotes >= 0)
        {
            return PlacementReason.Full;
        }

        if (shard.Drained.Contains(swap.Old))
        {
            return PlacementReason.Drained;
        }

        return mayMoveLiveVoter ? VoluntaryReasonFor(shard, swap, fleet) : null;
    }

    // Whether the swap may happen without an operator's request. All voters must be known, since an unknown one may be in any zone.
    private static bool MayMoveUnasked(ShardMembership shard, Swap swap, Fleet fleet) =>
        fleet.AutoBalances
        && swap is { From.Zone: not null, To: { Zone: not null, IsUnstable: false } }
        && shard.Voters.All(voter => fleet.Find(voter) is not null);

    private static bool MayReplaceGone(ShardMembership shard, Swap swap, Fleet fleet)
    {
        var zones = fleet.Zones;
        if (swap.From?.Zone == swap.To.Zone || MembersInZone(shard, swap.To.Zone, fleet) == 0)
        {
            return true;
        }

        // From here on, the swap would put one more member into a zone that already has one.
        if (!zones.CanSurviveZone)
        {
            return HasSpareSpace(shard, swap.To);
        }

        // If the voter's whole zone is down, wait for it to return, unless the copy lets the shard survive the loss of another zone.
        var waitsForZone = zones.IsDown(swap.From?.Zone) && !zones.CanSurviveAnotherZone;
        return swap.Excess <= 0 && !waitsForZone;
    }

    private static PlacementReason? VoluntaryReasonFor(ShardMembership shard, Swap swap, Fleet fleet)
    {
        if (swap.Crowding < 0 && (swap.Excess <= 0 || !fleet.Zones.CanSurviveZone))
        {
            return PlacementReason.Crowded;
        }

        // Where a voter has no zone, the operator places the replicas. A copy for a degraded shard would delay its repair.
        if (swap.To.IsCrowded || shard.Voters.Any(voter => fleet.Find(voter)?.Zone is null || shard.Silent.Contains(voter)))
        {
            return null;
        }

        if (swap.Excess < 0 && !fleet.Zones.IsUndersized(swap.To.Zone))
        {
            return PlacementReason.Zone;
        }

        var mayBalance = shard is { Silent.Count: 0, MovesSlots: false } && swap is { Pairs: <= 0, Excess: <= 0 };
        return mayBalance && swap.Imbalance < 0 ? PlacementReason.Balance : null;
    }

    private static Swap SwapOf(ShardMembership shard, NodeId old, FleetNode to, Fleet fleet)
    {
        var from = fleet.Find(old);

        // Neighbours are the other members in the same zone: of the old voter before the swap, and of the new one after it.
        var neighboursBefore = Math.Max(0, MembersInZone(shard, from?.Zone, fleet) - 1);
        var staysInZone = to.Zone is not null && to.Zone == from?.Zone;
        var neighboursAfter = MembersInZone(shard, to.Zone, fleet) - (staysInZone ? 1 : 0);
        var maxPerZone = Math.Max(1, ZoneLayout.ToleratedLoss(shard.Voters.Count));
        return new Swap(old, from, to)
        {
            Excess = (neighboursAfter >= maxPerZone ? 1 : 0) - (neighboursBefore >= maxPerZone ? 1 : 0),
            Pairs = neighboursAfter - neighboursBefore,
            Crowding = (to.IsCrowded ? 1 : 0) - (from is { IsCrowded: true } ? 1 : 0),
            Imbalance = fleet.CountOf(to.Id) - (fleet.CountOf(old) - 1),
        };
    }

    private static int MembersInZone(ShardMembership shard, string? zone, Fleet fleet) =>
        zone is null ? 0 : shard.Voters.Concat(shard.Learners).Count(member => fleet.Find(member)?.Zone == zone);

    private static ulong TieBreaker(ShardId shard, NodeId node)
    {
        var hash = new StableHash((ulong)shard.Value);
        hash.Add(System.Text.Encoding.UTF8.GetBytes(node.Value));
        return hash.Value;
    }

    /// <summary>A possible swap, and by how much it changes each cost. A negative number is an improvement.</summary>
    /// <param name="Old">The voter that would leave.</param>
    /// <param name="From">The node of that voter; null if nothing is known of it.</param>
    /// <param name="To">The node that would get the copy.</param>
    private readonly record struct Swap(NodeId Old, FleetNode? From, FleetNode To)
    {
        /// <summary>The change in the number of voters that zones hold beyond what the shard can afford to lose.</summary>
        public int Excess { get; init; }

        /// <summary>The change of the pairs of voters that share a zone.</summary>
        public int Pairs { get; init; }

        /// <summary>The change of the voters on crowded disks.</summary>
        public int Crowding { get; init; }

        /// <summary>The replicas of the new node minus those that the old node keeps. If negative, the counts get more even.</summary>
        public int Imbalance { get; init; }
    }
}
