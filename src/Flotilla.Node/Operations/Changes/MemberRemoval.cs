using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Raft.Quorum;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Shards.Hosting;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

using Act = System.Func<
    Flotilla.Shards.Replica, Flotilla.Shards.Hosting.ClockReading, (Flotilla.Wire.Peers.ChangeReply Reply, string? Detail)>;

namespace Flotilla.Node.Operations.Changes;

/// <summary>
/// Removes a member at its shard's leader. A healthy voter is only marked as drained if another node can take its copy, and placement then
/// swaps it. Each method returns what to do on the replica's loop. Thread-safe.
/// </summary>
internal sealed class MemberRemoval(ClusterState cluster, FleetSurvey survey)
{
    private const int PollMs = 10;

    /// <summary>The time for a heartbeat and its answer, also through busy loops.</summary>
    private static readonly TimeSpan HeartbeatPatience = TimeSpan.FromMilliseconds(120);

    /// <summary>Whether a voter is worth waiting for: it answers, and the shard has too few voters without it.</summary>
    public static bool NeedsSuccessor(ShardMembership shard, NodeId voter, int replicas) =>
        !shard.Silent.Contains(voter) && shard.Voters.Except(shard.Drained).Count(other => other != voter) < replicas;

    /// <summary>Answers <see cref="ChangeKind.ConfirmRemoval"/>: done if the replica may go, and refused if it must stay.</summary>
    public static async Task<Act> ConfirmAsync(HostedReplica local, ShardChange change, TimeSpan patience)
    {
        var deadline = NodeClock.Now.PlusMs(patience.TotalMilliseconds / 2);
        var round = await ChangeServer.ActAsync(local, BeginRoundIfDue, otherwise: null, patience);
        while (round is not null && NodeClock.Now < deadline && !await ChangeServer.ActAsync(local, IsConfirmed, otherwise: true, patience))
        {
            await Machine.Current.Delay(PollMs);
        }

        return (replica, clock) =>
        {
            var code = (IsConfirmed(replica, clock) ? VerdictOf(replica) : RemovalVerdict.Wait) switch
            {
                RemovalVerdict.Delete => ChangeCode.Done,
                RemovalVerdict.Keep => ChangeCode.Refused,
                _ => ChangeCode.NotReady,
            };
            return (new ChangeReply(code, Index: replica.Raft.CommitIndex, Term: replica.Raft.Term), null);
        };

        RemovalVerdict VerdictOf(Replica replica) => replica.Raft.Judge(change.Node, change.Incarnation);

        (Term Term, ulong Number)? BeginRoundIfDue(Replica replica, ClockReading clock) =>
            VerdictOf(replica) == RemovalVerdict.Wait ? null : (replica.Raft.Term, replica.Raft.BeginRound(clock.Now));

        bool IsConfirmed(Replica replica, ClockReading _) =>
            round is var (term, number) && replica.Raft.Term == term && replica.Raft.IsConfirmed(number);
    }

    /// <summary>
    /// Answers <see cref="ChangeKind.RemoveMember"/>. A voter that has just died or hangs still looks alive for a moment. So the remaining
    /// voters must answer a heartbeat that was sent after the command arrived.
    /// </summary>
    public async Task<Act> RemoveAsync(HostedReplica local, ShardChange change, TimeSpan patience)
    {
        var round = await ChangeServer.ActAsync(
            local, static (replica, clock) => replica.Raft.BeginRound(clock.Now), ulong.MaxValue, patience);
        await Machine.Current.Delay(HeartbeatPatience);
        var waits = !change.Force && WaitsForSuccessor(local, change.Node);
        return (_, clock) => Remove(local, change, round, waits, clock);
    }

    // Once a voter is drained, placement decides when there is no successor for it.
    private bool WaitsForSuccessor(HostedReplica local, NodeId voter)
    {
        if (survey.Replicas is not { } replicas || cluster.Table.Of(local.Genesis.Shard) is not { } route)
        {
            return false;
        }

        var members = local.Members;
        var shard = survey.Of(route, ShardMembers.Of(default, members), node => members.Find(node)?.Incarnation ?? default) with
        {
            Bytes = MemoryWatch.BytesOf(local.View),
        };
        var fleet = survey.Take();
        return NeedsSuccessor(shard, voter, replicas)
            && (shard.Drained.Contains(voter)
                || shard.Learners.Except(shard.Silent).Any()
                || !PlacementRule.BestAddition(shard, fleet).IsNone
                || fleet.Nodes.Any(node => !shard.Has(node.Id) && !fleet.IsDrained(node.Id) && MayBeRestarting(node.Id)));

        bool MayBeRestarting(NodeId node) => !cluster.IsAlive(node) && survey.Silences.Of(node) < TimeSpan.FromMinutes(1);
    }

    private (ChangeReply Reply, string? Detail) Remove(HostedReplica local, ShardChange change, ulong round, bool waits, ClockReading clock)
    {
        var raft = local.Replica.Raft;
        var id = change.Node;
        if (raft.CommittedConfiguration.Configuration.Find(id) is null && raft.Configuration.Find(id) is null)
        {
            return Exclude(local.Replica, change, clock);
        }

        var known = raft.IncarnationOf(id);
        if (!change.Incarnation.IsNone && !known.IsNone && known != change.Incarnation)
        {
            return (new ChangeReply(ChangeCode.Done, known), $"{id} is a member again, with another data directory");
        }

        if (raft.Configuration.Find(id) is null or { Suffrage: Suffrage.Outgoing })
        {
            return (new ChangeReply(ChangeCode.UnderWay, known), $"{id} is being removed");
        }

        return waits && raft.Level >= FormatLevel.Placement && raft.Configuration.IsVoter(id) && !raft.ReplicasDiffer
            ? Drain(local, id, clock)
            : RemoveAtOnce(local.Replica, id, round, clock);
    }

    // A swap leaves no note. Without one, balance would give replicas to a removed node that has a zone.
    private (ChangeReply Reply, string? Detail) Exclude(Replica replica, ShardChange change, ClockReading clock)
    {
        var id = change.Node;
        var directory = change.Incarnation;
        var needsNote = replica.Raft.Level >= FormatLevel.Placement && cluster.ZoneOf(id) is not null
            && directory == cluster.DirectoryOf(id) && !directory.IsNone
            && !replica.Raft.CommittedConfiguration.Configuration.Removed.Contains(new RemovedMember(id, directory));
        if (needsNote)
        {
            _ = replica.ChangeMembers(raft => raft.Exclude(new RemovedMember(id, directory), clock.Now));
        }

        return (new ChangeReply(needsNote ? ChangeCode.UnderWay : ChangeCode.Done), $"{id} is no member");
    }

    private static (ChangeReply Reply, string? Detail) Drain(HostedReplica local, NodeId id, ClockReading clock)
    {
        var replica = local.Replica;
        var known = replica.Raft.IncarnationOf(id);
        var configuration = replica.Raft.Configuration;
        if (configuration.Find(id) is { IsDrained: true } member)
        {
            var successor = member.IsMoving ? $"{configuration.Copy} has its copy" : "another node has its copy";
            return (new ChangeReply(ChangeCode.UnderWay, known), $"{id} stays until {successor}{local.News.Meter.Describe()}");
        }

        return replica.ChangeMembers(raft => raft.Drain(id, clock.Now)) switch
        {
            ChangeOutcome.Accepted => (new ChangeReply(ChangeCode.UnderWay, known), $"{id} stays until another node has its copy"),
            var other => ChangeServer.Refused(other, replica),
        };
    }

    private (ChangeReply Reply, string? Detail) RemoveAtOnce(Replica replica, NodeId id, ulong round, ClockReading clock)
    {
        var raft = replica.Raft;
        var known = raft.IncarnationOf(id);
        NodeId[] left = [.. raft.Configuration.Voters.Where(voter => voter != id)];
        var down = left.Where(voter => !cluster.IsAlive(voter) || !raft.HasAnswered(voter, round)).ToArray();
        if (left.Length > 0 && raft.Configuration.IsVoter(id) && left.Length - down.Length < Majority.Of(left.Length))
        {
            return (
                new ChangeReply(ChangeCode.WouldStop, known),
                $"without {id} its voters are {string.Join(", ", left)}, and {string.Join(", ", down)} can't be reached: it would "
                    + "stop. Start what is down, or remove that first");
        }

        var inSync = replica.Modes.InSync;
        if (inSync.Count > 0 && raft.Configuration.IsVoter(id) && left.Count(inSync.Contains) < Majority.Of(left.Length))
        {
            return (
                new ChangeReply(ChangeCode.WouldStop, known),
                $"without {id} its voters are {string.Join(", ", left)}, of which too few are in sync ({string.Join(", ", inSync)}): "
                    + "wait until the others have caught up, or switch to raft first");
        }

        return replica.RemoveMember(id, clock) switch
        {
            ChangeOutcome.Accepted or ChangeOutcome.AlreadyDone => (new ChangeReply(ChangeCode.UnderWay, known), $"{id} is being removed"),
            ChangeOutcome.LastVoter when replica.Ownership.State == ShardState.Joining && survey.Replicas is not null => (
                new ChangeReply(ChangeCode.UnderWay, known), $"it is new, and {id} stays until it has another voter"),
            ChangeOutcome.LastVoter => (
                new ChangeReply(ChangeCode.LastVoter, known),
                $"{id} is its last voter, with the only copy of its records: add another node first"),
            var other => ChangeServer.Refused(other, replica),
        };
    }
}
