using Flotilla.Raft.Membership;
using Flotilla.Raft.Progress;

namespace Flotilla.Raft;

/// <content>
/// A swap replaces a voter with a new member, which receives a copy of the data first (docs/internals/placement.md). One entry adds the new
/// member as a learner and marks both as moving, so that the next leader can finish the swap. One joint configuration then promotes the
/// learner and removes the old voter.
/// <para>The <i>copy</i> is that learner. The <i>marks</i> are flags and notes in the configuration, such as "moving" and "drained" (a
/// voter that an operator is removing). Replicas <i>differ</i> if their checksums show that their data has diverged.</para>
/// <list type="number">
/// <item>A group has one such copy in progress at a time.</item>
/// <item>The old voter leaves only once the learner has applied the entry that added it, and its checksum equals the leader's.</item>
/// <item>At that moment the learner answers and has free space, so as many voters as before answer, and as many are in sync.</item>
/// <item>While replicas differ, no swap begins or ends, because it could remove the only correct replica.</item>
/// </list>
/// </content>
public sealed partial class Raft
{
    /// <summary>Adds a learner that takes the place of a voter, or of none if one is missing.</summary>
    /// <param name="learner">The node, its data directory and its address.</param>
    /// <param name="replaced">The voter, or none.</param>
    /// <param name="now">The time.</param>
    public ChangeOutcome BeginCopy(Member learner, NodeId replaced, Instant now)
    {
        Invariant.Require(IsConverted, "an old configuration can't hold a moving member");
        Invariant.Require(replaced.IsNone || Configuration.IsVoter(replaced), "a copy replaces a voter");
        return ReplicasDiffer || !Configuration.Copy.IsNone
            ? ChangeOutcome.ChangeUnderWay
            : AddLearner(learner.Id, learner.Incarnation, learner.Address, now, added => added.Moving(learner.Id, replaced));
    }

    /// <summary>Gives up the copy under way. The voter that it would have replaced stays.</summary>
    public ChangeOutcome DropCopy(Instant now) => ChangeMarks(static current => current.WithoutCopy(), now);

    /// <summary>Notes that an operator removes a voter, which needs a successor first.</summary>
    public ChangeOutcome Drain(NodeId voter, Instant now) => ChangeMarks(current => current.Draining(voter), now);

    /// <summary>Records that an operator wants to use a drained or removed node again.</summary>
    public ChangeOutcome Welcome(NodeId id, Instant now) => ChangeMarks(current => current.Welcoming(id), now);

    /// <summary>Notes that an operator removes a node that is no member, so that it does not become one.</summary>
    public ChangeOutcome Exclude(RemovedMember directory, Instant now) => ChangeMarks(current => current.Excluding(directory), now);

    /// <summary>How far this leader has replicated to a member. The result changes as long as the member makes progress.</summary>
    public (LogIndex Stored, long StreamedBytes, LogIndex Compared) ProgressOf(NodeId member) =>
        FollowerOf(member) is { } follower ? (follower.Match, follower.Transfer?.Offset ?? 0, follower.Comparison.Index) : default;

    private ChangeOutcome ChangeMarks(Func<Configuration, Configuration> change, Instant now)
    {
        _now = now;
        Invariant.Require(IsConverted, "an old configuration can't hold these marks");
        var outcome = MayChange();
        if (outcome != ChangeOutcome.Accepted)
        {
            return outcome;
        }

        var wished = change(Configuration);
        var isSame = wished.Members.SequenceEqual(Configuration.Members) && wished.Removed.SequenceEqual(Configuration.Removed);
        return isSame ? ChangeOutcome.AlreadyDone : Change(wished);
    }

    /// <summary>Whether a learner that has caught up may replace the old voter now (invariants 2 to 4).</summary>
    private bool IsCopyReady(Follower learner) =>
        IsEqualNow(learner)
        && !ReplicasDiffer
        && !learner.HasNoSpace
        && _now.MsSince(HeardFrom(Configuration.Promoting(learner.Id).Voters)) < ElectionTimeoutMs;
}
