using Flotilla.Raft.Membership;
using Flotilla.Raft.Progress;

namespace Flotilla.Raft;

/// <content>
/// Finds replicas that differ. Raft rules that out only if disks keep what they acknowledged and applying is deterministic. After a
/// rollback that nobody noticed, two logs can hold different entries under one index and term. A defect can make two replicas apply
/// one entry differently.
/// <para>Replicas that differ form two <i>sides</i>. The leader records them by setting a flag, the <i>mark</i>, on the members of one side
/// in the configuration.</para>
/// <list type="number">
/// <item><b>Checksums are compared at equal indexes.</b> The leader's messages carry its <see cref="Checksum"/>. A follower that has not
/// reached that index keeps the checksum until it has, so a follower that is always behind is compared too. Each checksum covers all
/// earlier entries, so a comparison that is left out hides nothing.</item>
/// <item><b>A committed entry is never replaced.</b> The leader of a term holds all entries that its followers have committed (Leader
/// Completeness). If it has another entry at such an index, or none, the logs conflict. The follower keeps its log.</item>
/// <item><b>A detected divergence is durable.</b> The leader marks the sides in the configuration (<see cref="Member.IsMarked"/>). So
/// later leaders know them at once, also if one side is down. The marks change no majority.</item>
/// <item><b>No side overwrites the other</b>, since the minority may be right. No snapshot goes to the other side. The host takes no
/// writes while <see cref="ReplicasDiffer"/>. Elections and changes of members continue, so that an operator can choose.</item>
/// <item><b>The marks end</b> when the members of one side are removed, or when one leader finds all members equal after the entry with
/// the marks. A restart does that if the damage was only in memory.</item>
/// </list>
/// <para>A follower that is so far behind that it needs a snapshot shares no index with the leader. It is not compared before the snapshot
/// replaces its state.</para>
/// </content>
public sealed partial class Raft
{
    private Checksum _checksum; // The checksum of the entries that this replica has applied.

    // At a follower: the comparison with the leader of that term. Awaited is a checksum of the leader, which is kept until this replica
    // has applied its index.
    private (Term Term, Checksum Awaited, Comparison Result) _compared;

    /// <summary>This replica knows that members of the group hold different data.</summary>
    public bool ReplicasDiffer => Configuration.HasMarks || WithLeader.Differs || HasMemberThatDiffers;

    /// <summary>The members that differ, as far as this replica knows; null unless <see cref="ReplicasDiffer"/>.</summary>
    public Divergence? Divergence
    {
        get
        {
            if (!ReplicasDiffer)
            {
                return null;
            }

            // A leader also counts marks that it could not commit.
            var marked = Role == Role.Leader ? DueMarks : Configuration;
            if (marked.HasMarks)
            {
                var sides = marked.Members.GroupBy(static member => member.IsMarked, static member => member.Id).ToArray();
                return sides is [var oneSide, var otherSide] ? new Divergence(oneSide.ToArray(), otherSide.ToArray()) : null;
            }

            // Without marks, a follower knows only that it differs from its leader.
            var selfAndLeader = new[] { _self, Leader }.Where(static node => !node.IsNone).Distinct().Order().ToArray();
            return selfAndLeader is [var lower, var higher] ? new Divergence(new[] { lower }, new[] { higher }) : null;
        }
    }

    // A removed member stays in _followers for a while, and no longer counts here.
    private bool HasMemberThatDiffers
    {
        get
        {
            foreach (var follower in _followers)
            {
                if (follower.Comparison.Differs && Configuration.Find(follower.Id) is not null)
                {
                    return true;
                }
            }

            return false;
        }
    }

    /// <summary>How this follower compares with the leader of its term.</summary>
    private Comparison WithLeader => _compared.Term == Term ? _compared.Result : default;

    /// <summary>This leader's comparisons call for other marks than the configuration has, and it may append a configuration now.</summary>
    private bool MarksAreDue =>
        ReplicasDiffer && IsConverted && MayChange() == ChangeOutcome.Accepted && !DueMarks.Equals(Configuration);

    /// <summary>The configuration with the sides that this leader knows.</summary>
    private Configuration DueMarks
    {
        get
        {
            // The leader keeps its own mark. Members on its side get the same mark, and the others the opposite one.
            var marked = Configuration.Marking(id => IsMarked(_self) ^ IsOnOtherSide(id));

            // Marks are cleared only once all members are known to be equal, because one that was not compared may be the one that differs.
            if (marked.HasMarks || Configuration.Members.All(member => member.Id == _self || IsEqualNow(FollowerOf(member.Id))))
            {
                return marked;
            }

            return Configuration;
        }
    }

    /// <summary>
    /// The state machine has applied an entry, or was loaded from a snapshot. Call it for each entry, since any may be the one to compare.
    /// </summary>
    public void NoteChecksum(Checksum checksum)
    {
        _checksum = checksum;
        CompareAwaited();
    }

    /// <summary>At a follower: compares the leader's checksum with its own, once it has applied the same index (invariant 1).</summary>
    private void CompareWithLeader(Checksum leaderChecksum)
    {
        if (_compared.Term != Term)
        {
            _compared = (Term, default, default);
        }

        // Keep waiting for an earlier checksum that is still ahead. If each message replaced it, a lagging follower would never compare.
        var awaitsEarlierChecksum = !_compared.Awaited.IsNone && _compared.Awaited.Index > _checksum.Index;
        if (!leaderChecksum.IsNone && !awaitsEarlierChecksum)
        {
            _compared.Awaited = leaderChecksum;
            CompareAwaited();
        }
    }

    private void CompareAwaited()
    {
        if (_compared.Awaited is { IsNone: false } awaited && awaited.Index == _checksum.Index
            && _compared.Result.Agreement != Agreement.Conflicts)
        {
            _compared.Result = new Comparison(awaited.Index, awaited.Value == _checksum.Value ? Agreement.Equal : Agreement.Differs);
        }
    }

    /// <summary>
    /// Invariant 2, at a follower: returns whether the leader's message names another term for an entry that is committed here, and
    /// records such a conflict.
    /// </summary>
    private bool DetectConflict(AppendEntries request)
    {
        var conflicts = Conflicts(request.PrevLogIndex, request.PrevLogTerm);
        for (var i = 0; i < request.Entries.Count && request.Entries[i].Index <= CommitIndex; i++)
        {
            conflicts |= Conflicts(request.Entries[i].Index, request.Entries[i].Term);
        }

        if (conflicts)
        {
            _compared.Result = new Comparison(CommitIndex, Agreement.Conflicts);

            // Write the commit index to the disk. Otherwise a restart would forget that these entries must not be replaced.
            _commitHintDue |= CommitIndex > _persistedCommit;
        }

        return conflicts;
    }

    private bool Conflicts(LogIndex index, Term term) =>
        index <= CommitIndex && index >= Log.Base.Index && Log.TermAt(index) != term;

    /// <summary>Keeps what a member's reply says about its data.</summary>
    private void NoteComparison(Follower follower, Message reply)
    {
        // A member that has applied more entries than the leader's log holds has committed entries that the leader lacks.
        var applied = reply.Checksum.Index;
        var comparison = applied > Log.LastIndex ? new Comparison(applied, Agreement.Conflicts) : reply.Comparison;
        if (comparison.Agreement == Agreement.Unknown || follower.Comparison.Agreement == Agreement.Conflicts)
        {
            return; // The reply has no result, or the known result is a conflict, which is final in this term.
        }

        if (comparison.Differs || comparison.Index >= follower.Comparison.Index)
        {
            follower.Comparison = comparison;
        }
    }

    /// <summary>Appends a configuration that sets or clears the marks of members that differ, if one is due (invariants 3 and 5).</summary>
    private void MarkSides()
    {
        if (!HoldsMembers && MarksAreDue)
        {
            AppendConfiguration(DueMarks);
        }
    }

    /// <summary>Whether a member's data differ from those here: by this leader's own comparison, or else by the marks.</summary>
    private bool IsOnOtherSide(NodeId member)
    {
        var follower = FollowerOf(member);
        if (follower is { Comparison.Differs: true })
        {
            return true;
        }

        return Configuration.HasMarks && !IsEqualNow(follower) && IsMarked(member) != IsMarked(_self);
    }

    // Replicas that replay their logs after a restart are equal until they reach the entry at which they diverge. So only a comparison at
    // or after the configuration's entry counts.
    private bool IsEqualNow(Follower? follower) =>
        follower?.Comparison is { Agreement: Agreement.Equal } comparison && comparison.Index >= ConfigurationIndex;

    private bool IsMarked(NodeId member) => Configuration.Find(member) is { IsMarked: true };
}
