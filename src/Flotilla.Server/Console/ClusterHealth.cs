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
        var refusesWrites = !shard.IsOpen
            && (shard.Leader.IsNone || !isAlive(shard.Leader) || (shard.Mode is "sync" or "chain" && !shard.InSync.All(isAlive)));
        return refusesWrites ? -1 : Math.Max(-1, living - majority);
    }

    /// <summary>The sentence at the top of the console.</summary>
    /// <param name="status">The cluster.</param>
    /// <param name="problems">The problems that are listed below.</param>
    public static HealthPart Of(ClusterStatus status, IReadOnlyList<StatusProblem> problems)
    {
        var alive = status.Nodes.Where(static node => node.Alive).Select(static node => node.Node).ToHashSet();
        var down = ClusterProblems.Names(status.Nodes.Where(static node => !node.Alive).Select(static node => node.Node.ToString()));
        var shards = status.Shards.Select(shard => (shard.Shard, shard.Voters, Spare: SpareOf(shard, alive.Contains))).ToArray();
        if (shards.Length == 0)
        {
            return new HealthPart(StatusProblem.Bad, "No shard is known yet: no node has answered.");
        }

        // The shards that tolerate the fewest further failures decide what is said about the whole cluster.
        var spare = shards.Min(static shard => shard.Spare);
        var weakest = shards.Where(shard => shard.Spare == spare).ToArray();
        var weakestNames = Describe(weakest.Select(static shard => shard.Shard));
        var missing = weakest.SelectMany(static shard => shard.Voters).Where(voter => !alive.Contains(voter)).Distinct().Order()
            .Select(static voter => voter.ToString())
            .ToArray();
        var asyncShards = status.Shards.Where(static shard => shard is { Mode: "async", IsOpen: true })
            .Select(static shard => shard.Shard)
            .ToArray();
        var spareNodes = spare == 1 ? "1 node" : $"{spare} nodes";
        var margin = $"{(asyncShards.Length == 0 ? "survives" : "goes on serving after")} the loss of any {spareNodes}";
        var (level, sentence) = spare switch
        {
            < 0 when missing.Length == 0 => (StatusProblem.Bad, $"No writes in {weakestNames}: a leader is being elected."),

            // If this process is the partitioned one, other nodes may still accept writes.
            < 0 => (
                StatusProblem.Bad,
                $"{status.Node} accepts no writes for {weakestNames}: "
                    + $"{ClusterProblems.Names(missing)} {(missing.Length == 1 ? "does" : "do")} not answer."),
            0 when down.Length > 0 =>
                (StatusProblem.Warning, $"Works without {down}, but one more node failure would stop writes in {weakestNames}."),
            0 => (StatusProblem.Warning, $"Works, but the loss of one node may stop writes in {weakestNames}: too few replicas."),
            _ when down.Length > 0 => (StatusProblem.Warning, $"Works without {down}, and {margin} more."),
            _ when problems.Any(static problem => problem.Level == StatusProblem.Bad) =>
                (StatusProblem.Bad, "All nodes answer, but the cluster has a serious problem."),
            _ when problems.Count > 0 => (StatusProblem.Warning, $"Needs attention, but {margin}."),
            _ => (Good, $"Healthy: {margin}."),
        };
        return new HealthPart(
            level,
            spare < 0 || asyncShards.Length == 0 ? sentence
                : $"{sentence} The newest acknowledged writes of a lost node may be lost: mode async in {Describe(asyncShards)}.");

        string Describe(IEnumerable<ShardId> some)
        {
            var names = some.Select(static shard => shard.ToString()).ToArray();
            return names.Length == shards.Length ? "all shards"
                : names.Length > 5 ? $"{names.Length} of {shards.Length} shards"
                : $"shard{(names.Length == 1 ? "" : "s")} {ClusterProblems.Names(names)}";
        }
    }
}
