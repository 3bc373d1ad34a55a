using Flotilla.Node;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Fleet;

/// <summary>Where the replicas of a cluster with zones must be in the end. None of it asks the rule of placement.</summary>
public static class PlacementChecks
{
    /// <summary>The numbers of the log's lines about placement.</summary>
    public const int SwapBegins = 2210, CopyIsDropped = 2211, ReplicaIsDeleted = 2212, ReplicaStays = 2213;

    /// <summary>What is not yet as it should be, if only these nodes are left; null if all is.</summary>
    public static string? Unfinished(IReadOnlyList<WholeNode> nodes, int replicas = 3)
    {
        var zoneOf = nodes.ToDictionary(static node => node.Options.NodeId, static node => node.Options.Zone!);
        var sizes = zoneOf.Values.CountBy(static zone => zone, StringComparer.Ordinal).Select(static zone => zone.Value).ToList();

        // Of two zones, one with less than its share of the nodes need not have a replica of every shard.
        var zones = sizes.Count == 2 && sizes.Min() * replicas < nodes.Count ? 1 : sizes.Count;
        var shards = nodes[0].Gateway.Status.Shards;
        foreach (var shard in shards)
        {
            if (shard.Learners.Count > 0 || shard.Voters.Count < replicas || !shard.Voters.All(zoneOf.ContainsKey)
                || shard.Voters.Select(voter => zoneOf[voter]).Distinct(StringComparer.Ordinal).Count() < Math.Min(zones, replicas))
            {
                return $"shard {shard.Shard} has the voters [{string.Join(' ', shard.Voters)}], and [{string.Join(' ', shard.Learners)}]";
            }
        }

        var counts = shards.SelectMany(static shard => shard.Voters).CountBy(static voter => voter).ToDictionary();
        return zoneOf.GroupBy(static node => node.Value, node => counts.GetValueOrDefault(node.Key), StringComparer.Ordinal)
            .Where(static zone => zone.Max() - zone.Min() > 1)
            .Select(static zone => $"the nodes of zone {zone.Key} have {string.Join(", ", zone)} replicas")
            .FirstOrDefault();
    }

    internal static string? UnfinishedIn(WholeRun run) => Unfinished(run.Supervisor.Nodes)
        ?? run.Supervisor.Nodes.SelectMany(static node => node.Process.Enter(node.Gateway.Status.Placement)?.Next ?? []).FirstOrDefault();

    /// <summary>No more copies begin, and each node deletes the replicas that it has lost, or says that it keeps them.</summary>
    internal static async Task CheckRestAsync(WholeRun run)
    {
        var (log, swaps) = (run.Cluster.Log, run.Cluster.Log.Count(SwapBegins));
        await Claim.PassAsync(2);
        await Claim.WithinAsync(
            6,
            () => run.Supervisor.Nodes.TrueForAll(node => node.Gateway.Status.Local.All(replica => IsWanted(node, replica))),
            "Placement: removed replicas are deleted");
        WholeRun.Require(log.Count(SwapBegins) == swaps, "Placement: a cluster at rest copies a replica");
        foreach (var (name, id) in new[] { ("swap", SwapBegins), ("dropped copy", CopyIsDropped), ("deletion", ReplicaIsDeleted) })
        {
            log.Lines.FindAll(line => line.Id.Id == id).ForEach(_ => run.Count(name));
        }

        bool IsWanted(WholeNode node, ReplicaStatus replica) =>
            node.Gateway.Status.Shards.All(shard => shard.Shard != replica.Shard || shard.Voters.Contains(node.Options.NodeId))
            || log.Lines.Exists(line => line.Id.Id == ReplicaStays && line.Host == node.Host
                && line.Text.StartsWith($"Shard {replica.Shard}:", StringComparison.Ordinal));
    }
}
