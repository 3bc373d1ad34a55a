using Flotilla.Raft.Progress;

namespace Flotilla.Raft;

/// <content>
/// Chain replication: the leader sends entries only to the first follower of <see cref="Chain"/>, with a route. Each follower
/// relays what it appends to the next one. So the leader sends each entry once, however many followers there are.
/// <para>Why relaying is safe:</para>
/// <list type="number">
/// <item>A relayed message is the leader's own AppendEntries, with the leader's name, term, previous entry, commit index and
/// round, and possibly fewer entries. The receiver treats it as if the leader had sent it, and replies to the leader.</item>
/// <item>Raft allows messages to be late, lost, duplicated and reordered (the paper, 5.1 and figure 2). A relayed message is only
/// a late one.</item>
/// <item>The term fences the message, so that a deposed leader's entries are not appended (hazard 49). A replica that knows a newer term
/// rejects the message, and tells the old leader.</item>
/// <item>The previous entry's term fences the entries, so that a follower never appends them after a gap or a conflict (hazard 45). A
/// commit index never truncates a log.</item>
/// <item>A reply says only what is durable at that follower, so majorities are counted as without a chain. Its round proves that
/// the follower was in the leader's term after the round began. Reads need no more (<c>Raft.Reads.cs</c>).</item>
/// <item>Relaying promises nothing, so it does not wait for the disk.</item>
/// </list>
/// <para><b>Sent by the leader only:</b> heartbeats, which carry liveness and rounds; snapshots and entries for a follower that
/// is behind; and the receiver's incarnation, because only the leader itself may admit it again (<c>Identity/</c>).</para>
/// <para><b>When relaying fails.</b> The route skips followers that are behind, silent or full, and the leader sends to them
/// directly. If a relayed message is not acknowledged for <see cref="RaftOptions.RelayStallMs"/>, the leader checks with a
/// heartbeat whether it arrived. A follower whose disk is slow confirms it, and nothing is sent twice. A follower without the
/// message rejects the heartbeat. The leader then sends to it directly for 1 s, and for twice as long after each further failure,
/// up to about a minute. A message that follows a lost one is rejected at once.</para>
/// </content>
public sealed partial class Raft
{
    /// <summary>
    /// The order in which entries travel from this leader, which is not part of it. If it is empty (the default), the leader
    /// sends to all followers directly, as it does to followers outside the chain. May change at any time. Messages that are
    /// already sent keep their route.
    /// </summary>
    public IReadOnlyList<NodeId> Chain { get; set; } = [];

    /// <summary>
    /// The members of <see cref="Chain"/> to which this leader sends directly for a while, because relaying to them failed.
    /// </summary>
    public IReadOnlyList<NodeId> FedAround =>
        [.. Chain.Where(link => FollowerOf(link) is { } follower && follower.RelayAgainAt > _now)];

    /// <summary>When the leader must next check whether a relayed message has arrived.</summary>
    private Instant ChainDeadline
    {
        get
        {
            var next = Instant.Never;
            if (Chain.Count > 0)
            {
                foreach (var follower in _followers)
                {
                    if (follower.OldestRelayed is { } oldest && oldest.Last > follower.RelayCheckedThrough)
                    {
                        next = Instant.Min(next, oldest.SentAt.PlusMs(_options.RelayStallMs));
                    }
                }
            }

            return next;
        }
    }

    /// <summary>The replica that a message speaks for: its leader if it is relayed, and otherwise its sender.</summary>
    private static NodeId SpeakerOf(NodeId from, Message message) =>
        message is AppendEntries { Leader: { IsNone: false } leader } ? leader : from;

    /// <summary>
    /// Returns the followers to which <paramref name="first"/> relays the next message, in order, and records the message as sent to each
    /// of them. <paramref name="last"/> is the message's last entry, and <paramref name="bytes"/> its size.
    /// </summary>
    private List<NodeId> RouteBehind(Follower first, LogIndex last, int bytes)
    {
        var route = new List<NodeId>();
        if (Chain.Count == 0 || !first.MayBeFedByOthers(first.Next, _options, _termStart, _now))
        {
            return route;
        }

        var comesAfterFirst = false;
        foreach (var link in Chain)
        {
            if (link == first.Id)
            {
                comesAfterFirst = true;
            }
            else if (comesAfterFirst && FollowerOf(link) is { } next && next.MayBeFedByOthers(first.Next, _options, _termStart, _now))
            {
                next.Sent(last, bytes, _now, isRelayed: true);
                route.Add(link);
            }
        }

        return route;
    }

    /// <summary>Checks with a heartbeat whether relayed messages arrived that have not been acknowledged for too long.</summary>
    private void QueryBehindRelays()
    {
        if (_now < ChainDeadline)
        {
            return;
        }

        foreach (var follower in _followers)
        {
            if (follower.OldestRelayed is { } oldest
                && oldest.Last > follower.RelayCheckedThrough
                && _now.MsSince(oldest.SentAt) >= _options.RelayStallMs)
            {
                follower.RelayCheckedThrough = oldest.Last;
                SendHeartbeat(follower);
            }
        }
    }

    /// <summary>Relays the appended entries up to <paramref name="verified"/>, if the leader gave a route.</summary>
    private void PassOn(NodeId leader, AppendEntries request, LogIndex verified)
    {
        // A follower with a full disk may have stored only the first entries of the message, and relays only those.
        var storedCount = (int)Math.Min(verified - request.PrevLogIndex, (ulong)request.Entries.Count);
        if (storedCount == 0 || request.Route.Count == 0)
        {
            return;
        }

        var nextHop = request.Route[0];
        if (nextHop == _self || nextHop == leader)
        {
            return;
        }

        Send(
            nextHop,
            request with
            {
                Leader = leader,
                ReceiverIncarnation = default,
                Met = default,
                Entries = storedCount == request.Entries.Count ? request.Entries : [.. request.Entries.Take(storedCount)],
                Route = [.. request.Route.Skip(1)],
            },
            default);
    }
}
