using Flotilla.Contracts;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node;

/// <summary>
/// How far an upgrade of the cluster is (docs/operate/upgrade.md). A format level is a version of the log format. Once all processes run
/// the new release, an operator finishes the upgrade by raising every shard to the newest level.
/// </summary>
/// <param name="Level">The lowest format level of any shard.</param>
/// <param name="Newest">The highest level that any node reads. The upgrade ends there.</param>
/// <param name="InTheWay">Why the shards can't be raised to that level now, one sentence for each process; empty if they can.</param>
public sealed record UpgradeStatus(int Level, int Newest, IReadOnlyList<string> InTheWay)
{
    /// <summary>Every shard is at the newest level.</summary>
    public bool IsFinished => Level >= Newest;

    /// <summary>Computes the state of the upgrade from the releases that run.</summary>
    /// <param name="nodes">The nodes, with the release of each connected one.</param>
    /// <param name="shards">
    /// The shards. A node that is down and no member does not block the upgrade: if it returns, it is refused until it is upgraded.
    /// </param>
    /// <param name="routers">The connected routers.</param>
    public static UpgradeStatus Of(
        IReadOnlyList<NodeStatus> nodes,
        IReadOnlyList<ShardStatus> shards,
        IReadOnlyList<(NodeId Name, Release Release)> routers)
    {
        var newest = nodes
            .Select(static node => node.Release)
            .OfType<Release>()
            .Select(static release => release.Newest)
            .DefaultIfEmpty(Release.Own.Newest)
            .Max();
        var members = shards.SelectMany(static shard => shard.Voters.Concat(shard.Learners)).Distinct().Order().ToArray();
        var downMembers = members
            .Where(member => nodes.FirstOrDefault(node => node.Node == member)?.Release is null)
            .Select(static member =>
                $"node {member} is down, so its release is not known: "
                    + $"start it, or remove it ({ShellLine.Of("flotilla remove-node", member.Value)})");
        var outdatedProcesses = nodes
            .Where(static node => node.Release is not null)
            .Select(static node => (Name: $"node {node.Node}", Release: node.Release!))
            .Concat(routers.Select(static router => (Name: $"router {router.Name}", router.Release)))
            .Where(process => !process.Release.Reads(newest))
            .Select(process =>
                $"{process.Name} runs release {process.Release}, which reads format levels up to {process.Release.Newest} "
                    + $"and not {newest}: upgrade it");
        var lowestLevel = shards.Select(static shard => shard.Level).DefaultIfEmpty(newest).Min();
        return new UpgradeStatus(lowestLevel, newest, [.. downMembers, .. outdatedProcesses]);
    }
}
