using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Topology;

namespace Flotilla.Node.Operations.Placement;

/// <summary>
/// Gives repairs of lost replicas priority over voluntary moves, which only improve the balance. A leader's voluntary moves wait while any
/// shard of the cluster is being repaired, or could be. Otherwise they would occupy the target nodes and the bandwidth that other leaders
/// need for their repairs. One thread at a time.
/// </summary>
/// <param name="timeout">
/// How long to wait for expected repairs if none of them begins. The leaders of those shards know more, and may have a reason not to
/// repair.
/// </param>
internal sealed class RepairPriority(TimeSpan timeout)
{
    private HashSet<ShardId> _expectedRepairs = [];
    private Instant _changedAt; // When the set of expected repairs last changed.

    /// <summary>Notes the present state of all shards, and returns whether voluntary moves must wait.</summary>
    public bool HoldsBack(IEnumerable<SurveyedShard> shards, Fleet fleet, Instant now)
    {
        var degraded = shards.Where(static surveyed => surveyed.CanChange).Select(static surveyed => surveyed.Shard)
            .Where(shard => shard.Working.Count() < Math.Max(shard.Voters.Count, fleet.Replicas))
            .ToList();
        var underWay = degraded.FindAll(shard => IsBeingRepaired(shard, fleet));
        var expectedRepairs = degraded.Where(shard => PlacementRule.Next(shard, fleet) is { IsRepair: true })
            .Concat(underWay).Select(static shard => shard.Shard).ToHashSet();
        if (!expectedRepairs.SetEquals(_expectedRepairs))
        {
            _expectedRepairs = expectedRepairs;
            _changedAt = now;
        }

        return underWay.Count > 0 || (expectedRepairs.Count > 0 && now.MsSince(_changedAt) < timeout.TotalMilliseconds);
    }

    // A repair is a copy to a learner that answers, which adds a missing voter or replaces one that does not work. A copy that stalls
    // is dropped by its leader, so none is under way for ever.
    private static bool IsBeingRepaired(ShardMembership shard, Fleet fleet)
    {
        var hasLiveCopy = shard.Learners.Intersect(shard.Moving).Except(shard.Silent).Any();
        var lacksVoter = shard.Voters.Count < fleet.Replicas;
        var replacesFailedVoter = shard.Voters.Intersect(shard.Moving).Except(shard.Working).Any();
        return hasLiveCopy && (lacksVoter || replacesFailedVoter);
    }
}
