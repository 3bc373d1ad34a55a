using Flotilla.Contracts;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Operations.Placement;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

using Act = System.Func<
    Flotilla.Shards.Replica, Flotilla.Shards.Hosting.ClockReading, (Flotilla.Wire.Peers.ChangeReply Reply, string? Detail)>;

namespace Flotilla.Node.Operations.Changes;

/// <summary>
/// Executes operators' commands at a replica that leads, on its loop's thread, and reports their status. Raft makes the decisions
/// about members. This class adds what only the node knows: the data directories of connected nodes, and which nodes are down.
/// Thread-safe.
/// </summary>
/// <param name="cluster">The cluster as this process knows it.</param>
/// <param name="transport">The streams to other nodes.</param>
/// <param name="gossip">The owners of slots.</param>
/// <param name="replicas">The replicas here.</param>
/// <param name="inviter">Invites nodes that belong to no cluster.</param>
/// <param name="survey">What placement knows of the nodes.</param>
/// <param name="single">The only shard of this process; null for any.</param>
internal sealed class ChangeServer(
    ClusterState cluster, PeerTransport transport, Gossip gossip, LocalReplicas replicas, Inviter inviter, FleetSurvey survey,
    ShardId? single)
{
    private const int PollMs = 20;

    private static readonly TimeSpan AdoptTimeout = TimeSpan.FromMilliseconds(500);

    private static readonly ChangeReply NotLeader = new(ChangeCode.NotLeader);

    private readonly CopyGrants _grants = new(cluster);
    private readonly MemberRemoval _removal = new(cluster, transport, survey);

    /// <summary>
    /// Executes a command that another process has sent, and answers it. Never throws, so it needs no awaiter.
    /// </summary>
    public async Task ServeAsync(PeerSession session, CallRequest request, ShardChange change)
    {
        var (shard, leader) = (request.Shard, default(NodeId));
        (ChangeReply Reply, string? Detail) answer;
        if (change.Kind == ChangeKind.CreateShard)
        {
            answer = change.Node == cluster.Self
                ? Create(shard)
                : (new ChangeReply(ChangeCode.WrongNode), $"node {cluster.Self} answers here, not {change.Node}");
        }
        else if (change.Kind == ChangeKind.GrantCopy)
        {
            answer = (new ChangeReply(await _grants.AnswerAsync(shard, change, TimeSpan.FromMilliseconds(request.TimeoutMs))), null);
        }
        else if (cluster.Table.OfAny(shard) is { } route)
        {
            answer = route.Hosted is { } local
                ? await RequestAsync(local, change, TimeSpan.FromMilliseconds(request.TimeoutMs))
                : (NotLeader, null);
            leader = route.Leader.Leader;
        }
        else
        {
            session.Reply(new CallReply(
                request.Id, CommandResult.Of(ResultCode.NotLeader), null, default, null, $"node {cluster.Self} knows no shard {shard}"));
            return;
        }

        session.Reply(new CallReply(request.Id, default, null, leader, null, answer.Detail) { Change = answer.Reply });
    }

    /// <summary>Executes a command at the local replica. Answers after <paramref name="timeout"/> at the latest.</summary>
    public async Task<(ChangeReply Reply, string? Detail)> RequestAsync(HostedReplica local, ShardChange change, TimeSpan timeout)
    {
        if (change.Kind == ChangeKind.ConfirmAccess)
        {
            return await AccessChange.ConfirmAsync(local, cluster.Access, gossip, timeout);
        }

        Act act = change.Kind switch
        {
            // These two also work without a leader.
            ChangeKind.Survey => (replica, _) => Recovery.Survey(replica, cluster),
            ChangeKind.Recover => (replica, clock) => Recovery.Begin(replica, cluster, clock),
            ChangeKind.AddMember or ChangeKind.AdmitNode => IfLeader(await AddAsync(local, change)),
            ChangeKind.RemoveMember => IfLeader(await _removal.RemoveAsync(local, change, timeout)),
            ChangeKind.ConfirmRemoval => IfLeader(await MemberRemoval.ConfirmAsync(local, change, timeout)),
            _ => IfLeader((replica, clock) => Change(local, replica, change, clock)),
        };
        return await ActAsync(local, act, (NotLeader, "the node that led is stopping or stalled"), timeout);
    }

    private static Act IfLeader(Act act) =>
        (replica, clock) => replica.Raft.Role == Role.Leader ? act(replica, clock) : (NotLeader, null);

    /// <summary>Contacts the new node before the change goes to the loop, because the loop must not wait.</summary>
    private async Task<Act> AddAsync(HostedReplica local, ShardChange change)
    {
        var node = change.Node == cluster.Self ? null : Find(change.Node);
        var adoption = change.Node != cluster.Self
            && node is null
            && local.Status.Role == Role.Leader
            && (change.Address ?? cluster.Nodes.GetValueOrDefault(change.Node).Rpc) is { } address
                ? await AdoptAsync(change.Node, address)
                : null;
        var given = GivenAddress.Compare(change.Node, change.Address, node?.Rpc, cluster.Nodes);
        return (replica, clock) => Add(replica, local, change, node, given, adoption, clock);
    }

    private (ChangeReply Reply, string? Detail) Change(HostedReplica local, Replica replica, ShardChange change, ClockReading clock)
    {
        var key = new ShardKey(local.Genesis.Shard, local.Genesis.Group.Value);
        return change.Kind switch
        {
            ChangeKind.Inspect => Inspect(replica, change.Node),
            ChangeKind.RetireShard => Retire(local, replica),

            // A joining shard would take the other shards' mode again, and keep it after they have switched.
            ChangeKind.SetMode when (change.Mode, replica.Ownership.State) is (ShardMode.Raft, ShardState.Joining)
                && ShardLife.ModeToTake(gossip.View) is not null =>
                (new ChangeReply(ChangeCode.UnderWay), "it is still joining, and until then it has the mode of the other shards"),
            ChangeKind.SetMode => ModeChange.Request(replica, change.Mode, change.Force, clock),
            ChangeKind.Transfer => Transfer(replica, change.Node, clock),
            ChangeKind.RenewEpoch => Renew(replica, change.Index),
            ChangeKind.RaiseLevel => Raise(replica, change.Level, clock),
            ChangeKind.SetRing => RingChange.Request(replica, key, change, gossip.View, local.News.Meter.Describe()),
            ChangeKind.RenewVersions => VersionRenewal.Request(replica, change),
            ChangeKind.SetAccess => AccessChange.Replace(replica, key, change, cluster.Access, gossip),
            ChangeKind.FollowQuotas => QuotaChange.Follow(replica, change.Index.Value, cluster),
            ChangeKind.NoteReads => QuotaChange.NoteReads(replica, change.Reads),
            _ => Snapshot(replica, change.Index),
        };
    }

    /// <summary>
    /// Runs <paramref name="act"/> on the replica's loop. Returns <paramref name="otherwise"/> if the loop ends or takes too long.
    /// </summary>
    internal static async Task<T> ActAsync<T>(HostedReplica local, Func<Replica, ClockReading, T> act, T otherwise, TimeSpan timeout)
    {
        var answered = new TaskCompletionSource<T>(TaskCreationOptions.RunContinuationsAsynchronously);
        if (local.Loop.Inbox.Post(LoopInput.ForAct(local, (replica, clock) => answered.TrySetResult(act(replica, clock)))))
        {
            // If the loop ends meanwhile, the task never completes, so the wait has a limit.
            Task ready = answered.Task;
            await ready.Within(timeout).Quietly();
        }

        return answered.Task.IsCompletedSuccessfully ? await answered.Task : otherwise;
    }

    /// <summary>Tells a node about this cluster and connects to it. Done once its stream is open.</summary>
    public async Task<(ChangeCode Code, string? Detail)> AdoptAsync(NodeId node, string address, TimeSpan timeout)
    {
        var deadline = NodeClock.Now.PlusMs(timeout.TotalMilliseconds);
        while (true)
        {
            if (Find(node) is not null)
            {
                return (ChangeCode.Done, null);
            }

            var adoption = await AdoptAsync(node, address);
            if (adoption.Code != ChangeCode.UnderWay)
            {
                return (adoption.Code, adoption.Detail);
            }

            if (NodeClock.Now >= deadline)
            {
                return (ChangeCode.Unreachable, adoption.Detail);
            }

            await Machine.Current.Delay(PollMs);
        }
    }

    /// <summary>Creates a shard on this node.</summary>
    public (ChangeReply Reply, string? Detail) Create(ShardId shard)
    {
        if (single is { } only && only != shard)
        {
            return (
                new ChangeReply(ChangeCode.OtherShard),
                $"Node {cluster.Self} was started for shard {only} only. Start another node for shard {shard}.");
        }

        // Check again here, because the sender may know less.
        if (cluster.Table.Of(shard) is { } known && known.Hosted?.Genesis.Voters.Contains(cluster.Self) != true)
        {
            return (
                new ChangeReply(ChangeCode.Refused),
                $"Shard {shard} exists already: it is {ClusterState.NameOf(known.Facts.State)}. Give the new one another number.");
        }

        if (cluster.IsRetired(shard))
        {
            return (
                new ChangeReply(ChangeCode.Refused),
                $"Shard {shard} was removed, and shard numbers can't be reused. Give the new one another number.");
        }

        return replicas.Host.Create(shard) is null
            ? (new ChangeReply(ChangeCode.Unreachable), "the node is stopping, or its disk is full: see its log")
            : (new ChangeReply(ChangeCode.Done), null);
    }

    private (ChangeReply Reply, string? Detail) Retire(HostedReplica local, Replica replica)
    {
        var ownership = replica.Ownership;
        switch (ownership.State)
        {
            case ShardState.Retired:
                return (new ChangeReply(ChangeCode.Done), "it is retired");
            case ShardState.Leaving:
                return (new ChangeReply(ChangeCode.UnderWay), $"it is leaving, and still owns {ownership.Slots.Count} slots");
            case ShardState.Active when !cluster.Table.Shards.Any(
                r => r.Shard != local.Genesis.Shard && r.Facts.State == ShardState.Active):
                return (
                    new ChangeReply(ChangeCode.Refused),
                    "it is the last active shard, and its slots would have nowhere to go: add another first");
            default:
                // The caller asks until the shard is leaving: a new leader may drop the entry, and in a register epoch there is none yet.
                var why =
                    !replica.Moves.Propose(new ShardLogEntry.SetState(ShardState.Leaving)) ? "its leader is new, "
                        + "or is transferring leadership: try again"
                    : ownership.Mode is ShardMode.Quorum or ShardMode.Async
                        ? "its mode must be interrupted first, which in async needs every replica"
                    : "the removal is not committed yet: try again";
                return (new ChangeReply(ChangeCode.NotReady), why);
        }
    }

    private static (ChangeReply Reply, string? Detail) Renew(Replica replica, LogIndex epoch)
    {
        replica.Registers.RenewEpoch(new RegisterEpoch(epoch.Value));
        return (new ChangeReply(ChangeCode.UnderWay), null);
    }

    private (ChangeReply Reply, string? Detail) Raise(Replica replica, int level, ClockReading clock)
    {
        bool Reads(NodeId node) => Find(node)?.Release.Reads(level) == true;
        return replica.RaiseLevel(level, Reads, clock) switch
        {
            ChangeOutcome.AlreadyDone => (new ChangeReply(ChangeCode.Done), $"its format level is {replica.Raft.Level}"),
            ChangeOutcome.Accepted => (new ChangeReply(ChangeCode.UnderWay), $"its format level becomes {level}"),
            ChangeOutcome.CannotRead => (
                new ChangeReply(ChangeCode.Unreachable),
                $"{string.Join(", ", replica.Raft.WhoCannotRead(level, Reads))} can't be reached, or can't read format level {level}"),
            var other => Refused(other, replica),
        };
    }

    private Hello? Find(NodeId node) =>
        transport.IsAlive(node) && transport.LinkOf(node)?.Session is { } session ? session.Remote : null;

    /// <summary>
    /// Tells a node about the cluster if it waits to be added, and starts to connect to it. The caller asks again later and then
    /// finds it connected.
    /// </summary>
    private async Task<InvitationResult> AdoptAsync(NodeId node, string address)
    {
        if (await inviter.TellAsync(node, address, AdoptTimeout) is not { } adoption)
        {
            return new InvitationResult(ChangeCode.UnderWay, $"node {node} at {address} is being invited to this cluster");
        }

        if (adoption.Code != ChangeCode.Done)
        {
            return adoption;
        }

        transport.Connect(node, address);
        var complaint = transport.LinkOf(node)?.LastComplaint is { } said ? $" ({said})" : "";
        return new InvitationResult(
            ChangeCode.UnderWay, $"node {node} at {address} belongs to this cluster; it is not connected yet{complaint}");
    }

    private (ChangeReply Reply, string? Detail) Add(
        Replica replica,
        HostedReplica local,
        ShardChange change,
        Hello? node,
        GivenAddress address,
        InvitationResult? adoption,
        ClockReading clock)
    {
        var raft = replica.Raft;
        var id = change.Node;
        var known = raft.IncarnationOf(id);
        var member = raft.Configuration.Find(id);
        if (member is { Suffrage: Suffrage.Outgoing })
        {
            return (new ChangeReply(ChangeCode.Busy, known), $"{id} is being removed from it: try again when that is done");
        }

        if (address.Refusal is { } refusal)
        {
            return (new ChangeReply(ChangeCode.WrongNode, known), refusal);
        }

        if (node?.OnlyShard is { } only && only != local.Genesis.Shard)
        {
            return (new ChangeReply(ChangeCode.OtherShard, known), $"{id} was started for shard {only} only, so it can't join another one");
        }

        var isSameDirectory = node is null || known == node.Incarnation;
        // The process that was just invited to this cluster may have another data directory than the member.
        if (adoption is { Code: ChangeCode.WrongNode or ChangeCode.OtherCluster or ChangeCode.UnderWay })
        {
            return (new ChangeReply(adoption.Code, known), adoption.Detail);
        }

        if (isSameDirectory && member is { IsDrained: true })
        {
            return Welcome(replica, id, clock);
        }

        if (change.Kind == ChangeKind.AdmitNode && node is not null && (isSameDirectory || member is null))
        {
            if (cluster.TraitsOf(id) is null)
            {
                return (new ChangeReply(ChangeCode.UnderWay, known), $"{id} has not said yet whether it has a zone");
            }

            if (cluster.PlacesReplicasAt(id))
            {
                return Welcome(replica, id, clock);
            }
        }

        if (isSameDirectory
            && member is { Suffrage: Suffrage.Voter }
            && raft.CommittedConfiguration.Configuration.Find(id) is { Suffrage: Suffrage.Voter })
        {
            return (new ChangeReply(ChangeCode.Done, known), $"{id} votes{address.Note}");
        }

        if (isSameDirectory && member is not null)
        {
            var lacks = raft.Log.LastIndex.Value - raft.MatchOf(id).Value;
            var progress = $"{id} is a learner, {lacks} entries behind{local.News.Meter.Describe()}{address.Note}";
            return (new ChangeReply(ChangeCode.UnderWay, known), node is null ? $"{id} is a learner and down" : progress);
        }

        if (node is null)
        {
            return (
                new ChangeReply(adoption?.Code ?? ChangeCode.Unreachable, known),
                adoption?.Detail ?? $"node {id} can't be reached, and its RPC address is not known: give it");
        }

        if (MemoryMonitor.BytesOf(local.Status) is var bytes && replicas.Memory.FreeSpaceAt(id) is var space && bytes > space)
        {
            return (
                new ChangeReply(ChangeCode.Refused, known),
                $"it takes {bytes >> 20} MiB, and {id} has capacity for {space >> 20} MiB: "
                    + "give that node a larger disk, or more memory (--memory) if an upgrade is not finished");
        }

        return replica.AddMember(id, node.Incarnation, node.Rpc ?? change.Address ?? "", clock) switch
        {
            ChangeOutcome.Accepted or ChangeOutcome.AlreadyDone => (
                new ChangeReply(ChangeCode.UnderWay, node.Incarnation), $"{id} becomes a learner{address.Note}"),
            ChangeOutcome.MembershipIsTaken => (
                new ChangeReply(ChangeCode.MembershipIsTaken, known),
                $"it knows node {id} with another data directory: first run {ShellLine.Of("flotilla remove-node", id.Value)}"),
            ChangeOutcome.TooManyMembers => (
                new ChangeReply(ChangeCode.TooManyMembers), $"it has {Configuration.MaxMembers} members already: remove one first"),
            var other => Refused(other, replica),
        };
    }

    private static (ChangeReply Reply, string? Detail) Welcome(Replica replica, NodeId id, ClockReading clock) =>
        (replica.Raft.Level < FormatLevel.Placement
            ? ChangeOutcome.NotReady
            : replica.ChangeMembers(raft => raft.Welcome(id, clock.Now))) switch
        {
            ChangeOutcome.AlreadyDone => (new ChangeReply(ChangeCode.Done), $"{id} may have a replica"),
            ChangeOutcome.Accepted or ChangeOutcome.ChangeUnderWay => (new ChangeReply(ChangeCode.UnderWay), $"{id} is being admitted"),
            var other => Refused(other, replica),
        };

    private static (ChangeReply Reply, string? Detail) Inspect(Replica replica, NodeId node)
    {
        var raft = replica.Raft;
        var isMember = raft.Configuration.Find(node) is not null || raft.CommittedConfiguration.Configuration.Find(node) is not null;
        return (new ChangeReply(isMember ? ChangeCode.UnderWay : ChangeCode.Done, raft.IncarnationOf(node)), null);
    }

    private (ChangeReply Reply, string? Detail) Transfer(Replica replica, NodeId target, ClockReading clock)
    {
        if (target == cluster.Self)
        {
            return (new ChangeReply(ChangeCode.Done), $"{target} leads");
        }

        if (!target.IsNone && !replica.Raft.Configuration.IsVoter(target))
        {
            return (
                new ChangeReply(ChangeCode.Refused),
                $"node {target} has no vote in it, so it can't lead; the voters are "
                    + $"{string.Join(", ", replica.Raft.Configuration.Voters)}");
        }

        return replica.TransferLeadership(target, clock) || !replica.Raft.AcceptsProposals
            ? (new ChangeReply(ChangeCode.UnderWay), $"{cluster.Self} is transferring leadership")
            : (new ChangeReply(ChangeCode.Refused),
                replica.Raft.ReplicasDiffer ? "its replicas differ, so only a voter with the leader's data can take over"
                : target.IsNone ? "no other voter answers, so nobody else can lead it"
                : $"node {target} does not answer, so it can't lead");
    }

    private static (ChangeReply Reply, string? Detail) Snapshot(Replica replica, LogIndex upTo)
    {
        var taken = replica.Raft.SavedIndex;
        var wanted = upTo == LogIndex.Zero ? replica.LastApplied : upTo;
        if (taken >= wanted)
        {
            return (new ChangeReply(ChangeCode.Done, Index: wanted), $"everything up to entry {taken} is in a snapshot");
        }

        if (upTo == LogIndex.Zero)
        {
            replica.Saves.RequestSnapshot();
        }

        return (new ChangeReply(ChangeCode.UnderWay, Index: wanted), $"a snapshot of everything up to entry {wanted} is being written");
    }

    /// <summary>The answer if Raft has not accepted a change.</summary>
    internal static (ChangeReply Reply, string? Detail) Refused(ChangeOutcome outcome, Replica replica) => outcome switch
    {
        ChangeOutcome.ChangeUnderWay => (
            new ChangeReply(ChangeCode.Busy),
            $"another change of its members is under way ({replica.Raft.Configuration}), and only one can run at a time: try again when it "
                + "is done"),
        ChangeOutcome.NotReady => (new ChangeReply(ChangeCode.NotReady), "its leader is new, or is transferring leadership: try again"),
        ChangeOutcome.HeldBack when replica.Registers.Epoch is { Kind: RegisterKind.Async, Missing: { Count: > 0 } missing } => (
            new ChangeReply(ChangeCode.UnderWay),
            $"it is in mode async, and {string.Join(", ", missing)} does not answer: "
            + "start it, or give up the writes that only it holds with flotilla mode raft --force"),
        ChangeOutcome.HeldBack => (
            new ChangeReply(ChangeCode.UnderWay), "it first interrupts its mode: the change continues by itself"),
        ChangeOutcome.ShutOut => (
            new ChangeReply(ChangeCode.Refused),
            "the shard was recovered without this node's data directory, which may be outdated: start the node with an empty one"),
        _ => (NotLeader, null),
    };
}
