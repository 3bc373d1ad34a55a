using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;

namespace Flotilla.Node.Operations.Placement;

/// <summary>
/// Explains to operators which replicas <see cref="PlacementRule"/> will move next, and what keeps it from repairing or balancing. It
/// applies the rule to all shards, with what this process knows. The leaders know more, and may choose other nodes.
/// <para>The fleet is the set of all nodes, with their zones and free space. A node is gone once it has been silent for so long that its
/// replicas are replaced, and crowded if its records take most of its disk.</para>
/// </summary>
internal sealed class PlacementOutlook
{
    private const int MaxSteps = 10;

    private readonly ClusterState _cluster;
    private readonly FleetSurvey _survey;
    private readonly Fleet _fleet;

    // The plan for each shard: its members, and its probable next step, if any.
    private readonly List<(ShardMembership Shard, bool IsAsync, PlacementStep? Step)> _shards;

    private PlacementOutlook(ClusterState cluster, FleetSurvey survey)
    {
        _cluster = cluster;
        _survey = survey;
        _fleet = survey.Take();
        _shards = SurveyedShard.All(cluster, survey).ConvertAll(surveyed =>
        {
            var nextStep = surveyed.CanChange ? PlacementRule.Next(surveyed.Shard, _fleet) : null;
            return (surveyed.Shard, surveyed.IsAsync, nextStep);
        });
    }

    /// <summary>The outlook; null if no node has a zone, and none is being removed.</summary>
    public static PlacementDocument? Of(ClusterState cluster, FleetSurvey survey)
    {
        var isOfInterest = cluster.Nodes.Keys.Any(node => cluster.ZoneOf(node) is not null || survey.Silences.IsInMaintenance(node))
            || cluster.Table.Shards.Any(static route => route.Members.Drained.Count > 0)
            || survey.IsPaused();
        return isOfInterest && cluster.Table.Shards.Any(static route => route.Voters.Count > 0)
            ? new PlacementOutlook(cluster, survey).Describe()
            : null;
    }

    /// <summary>The reason of a step, to follow "since".</summary>
    public static string Why(PlacementStep step, ClusterState cluster) => step.Reason switch
    {
        PlacementReason.Missing => "it lacks one",
        PlacementReason.Drained => $"{step.From} is being removed",
        PlacementReason.Zone => $"another voter is in zone {cluster.ZoneOf(step.From)} too",
        PlacementReason.Gone => $"{step.From} is gone",
        PlacementReason.Full => $"the disk of {step.From} is full",
        PlacementReason.Crowded => $"the disk of {step.From} is crowded",
        _ => $"{step.From} has more replicas",
    };

    private static string Names(IEnumerable<NodeId> nodes) => string.Join(", ", nodes.Order());

    private static bool IsHealthyAndIdle(ShardMembership shard, PlacementStep? nextStep) =>
        nextStep is null && shard is { IsCopying: false, Silent.Count: 0, Impaired.Count: 0 };

    private PlacementDocument Describe() => new(
        _survey.IsPaused(),
        Math.Max(0, _shards.Min(static plan => plan.Shard.SpareVotes)),
        _shards.TrueForAll(plan => _fleet.SurvivesZone(plan.Shard)),
        [.. Steps(), .. Waits()],
        [.. Unadmitted(), .. Unreplaced(), .. Unrelieved(), .. Surplus(), .. Unspread(), .. Undersized()]);

    /// <summary>The copies of replicas that are under way, and then those that will probably follow.</summary>
    private IEnumerable<string> Steps()
    {
        var underWay =
            from plan in _shards
            from learner in plan.Shard.Learners.Intersect(plan.Shard.Moving)
            let old = plan.Shard.Moving.FirstOrDefault(member => member != learner)
            select $"Shard {plan.Shard.Shard} is being copied to {learner}{(old.IsNone ? "" : $", which then replaces {old}")}.";
        var next = _shards.Select(static plan => plan.Step).OfType<PlacementStep>().OrderBy(static step => step.Reason).Select(step =>
            $"Shard {step.Shard} gets a copy at {step.To}{(step.From.IsNone ? "" : $" in place of {step.From}")}, "
                + $"since {Why(step, _cluster)}.");
        var all = underWay.Concat(next).ToList();
        return all.Count <= MaxSteps ? all : [.. all.Take(MaxSteps), $"{all.Count - MaxSteps} more shards may follow."];
    }

    /// <summary>The nodes for which placement waits, or which it leaves alone, each with the reason.</summary>
    private IEnumerable<string> Waits()
    {
        foreach (var node in _fleet.Nodes.OrderBy(static node => node.Id))
        {
            if (_survey.Silences.MaintenanceLeftOf(node.Id) is { Ticks: > 0 } maintenance)
            {
                yield return $"{node.Id} is in maintenance for {Math.Ceiling(maintenance.TotalMinutes)} min more, and is not replaced.";
            }
            else if (node.Zone is not null && _survey.Silences.FailuresOf(node.Id).IsCrashLoop && _fleet.CountOf(node.Id) > 0)
            {
                yield return $"{node.Id} keeps failing, so it counts as down until it runs stably.";
            }
            else if (node.Zone is null && _cluster.IsAlive(node.Id) && _fleet.Nodes.Any(static other => other.Zone is not null))
            {
                yield return $"{node.Id} has no --zone, so replicas are added or removed there only on request.";
            }
            else if (IsReplacedIfItStaysDown(node) && _survey.Silences.TimeLeftOf(node.Id) is { Ticks: > 0 } left)
            {
                var how = _cluster.IsAlive(node.Id) ? "makes no progress" : "stays silent";
                yield return $"{node.Id} counts as gone if it {how} for {Math.Ceiling(left.TotalMinutes)} min more.";
            }
        }
    }

    private bool IsReplacedIfItStaysDown(FleetNode node)
    {
        var hasPlacedReplicas = node.Zone is not null && _fleet.CountOf(node.Id) > 0;
        return hasPlacedReplicas && !_survey.Silences.Works(node.Id) && _fleet.AutoBalances && node.Id != _cluster.Self;
    }

    /// <summary>
    /// The nodes that run but have not been added to the cluster. A router reports none: it does not know the initial nodes.
    /// </summary>
    private IEnumerable<string> Unadmitted() =>
        from node in _fleet.Nodes
        where node.Zone is not null && _cluster.FirstNodes.Count > 0 && _cluster.IsAlive(node.Id) && !_cluster.MayHoldReplicas(node.Id)
        orderby node.Id
        select $"{node.Id} gets no replicas before it is added: "
            + ShellLine.Flotilla("add-node", node.Id.Value, _cluster.Nodes[node.Id].Rpc ?? "HOST:RPC");

    /// <summary>The nodes that are gone, but whose replicas can't be replaced.</summary>
    private IEnumerable<string> Unreplaced()
    {
        var stuck =
            from plan in _shards
            where _fleet.AutoBalances && plan is { Step: null, Shard.IsCopying: false } && plan.Shard.HasMajority
            from node in plan.Shard.Gone
            where ZoneOf(node) is not null
            group node by (Zone: ZoneOf(node), plan.IsAsync);
        return stuck.Select(nodes => nodes.Key.IsAsync
            ? $"The replicas of {Names(nodes.Distinct())} are not replaced in mode async, since they may have writes that no other has. "
                + "To give those up: flotilla mode raft --force"
            : $"No node can take the replicas of {Names(nodes.Distinct())}. {Remedy(nodes.Key.Zone!)}");
    }

    /// <summary>The crowded nodes from which no replica is moving or can move away.</summary>
    private IEnumerable<string> Unrelieved()
    {
        var relieved = _shards.SelectMany(static plan => plan.Shard.Moving.Append(plan.Step?.From ?? default)).ToHashSet();
        var unrelieved =
            from node in _fleet.Nodes
            where _fleet.AutoBalances && node.IsCrowded && _cluster.IsAlive(node.Id) && _fleet.CountOf(node.Id) > 0
            where !relieved.Contains(node.Id) && !_shards.Exists(plan => plan.Shard.Has(node.Id) && plan.Shard.IsCopying)
            select node;
        return unrelieved.GroupBy(static node => node.Zone!, static node => node.Id, StringComparer.Ordinal)
            .OrderBy(static zone => zone.Key, StringComparer.Ordinal)
            .Select(zone => $"The records of {Names(zone)} take over {DiskReport.CrowdedPercent} % of their capacity, "
                + $"and no node can take a replica from there. {Remedy(zone.Key)} Or enlarge the disks.");
    }

    /// <summary>
    /// The shards with too many voters. An operator must remove one, because the rule never lowers the number of voters. For example, with
    /// four voters in three zones, the loss of the zone with two voters costs the majority.
    /// </summary>
    private IEnumerable<string> Surplus() => (
        from plan in _shards
        where _fleet.AutoBalances && IsHealthyAndIdle(plan.Shard, plan.Step)
        where plan.Shard.Voters.Count > _fleet.Replicas && !_fleet.SurvivesZone(plan.Shard)
        let zones = plan.Shard.Voters.GroupBy(ZoneOf, StringComparer.Ordinal).ToList()
        where zones.Count(static zone => zone.Key is not null) >= 3
        let largestZone = zones.MaxBy(static zone => zone.Count())!
        let voter = largestZone.MaxBy(_fleet.CountOf)
        select $"Shard {plan.Shard.Shard} has more than {_fleet.Replicas} voters, and too many of them in one zone: "
            + ShellLine.Flotilla($"remove-node --shard {plan.Shard.Shard}", voter.Value)).Take(MaxSteps);

    /// <summary>The zones in which a shard should have a voter, but in which no node has the capacity for it.</summary>
    private IEnumerable<string> Unspread() => (
        from plan in _shards
        where _fleet is { AutoBalances: true, Zones.CanSurviveZone: true }
        where IsHealthyAndIdle(plan.Shard, plan.Step) && !_fleet.SurvivesZone(plan.Shard)
        from zone in _fleet.Zones.Names.Except(plan.Shard.Voters.Select(ZoneOf), StringComparer.Ordinal)
        where _fleet.Nodes.All(node => node.Zone != zone || node.SpareBytes <= plan.Shard.Bytes)
        select $"Some shards would not survive the loss of a zone, since zone {zone} has no spare capacity for them. {Remedy(zone)}")
        .Distinct(StringComparer.Ordinal);

    /// <summary>The zones that have too few nodes for their part of the replicas.</summary>
    private IEnumerable<string> Undersized() => _fleet.Nodes
        .Where(node => _fleet.Zones.IsUndersized(node.Zone) || _fleet.Zones.IsOverloaded(node.Zone))
        .Where(node => !_fleet.IsDrained(node.Id) && node.Answers)
        .GroupBy(static node => node.Zone!, static node => node.Id, StringComparer.Ordinal)
        .OrderBy(static zone => zone.Key, StringComparer.Ordinal)
        .Select(static zone => $"Zone {zone.Key} has only {Names(zone)}, too few nodes for a replica of every shard. "
            + "If its name is a mistake, restart with the right --zone. Otherwise start more nodes there, or in another zone.");

    private string? ZoneOf(NodeId node) => _fleet.Find(node)?.Zone;

    private string Remedy(string zone)
    {
        var mib = (_shards.Max(static plan => plan.Shard.Bytes) >> 20) + 1;
        var others = _fleet.Nodes.Any(node => node.Zone != zone) ? " Nodes of other zones can't help if a shard would lose a zone." : "";
        return $"Start another node with --zone {zone}, and with plenty of free space: a replica has about {mib} MiB.{others}";
    }
}
