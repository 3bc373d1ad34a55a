using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Quorum;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Changes;

/// <summary>
/// Continues a shard that lost its majority for good. <c>Raft.Recovery.cs</c> explains what may be lost, and why nothing else goes
/// wrong. The process asks every replica for the end of its log, and makes the one with the newest log the only voter. It passes over a
/// member only if no process of it runs that could answer.
/// </summary>
/// <param name="cluster">The members of the shard.</param>
/// <param name="transport">The streams to other nodes.</param>
/// <param name="here">Executes changes at replicas of this process; null for a router.</param>
internal sealed class Recovery(ClusterState cluster, PeerTransport transport, ChangeServer? here)
{
    private const double PollMs = 20;
    private static readonly TimeSpan ResponseTimeout = TimeSpan.FromSeconds(1);

    /// <summary>Says what the recovery would do and lose, and does it if <paramref name="confirmed"/>.</summary>
    /// <remarks>With the <paramref name="plan"/> of an earlier answer it does only what that answer said.</remarks>
    public async Task<ShardProgress> RunAsync(ShardRoute route, bool confirmed, string? plan, TimeSpan timeout)
    {
        var deadline = NodeClock.Now.PlusMs(timeout.TotalMilliseconds);
        var found = await SurveyAsync(route);
        while (IsUnsettled(route, found) && NodeClock.Now < deadline)
        {
            // A node that has just died still looks connected, and its followers still count on it.
            await Machine.Current.Delay(TimeSpan.FromMilliseconds(PollMs));
            found = await SurveyAsync(route);
        }

        var leader = found.Find(HasLeader);
        if (leader is not null && !MajorityAnswers(route, found))
        {
            return new ShardProgress(
                route.Shard,
                ChangeCode.Refused,
                $"{leader.Node} says that it has a leader, but no majority answers. It may not have noticed the loss yet: ask again");
        }

        if (leader is not null)
        {
            return new ShardProgress(
                route.Shard,
                confirmed ? ChangeCode.Done : ChangeCode.Refused,
                $"{leader.Node} says that it has a leader: there is nothing to recover");
        }

        if (SilentMember(route, found) is { } silent)
        {
            return new ShardProgress(
                route.Shard,
                ChangeCode.Refused,
                $"{silent.Node} runs and does not say how far its log reaches: ask again once it has started. "
                    + "If its release is too old to say so, upgrade it; if it is permanently lost, stop it");
        }

        var survivors = found
            .Where(static survivor => survivor.Reply.Code == ChangeCode.Done)
            .OrderByDescending(static s => (s.Reply.Term, s.Reply.Index))
            .ThenBy(s => !route.Voters.Contains(s.Node))
            .ThenBy(static s => s.Node)
            .ToArray();
        if (survivors.Length == 0)
        {
            return found.Find(survivor => survivor.Reply.Code == ChangeCode.Refused && route.Voters.Contains(survivor.Node)) is { } unfit
                ? new ShardProgress(
                    route.Shard,
                    ChangeCode.Refused,
                    $"{unfit.Node} has a replica that can't be used: flotilla status says why. "
                    + "If its data directory was put back to an older state, start it with --accept-rollback, and try again")
                : new ShardProgress(
                    route.Shard,
                    ChangeCode.Unreachable,
                    $"no replica of it can be reached (its voters are {string.Join(", ", route.Voters)}): start one of them, or "
                        + "restore a backup");
        }

        NodeId[] voters = [.. survivors.Select(static s => s.Node).Where(route.Voters.Contains).Order()];
        if (voters.Length >= Majority.Of(route.Voters.Count) && !Array.Exists(survivors, static s => s.LacksOldMajority))
        {
            return new ShardProgress(
                route.Shard,
                ChangeCode.Refused,
                $"a majority of its voters answers ({string.Join(", ", voters)}): it elects a leader by itself, and nothing is lost. "
                    + "Ask again if it has none in a while");
        }

        var best = survivors[0];
        NodeId[] lost = [.. route.Voters.Concat(route.Members.Learners).Where(node => node != best.Node)];
        var warning = best.Detail is { } may ? $". {may}" : "";
        var words = $"{best.Node} has the newest log, up to entry {best.Reply.Index} of term {best.Reply.Term}. "
            + "Writes that were acknowledged later, or in quorum and async by other nodes, are lost. "
            + (cluster.Level < FormatLevel.Transactions ? "" : "Transactions with other shards may be partly applied: check your data. ")
            + $"{string.Join(", ", lost)} {(lost.Length == 1 ? "is" : "are")} excluded permanently: "
            + $"to use {(lost.Length == 1 ? "that node" : "those nodes")} again, start with an empty data directory and --join{warning}";
        var present = string.Join(',', survivors.Select(static s => $"{s.Node}:{s.Reply.Term.Value}:{s.Reply.Index.Value}"));
        if (plan is not null && plan != present)
        {
            return new ShardProgress(
                route.Shard,
                ChangeCode.Refused,
                $"the survivors or their logs are no longer those that were shown, so nothing was changed: ask again. Now {words}");
        }

        if (!confirmed)
        {
            return new ShardProgress(route.Shard, ChangeCode.UnderWay, words) { Plan = present };
        }

        var (reply, detail) = await RequestAsync(route, best.Node, new ShardChange(ChangeKind.Recover, best.Node));
        while (reply.Code == ChangeCode.UnderWay && route.Leader.Leader != best.Node && NodeClock.Now < deadline)
        {
            await Machine.Current.Delay(TimeSpan.FromMilliseconds(PollMs));
        }

        var isUnanswered = reply.Code is ChangeCode.Unreachable or ChangeCode.NotLeader;
        return reply.Code != ChangeCode.UnderWay ? new ShardProgress(route.Shard, reply.Code, detail) { IsInDoubt = isUnanswered }
            : route.Leader.Leader == best.Node ? new ShardProgress(route.Shard, ChangeCode.Done, $"recovered: {words}")
            : new ShardProgress(route.Shard, ChangeCode.UnderWay, $"the recovery has begun, and {best.Node} does not lead yet: {words}");
    }

    /// <summary>
    /// Returns the end of a replica's log. The code is Busy if it has a leader, Unreachable while it starts, and UnderWay if a change of
    /// members has lost the majority of the old voters.
    /// </summary>
    public static (ChangeReply Reply, string? Detail) Survey(Replica replica, ClusterState cluster)
    {
        var raft = replica.Raft;
        var code = !raft.MayRecover ? ChangeCode.Refused
            : raft.IsListening ? ChangeCode.Unreachable
            : !raft.Leader.IsNone ? ChangeCode.Busy
            : raft.Level >= FormatLevel.Placement && LacksOldMajority(raft.Configuration, cluster) ? ChangeCode.UnderWay
            : ChangeCode.Done;
        return (
            new ChangeReply(code, Index: raft.Log.LastIndex, Term: raft.Log.LastTerm),
            raft.Level >= FormatLevel.Recovery
                ? null
                : "Record versions may be reused, since the cluster's upgrade is not finished: afterwards restart programs that hold "
                    + "versions, ETags or watch cursors");
    }

    /// <summary>Makes a replica the only voter.</summary>
    public static (ChangeReply Reply, string? Detail) Begin(Replica replica, ClusterState cluster, ClockReading clock) =>
        replica.Raft.Recover(clock.WallMs, clock.Now, cluster.DirectoryOf)
            ? (new ChangeReply(ChangeCode.UnderWay), null)
            : (
                new ChangeReply(ChangeCode.Refused),
                "it has a leader or may have one, or the replica has no part in it any more: nothing was changed");

    // The routing table has only the new half of a joint configuration, but an election needs both.
    private static bool LacksOldMajority(Raft.Membership.Configuration configuration, ClusterState cluster) =>
        configuration.IsJoint && configuration.OldVoters.Count(cluster.IsAlive) < Majority.Of(configuration.OldVoters.Count);

    private static bool HasLeader(Survivor survivor) => survivor.Reply.Code == ChangeCode.Busy;

    private static bool IsUnsettled(ShardRoute route, List<Survivor> found) =>
        found.Exists(HasLeader) ? !MajorityAnswers(route, found) : SilentMember(route, found) is not null;

    private static bool MajorityAnswers(ShardRoute route, List<Survivor> found) =>
        found.Count(survivor => survivor.Reply.Code is ChangeCode.Busy or ChangeCode.Done && route.Voters.Contains(survivor.Node))
            >= Majority.Of(route.Voters.Count);

    // NotLeader with a reason comes from a node whose loop has not answered in time, and without one from a node without a replica.
    private static Survivor? SilentMember(ShardRoute route, List<Survivor> found) => found.Find(survivor =>
        survivor is { Reply.Code: ChangeCode.Unreachable } or { Reply.Code: ChangeCode.NotLeader, Detail: not null }
        && route.Members.Contains(survivor.Node));

    private async Task<List<Survivor>> SurveyAsync(ShardRoute route)
    {
        var requested = cluster.Nodes.Keys.Select(async node =>
        {
            if (node != cluster.Self
                && !(route.Members.Contains(node) ? await transport.MayRunAsync(node) : transport.LinkOf(node)?.Session is not null))
            {
                return null;
            }

            var (reply, detail) = await RequestAsync(route, node, new ShardChange(ChangeKind.Survey, default));
            var lacksOldMajority = reply.Code == ChangeCode.UnderWay;
            return new Survivor(node, lacksOldMajority ? reply with { Code = ChangeCode.Done } : reply, detail, lacksOldMajority);
        });
        return [.. (await Task.WhenAll(requested)).OfType<Survivor>()];
    }

    private async Task<(ChangeReply Reply, string? Detail)> RequestAsync(ShardRoute route, NodeId node, ShardChange change)
    {
        var nobody = (new ChangeReply(ChangeCode.Unreachable), $"node {node} did not answer");
        if (node == cluster.Self)
        {
            return here is not null && route.Hosted is { } local ? await here.RequestAsync(local, change, ResponseTimeout) : nobody;
        }

        if (transport.LinkOf(node)?.Session is not { } session || session.Remote.Release == Release.BeforeLevels)
        {
            return nobody;
        }

        var call = new AwaitedReply(route, anyReplica: true, NodeClock.Now.PlusMs(ResponseTimeout.TotalMilliseconds));
        var request = CallRequest.ChangeOf(0, route.Shard, (int)ResponseTimeout.TotalMilliseconds, change);
        var (outcome, answered) = await session.ForwardAsync(call, request);
        return outcome == ForwardOutcome.Answered && answered.Change is { } said ? (said, answered.Detail) : nobody;
    }

    private sealed record Survivor(NodeId Node, ChangeReply Reply, string? Detail, bool LacksOldMajority);
}
