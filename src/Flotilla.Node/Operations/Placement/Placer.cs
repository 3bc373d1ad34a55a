using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Operations.Placement;

/// <summary>
/// Repairs and balances the replicas of the shards that this node leads, by the steps that <see cref="PlacementRule"/> chooses
/// (docs/internals/placement.md). It makes one copy at a time, so that most of the node's capacity stays with the clients. It remembers
/// nothing that the next leader needs.
/// <para>A copy adds a learner on another node. In a swap, that learner then replaces a voter. Before a copy begins, the target node must
/// agree to receive it, which is called a grant. A drained voter is one that an operator is removing, and that waits for a
/// successor.</para>
/// </summary>
/// <param name="cluster">The nodes and shards.</param>
/// <param name="gossip">Tells whether they are up to date.</param>
/// <param name="survey">What the rule needs of them.</param>
/// <param name="calls">Asks other nodes for grants.</param>
/// <param name="client">Sends removals to the leaders here.</param>
/// <param name="replaceAfter">The silence after which a node is gone; null for never.</param>
/// <param name="log">The log.</param>
internal sealed class Placer(
    ClusterState cluster, Gossip gossip, FleetSurvey survey, PeerCalls calls, AdminClient client, TimeSpan? replaceAfter, ILogger log)
    : PeriodicTask("the placement of replicas")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan PeriodWithWork = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan HeldBackTimeout = TimeSpan.FromSeconds(5);

    /// <summary>How long a copy may stall, and how long a drained voter waits for a node that takes no replicas.</summary>
    private readonly TimeSpan _timeout = TimeoutFor(replaceAfter);

    private readonly RepairPriority _repairs = new(TimeoutFor(replaceAfter));

    private readonly StallTimer<(LogIndex Configuration, NodeId Learner, (LogIndex, long, LogIndex) Progress)> _copies = new();
    private readonly StallTimer<(bool IsHeld, NodeId Learner)> _heldBack = new();
    private readonly StallTimer<NodeId> _withoutSuccessor = new();
    private readonly Dictionary<(ShardId Shard, NodeId Node), Instant> _refusals = []; // When a node last refused or failed a shard's copy.

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var led = cluster.Table.Shards.Select(LedShardOf).OfType<LedShard>().ToList();
        _copies.KeepOnly(led.Where(static shard => !shard.Configuration.Copy.IsNone).Select(static shard => shard.Route.Shard));
        _withoutSuccessor.KeepOnly(led.Where(static shard => shard.WaitsForSuccessor).Select(static shard => shard.Route.Shard));
        ForgetOldRefusals();

        if (led.Count == 0)
        {
            return Period;
        }

        var fleet = survey.Take();
        var isCopying = false;
        foreach (var shard in led)
        {
            isCopying |= await FollowCopyAsync(shard);
            await FollowDrainAsync(shard.Route, fleet);
        }

        var plans = PlanSteps(led, fleet);
        var hasWork = isCopying || plans.Count > 0;

        var repairsComeFirst = _repairs.HoldsBack(plans.Count == 0 ? [] : SurveyedShard.All(cluster, survey), fleet, NodeClock.Now);
        if (repairsComeFirst)
        {
            plans.RemoveAll(static plan => !plan.Step.IsRepair);
        }

        await YieldToRepairsAsync(led, fleet, isRepairWaiting: repairsComeFirst && plans.Count > 0);
        _heldBack.KeepOnly(plans.Select(static plan => plan.Step.Shard));

        // While a copy runs, no other begins. Otherwise begin the first step that succeeds, and try each target node only once.
        if (!isCopying)
        {
            foreach (var (shard, step) in plans.DistinctBy(static plan => plan.Step.To))
            {
                if (await TryBeginAsync(shard, step, fleet))
                {
                    break;
                }
            }
        }

        return hasWork ? PeriodWithWork : Period;
    }

    private void ForgetOldRefusals()
    {
        var expired = _refusals.Where(refusal => NodeClock.Now.MsSince(refusal.Value) >= _timeout.TotalMilliseconds).ToList();
        foreach (var refusal in expired)
        {
            _refusals.Remove(refusal.Key);
        }
    }

    /// <summary>The next step of each shard that has one, ordered by the step's reason, and then by the fewest working voters.</summary>
    private List<(LedShard Shard, PlacementStep Step)> PlanSteps(List<LedShard> led, Fleet fleet)
    {
        var plans = new List<(LedShard Shard, PlacementStep Step)>();
        foreach (var shard in led)
        {
            if (NextStep(shard, fleet) is { } step)
            {
                plans.Add((shard, step));
            }
        }

        return [.. plans.OrderBy(static plan => (plan.Step.Reason, plan.Shard.Members.Working.Count(), plan.Step.Shard))];
    }

    private static TimeSpan TimeoutFor(TimeSpan? replaceAfter) =>
        TimeSpan.FromSeconds(Math.Clamp(replaceAfter?.TotalSeconds ?? double.MaxValue, 5, 60));

    private LedShard? LedShardOf(ShardRoute route)
    {
        if (route.Hosted is not { Status.Role: Role.Leader } local)
        {
            return null;
        }

        var (configuration, isCommitted) = local.Configuration;
        var known = local.Members;
        var members = survey.Of(route, ShardMembers.Of(default, configuration), node => known.Find(node)?.Incarnation ?? default) with
        {
            Bytes = MemoryMonitor.BytesOf(local.Status),
            Refusing = [.. _refusals.Keys.Where(refusal => refusal.Shard == route.Shard).Select(static refusal => refusal.Node)],
        };
        return new LedShard(route, local, configuration, isCommitted && !configuration.IsJoint, members);
    }

    private PlacementStep? NextStep(LedShard shard, Fleet fleet)
    {
        // In mode async, a change of members needs an answer from every voter, so it would wait for the silent voter.
        var waitsForSilent = shard.Route.Facts is { Mode: ShardMode.Async, IsOpen: true } && shard.Members.Silent.Count > 0;
        if (!shard.IsSettled || waitsForSilent || !shard.Configuration.Copy.IsNone)
        {
            return null;
        }

        var mayCopy = shard.Configuration.Level >= FormatLevel.Oldest && shard.Local.Status.Divergence is null && KnowsCluster(shard);
        return mayCopy ? PlacementRule.Next(shard.Members, fleet) : null;
    }

    // Whether the routing table is known to be current. That takes a gossip exchange with another node that has a replica, and the only
    // voter of a shard may have no such peer.
    private bool KnowsCluster(LedShard shard) => gossip.IsCompared || shard.Members.Voters.Count == 1;

    private async Task<bool> TryBeginAsync(LedShard shard, PlacementStep step, Fleet fleet)
    {
        var learner = new Member(step.To, Suffrage.Learner, fleet.Find(step.To)!.Directory, cluster.Nodes[step.To].Rpc ?? "");

        // First the target node must agree. If it refuses this shard outright, it is not asked again for a while.
        var grant = await RequestGrantAsync(shard, learner, fleet.CountOf(step.To));
        if (grant == ChangeCode.Refused)
        {
            _refusals[(step.Shard, step.To)] = NodeClock.Now;
        }

        if (grant != ChangeCode.Done)
        {
            return false;
        }

        var outcome = await ChangeAsync(shard, (raft, now) => raft.BeginCopy(learner, step.From, now));
        if (outcome == ChangeOutcome.Accepted && step.From.IsNone)
        {
            log.AddsMember(step.Shard, step.To, fleet.Replicas);
        }
        else if (outcome == ChangeOutcome.Accepted)
        {
            var why = PlacementOutlook.Why(step, cluster);
            log.SwapBegins(step.Shard, step.To, step.From, why);
        }

        // In the modes quorum and async, a change of members is held back until the shard has interrupted its mode. If that takes
        // too long, the target counts as refusing, so that this shard does not keep the grant and the turn from other shards.
        var isHeld = outcome == ChangeOutcome.HeldBack;
        var unchangedFor = _heldBack.Of(step.Shard, (isHeld, step.To));
        if (isHeld && unchangedFor >= HeldBackTimeout)
        {
            _refusals[(step.Shard, step.To)] = NodeClock.Now;
            _heldBack.KeepOnly([]);
        }

        return isHeld || outcome == ChangeOutcome.Accepted;
    }

    /// <summary>Renews the grant of a copy that advances, and drops one that does not. Returns whether one advances.</summary>
    private async Task<bool> FollowCopyAsync(LedShard shard)
    {
        if (shard.Configuration.Find(shard.Configuration.Copy) is not { } learner)
        {
            return false;
        }

        var state = await shard.Local.RunOnLoopAsync(
            (replica, _) => (replica.Raft.ConfigurationIndex, learner.Id, replica.Raft.ProgressOf(learner.Id)),
            otherwise: default,
            Period);
        if (_copies.Of(shard.Route.Shard, state) < _timeout)
        {
            var answers = !shard.Members.Silent.Contains(learner.Id);

            if (answers)
            {
                // Renew the grant. The highest possible count keeps the target from declining because of its number of replicas.
                _ = await RequestGrantAsync(shard, learner, believedReplicas: int.MaxValue);
            }

            return answers;
        }

        if (await ChangeAsync(shard, static (raft, now) => raft.DropCopy(now)) == ChangeOutcome.Accepted)
        {
            _refusals[(shard.Route.Shard, learner.Id)] = NodeClock.Now;
            log.CopyIsDropped(shard.Route.Shard, learner.Id);
        }

        return false;
    }

    /// <summary>Drops the voluntary copies that delay a repair, either of their own shard or of another one that is led here.</summary>
    private async Task YieldToRepairsAsync(List<LedShard> led, Fleet fleet, bool isRepairWaiting)
    {
        foreach (var shard in led.Where(static shard => shard is { IsSettled: true, Members.IsMovingVoluntarily: true }))
        {
            var delaysRepair = isRepairWaiting || PlacementRule.Next(shard.Members.WithoutCopy(), fleet) is { IsRepair: true };
            if (delaysRepair && await ChangeAsync(shard, static (raft, now) => raft.DropCopy(now)) == ChangeOutcome.Accepted)
            {
                log.CopyYieldsToRepair(shard.Route.Shard, shard.Configuration.Copy);
            }
        }
    }

    /// <summary>Finishes an operator's removal of a voter that needs no successor after all, or finds none.</summary>
    private async Task FollowDrainAsync(ShardRoute route, Fleet fleetAtTickStart)
    {
        // Each removal takes a while, so what was known at the start of the tick may be long out of date. That is why the shard is read
        // again here, and why the lack of a successor is checked a second time below.
        if (LedShardOf(route) is not { IsSettled: true, Members.Drained: [var drained, ..] } shard)
        {
            return;
        }

        var directory = shard.Configuration.Find(drained)!.Value.Incarnation;
        var removal = new RemoveMember(drained, directory);
        if (!MemberRemoval.NeedsSuccessor(shard.Members, drained, fleetAtTickStart.Replicas)
            || MemberRemoval.IsLost(survey.Silences, route, drained, directory))
        {
            await client.CallLeaderAsync(route, removal);
        }
        else if (shard.WaitsForSuccessor
            && FindsNoSuccessor(shard, drained, fleetAtTickStart)
            && FindsNoSuccessor(shard, drained, survey.Take())
            && !shard.Members.NeedsForWrites(drained))
        {
            await client.CallLeaderAsync(route, removal with { AtOnce = true });
        }
    }

    private bool FindsNoSuccessor(LedShard shard, NodeId drained, Fleet fleet)
    {
        // Nodes that have refused or failed a copy still count as candidates, and so do nodes that may only be restarting. Neither is a
        // reason to give up a healthy replica.
        var others = cluster.Nodes.Keys.Where(node => !shard.Members.Has(node)).ToList();
        var hasCandidate = !PlacementRule.BestAddition(shard.Members with { Refusing = [] }, fleet).IsNone
            || others.Exists(node => !fleet.IsDrained(node) && IsAway(node));

        // The timer restarts whenever its state changes. So without a candidate, it tells how long this voter has lacked one.
        var waited = _withoutSuccessor.Of(shard.Route.Shard, hasCandidate ? default : drained);
        var mayFindOne = !KnowsCluster(shard) || others.Exists(node => fleet.Find(node) is not { TakesReplicas: true });
        return !hasCandidate && (!mayFindOne || waited >= _timeout);

        bool IsAway(NodeId node) => survey.Silences.IsInMaintenance(node) || (!cluster.IsAlive(node) && !survey.Silences.IsGivenUp(node));
    }

    private async Task<ChangeCode> RequestGrantAsync(LedShard shard, Member learner, int believedReplicas)
    {
        var request = new GrantCopy(learner.Id, learner.Incarnation, believedReplicas);
        var result = await calls.CallAsync(learner.Id, shard.Route.Shard, request, AdminClient.CallTimeout);
        return result.Reply?.Code ?? ChangeCode.Unreachable;
    }

    // Runs a change of members on the shard's loop, unless the configuration has changed since the change was decided.
    private static Task<ChangeOutcome> ChangeAsync(
        LedShard shard, Func<Raft.Raft, Instant, ChangeOutcome> change) => shard.Local.RunOnLoopAsync(
        (replica, clock) => replica.Raft.Configuration.Equals(shard.Configuration)
            ? replica.ChangeMembers(raft => change(raft, clock.Now))
            : ChangeOutcome.ChangeUnderWay,
        ChangeOutcome.NotLeader,
        Period);

    /// <summary>A shard that this node leads. It is settled if its configuration is committed, and not joint.</summary>
    private sealed record LedShard(
        ShardRoute Route, HostedReplica Local, Configuration Configuration, bool IsSettled, ShardMembership Members)
    {
        public bool WaitsForSuccessor => Members is { Drained.Count: > 0, IsCopying: false };
    }
}
