using Flotilla.Contracts.Http;
using Flotilla.Raft.Quorum;

namespace Flotilla.Server.Stopping;

/// <summary>
/// Decides whether shards keep a majority if some nodes stop. It does no I/O. It needs only the documents of <c>/config</c> and
/// <c>/raft/status</c>, so it also judges nodes of the previous release during an upgrade.
/// </summary>
/// <remarks>
/// The rule is the same in all modes. Mode async could serve with one replica, but a node that reaches no majority fails its
/// readiness probe, so load balancers would stop sending requests to it.
/// </remarks>
/// <param name="stopping">The nodes that would stop.</param>
/// <param name="firstAnswers">The first answers of the nodes, by name. Their commit indexes are what a voter must reach.</param>
internal sealed class StopRule(IReadOnlyList<string> stopping, IReadOnlyDictionary<string, RaftStatusDocument> firstAnswers)
{
    /// <summary>Warnings about shards that keep their majority, but refuse writes for a while.</summary>
    public IEnumerable<string> WarningsAbout(IEnumerable<ShardDocument> shards)
    {
        var waiting = shards.Where(shard => NeedsAllInSync(shard) && shard.InSync.Any(WouldStop)).Select(static shard => shard.Id).ToList();
        if (waiting.Count > 0)
        {
            yield return $"In the modes sync and chain (shard {string.Join(", ", waiting)}), writes fail until the node is back, "
                + "or until --heal-after removes it from the in-sync set.";
        }
    }

    /// <summary>Returns why a shard would have no majority, or null if it keeps one.</summary>
    /// <param name="shard">The shard.</param>
    /// <param name="latest">The latest answers of the nodes, by name. A node that does not answer is missing.</param>
    public ShardAtRiskDocument? RiskOf(ShardDocument shard, IReadOnlyDictionary<string, RaftStatusDocument> latest)
    {
        var others = OtherVoters(shard);
        var majority = Majority.Of(shard.Voters.Count);
        if (others.Count < majority)
        {
            var shortfall = $"it needs {majority} of its {shard.Voters.Count} voters, and {others.Count} would remain";
            return new(shard.Id, shortfall, TooFewVoters: true);
        }

        // During joint consensus a shard needs a majority of both its old and its new voters, but the documents name only one of these
        // sets. Refusing costs little: if the voters are healthy, the change ends within a few messages.
        if (latest.Values.Any(node => ReplicaOf(node, shard) is { Role: "leader", JointConsensus: true }))
        {
            return new(shard.Id, "it is changing its voters", TooFewVoters: false);
        }

        var committed = firstAnswers.Values.Select(node => ReplicaOf(node, shard)?.CommitIndex ?? 0).DefaultIfEmpty().Max();
        var usable = new List<RaftStatusDocument>();
        var reasons = new List<string>();
        foreach (var voter in others)
        {
            if (!latest.TryGetValue(voter, out var node))
            {
                reasons.Add($"{voter} does not answer");
            }
            else if (WhyUnusable(node, shard, committed) is { } reason)
            {
                reasons.Add($"{voter} {reason}");
            }
            else
            {
                usable.Add(node);
            }
        }

        if (usable.Count < majority)
        {
            return new(shard.Id, string.Join(", and ", reasons), TooFewVoters: false);
        }

        // A node with a nearly full disk follows, but does not lead writes. If the stopping nodes can't either, nothing gets worse.
        var stopsOneWithSpace = shard.Voters.Any(voter => WouldStop(voter) && latest.TryGetValue(voter, out var node) && !HasLowDisk(node));
        if (stopsOneWithSpace && usable.TrueForAll(HasLowDisk))
        {
            return new(shard.Id, "the disks of all other voters are nearly full, so none of them can lead writes", TooFewVoters: false);
        }

        // One of the remaining voters must be able to lead a majority of them.
        if (usable.Exists(leader => usable.Count(voter => AreConnected(leader, voter)) >= majority))
        {
            return null;
        }

        var names = string.Join(", ", usable.Select(static node => node.Node));
        return new(shard.Id, $"{names} do not all reach each other", TooFewVoters: false);
    }

    /// <summary>Whether enough of the other voters of a shard answer, so that they may yet catch up or elect a leader.</summary>
    public bool MayImprove(ShardDocument shard, IReadOnlyDictionary<string, RaftStatusDocument> latest) =>
        OtherVoters(shard).Count(latest.ContainsKey) >= Majority.Of(shard.Voters.Count);

    private static string? WhyUnusable(RaftStatusDocument node, ShardDocument shard, ulong committed) => ReplicaOf(node, shard) switch
    {
        null or { Role: "removed" } => "has no replica of it",
        { Admitted: false } => "may not vote",
        _ when node.Stalled == true => "makes no progress",
        _ when node.DiskFull == true => "has a full disk",
        { Leader: null } => "knows no leader",
        { LastApplied: var applied } when applied < committed => $"is catching up (at entry {applied} of {committed})",
        _ when NeedsAllInSync(shard) && !shard.InSync.Contains(node.Node, StringComparer.Ordinal) => "is not in the in-sync set",
        _ => null,
    };

    private static ReplicaDocument? ReplicaOf(RaftStatusDocument node, ShardDocument shard) =>
        node.Shards.FirstOrDefault(replica => replica.Shard == shard.Id);

    private static bool HasLowDisk(RaftStatusDocument node) =>
        node.Problems?.Any(problem => problem.Kind == StatusKinds.DiskNearlyFull && problem.Node == node.Node) == true;

    private static bool NeedsAllInSync(ShardDocument shard) => shard.Mode is "sync" or "chain";

    private static bool AreConnected(RaftStatusDocument one, RaftStatusDocument other) => Hears(one, other) && Hears(other, one);

    private static bool Hears(RaftStatusDocument listener, RaftStatusDocument speaker) =>
        !(listener.Silent ?? []).Contains(speaker.Node, StringComparer.Ordinal);

    private List<string> OtherVoters(ShardDocument shard) => [.. shard.Voters.Where(voter => !WouldStop(voter))];

    private bool WouldStop(string node) => stopping.Contains(node, StringComparer.Ordinal);
}
