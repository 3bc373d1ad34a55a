using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Server.Status;
using Flotilla.Topology;

namespace Flotilla.Server.Console;

/// <summary>
/// Computes whether the cluster can serve, and how many more nodes may fail. A pure function of what this process knows.
/// </summary>
internal static class ClusterHealth
{
    private const string Good = "good";
    private const int MaxNamedShards = 5;

    /// <summary>The number of further nodes that may fail before the shard accepts no writes; -1 if it accepts none now.</summary>
    public static int SpareOf(ShardStatus shard, Func<NodeId, bool> isAlive)
    {
        var living = shard.Voters.Count(isAlive);
        if (shard is { Mode: "async", IsOpen: true })
        {
            return living - 1; // In mode async any single replica accepts writes.
        }

        var majority = (shard.Voters.Count / 2) + 1;

        // A shard is open while it serves in mode quorum or async, which need no leader. Any other shard needs its leader, and in the modes
        // sync and chain also all replicas of its in-sync set.
        var lacksLeader = shard.Leader.IsNone || !isAlive(shard.Leader);
        var lacksInSyncReplica = shard.Mode is "sync" or "chain" && !shard.InSync.All(isAlive);
        var refusesWrites = !shard.IsOpen && (lacksLeader || lacksInSyncReplica);
        return refusesWrites ? -1 : Math.Max(-1, living - majority);
    }

    /// <summary>Builds the sentence at the top of the console, with its severity.</summary>
    /// <param name="status">The cluster.</param>
    /// <param name="problems">The problems that are listed below.</param>
    public static HealthPart Of(ClusterStatus status, IReadOnlyList<StatusProblem> problems)
    {
        var alive = status.Nodes.Where(static node => node.Alive).Select(static node => node.Node).ToHashSet();
        var downNames = ClusterProblems.Names(status.Nodes.Where(static node => !node.Alive).Select(static node => node.Node.ToString()));
        var shards = status.Shards.Select(shard => (shard.Shard, shard.Voters, Spare: SpareOf(shard, alive.Contains))).ToArray();
        if (shards.Length == 0)
        {
            return new HealthPart(StatusProblem.Bad, "No shard is known yet: no node has answered.");
        }

        // The shards that tolerate the fewest further failures decide what is said about the whole cluster.
        var spareNodeCount = shards.Min(static shard => shard.Spare);
        var weakest = shards.Where(shard => shard.Spare == spareNodeCount).ToArray();
        var weakestNames = Describe(weakest.Select(static shard => shard.Shard));
        var downVoters = weakest.SelectMany(static shard => shard.Voters).Where(voter => !alive.Contains(voter)).Distinct().Order()
            .Select(static voter => voter.ToString())
            .ToArray();
        var asyncShards = status.Shards.Where(static shard => shard is { Mode: "async", IsOpen: true })
            .Select(static shard => shard.Shard)
            .ToArray();
        var spareNodes = spareNodeCount == 1 ? "1 node" : $"{spareNodeCount} nodes";
        var toleranceText = $"{(asyncShards.Length == 0 ? "survives" : "goes on serving after")} the loss of any {spareNodes}";
        var (level, sentence) = spareNodeCount switch
        {
            < 0 when downVoters.Length == 0 => (StatusProblem.Bad, $"No writes in {weakestNames}: a leader is being elected."),

            // If this process is the partitioned one, other nodes may still accept writes.
            < 0 => (
                StatusProblem.Bad,
                $"{status.Node} accepts no writes for {weakestNames}: "
                    + $"{ClusterProblems.Names(downVoters)} {(downVoters.Length == 1 ? "does" : "do")} not answer."),
            0 when downNames.Length > 0 =>
                (StatusProblem.Warning, $"Works without {downNames}, but one more node failure would stop writes in {weakestNames}."),
            0 => (StatusProblem.Warning, $"Works, but the loss of one node may stop writes in {weakestNames}: too few replicas."),
            _ when downNames.Length > 0 => (StatusProblem.Warning, $"Works without {downNames}, and {toleranceText} more."),
            _ when problems.Any(static problem => problem.Level == StatusProblem.Bad) =>
                (StatusProblem.Bad, "All nodes answer, but the cluster has a serious problem."),
            _ when problems.Count > 0 => (StatusProblem.Warning, $"Needs attention, but {toleranceText}."),
            _ => (Good, $"Healthy: {toleranceText}."),
        };
        if (spareNodeCount >= 0 && asyncShards.Length > 0)
        {
            sentence = $"{sentence} The newest acknowledged writes of a lost node may be lost: mode async in {Describe(asyncShards)}.";
        }

        return new HealthPart(level, sentence);

        string Describe(IEnumerable<ShardId> shardIds)
        {
            var names = shardIds.Select(static shard => shard.ToString()).ToArray();
            return names.Length switch
            {
                var count when count == shards.Length => "all shards",
                > MaxNamedShards => $"{names.Length} of {shards.Length} shards",
                _ => $"shard{(names.Length == 1 ? "" : "s")} {ClusterProblems.Names(names)}",
            };
        }
    }
}
