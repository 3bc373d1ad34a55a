using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Placement;

/// <summary>
/// Spreads the leaders of all shards evenly over the nodes, by choosing a preferred leader for each shard. A shard prefers the voter that
/// was listed first when the cluster was created (its <em>genesis</em>), as long as that node is still a voter. The remaining shards, in
/// the order of their numbers, each get the voter that leads the fewest shards so far.
/// <para>The plan is a pure function of the voters, so nodes with the same information agree without messages. While their information
/// differs, leadership may move once more than necessary.</para>
/// </summary>
public static class LeadershipPlan
{
    /// <summary>Computes the plan.</summary>
    /// <param name="shards">Every shard, the voter that genesis put first (none if unknown), and its voters, at least one.</param>
    public static IReadOnlyDictionary<ShardId, NodeId> Of(IEnumerable<(ShardId Shard, NodeId First, IReadOnlyList<NodeId> Voters)> shards)
    {
        ArgumentNullException.ThrowIfNull(shards);
        var plan = new SortedDictionary<ShardId, NodeId>();
        var shardsLed = new SortedDictionary<NodeId, int>();
        var remaining = new List<(ShardId Shard, IReadOnlyList<NodeId> Voters)>();
        foreach (var (shard, first, voters) in shards.OrderBy(static s => s.Shard))
        {
            if (voters.Contains(first))
            {
                Assign(shard, first);
            }
            else
            {
                remaining.Add((shard, voters));
            }
        }

        foreach (var (shard, voters) in remaining)
        {
            Assign(shard, voters.OrderBy(voter => shardsLed.GetValueOrDefault(voter)).ThenBy(static voter => voter).First());
        }

        return plan;

        void Assign(ShardId shard, NodeId leader)
        {
            plan[shard] = leader;
            shardsLed[leader] = shardsLed.GetValueOrDefault(leader) + 1;
        }
    }
}
