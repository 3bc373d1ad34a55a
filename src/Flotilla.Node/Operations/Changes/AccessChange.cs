using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Changes;

/// <summary>
/// Replaces the document of users and permissions at the leader of the shard that keeps it, and confirms its version there.
/// <see cref="Topology.Ownership.AccessHolders"/> argues why no committed version is lost.
/// </summary>
internal static class AccessChange
{
    private const int PollMs = 5;

    private static readonly ChangeReply NotReady = new(ChangeCode.NotReady);

    /// <summary>
    /// Proposes the next version, or says what became of it. Repeat the request until it is done or refused. An answer under way with a
    /// version above the next one means that this replica can't tell whether an earlier request took effect.
    /// </summary>
    /// <param name="replica">The leader, on its thread.</param>
    /// <param name="key">Its shard.</param>
    /// <param name="change">The new document, and the version that it was made from.</param>
    /// <param name="known">The newest document that this node has heard of.</param>
    /// <param name="gossip">Tells whether this node may have missed a newer one.</param>
    public static (ChangeReply Reply, string? Detail) Replace(
        Replica replica, ShardKey key, ShardChange change, KnownAccess known, Gossip gossip)
    {
        var present = replica.Ownership.AccessVersion;
        if (Refusal(replica, key, known, gossip) is { } refusal)
        {
            return refusal;
        }

        if (replica.Raft.Level < FormatLevel.Access)
        {
            return (
                Reply(ChangeCode.NeedsUpgrade, present),
                "its log is still in the format of earlier releases, which don't support users: finish the upgrade first, "
                    + "with flotilla upgrade finish");
        }

        if (replica.Raft.Level < FormatLevel.ManyUsers
            && (AccessPages.AreNamedIn(change.Access) || change.Access.Length > DescriptorCodec.MaxAccess))
        {
            return (NotReady, "its format level is being raised: try again");
        }

        if (present < change.AccessVersion || (present == 0 && !gossip.IsComparedOrAlone))
        {
            return (NotReady, "its leader may not have heard of the newest users yet: try again");
        }

        var next = AccessPages.VersionAfter(change.AccessVersion, change.Access);
        if (present == change.AccessVersion)
        {
            return replica.Moves.Propose(new ShardLogEntry.SetAccess(next, change.Access))
                ? (Reply(ChangeCode.UnderWay, present), "it is being written")
                : (NotReady, "its leader is new, or is transferring leadership: try again");
        }

        return replica.Ownership.HadAccess(next, change.Access.Span) switch
        {
            true => (Reply(ChangeCode.Done, present), null),
            null when present >= next => (Reply(ChangeCode.UnderWay, present), null),
            _ => (Reply(ChangeCode.Refused, present), null),
        };
    }

    /// <summary>Returns the version in the log, once a majority of voters has answered a heartbeat that was sent after the call.</summary>
    /// <remarks>
    /// As for linearizable reads (docs/internals/raft.md): the leader has applied an entry of its term, so it knows all that was committed
    /// before the call. The heartbeats show that there was no later leader then.
    /// </remarks>
    public static async Task<(ChangeReply Reply, string? Detail)> ConfirmAsync(
        HostedReplica local, KnownAccess known, Gossip gossip, TimeSpan timeout)
    {
        var key = new ShardKey(local.Genesis.Shard, local.Genesis.Group.Value);
        var deadline = NodeClock.Now.PlusMs(timeout.TotalMilliseconds);
        var (term, round, index) = (Term.Zero, 0UL, LogIndex.Zero);
        var (reply, detail) = await ActAsync((replica, clock) =>
        {
            if (Refusal(replica, key, known, gossip) is { } refusal)
            {
                return refusal;
            }

            (term, round, index) = (replica.Raft.Term, replica.Raft.BeginRound(clock.Now), replica.Raft.CommitIndex);
            return (Reply(ChangeCode.UnderWay, 0), null);
        });
        while (reply.Code == ChangeCode.UnderWay && NodeClock.Now < deadline)
        {
            await Machine.Current.Delay(PollMs);
            (reply, detail) = await ActAsync((replica, _) =>
                replica.Raft.Role != Role.Leader || replica.Raft.Term != term ? (Reply(ChangeCode.NotLeader, 0), null)
                : replica.LastApplied >= index && replica.Raft.IsConfirmed(round)
                    ? (Reply(ChangeCode.Done, replica.Ownership.AccessVersion), null)
                : (Reply(ChangeCode.UnderWay, 0), "a majority of its voters has not answered"));
        }

        return (reply, detail);

        Task<(ChangeReply Reply, string? Detail)> ActAsync(Func<Replica, ClockReading, (ChangeReply Reply, string? Detail)> act) =>
            ChangeServer.ActAsync(local, act, (Reply(ChangeCode.NotLeader, 0), null), timeout);
    }

    private static ChangeReply Reply(ChangeCode code, ulong version) => new(code) { AccessVersion = version };

    /// <summary>Why this leader can't answer for the document, or not yet; null if it can. It first copies a newer version.</summary>
    private static (ChangeReply Reply, string? Detail)? Refusal(Replica replica, ShardKey key, KnownAccess known, Gossip gossip)
    {
        if (replica.Raft.Role != Role.Leader)
        {
            return (Reply(ChangeCode.NotLeader, 0), null);
        }

        if (replica.LastTerm != replica.Raft.Term)
        {
            return (NotReady, "its leader is new: try again");
        }

        if (replica.Ownership.State == ShardState.Retired || known.Keeper?.Key != key)
        {
            return (NotReady, "another shard keeps the users: try again");
        }

        if (replica.Raft.Level < FormatLevel.Access)
        {
            // No log has a version yet.
            return known.State.Version == 0 ? null : (NotReady, "its format level is being raised: try again");
        }

        var missing = AccessPages.Part(known.State.Pages.NewerThan(replica.Ownership.Access));
        if (missing.Count == 0)
        {
            return null;
        }

        if (replica.Raft.Level < FormatLevel.ManyUsers && missing is not [{ Number: 0 }])
        {
            return (NotReady, "its format level is being raised: try again");
        }

        _ = gossip.IsComparedOrAlone && replica.Moves.Propose(new ShardLogEntry.SetAccess(
            replica.Ownership.Access.With(missing).Version,
            replica.Raft.Level < FormatLevel.ManyUsers ? missing[0].Content : AccessPages.Write(missing)));
        return (NotReady, $"it takes over version {known.State.Version} of the users: try again");
    }
}
