using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Placement;

/// <summary>What the removal of a node would mean for one shard.</summary>
public enum RemovalEffect
{
    /// <summary>The shard has enough voters without the node.</summary>
    NotNeeded,

    /// <summary>Another node gets a copy.</summary>
    Replaced,

    /// <summary>The shard keeps fewer working copies than it should.</summary>
    FewerCopies,

    /// <summary>The removal is refused, since the remaining voters would have no majority, or would be too full to take writes.</summary>
    Refused,
}

/// <summary>What the removal of a node would mean for one shard, by the present state of the cluster.</summary>
/// <param name="Shard">The shard.</param>
/// <param name="Effect">Whether the shard keeps its copies.</param>
/// <param name="Copies">The working voters that the shard would have once all copies and removals under way have ended.</param>
/// <param name="LosesZoneTolerance">The shard survives the loss of any zone now, and would not in the end.</param>
public sealed record RemovalForecast(ShardId Shard, RemovalEffect Effect, int Copies, bool LosesZoneTolerance)
{
    /// <summary>The voters that the shard would have in the end, including those that are down or full.</summary>
    public int Voters { get; init; }

    /// <summary>The forecasts for these shards. The copies of the earlier shards use up the free space of their targets.</summary>
    /// <param name="node">The node that would leave.</param>
    /// <param name="shards">The shards that it would leave.</param>
    /// <param name="fleet">All nodes.</param>
    /// <param name="isForced">The node leaves even if the remaining voters are too full to take writes.</param>
    public static IReadOnlyList<RemovalForecast> Of(NodeId node, IEnumerable<ShardMembership> shards, Fleet fleet, bool isForced = false)
    {
        ArgumentNullException.ThrowIfNull(shards);
        ArgumentNullException.ThrowIfNull(fleet);
        var forecasts = new List<RemovalForecast>();
        var plannedBytes = new Dictionary<NodeId, long>();
        foreach (var shard in shards)
        {
            var settled = AfterCopies(shard, node);
            var remaining = settled with { Voters = [.. settled.Voters.Except(shard.Drained).Where(voter => voter != node)] };
            var maxVoters = Math.Max(fleet.Replicas, settled.Voters.Count);
            var after = WithSuccessors(remaining, leaving: [node, .. shard.Drained], maxVoters);
            var hasSuccessor = after.Voters.Except(shard.Voters).Any();
            var stopsWrites = !isForced && after.Voters.Count < shard.Voters.Count && shard.NeedsForWrites(node);
            var effect = stopsWrites ? RemovalEffect.Refused : EffectOf(shard, after, hasSuccessor, fleet);
            var losesZone = fleet.SurvivesZone(shard) && !fleet.SurvivesZone(after);
            forecasts.Add(new RemovalForecast(shard.Shard, effect, after.Working.Count(), losesZone) { Voters = after.Voters.Count });
        }

        return forecasts;

        // Adds voters until the shard has enough working ones, or no node can take a copy.
        ShardMembership WithSuccessors(ShardMembership shard, NodeId[] leaving, int maxVoters)
        {
            while (shard.Working.Count() < fleet.Replicas && shard.Voters.Count < maxVoters)
            {
                var successor = SuccessorFor(shard, leaving);
                if (successor.IsNone)
                {
                    break;
                }

                plannedBytes[successor] = plannedBytes.GetValueOrDefault(successor) + shard.Bytes;
                shard = shard with { Voters = [.. shard.Voters, successor] };
            }

            return shard;
        }

        NodeId SuccessorFor(ShardMembership shard, NodeId[] leaving)
        {
            var filled = plannedBytes.Where(planned => fleet.Find(planned.Key)!.UsableSpace - planned.Value < shard.Bytes);
            NodeId[] excluded = [.. leaving, .. filled.Select(static planned => planned.Key)];
            return PlacementRule.BestAddition(shard with { Refusing = excluded }, fleet);
        }
    }

    // The shard after its copies under way: each learner that answers is a voter, and the voter that it replaces has left.
    private static ShardMembership AfterCopies(ShardMembership shard, NodeId leaving)
    {
        var promoted = shard.Learners.Except(shard.Silent).Where(learner => learner != leaving).ToList();
        var replaced = promoted.Intersect(shard.Moving).Any() ? shard.Moving : [];
        return shard with
        {
            Voters = [.. shard.Voters.Except(replaced), .. promoted],
            Learners = [.. shard.Learners.Intersect(shard.Silent)],
            Moving = [],
        };
    }

    private static RemovalEffect EffectOf(ShardMembership before, ShardMembership after, bool hasSuccessor, Fleet fleet)
    {
        if (!before.HasMajority || after.Voters.Count == 0 || !after.HasMajority)
        {
            return RemovalEffect.Refused;
        }

        if (after.Working.Count() < fleet.Replicas)
        {
            return RemovalEffect.FewerCopies;
        }

        return hasSuccessor ? RemovalEffect.Replaced : RemovalEffect.NotNeeded;
    }
}
