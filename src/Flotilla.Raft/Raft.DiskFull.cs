using Flotilla.Raft.Membership;

namespace Flotilla.Raft;

/// <content>
/// Full disks. A replica with a full disk must not acknowledge entries that it could not store (hazard 16), so it accepts no new ones. It
/// still votes, answers heartbeats, confirms reads and applies committed entries. Each of its replies tells the leader that the disk is
/// full, and the leader sends no entries until a reply says otherwise.
/// <para><b>Safety.</b> A follower that ignores the end of a message acts as if the message had been shorter, and acknowledges
/// only what it holds. AppendEntries of any length are valid (the paper, figure 2). The follower removes no entry to free space,
/// and leaves no gap. The logs alone decide what is committed and who may lead.</para>
/// <para><b>No busy loops.</b> The leader sends a full follower only what a new leader or a change of members needs. If that makes no
/// progress, only heartbeats continue, and their replies say when there is free space again.</para>
/// <para><b>Exceptions.</b> A full replica still stores entries without a payload, and up to
/// <see cref="RaftOptions.FullDiskBytes"/> of others until it has free space again. A new leader cannot serve reads before its no-op
/// commits. If a majority of disks is full, these replicas must store the no-op, and the entries before it that were in progress
/// when the disks became full. The same holds for configurations, so that replicas can move to a node with free space.</para>
/// </content>
public sealed partial class Raft
{
    private long _bytesStoredWhileFull; // The payload bytes that were stored since the disk became full.
    private Instant _queryFullFollowersAt;

    /// <summary>
    /// This replica's disk is full. It stores almost no entries, accepts no proposals, and starts to receive no snapshot. The
    /// host sets this; it takes effect with the next message.
    /// </summary>
    public bool HasNoSpace
    {
        get;
        set
        {
            var becomesFull = value && !field;
            _hasToWake |= becomesFull; // An idle group sends no messages, so it must wake for the other replicas to learn of this.
            field = value;
            if (!value)
            {
                _bytesStoredWhileFull = 0;
            }
        }
    }

    /// <summary>
    /// As far as this leader knows, a majority of the voters stores new entries. Otherwise a proposal could not commit, and is
    /// refused. True if this replica does not lead.
    /// </summary>
    public bool HasSpaceToCommit =>
        Role != Role.Leader
        || (MajorityHasSpace(Configuration.Voters)
            && (!Configuration.IsJoint || MajorityHasSpace(Configuration.OldVoters)));

    /// <summary>The other members whose disks are full, as far as this leader knows.</summary>
    public IReadOnlyList<NodeId> WithoutSpace =>
        [.. _followers.Where(static follower => follower.HasNoSpace).Select(static follower => follower.Id)];

    /// <summary>
    /// The last entry that a follower with a full disk is sent: this leader's no-op, or a later configuration that is not committed yet.
    /// </summary>
    private LogIndex LastForFullDisks => ConfigurationIndex > CommitIndex ? LogIndex.Max(_termStart, ConfigurationIndex) : _termStart;

    /// <summary>While a configuration waits for a majority, full followers are asked again from time to time.</summary>
    private void QueryFullFollowers()
    {
        if (ConfigurationIndex <= CommitIndex || _now < _queryFullFollowersAt)
        {
            return;
        }

        _queryFullFollowersAt = _now.PlusMs(ElectionTimeoutMs);
        foreach (var follower in _followers.Where(static follower => follower.HasNoSpace))
        {
            follower.NoteDiskFull(mayProbe: true);
        }
    }

    private bool MajorityHasSpace(IReadOnlyList<NodeId> voters)
    {
        var votersWithSpace = 0;
        foreach (var voter in voters)
        {
            var isFull = voter == _self ? HasNoSpace : FollowerOf(voter) is { HasNoSpace: true };
            votersWithSpace += isFull ? 0 : 1;
        }

        return votersWithSpace >= Quorum.Majority.Of(voters.Count);
    }

    /// <summary>
    /// Returns the first entries of a message: those that are already in this log, and as many new ones as a full disk still accepts. The
    /// new ones are deducted from <see cref="RaftOptions.FullDiskBytes"/>.
    /// </summary>
    private IReadOnlyList<Entry> FittingOnFullDisk(IReadOnlyList<Entry> entries)
    {
        for (var i = 0; i < entries.Count; i++)
        {
            var isAlreadyStored = Log.TermAt(entries[i].Index) == entries[i].Term;
            if (isAlreadyStored || entries[i].Kind == EntryKind.Configuration)
            {
                continue;
            }

            if (_bytesStoredWhileFull + entries[i].Payload.Length > _options.FullDiskBytes)
            {
                return [.. entries.Take(i)];
            }

            _bytesStoredWhileFull += entries[i].Payload.Length;
        }

        return entries;
    }
}
