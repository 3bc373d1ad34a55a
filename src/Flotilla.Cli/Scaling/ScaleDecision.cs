using System.Globalization;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;

namespace Flotilla.Cli.Scaling;

/// <summary>The wanted number of nodes and shards.</summary>
internal readonly record struct ScaleWish(int Nodes, int Shards);

/// <summary>
/// Decides how many nodes and shards a cluster should have. A pure function: two controllers that see the same cluster make the same
/// decision, and a restarted controller continues from the cluster's current state. The load is measured in periods of equal length, and
/// the latest periods are evaluated. A "drained" node is one that was removed from its shards, but still runs.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Nothing begins while another change is unfinished or there is a problem.</item>
/// <item>Nodes are added only if every evaluated period needs them. Nodes are removed only if no period needs them, even with the
/// limits multiplied by <see cref="ScaleDownFactor"/>. This hysteresis keeps a steady load from adding and removing a node in turn.</item>
/// <item>If some nodes lack shards, the cluster is growing or shrinking, and the change is finished without a pause. A change of
/// direction waits for a cool-down, because an operator may have made the last change.</item>
/// <item>The number of copies never falls: there are never fewer nodes than a shard has replicas, and no node is removed while a
/// shard lacks a replica.</item>
/// </list>
/// </remarks>
/// <param name="Wish">The desired size; null to leave the cluster as it is.</param>
/// <param name="Why">The reason in one sentence. If nothing is done, the text stays the same as long as the reason does.</param>
internal sealed record ScaleDecision(ScaleWish? Wish, string Why)
{
    /// <summary>Nodes are removed only if the remaining ones would stay below this fraction of each limit.</summary>
    private const double ScaleDownFactor = 0.6;

    // Leaders check for missing replicas once a second. Until then, a shard that has lost a member appears complete.
    private const int SettleMs = 5000;

    /// <summary>The number of nodes that a load needs, the limit that requires it, and the reason in words.</summary>
    private sealed record Need(int Nodes, string Limit, string Why);

    /// <summary>What the load of the evaluated periods asks for (rule 2).</summary>
    /// <param name="Quietest">The need of the quietest period. The cluster grows only if even this period needs more nodes.</param>
    /// <param name="Busiest">The need of the busiest period, with the lowered limits. The cluster shrinks no further than this.</param>
    /// <param name="GrowTo">The nodes for the quietest period, kept between <c>--min-nodes</c> and <c>--max-nodes</c>.</param>
    /// <param name="ShrinkTo">The nodes for the busiest period, kept between <c>--min-nodes</c> and <c>--max-nodes</c>.</param>
    /// <param name="PeakRequests">The most requests per second in any period.</param>
    private sealed record Demand(Need Quietest, Need Busiest, int GrowTo, int ShrinkTo, double PeakRequests);

    /// <summary>Makes the decision.</summary>
    public static ScaleDecision Of(ClusterInfo info, ScaleRules rules)
    {
        if (ReasonToWait(info) is { } refusal)
        {
            return new(null, refusal);
        }

        var nodes = info.Nodes.Count;
        var shards = info.Shards.Count;
        var perNode = rules.ShardsPerNode;
        if (shards > nodes * perNode && nodes >= rules.MinNodes)
        {
            var enough = (shards + nodes - 1) / nodes;
            return new(null, $"There are {shards} shards on {nodes} nodes, more than the wanted {nodes * perNode}, so a new node would "
                + $"get none: remove some with flotilla remove-shard, or use flotilla autoscale --shards-per-node {enough}.");
        }

        var periodCount = (int)Math.Ceiling(rules.For.TotalSeconds / ClusterInfo.StretchSeconds);
        if (info.Load.Count < periodCount)
        {
            return new(null, $"The load has not been measured for {Readers.Show(rules.For)} yet.");
        }

        var demand = DemandOf(info, rules, [.. info.Load.TakeLast(periodCount)]);
        var wanted = WantedNodes(info, demand);
        var hasAllShards = shards >= nodes * perNode;
        if (wanted == nodes && hasAllShards)
        {
            return new(null, ReasonToKeepSize(info, demand));
        }

        if (wanted < nodes && UnderReplicatedShard(info) is { } shard)
        {
            return new(null, $"Shard {shard.Number} has {shard.Voters.Count} replicas, and others have {info.Replicas}: "
                + "no node is removed until that shard has as many. "
                + $"To add one: flotilla add-node NODE ADDRESS --shard {shard.Number}");
        }

        // If nodes lack shards, a change is under way, and only a change in the opposite direction starts a cool-down (rule 3).
        var coolDownMs = (long)rules.CoolDown.TotalMilliseconds;
        var lastOppositeChangeMs = wanted < nodes ? info.LastCameMs : info.LastWentMs;
        var coolDownEndMs = coolDownMs + (hasAllShards ? info.LastChangeMs : lastOppositeChangeMs);
        if (info.TimeMs < coolDownEndMs)
        {
            var at = DateTimeOffset.FromUnixTimeMilliseconds(coolDownEndMs).ToString("HH:mm:ss", CultureInfo.InvariantCulture);
            var what = wanted == nodes ? "Not every node has its shards" : $"{wanted} nodes would suit the load";
            return new(null, $"{what}, but the cluster has just changed: waiting until {at} UTC.");
        }

        // A growth that is under way is finished at once: the present nodes get their shards. But a further node must wait for the
        // cool-down after the last change in either direction.
        var hasChangedRecently = info.TimeMs < info.LastChangeMs + coolDownMs;
        if (hasChangedRecently && wanted > nodes)
        {
            wanted = nodes;
        }

        // A cluster that has fewer nodes than the minimum keeps all its shards while it grows.
        var shardsToKeep = nodes < rules.MinNodes ? shards : 0;
        var wish = new ScaleWish(wanted, Math.Max(wanted * perNode, shardsToKeep));
        return new(wish, $"{wish.Nodes} nodes and {wish.Shards} shards are wanted: {ReasonToChange(nodes, wanted, demand, rules)}.");
    }

    private static Demand DemandOf(ClusterInfo info, ScaleRules rules, LoadInfo[] periods)
    {
        // A node serves load only when it has its shards, so fewer nodes may be serving than are present.
        var nodeCounts = (All: info.Nodes.Count, Serving: info.Shards.Count / rules.ShardsPerNode);
        var quietest = periods.Select(load => NeedOf(load, rules, nodeCounts, limitFactor: 1)).MinBy(static need => need.Nodes)!;
        var busiest = periods.Select(load => NeedOf(load, rules, nodeCounts, ScaleDownFactor)).MaxBy(static need => need.Nodes)!;
        return new Demand(
            quietest,
            busiest,
            GrowTo: Math.Clamp(quietest.Nodes, rules.MinNodes, rules.MaxNodes),
            ShrinkTo: Math.Clamp(busiest.Nodes, rules.MinNodes, rules.MaxNodes),
            PeakRequests: periods.Max(static load => load.Requests));
    }

    private static int WantedNodes(ClusterInfo info, Demand demand)
    {
        var nodes = info.Nodes.Count;
        if (demand.GrowTo > nodes)
        {
            return demand.GrowTo;
        }

        // Shrinking must leave a node for each replica of a shard. A drained node gets no replicas, so it counts in addition, unless it is
        // the last node, which is stopped first.
        var nodesForReplicas = info.Replicas + info.Nodes.SkipLast(1).Count(static node => node.IsDrained);
        var fewestNodes = Math.Max(demand.ShrinkTo, nodesForReplicas);
        return Math.Min(nodes, fewestNodes);
    }

    private static string ReasonToKeepSize(ClusterInfo info, Demand demand)
    {
        var nodes = info.Nodes.Count;
        if (demand.Quietest.Nodes > nodes)
        {
            return $"{nodes} nodes are as many as --max-nodes allows, but {demand.Quietest.Limit} would need more.";
        }

        return demand.ShrinkTo < nodes
            ? $"Fewer nodes would do, but each shard has {info.Replicas} replicas."
            : $"The load suits {nodes} nodes.";
    }

    private static string ReasonToChange(int nodes, int wanted, Demand demand, ScaleRules rules)
    {
        if (wanted > nodes)
        {
            return demand.Quietest.Nodes > nodes ? demand.Quietest.Why : $"--min-nodes is {rules.MinNodes}";
        }

        if (wanted == nodes)
        {
            return "not every node has its shards yet";
        }

        return demand.Busiest.Nodes > wanted
            ? $"--max-nodes is {rules.MaxNodes}"
            : $"at most {Show(demand.PeakRequests)} requests a second for {Readers.Show(rules.For)}, and no limit is near";
    }

    /// <summary>A shard that lacks a replica which some node could hold; null if there is none.</summary>
    private static ShardInfo? UnderReplicatedShard(ClusterInfo info) =>
        info.Shards.FirstOrDefault(shard =>
            shard.Voters.Count < Math.Min(info.Replicas, info.Nodes.Count(static node => !node.IsDrained)));

    /// <summary>Describes a problem or an unfinished change; null if there is none.</summary>
    private static string? ReasonToWait(ClusterInfo info)
    {
        if (info.Nodes.Count == 0 || info.Shards.Count == 0)
        {
            return "No shard is known yet.";
        }

        if (info.Nodes.FirstOrDefault(static node => !node.IsAlive) is { } dead)
        {
            return $"{dead.Name} does not answer: start it again, or remove it with: {ShellLine.Of("flotilla remove-node", dead.Name)}";
        }

        if (info.Nodes.FirstOrDefault(static node => node.IsDiskLow) is { } full)
        {
            return $"The disk of {full.Name} is nearly full, and moving slots needs disk space: free some first.";
        }

        if (info.Shards.FirstOrDefault(static shard => !shard.HasLeader) is { } leaderless)
        {
            return $"Shard {leaderless.Number} has no leader.";
        }

        if (info.IsPaused)
        {
            return "Slot moves are paused. Resume them with: flotilla ring upgrade";
        }

        var isSettling = info.TimeMs < info.LastChangeMs + SettleMs;
        if (info.IsMoving || isSettling || info.Shards.Any(static shard => shard.IsChanging))
        {
            return "Shards or slots are still moving.";
        }

        // A move of slots briefly takes a shard out of its leaderless mode, which looks like a switch. So check this after the moves.
        var switching = info.Shards.FirstOrDefault(static shard => shard.IsSwitching);
        return switching is null ? null : $"Shard {switching.Number} is switching its mode.";
    }

    /// <summary>The number of nodes that one period's load needs, with each limit multiplied by <paramref name="limitFactor"/>.</summary>
    private static Need NeedOf(LoadInfo load, ScaleRules rules, (int All, int Serving) nodeCounts, double limitFactor)
    {
        var serving = nodeCounts.Serving;
        var needs = new List<Need> { new(1, "", "") }; // Without any limit, one node is enough.
        if (rules.Requests is { } requests)
        {
            var nodes = RoundUp(load.Requests / (requests * limitFactor));
            var seen = $"at least {Show(load.Requests)} requests a second for {Readers.Show(rules.For)}";
            needs.Add(new(nodes, "--requests-per-node", $"{seen}, and the limit is {requests} per node"));
        }

        if (rules.Keys is { } keys && load.Keys is { } records)
        {
            var shards = RoundUp(records / (keys * limitFactor));
            var nodes = (shards + rules.ShardsPerNode - 1) / rules.ShardsPerNode;
            needs.Add(new(nodes, "--keys-per-shard", $"{records} records, and the limit is {keys} per shard"));
        }

        if (rules.Memory is { } memory && load.MemoryBudget > 0)
        {
            var used = load.MemoryUsed / load.MemoryBudget;
            var nodes = RoundUp(serving * used / (memory * limitFactor));
            needs.Add(new(nodes, "--memory-share", $"the nodes use {Show(100 * used)} % of their working memory"));
        }

        if (rules.Disk is { } disk)
        {
            var nodes = RoundUp(serving * load.DiskShare / (disk * limitFactor));
            needs.Add(new(nodes, "--disk-share", $"records take {Show(100 * load.DiskShare)} % of the disk capacity"));
        }

        if (rules.P99 is { } limit)
        {
            // The latency with another number of nodes can't be computed, so change by one node at a time: one more above the limit, the
            // same number near the limit, and one fewer well below it.
            var fewer = Math.Max(1, Math.Min(serving, nodeCounts.All - 1));
            var nodesWithinLimit = load.P99 > limit * limitFactor ? serving : fewer;
            var nodes = load.P99 > limit ? serving + 1 : nodesWithinLimit;
            needs.Add(new(nodes, "--max-p99", $"the p99 latency was {Show(load.P99.TotalMilliseconds)} ms"));
        }

        return needs.MaxBy(static need => need.Nodes)!;
    }

    private static int RoundUp(double nodes) => (int)Math.Min(1_000_000, Math.Ceiling(nodes));

    private static string Show(double number) => number.ToString("0", CultureInfo.InvariantCulture);
}
