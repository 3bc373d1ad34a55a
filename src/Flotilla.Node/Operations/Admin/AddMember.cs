using Flotilla.Contracts;
using Flotilla.Node.Access;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// Asks a shard's leader to add a node as a voter. The node is a learner until it has caught up. <see cref="AddNode"/> sends the request.
/// </summary>
/// <param name="Node">The node.</param>
/// <param name="Address">The node's RPC address, if the operator gave it.</param>
internal record AddMember(NodeId Node, string? Address) : AdminRequest
{
    /// <inheritdoc/>
    public override async Task<AdminReply> HandleAsync(AdminContext context)
    {
        // The sender ends an earlier removal first. Until this process has heard of that, it would refuse the node's certificate.
        var cluster = context.Cluster;
        if (cluster.HasRemovalOf(Node))
        {
            return new AdminReply(ChangeCode.UnderWay, $"{Node} was removed, and is being admitted again");
        }

        // The node is contacted before the request goes to the loop, because the loop must not wait.
        var process = context.Services.Transport.LivingProcess(Node);
        InvitationResult? invitation = null;
        var address = Address ?? cluster.Nodes.GetValueOrDefault(Node).Rpc;
        var isUnconnected = process is null && Node != cluster.Self;
        if (isUnconnected && context.Local.Status.Role == Role.Leader && address is not null)
        {
            invitation = await context.Services.Adoption.BeginAsync(Node, address);
        }

        var candidate = new Candidate(process, GivenAddress.Compare(Node, Address, process?.Rpc, cluster.Nodes), invitation);
        return await context.ReplyOnLoopAsync((replica, clock) =>
            Refusal(context, replica, candidate)
            ?? Progress(context, replica, candidate, clock)
            ?? Add(context, replica, candidate, clock));
    }

    /// <summary>Why this process can't become the member; null if it can.</summary>
    private MemberReply? Refusal(AdminContext context, Replica replica, Candidate candidate)
    {
        var knownDirectory = replica.Raft.IncarnationOf(Node);
        if (replica.Raft.Configuration.Find(Node) is { Suffrage: Suffrage.Outgoing })
        {
            return new(ChangeCode.Busy, $"{Node} is being removed from it: try again when that is done", knownDirectory);
        }

        if (candidate.Address.Refusal is { } refusal)
        {
            return new(ChangeCode.WrongNode, refusal, knownDirectory);
        }

        if (candidate.Process?.OnlyShard is { } only && only != context.Shard)
        {
            return new(ChangeCode.OtherShard, $"{Node} was started for shard {only} only, so it can't join another one", knownDirectory);
        }

        // A process that is still being invited may have another data directory than the member, so nothing is known about it yet.
        return candidate.Invitation is { Code: ChangeCode.WrongNode or ChangeCode.OtherCluster or ChangeCode.UnderWay } invitation
            ? new(invitation.Code, invitation.Detail, knownDirectory)
            : null;
    }

    /// <summary>The reply if the node is already a member, or only needs to be admitted; null if it must be added as a learner.</summary>
    private AdminReply? Progress(AdminContext context, Replica replica, Candidate candidate, ClockReading clock)
    {
        var raft = replica.Raft;
        var knownDirectory = raft.IncarnationOf(Node);
        var member = raft.Configuration.Find(Node);
        var isSameDirectory = candidate.Process is null || knownDirectory == candidate.Process.Incarnation;
        if (member is not null && !isSameDirectory)
        {
            return null; // The process has another data directory than the member, so the member's progress is not that of this process.
        }

        // An operator had begun to remove (drain) this member, so adding it cancels that removal.
        if (member is { IsDrained: true })
        {
            return Admit(replica, clock);
        }

        if (this is AdmitNode && candidate.Process is not null)
        {
            if (context.Cluster.TraitsOf(Node) is null)
            {
                return new MemberReply(ChangeCode.UnderWay, $"{Node} has not said yet whether it has a zone", knownDirectory);
            }

            if (context.Cluster.PlacesReplicasAt(Node))
            {
                return Admit(replica, clock);
            }
        }

        if (member is null)
        {
            return null;
        }

        var committedMember = raft.CommittedConfiguration.Configuration.Find(Node);
        if (member is { Suffrage: Suffrage.Voter } && committedMember is { Suffrage: Suffrage.Voter })
        {
            return new MemberReply(ChangeCode.Done, $"{Node} votes{candidate.Address.Note}", knownDirectory);
        }

        var behind = raft.Log.LastIndex.Value - raft.MatchOf(Node).Value;
        var progress = $"{Node} is a learner, {behind} entries behind{context.Local.News.Meter.Describe()}{candidate.Address.Note}";
        var detail = candidate.Process is null ? $"{Node} is a learner and down" : progress;
        return new MemberReply(ChangeCode.UnderWay, detail, knownDirectory);
    }

    private AdminReply Add(AdminContext context, Replica replica, Candidate candidate, ClockReading clock)
    {
        var knownDirectory = replica.Raft.IncarnationOf(Node);
        if (candidate.Process is not { } process)
        {
            var failure = candidate.Invitation
                ?? new InvitationResult(ChangeCode.Unreachable, $"node {Node} can't be reached, and its RPC address is not known: give it");
            return new MemberReply(failure.Code, failure.Detail, knownDirectory);
        }

        var shardBytes = MemoryMonitor.BytesOf(context.Local.Status);
        var freeBytes = context.Services.Replicas.Memory.SpaceForReplicaAt(Node);
        if (shardBytes > freeBytes)
        {
            return new MemberReply(
                ChangeCode.Refused,
                $"it takes {shardBytes >> 20} MiB, and {Node} has capacity for {freeBytes >> 20} MiB: "
                    + "give that node a larger disk, or more memory (--memory) if an upgrade is not finished",
                knownDirectory);
        }

        return replica.AddMember(Node, process.Incarnation, process.Rpc ?? Address ?? "", clock) switch
        {
            ChangeOutcome.Accepted or ChangeOutcome.AlreadyDone =>
                new MemberReply(ChangeCode.UnderWay, $"{Node} becomes a learner{candidate.Address.Note}", process.Incarnation),
            ChangeOutcome.MembershipIsTaken => new MemberReply(
                ChangeCode.MembershipIsTaken,
                $"it knows node {Node} with another data directory: first run {ShellLine.Of("flotilla remove-node", Node.Value)}",
                knownDirectory),
            ChangeOutcome.TooManyMembers =>
                new AdminReply(ChangeCode.TooManyMembers, $"it has {Configuration.MaxMembers} members already: remove one first"),
            var other => MemberReply.NotAccepted(other, replica),
        };
    }

    /// <summary>Clears the marks that keep placement from giving the node a replica.</summary>
    private AdminReply Admit(Replica replica, ClockReading clock)
    {
        return replica.ChangeMembers(raft => raft.Welcome(Node, clock.Now)) switch
        {
            ChangeOutcome.AlreadyDone => new(ChangeCode.Done, $"{Node} may have a replica"),
            ChangeOutcome.Accepted or ChangeOutcome.ChangeUnderWay => new(ChangeCode.UnderWay, $"{Node} is being admitted"),
            var other => MemberReply.NotAccepted(other, replica),
        };
    }

    /// <summary>What the leader's node has found out about the node to add.</summary>
    /// <param name="Process">The node's process; null if it is not connected.</param>
    /// <param name="Address">Whether the operator's address is the address of that process.</param>
    /// <param name="Invitation">The result of inviting the node; null if it was not invited.</param>
    private sealed record Candidate(Hello? Process, GivenAddress Address, InvitationResult? Invitation);
}

/// <summary>
/// Like <see cref="AddMember"/>, except that a node with a zone is only admitted: placement then decides which replicas it gets.
/// </summary>
internal sealed record AdmitNode(NodeId Node, string? Address) : AddMember(Node, Address);
