using Flotilla.Raft.Membership;
using Flotilla.Raft.Progress;

namespace Flotilla.Raft;

/// <content>
/// Reads by lease (dissertation, 6.4.1), with <see cref="RaftOptions.ReadsByLease"/>. Normally the leader confirms each read with a round
/// of heartbeats, which proves that a majority had voted in no later term when the read arrived. A lease proves the same without a message:
/// a majority of the voters has promised (<i>granted</i>) not to vote for some time, and is <i>bound</i> until then. It assumes that no
/// clock pauses, and that no voter's clock counts <see cref="GrantMs"/> before the leader's has counted <see cref="LeaseMs"/> (hazard 33).
/// <list type="number">
/// <item><b>The lease counts from the request.</b> The leader puts its time into a heartbeat, and a follower grants by repeating that
/// time in the same term. The leader compares it with a time that the host has read after the read arrived.</item>
/// <item><b>A grant binds.</b> For <see cref="GrantMs"/> the follower neither votes nor campaigns, whatever it learns of the leader, of
/// terms or of members, and also in a recovery. Vote requests wait until then, since a refusal would cost a whole retry.</item>
/// <item><b>A restart binds too,</b> because grants are not on the disk. This holds even if leases are off, because they may have been on
/// in the previous process (hazard 32).</item>
/// <item><b>A transfer ends the lease.</b> <see cref="TimeoutNow"/> and the vote requests that follow name the leader's last request.
/// The leader no longer counts grants up to that one, and voters are free of them. Later grants bind, however late these messages
/// arrive. So a leader whose transfer has failed can take a new lease (hazard 32).</item>
/// <item><b>Grants are counted at each read,</b> among the voters of that moment, like the answers to a round. So a membership change
/// needs no rule of its own. The leader counts itself, because it forgets all grants before it votes.</item>
/// </list>
/// <para>Only reads renew a lease, and only time or a transfer ends a grant. So quiet groups need no rule. Neither does a chain, since
/// heartbeats are never relayed.</para>
/// </content>
public sealed partial class Raft
{
    /// <summary>The length of a lease on the leader's clock, in milliseconds. Part of the protocol: all replicas must agree.</summary>
    public const int LeaseMs = 40;

    /// <summary>
    /// How long a grant binds on the voter's clock, in milliseconds. Enough if each clock's rate is accurate within 10 %.
    /// </summary>
    public const int GrantMs = 50;

    private readonly List<(NodeId From, Incarnation Incarnation, Message Message)> _postponed = [];
    private readonly Instant _startBindsUntil;
    private (Term Term, Instant Lease, Instant Until) _grant; // At a follower: its last grant, and until when that binds it.
    private Instant _leaseRequested; // At a leader: the time of its last request, which is also the name of that lease.
    private Instant _leaseEnded; // At a leader: a transfer has ended all leases up to this one.

    /// <summary>How many read indexes this replica has given by its lease.</summary>
    public long LeaseReads { get; private set; }

    private Instant BoundUntil => Instant.Max(_startBindsUntil, _grant.Until);

    private Instant PostponedDeadline => _postponed.Count > 0 ? BoundUntil : Instant.Never;

    /// <summary>Whether this replica would serve a read at this time without asking others.</summary>
    public bool HoldsLease(Instant now) =>
        _options.ReadsByLease && Role == Role.Leader && CommitIndex >= _termStart
        && IsGrantedBy(Configuration.Voters, now)
        && (!Configuration.IsJoint || IsGrantedBy(Configuration.OldVoters, now));

    /// <summary>
    /// The read index that the lease gives without any message or effect. Null if the host must call <see cref="RequestRead"/>, because
    /// there is no lease, or because that request must renew it.
    /// </summary>
    /// <param name="now">A time that the host has read after the read arrived.</param>
    public LogIndex? ReadIndexByLease(Instant now) => !IsRenewalDue(now) && HoldsLease(now) ? CommitIndex : null;

    private bool IsRenewalDue(Instant now) => now.MsSince(_leaseRequested) >= LeaseMs / 2.0;

    private bool IsGrantedBy(IReadOnlyList<NodeId> voters, Instant now)
    {
        // A lease is named by the time of its request. Leases up to this one have expired, or were ended by a transfer.
        var expiredThrough = Instant.Max(_leaseEnded, now.PlusMs(-LeaseMs));
        var grants = 0;
        for (var i = 0; i < voters.Count; i++)
        {
            if (voters[i] == _self || FollowerOf(voters[i])?.Lease > expiredThrough)
            {
                grants++;
            }
        }

        return grants >= Quorum.Majority.Of(voters.Count);
    }

    /// <summary>Serves all waiting reads if the lease holds. This includes those of a round, so reads keep their order.</summary>
    private void ReadByLease()
    {
        if (_waitingReads.Count == 0 || !_options.ReadsByLease)
        {
            return;
        }

        if (HoldsLease(_now))
        {
            LeaseReads += _roundReads.Count + _waitingReads.Count;
            Complete(_roundReads, _roundIndex);
            Complete(_waitingReads, CommitIndex);
        }

        if (_transfer is null && IsRenewalDue(_now))
        {
            RequestLease();
        }
    }

    /// <summary>Asks all followers, so that a slow one does not interrupt the lease.</summary>
    private void RequestLease()
    {
        Wake();
        NoteActivity();
        _leaseRequested = _now;
        foreach (var follower in _followers)
        {
            SendHeartbeat(follower, lease: _now);
        }
    }

    /// <summary>Grants a lease to the leader of this term. Returns the <see cref="Message.Lease"/> of the reply.</summary>
    private Instant Grant(Instant lease)
    {
        if (lease == default || !_options.ReadsByLease)
        {
            return default;
        }

        _postponed.Clear(); // The leader is alive. Postponed messages must not start an election whenever its reads pause.
        var newestLease = _grant.Term == Term ? Instant.Max(_grant.Lease, lease) : lease;
        _grant = (Term, newestLease, _now.PlusMs(GrantMs));
        return lease;
    }

    /// <summary>
    /// At a leader: records a follower's grant, if it is new, was really requested, and the follower holds the configuration (invariant 6).
    /// </summary>
    private void NoteGrant(Follower follower, Instant lease)
    {
        if (lease > follower.Lease && lease <= _leaseRequested && follower.Match >= ConfigurationIndex)
        {
            follower.Lease = lease;
        }
    }

    private void SendTimeoutNow(NodeId successor)
    {
        _leaseEnded = _leaseRequested;
        Send(successor, new TimeoutNow(Term) { Lease = _leaseRequested }, default);
    }

    /// <summary>Frees this replica of its grant, if the message is part of a transfer that has ended that lease.</summary>
    private void NoteEndOfLease(Message message)
    {
        var isOfGrantedTerm = message switch
        {
            TimeoutNow => message.Term == _grant.Term,
            RequestVote { Transfer: true } => message.Term == _grant.Term.Next, // The successor campaigns in the next term.
            _ => false,
        };
        if (isOfGrantedTerm && message.Lease >= _grant.Lease)
        {
            _grant.Until = default;
        }
    }

    /// <summary>While this replica is bound, keeps each sender's last message that could make it vote. False for other messages.</summary>
    private bool TryPostpone(NodeId from, Incarnation incarnation, Message message)
    {
        var mayVote = message is TimeoutNow or RequestVote { Transfer: true } || (message is RequestVote && !LeaderIsAlive);
        if (!mayVote || _now >= BoundUntil || message.Term < Term)
        {
            return false;
        }

        ForgetPostponed(from);
        _postponed.Add((from, incarnation, message));
        return true;
    }

    private void ForgetPostponed(NodeId from) => _postponed.RemoveAll(earlier => earlier.From == from);

    private void ReceivePostponed()
    {
        while (_now >= PostponedDeadline)
        {
            var (from, incarnation, message) = _postponed[0];
            _postponed.RemoveAt(0);
            Receive(from, incarnation, message, _now);
        }
    }
}
