using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Drivers;

/// <summary>
/// Keeps a shard's time right when wall clocks are wrong or get set (docs/internals/time.md). It finds the time on which a majority of the
/// voters agrees, and gives it to the <see cref="LogClock"/>. If that time has jumped, the leader proposes a <em>correction</em>: a new
/// offset between the log time, by which records expire, and the wall time that clients see.
/// </summary>
public sealed class ReplicaClocks : ReplicaPart
{
    // The last vote is reused while its inputs stay the same, since every flush needs one.
    private (PeerClocks? Peers, IReadOnlyList<NodeId>? Voters, long OwnOriginMs) _inputs;
    private ClockVote _vote;
    private (Term Term, LogIndex Index) _lastCorrection;

    // The log time when this replica had first caught up with a leader. Higher stamps were made after this replica started.
    private long? _caughtUpAtMs;

    internal ReplicaClocks(ReplicaContext context)
        : base(context)
    {
    }

    /// <summary>The clocks of the other nodes. The node sets this, and flushes the replica after it or its own clock has changed.</summary>
    public PeerClocks Peers { get; set; } = PeerClocks.None;

    /// <summary>
    /// How far the shard's wall time was ahead of the time that its voters agree on, at the last flush. 0 unless this replica leads.
    /// </summary>
    public long SkewMs { get; private set; }

    /// <summary>Whether this flush began with writes that wait until the log time is certain.</summary>
    internal bool HoldsWrites { get; private set; }

    /// <summary>Now, if writes were held back and the log time has become certain since; otherwise never.</summary>
    internal Instant NextDeadline => HoldsWrites && !Context.LogClock.IsUncertain ? Now : Instant.Never;

    // Whether no correction by another leader can still be waiting to be applied. A leader knows that once it has applied all entries of
    // earlier terms, and a follower once it has applied all that the present leader has committed. After a start, a follower's own
    // commit index does not show that, because it never exceeds the entries that have arrived.
    private bool KnowsOffset => Leads
        ? Machine.LastTerm == Raft.Term || Raft.Log.TermAt(LastApplied.Next) == Raft.Term
        : Machine.LastTerm == Raft.Term && !Raft.Leader.IsNone && !HasUnapplied && Raft.InitialCatchUp.IsDone;

    /// <summary>Runs before writes are proposed, so that a write that arrives after a clock was set follows the correction.</summary>
    internal void BeginFlush(ClockReading clock)
    {
        Follow(clock);
        HoldsWrites = Context.LogClock.IsUncertain;
        var isCorrectionUnderWay = _lastCorrection.Term == Raft.Term && _lastCorrection.Index > LastApplied;
        if (SkewMs == 0 || isCorrectionUnderWay || !Raft.AcceptsProposals || Context.IsConverting)
        {
            return;
        }

        if (Context.LogClock.Correction(VoteAt(clock), clock) is { } offsetMs)
        {
            var stampMs = Context.LogClock.Stamp(clock);
            var index = Context.Propose(ShardLogCodec.Encode(stampMs, new ShardLogEntry.SetOffset(offsetMs)), stampMs, Now);
            _lastCorrection = (Raft.Term, index ?? LogIndex.Zero);
        }
    }

    /// <summary>Adjusts the estimate of the log time. Runs again after entries are applied, which may have changed the offset.</summary>
    internal void Follow(ClockReading clock)
    {
        var vote = VoteAt(clock);
        var position = new LogPosition(Ownership.Time.OffsetMs, Leads, KnowsOffset, Machine.Epochs.State.IsRunning);
        Context.LogClock.Saw(Machine.LogTimeMs, Now);

        // A stamp that was made after this replica started is recent, unlike those that it has replayed.
        if (_caughtUpAtMs is { } caughtUpAtMs && Machine.LogTimeMs > caughtUpAtMs)
        {
            Context.LogClock.Confirm(Machine.LogTimeMs, clock);
        }

        if (_caughtUpAtMs is null && Raft.InitialCatchUp.IsDone)
        {
            _caughtUpAtMs = Machine.LogTimeMs;
        }

        Context.LogClock.Follow(vote, position, clock);
        SkewMs = position is { Leads: true, KnowsOffset: true, RunsEpoch: false } ? Context.LogClock.SkewMs(vote, clock) : 0;
    }

    // The time that the voters agree on, as an origin: what their clock showed when this process's monotonic clock was zero.
    private ClockVote VoteAt(ClockReading clock)
    {
        var voters = Raft.Configuration.Voters;
        if (_inputs.Peers != Peers || _inputs.Voters != voters || Math.Abs(_inputs.OwnOriginMs - clock.OriginMs) > 1)
        {
            _inputs = (Peers, voters, clock.OriginMs);
            _vote = Peers.Vote(voters, Context.Self, clock.OriginMs);
        }

        // The own origin jitters by 1 ms, because the wall clock and the monotonic clock are rounded separately. If the vote has chosen
        // this node's clock, use the current reading, so that a healthy node stamps exactly its wall time.
        return _vote.OriginMs == _inputs.OwnOriginMs ? _vote with { OriginMs = clock.OriginMs } : _vote;
    }
}
