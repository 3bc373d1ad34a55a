using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Network;

namespace Flotilla.Server.Status;

/// <summary>
/// The list of problems that <c>/status</c>, <c>/readyz</c>, the metrics, the console and <c>flotilla status</c> show. A pure function
/// of documents, so that <c>flotilla status</c> can apply it to what all nodes say.
/// </summary>
internal static class ClusterProblems
{
    /// <summary>Lists the problems of the cluster, with outages first.</summary>
    /// <param name="status">The cluster.</param>
    /// <param name="replicas">The known replicas, for what only a leader knows.</param>
    /// <param name="reported">The problems that processes report about themselves.</param>
    /// <param name="unheard">Each node with a peer that it does not hear from, as far as other processes were queried.</param>
    public static IReadOnlyList<StatusProblem> Of(
        StatusDocument status, IEnumerable<ReplicaDocument> replicas, IEnumerable<StatusProblem> reported,
        IEnumerable<(string Node, string Silent)> unheard)
    {
        var reportedByBadness = reported.Select(static problem => problem with { Text = Sentence(problem.Text) }).ToLookup(IsBad);
        var reportedOutages = reportedByBadness[true];
        var reportedWarnings = reportedByBadness[false];

        var blockedInAsync = replicas.Where(static replica => replica.Epoch is { Phase: "sealing", Missing.Count: > 0 });

        // Outages that processes report about themselves, such as an expired certificate, come first: they tend to cause the others.
        var all = reportedOutages
            .Concat(SilentNodeProblems(status))
            .Concat(Partitions(status, unheard))
            .Concat(ShardProblems(status, blockedInAsync))
            .Concat(FullDiskProblems(status, reportedWarnings))
            .Concat(ReplicaCountProblems(status))
            .Concat(Placement(status.Placement))
            .Concat(ClockComparison.Of(Clocks(status)).Select(static skew => skew.Problem))
            .Concat(reportedWarnings)
            .Concat(MixedReleaseProblems(status));

        return [.. all.DistinctBy(static item => (item.Level, item.Text, item.Command, item.Check)).OrderByDescending(IsBad)];

        static bool IsBad(StatusProblem problem) => problem.Level == StatusProblem.Bad;
    }

    /// <summary>
    /// The warnings of the process that answered <c>/status</c>. They are plain strings, so each gets its kind from the entry that
    /// repeats it in the document's list of problems.
    /// </summary>
    public static IEnumerable<StatusProblem> WarningsOf(StatusDocument status) =>
        from text in status.Warnings ?? []
        let listed = status.Problems?.FirstOrDefault(problem => Sentence(problem.ToString()) == Sentence(text))
        select new StatusProblem(StatusProblem.Warning, text) { Kind = listed?.Kind, Node = listed?.Node, Shard = listed?.Shard };

    /// <summary>Joins names for use in a sentence, as in "n1, n2 and n3".</summary>
    public static string Names(IEnumerable<string> names)
    {
        var all = names.ToArray();
        return all.Length < 2 ? string.Concat(all) : $"{string.Join(", ", all[..^1])} and {all[^1]}";
    }

    private static IEnumerable<StatusProblem> SilentNodeProblems(StatusDocument status)
    {
        var silent = Silent(status);
        var shardsWithMajority = status.Shards.Where(shard => HasMajority(shard, silent)).ToHashSet();

        // A silent node can be removed only if each of its shards still has a majority.
        var removable = silent
            .Where(node => shardsWithMajority.Count > 0
                && status.Shards.All(shard => shardsWithMajority.Contains(shard) || !HasReplicaOn(shard, node)))
            .ToArray();

        // A node without replicas leaves nothing to repair, and remove-node would change nothing.
        foreach (var node in removable.Where(node => status.Shards.Any(shard => HasReplicaOn(shard, node))))
        {
            var isAsync = status.Shards.Any(shard => shard.Mode == "async" && HasReplicaOn(shard, node));
            var asyncHint = isAsync
                ? " In mode async the removal waits for the node, unless you first discard the writes that only it has, "
                    + "with flotilla mode raft --force."
                : "";
            yield return new(
                StatusProblem.Bad,
                $"{node} does not answer. Start it again. If it is lost for good, remove it, so that other nodes get its replicas."
                    + asyncHint,
                ShellLine.Flotilla("remove-node", node))
            { Kind = StatusKinds.NodeDown, Node = node, Check = ProbeOf(status, node) };
        }

        // This process may itself be the partitioned one. Without a majority, no node can be removed, and none should be.
        if (silent.Except(removable, StringComparer.Ordinal).ToArray() is { Length: > 0 } unremovable)
        {
            yield return new(
                StatusProblem.Bad,
                $"{Names(unremovable)} {(unremovable.Length == 1 ? "does" : "do")} not answer {status.Node}. Start any node that is down, "
                    + "or repair the network between them. Use flotilla recover only if a majority is lost for good.")
            { Kind = StatusKinds.NodeDown, Node = unremovable is [var only] ? only : null };
        }
    }

    /// <summary>A command that shows whether a node's process runs, and why it does not serve. It needs neither TLS nor a user.</summary>
    private static string? ProbeOf(StatusDocument status, string node) =>
        HostPort.TryParse(status.Nodes.FirstOrDefault(item => item.Id == node)?.Http, out var address, out _)
            ? ShellLine.Of("curl", $"http://{address}/readyz?verbose")
            : null;

    /// <summary>Finds pairs of nodes that are partitioned from each other, although the queried process reaches both.</summary>
    private static IEnumerable<StatusProblem> Partitions(StatusDocument status, IEnumerable<(string Node, string Silent)> unheard)
    {
        var silent = Silent(status);

        // The names of each pair are sorted, so that a partition that both nodes report is listed once.
        return unheard.Where(pair => !silent.Contains(pair.Node) && !silent.Contains(pair.Silent))
            .Select(static pair => string.CompareOrdinal(pair.Node, pair.Silent) < 0 ? pair : (Node: pair.Silent, Silent: pair.Node))
            .Distinct()
            .Select(static pair => new StatusProblem(
                StatusProblem.Warning,
                $"{pair.Node} and {pair.Silent} can't reach each other. Repair the network between them.")
            { Kind = StatusKinds.Partition });
    }

    // `waiting` has the replicas whose switch out of mode async waits for nodes that do not answer.
    private static IEnumerable<StatusProblem> ShardProblems(StatusDocument status, IEnumerable<ReplicaDocument> waiting)
    {
        var silent = Silent(status);

        // Shards with the same problem share one entry, as in "Shards 1 and 2: no leader is known".
        return status.Shards.SelectMany(shard => ProblemsOf(shard).Select(problem => (shard.Id, Problem: problem)))
            .Concat(waiting.Select(replica => (Id: replica.Shard, Problem: BlockedModeChange(replica))))
            .GroupBy(static found => found.Problem, static found => found.Id)
            .Select(static found => found.Key with { Text = $"{NameShards(found)}: {found.Key.Text}", Shard = SingleShardOf(found) });

        StatusProblem BlockedModeChange(ReplicaDocument replica) => new(
            StatusProblem.Warning,
            $"leaving async waits for {Names(replica.Epoch!.Missing!)}, which may hold writes that no other node has. "
                + "Start the missing nodes, or discard these writes.",
            ShellLine.Flotilla($"mode raft --force --shard {replica.Shard}"))
        {
            Kind = StatusKinds.ModeChangeBlocked,
            Check = ProbeOf(status, replica.Epoch!.Missing![0]),
        };

        // A shard is open while it serves in mode quorum or async, which need no leader for reads and writes.
        IEnumerable<StatusProblem> ProblemsOf(ShardDocument shard)
        {
            var hasMajority = HasMajority(shard, silent);
            if (Conversion.IsAwaitedBy(shard, status))
            {
                yield return new(StatusProblem.Bad, Conversion.Explain(shard.Mode)) { Kind = StatusKinds.Converting };
            }

            if (shard is { Mode: "quorum", Open: true } && !hasMajority)
            {
                yield return new(
                    StatusProblem.Bad,
                    $"no majority of the voters answers, so {status.Node} accepts neither reads nor writes there.")
                { Kind = StatusKinds.NoMajority };
            }
            else if (shard is { Leader: null, Open: true })
            {
                yield return new(
                    StatusProblem.Warning,
                    $"no leader is known to {status.Node}, so members and mode can't change; reads and writes still work.")
                { Kind = StatusKinds.NoLeader };
            }
            else if (shard.Mode != "async" && !hasMajority)
            {
                yield return new(
                    StatusProblem.Bad,
                    $"no majority of the voters answers, so {status.Node} accepts no writes there "
                        + $"until most of {Names(shard.Voters.Order(StringComparer.Ordinal))} answer.")
                { Kind = StatusKinds.NoMajority };
            }
            else if (shard.Leader is null)
            {
                yield return new(
                    StatusProblem.Bad, $"no leader is known, so {status.Node} accepts no writes there. An election takes about a second.")
                { Kind = StatusKinds.NoLeader };
            }

            if (shard.Mode is "sync" or "chain" && shard.InSync.Where(silent.Contains).ToArray() is { Length: > 0 } missing)
            {
                yield return new(
                    StatusProblem.Bad,
                    $"writes are refused, because in mode {shard.Mode} every write must reach {Names(missing)}, which does not answer; "
                        + "--heal-after sets when the shard continues without that replica.")
                { Kind = StatusKinds.InSyncReplicaDown };
            }
        }
    }

    /// <summary>
    /// Combines the disk warnings of all nodes. Each node warns only about its own disk, but together they may mean an outage.
    /// </summary>
    private static IEnumerable<StatusProblem> FullDiskProblems(StatusDocument status, IEnumerable<StatusProblem> warnings)
    {
        var nearlyFullNodes = status.Nodes.Select(static node => node.Id)
            .Where(node => warnings.Any(item => item.Kind == StatusKinds.DiskNearlyFull && item.Node == node))
            .ToHashSet(StringComparer.Ordinal);
        var stuck = status.Shards
            .Where(shard => shard is { State: "active", Mode: not "async" } && !HasMajority(shard, nearlyFullNodes))
            .ToList();
        var stuckIds = stuck.Select(static shard => shard.Id);
        return nearlyFullNodes.Count == 0 || stuck.Count == 0 ? [] :
        [
            new(
                StatusProblem.Bad,
                $"{NameShards(stuckIds)}: new records are refused, since no majority of the voters has enough "
                    + $"disk space. Reads still work. Free up space on {Names(nearlyFullNodes.Order(StringComparer.Ordinal))}.")
            { Kind = StatusKinds.MajorityDisksFull, Shard = SingleShardOf(stuckIds) },
        ];
    }

    /// <summary>
    /// Shards with fewer voters than the cluster was begun with. Their leaders add nodes by themselves, but not one that was removed, and
    /// with TLS only one that an operator has added.
    /// </summary>
    private static IEnumerable<StatusProblem> ReplicaCountProblems(StatusDocument status)
    {
        var active = status.Shards.Where(static shard => shard.State == "active").ToArray();
        var lacking = active.Where(shard => shard.Voters.Count < status.Replicas).ToArray();
        if (lacking.Length == 0)
        {
            return [];
        }

        var names = NameShards(lacking.Select(static shard => shard.Id));
        var (has, survives) = lacking.Length == 1 ? ("has", "survives") : ("have", "survive");
        var shortage = $"{names} {has} fewer than {status.Replicas} replicas (--replicas), and so {survives} fewer failures.";
        var living = status.Nodes.Where(static node => node.Alive).ToArray();
        if (Array.Exists(lacking, shard => Array.Exists(living, node => shard.Learners.Contains(node.Id, StringComparer.Ordinal))))
        {
            return [Warning($"{shortage} A new replica is being created.")];
        }

        // If all nodes have zones, placement is automatic. The operator must act only if it has neither a plan nor a listed obstacle.
        if (living.All(static node => node.Zone is not null) && status.Placement is { } placement)
        {
            var remedy = placement is { Next.Count: > 0 } or { Obstacles.Count: > 0 } ? "" : " Start another node with --join and --zone.";
            return [Warning(shortage + remedy)];
        }

        // Suggest the node with the fewest replicas among those that could take one. The command names a shard, unless all shards need that
        // node.
        var candidate = living.Where(node => node.Rpc is { Length: > 0 } && Array.Exists(lacking, shard => !HasReplicaOn(shard, node.Id)))
            .MinBy(node => active.Count(shard => HasReplicaOn(shard, node.Id)));
        if (candidate is null)
        {
            return [Warning($"{shortage} Start another node with --join, and add it.")];
        }

        var allShardsNeedNode = Array.TrueForAll(active, shard => lacking.Contains(shard) && !HasReplicaOn(shard, candidate.Id));
        var shardFlag = allShardsNeedNode ? "" : $" --shard {Array.Find(lacking, shard => !HasReplicaOn(shard, candidate.Id))!.Id}";
        var addCommand = ShellLine.Flotilla($"add-node{shardFlag}", candidate.Id, candidate.Rpc!);
        return [Warning($"{shortage} {candidate.Id} can host another replica.", addCommand)];

        StatusProblem Warning(string text, string? command = null) => new(StatusProblem.Warning, text, command)
        {
            Kind = StatusKinds.UnderReplicated,
            Shard = SingleShardOf(lacking.Select(static shard => shard.Id)),
        };
    }

    private static IEnumerable<StatusProblem> Placement(PlacementDocument? placement)
    {
        if (placement is { Paused: true })
        {
            yield return new(
                StatusProblem.Warning,
                "Self-healing and rebalancing are paused. Resume them once the maintenance is over.",
                ShellLine.Flotilla("placement resume"))
            { Kind = StatusKinds.PlacementPaused };
        }

        foreach (var obstacle in placement?.Obstacles ?? [])
        {
            yield return new(StatusProblem.Warning, obstacle) { Kind = StatusKinds.PlacementBlocked };
        }
    }

    // How far each clock is ahead of the clock of the queried process. A router is not among the nodes, so it is added with 0.
    private static IEnumerable<(string Name, long AheadMs)> Clocks(StatusDocument status) => status.Nodes
        .Where(static node => node is { Alive: true, ClockAheadMs: not null })
        .Select(static node => (node.Id, node.ClockAheadMs!.Value))
        .Concat(status.Router ? [(status.Node, 0L)] : []);

    // Do not warn if all nodes have the same release: the operator decides when to finish the upgrade.
    private static IEnumerable<StatusProblem> MixedReleaseProblems(StatusDocument status) =>
        status.Nodes.Select(static node => node.Release).OfType<string>().Distinct(StringComparer.Ordinal).Count() < 2 ? []
            : [new StatusProblem(
                StatusProblem.Warning,
                "The nodes run different releases. Finish the upgrade once you no longer need to roll back. "
                    + "This command shows its progress.",
                ShellLine.Flotilla("upgrade"))
            { Kind = StatusKinds.MixedReleases }];

    private static HashSet<string> Silent(StatusDocument status) =>
        status.Nodes.Where(static node => !node.Alive).Select(static node => node.Id).ToHashSet(StringComparer.Ordinal);

    /// <summary>Whether most voters of a shard are not among the silent nodes.</summary>
    public static bool HasMajority(ShardDocument shard, HashSet<string> silent) =>
        shard.Voters.Count(silent.Contains) * 2 < shard.Voters.Count;

    private static bool HasReplicaOn(ShardDocument shard, string node) =>
        shard.Voters.Concat(shard.Learners).Contains(node, StringComparer.Ordinal);

    private static int? SingleShardOf(IEnumerable<int> shards) => shards.Distinct().ToArray() is [var only] ? only : null;

    private static string NameShards(IEnumerable<int> shards)
    {
        var names = shards.Select(static shard => $"{shard}").ToArray();
        return $"{(names.Length == 1 ? "Shard" : "Shards")} {Names(names)}";
    }

    // A node's own problems begin in lower case, because refusals and logs put words before them.
    private static string Sentence(string text) =>
        text.Length == 0 ? text : char.ToUpperInvariant(text[0]) + text[1..] + (text[^1] is '.' or ')' ? "" : ".");
}
