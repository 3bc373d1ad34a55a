using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Raft.Quorum;
using Flotilla.Shards.Drivers.Recovery;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// The command <c>recover</c>: continues a shard that lost its majority for good. It asks every replica for the end of its log, and makes
/// the one with the newest log the only voter. It passes over a member only if no process of that member runs that could answer.
/// <c>Raft.Recovery.cs</c> explains what may be lost, and why nothing else goes wrong in the shard. <see cref="RepairSlots"/> then sees to
/// the slots of all shards.
/// </summary>
internal sealed class RecoverShard(ClusterState cluster, PeerTransport transport, PeerCalls calls, RepairSlots slots)
{
    private static readonly PollInterval Interval = PollInterval.Every(20);

    /// <inheritdoc cref="IClusterChanges.RecoverAsync"/>
    public async Task<ChangeAnswer> RunAsync(ShardId shard, bool confirmed, string? shownPlan, bool discards, TimeSpan timeout)
    {
        if (cluster.Table.Of(shard) is not { } route)
        {
            return new ChangeAnswer(ChangeCode.Unknown, [], $"There is no shard {shard}.");
        }

        // A node that has just died still looks connected, and its followers still count on it.
        var deadline = NodeClock.After(timeout);
        var survey = await Polling.UntilAsync(() => SurveyAsync(route), static survey => survey.IsSettled, deadline, Interval);
        if (survey is { WithLeader: { } witness, MajorityAnswers: true })
        {
            return await RepairOnlyAsync(route, witness.Node, confirmed, deadline);
        }

        // A shard that was still waiting for its replicas has no records, so the operator need not ask to discard it.
        var mayDiscard = discards || route is { Facts.State: ShardState.Joining, Slots.IsEmpty: true };
        if (Refusal(route, survey, mayDiscard) is { } refusal)
        {
            return AnswerOf(refusal.ToProgress(shard));
        }

        var best = survey.Survivors.FirstOrDefault();
        var consequences = best is null ? ConsequencesOfDiscarding(route) : Consequences(route, survey.Survivors);

        // The plan is a fingerprint of the survivors' logs. The operator sends it back with the confirmation, so that the recovery runs
        // only if nothing has changed since the dry run.
        var logs = survey.Survivors.Select(static replica => $"{replica.Node}:{replica.Log.LastTerm.Value}:{replica.Log.LastIndex.Value}");
        var plan = best is null ? "discard" : string.Join(',', logs);
        if (shownPlan is not null && shownPlan != plan)
        {
            return AnswerOf(new ShardProgress(
                shard,
                ChangeCode.Refused,
                $"the survivors or their logs are no longer those that were shown, so nothing was changed: ask again. Now {consequences}"));
        }

        if (!confirmed)
        {
            var losses = slots.IsPossible ? await slots.LossesAsync(route, isDiscarded: best is null, deadline) : [];
            return AnswerOf(new ShardProgress(shard, ChangeCode.UnderWay, consequences) { Plan = plan }) with { Warnings = losses };
        }

        var progress = best is null
            ? await DiscardAsync(route, consequences, deadline)
            : await MakeOnlyVoterAsync(route, best.Node, consequences, deadline);
        return progress.Code == ChangeCode.Done && slots.IsPossible ? await FinishAsync(route, progress, deadline) : AnswerOf(progress);
    }

    private static ChangeAnswer AnswerOf(ShardProgress progress) => ShardFanOut.Combine([progress]);

    /// <summary>The shard has a leader, but an earlier recovery may have left slots without an owner.</summary>
    private async Task<ChangeAnswer> RepairOnlyAsync(ShardRoute route, NodeId witness, bool confirmed, Instant deadline)
    {
        var hasLeader = $"{witness} says that it has a leader";
        if (!slots.IsPossible && slots.SeesUnownedSlots)
        {
            var advice = "To repair the slots without an owner, first run flotilla upgrade finish";
            return AnswerOf(new ShardProgress(route.Shard, ChangeCode.NeedsUpgrade, $"{hasLeader}. {advice}"));
        }

        var census = slots.IsPossible ? await slots.CensusAsync(deadline) : null;
        if (!slots.IsPossible || census is { Repair.HasWork: false })
        {
            var code = confirmed ? ChangeCode.Done : ChangeCode.Refused;
            var obstacle = census?.Repair is { IsUnderWay: true, Obstacle: { } text } ? $" in this shard. {text.TrimEnd('.')}" : "";
            return AnswerOf(new ShardProgress(route.Shard, code, $"{hasLeader}: there is nothing to recover{obstacle}"));
        }

        if (confirmed)
        {
            return await FinishAsync(route, new ShardProgress(route.Shard, ChangeCode.Done, "recovered the cluster's slots"), deadline);
        }

        var need = census is null ? "may need" : "need";
        var answer = AnswerOf(new ShardProgress(route.Shard, ChangeCode.UnderWay, $"{hasLeader}, but some slots {need} a repair"));
        var losses = census is null ? [RepairSlots.LossesAreUnknown] : SlotLosses.Of(census.Repair, census.View, discarded: null);
        return answer with { Warnings = losses };
    }

    private async Task<ChangeAnswer> FinishAsync(ShardRoute route, ShardProgress done, Instant deadline)
    {
        if (await slots.FinishAsync(route, deadline) is not { } census)
        {
            return AnswerOf(done with { Code = ChangeCode.UnderWay, Detail = $"{done.Detail}. The slots are still being repaired" });
        }

        return AnswerOf(done) with { Warnings = census.Repair.Obstacle is { } obstacle ? [obstacle] : [] };
    }

    private async Task<ShardProgress> DiscardAsync(ShardRoute route, string consequences, Instant deadline) =>
        await slots.DiscardAsync(route, deadline)
            ? new ShardProgress(route.Shard, ChangeCode.Done, $"discarded: {consequences}")
            : new ShardProgress(route.Shard, ChangeCode.Unreachable, "no node has confirmed that it is discarded") { IsInDoubt = true };

    private async Task<Survey> SurveyAsync(ShardRoute route)
    {
        NodeId[] nodes = [.. cluster.Nodes.Keys];
        var mayAnswer = await Task.WhenAll(nodes.Select(MayAnswerAsync));
        var running = nodes.Where((_, i) => mayAnswer[i]);
        return new Survey(route, await calls.CallAllAsync(running, route.Shard, new SurveyReplica(), AdminClient.CallTimeout));

        // A member is asked unless its process is certainly down. Any other node is asked only if it is connected.
        async Task<bool> MayAnswerAsync(NodeId node) =>
            node == cluster.Self
            || (route.Members.Contains(node) ? await transport.MayRunAsync(node) : transport.LinkOf(node)?.Session is not null);
    }

    /// <summary>Why a shard that has no majority with a leader can't be recovered now; null if it can.</summary>
    private AdminReply? Refusal(ShardRoute route, Survey survey, bool mayDiscard)
    {
        if (survey.WithLeader is { } witness)
        {
            return new(
                ChangeCode.Refused,
                $"{witness.Node} says that it has a leader, but no majority answers. It may not have noticed the loss yet: ask again");
        }

        if (survey.SilentMembers is [var silent, ..])
        {
            return new(
                ChangeCode.Refused,
                $"{silent} runs and does not say how far its log reaches: ask again once it has started. "
                    + "If its release is too old to say so, upgrade it; if it is permanently lost, stop it");
        }

        if (survey is { Survivors: [], UnusableVoter: { } unusable })
        {
            return new(
                ChangeCode.Refused,
                $"{unusable.Node} has a replica that can't be used: flotilla status says why. "
                    + "If its data directory was put back to an older state, start it with --accept-rollback, and try again");
        }

        if (survey.Survivors is [])
        {
            var hasHeir = slots.IsPossible && cluster.Table.Shards.Count > 1;
            var remedy = hasHeir
                ? $"give up its records with flotilla recover --shard {route.Shard} --discard"
                : "restore a backup into a new cluster";
            return hasHeir && mayDiscard
                ? null
                : new(
                    ChangeCode.Unreachable,
                    $"no replica of it can be reached (its voters are {string.Join(", ", route.Voters)}): start one of them, or {remedy}");
        }

        NodeId[] voters = [.. survey.Survivors.Select(static replica => replica.Node).Where(route.Voters.Contains).Order()];
        var canElect = voters.Length >= Majority.Of(route.Voters.Count)
            && !survey.Survivors.Any(static replica => replica.Log.State == SurveyedState.LacksJointMajority);
        return canElect
            ? new(
                ChangeCode.Refused,
                $"a majority of its voters answers ({string.Join(", ", voters)}): it elects a leader by itself, and nothing is lost. "
                    + "Ask again if it has none in a while")
            : null;
    }

    private static string ConsequencesOfDiscarding(ShardRoute route) =>
        $"no replica of it is left, so it is retired, and other shards take its {route.Slots.Count} slots. "
        + $"Never start {string.Join(", ", route.Voters)} again with the old data";

    private static string Consequences(ShardRoute route, Surveyed[] survivors)
    {
        // A replica that was added just before the loss is excluded too, although the route does not name it yet.
        var best = survivors[0];
        var members = route.Voters.Concat(route.Members.Learners).Union(survivors.Select(static replica => replica.Node));
        NodeId[] lost = [.. members.Where(node => node != best.Node)];
        var warning = best.Log.Detail is { } text ? $". {text}" : "";
        return $"{best.Node} has the newest log, up to entry {best.Log.LastIndex} of term {best.Log.LastTerm}. "
            + "Writes that were acknowledged later, or in quorum and async by other nodes, are lost. "
            + "Transactions with other shards may be partly applied: check your data. "
            + $"{string.Join(", ", lost)} {(lost.Length == 1 ? "is" : "are")} excluded permanently: "
            + $"to use {(lost.Length == 1 ? "that node" : "those nodes")} again, start with an empty data directory and --join{warning}";
    }

    private async Task<ShardProgress> MakeOnlyVoterAsync(ShardRoute route, NodeId node, string consequences, Instant deadline)
    {
        var result = await calls.CallAsync(node, route.Shard, new BecomeOnlyVoter(node), AdminClient.CallTimeout);
        if (result.Reply is not { } reply)
        {
            return new ShardProgress(route.Shard, ChangeCode.Unreachable, $"node {node} did not answer") { IsInDoubt = true };
        }

        if (reply.Code != ChangeCode.UnderWay)
        {
            return new ShardProgress(route.Shard, reply.Code, reply.Detail) { IsInDoubt = reply.Code == ChangeCode.NotLeader };
        }

        return await Polling.UntilAsync(() => route.Leader.Leader == node, deadline, Interval)
            ? new ShardProgress(route.Shard, ChangeCode.Done, $"recovered: {consequences}")
            : new ShardProgress(route.Shard, ChangeCode.UnderWay, $"the recovery has begun, and {node} does not lead yet: {consequences}");
    }

    /// <summary>A replica that has described its log.</summary>
    private sealed record Surveyed(NodeId Node, SurveyReply Log);

    /// <summary>What the nodes that run have answered to <see cref="SurveyReplica"/>.</summary>
    private sealed class Survey
    {
        public Survey(ShardRoute route, CallResult<AdminReply>[] results)
        {
            var replicas = results
                .Where(static result => result.Reply is SurveyReply)
                .Select(static result => new Surveyed(result.Peer, (SurveyReply)result.Reply!))
                .ToList();
            var voters = replicas.FindAll(replica => route.Voters.Contains(replica.Node));
            WithLeader = replicas.Find(static replica => replica.Log.State == SurveyedState.HasLeader);
            UnusableVoter = voters.Find(static replica => replica.Log.State == SurveyedState.Unusable);
            MajorityAnswers = voters.Count(static replica => replica.Log.State is not (SurveyedState.Starting or SurveyedState.Unusable))
                >= Majority.Of(route.Voters.Count);
            SilentMembers = [.. results.Where(IsSilent).Select(static result => result.Peer).Where(route.Members.Contains)];
            Survivors =
            [
                .. replicas
                    .Where(static replica => replica.Log.State is SurveyedState.Leaderless or SurveyedState.LacksJointMajority)
                    .OrderByDescending(static replica => (replica.Log.LastTerm, replica.Log.LastIndex))
                    .ThenByDescending(replica => route.Voters.Contains(replica.Node)) // Among equal logs, voters come first.
                    .ThenBy(static replica => replica.Node),
            ];
        }

        /// <summary>A replica that knows a leader, or null.</summary>
        public Surveyed? WithLeader { get; }

        /// <summary>A voter whose replica can't be used, or null.</summary>
        public Surveyed? UnusableVoter { get; }

        /// <summary>Whether a majority of the voters has described a usable log.</summary>
        public bool MajorityAnswers { get; }

        /// <summary>The members that run and may have a log, but have not described it.</summary>
        public NodeId[] SilentMembers { get; }

        /// <summary>The replicas that could become the only voter, the best one first.</summary>
        public Surveyed[] Survivors { get; }

        /// <summary>Whether asking again would not help.</summary>
        public bool IsSettled => WithLeader is null ? SilentMembers is [] : MajorityAnswers;

        private static bool IsSilent(CallResult<AdminReply> result) => result.Reply switch
        {
            SurveyReply survey => survey.State == SurveyedState.Starting,
            null or { MayHaveRun: true } => true,

            // The node has no replica, so it has no log that could be lost.
            _ => false,
        };
    }
}

/// <summary>The last step of <see cref="RecoverShard"/>: asks the replica at <paramref name="Node"/> to become the only voter.</summary>
internal sealed record BecomeOnlyVoter(NodeId Node) : AdminRequest
{
    /// <inheritdoc/>
    public override Receiver Receiver => Receiver.Replica;

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, clock) =>
        replica.Raft.Recover(clock.WallMs, clock.Now, context.Cluster.DirectoryOf)
            ? new(ChangeCode.UnderWay)
            : new(ChangeCode.Refused, "it has a leader or may have one, or the replica has no part in it any more: nothing was changed"));
}
