using Flotilla.Raft;
using Flotilla.Raft.Quorum;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Hosting.Modes;

/// <summary>
/// The additional rule for writes in the modes sync and chain (docs/operate/modes.md). The leader accepts a write only while
/// every member of the in-sync set answers, and acknowledges it only when all of them have it on disk. This class reads
/// Raft's progress and the applied state, and does not influence commits. Not thread-safe.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>Every in-sync member has every acknowledged write.</b> A write is acknowledged when <see cref="HeldByAll"/> has reached
/// its entry. That counts durable entries of this leader's term and log, at the members of the set that is applied at that moment.
/// A shrinking set is the larger one until its entry is committed. A growing set counts the new member from its entry on.</item>
/// <item><b>A new leader</b> acknowledges only writes that it proposed itself. A retry gets its stored result under the
/// same rule, when all members have the retry's own entry, since the first attempt may have reached only a majority.</item>
/// <item><b>The set never decides what is committed.</b> Voters, elections and commits are Raft's. The set can only
/// delay acknowledgements, since an acknowledged write is also committed by a majority.</item>
/// <item><b>No false failures.</b> A write that was proposed before a member fell silent may still commit. Its answer
/// at the deadline is "indeterminate". Later writes are refused before they enter a log.</item>
/// <item><b>Doubt.</b> A leader does not know which members are silent if it is new, has just entered such a mode, or was not
/// scheduled for a while. Then no write enters a log until each member has answered or had the time to (<see cref="IsInDoubt"/>).
/// Otherwise all writes that had waited for a leader would be accepted after a member died, and would wait for it.</item>
/// </list>
/// </remarks>
internal sealed class InSyncTracker(ReplicaOptions options, NodeId self)
{
    /// <summary>The pause before a step without effect is proposed again.</summary>
    private const double ProposeAgainMs = 500;

    /// <summary>
    /// A removed member has caught up when it holds what was committed this long ago. Under load, even healthy members
    /// are some entries behind.
    /// </summary>
    private const double CaughtUpMs = 100;

    private readonly Dictionary<NodeId, MemberProgress> _progressByMember = [];
    private readonly List<NodeId> _members = [];
    private Term _term;
    private Instant _proposeAt = new(long.MinValue);

    // Two samples of the commit index, at least CaughtUpMs apart.
    private LogIndex _olderCommit;
    private LogIndex _newerCommit;
    private Instant _newerCommitAt;

    // Both times start in the distant past, but not at the minimum, so that a difference of times can't overflow.
    private Instant _checkedAt = new(long.MinValue / 2);
    private Instant _inDoubtSince = new(long.MinValue / 2);

    /// <summary>
    /// The members that must hold a write before it is acknowledged: the voters of both halves of a joint
    /// configuration, except those that were removed from the set.
    /// </summary>
    public IReadOnlyList<NodeId> Members(Raft.Raft raft, Ownership ownership, LogIndex applied)
    {
        _members.Clear();
        var configuration = raft.ConfigurationAt(applied);
        foreach (var voter in configuration.Voters)
        {
            AddMember(voter, ownership);
        }

        foreach (var voter in configuration.OldVoters)
        {
            AddMember(voter, ownership);
        }

        return _members;
    }

    /// <summary>When a doubt ends if no answer ends it before.</summary>
    public Instant DoubtEndsAt => _inDoubtSince.PlusMs(options.SyncSilenceMs);

    /// <summary>Whether it is still unknown if all members answer. Only for a leader.</summary>
    public bool IsInDoubt(Raft.Raft raft, Ownership ownership, LogIndex applied, Instant now)
    {
        var beginsDoubt = BeginsDoubt(raft, now);
        if (!beginsDoubt && now >= DoubtEndsAt)
        {
            return false;
        }

        var isAnyUnheard = false;
        foreach (var member in Members(raft, ownership, applied))
        {
            if (member == self)
            {
                continue;
            }

            if (WasSilent(raft, member))
            {
                return false;
            }

            isAnyUnheard |= beginsDoubt || raft.LastHeardOf(member) <= _inDoubtSince;
        }

        return isAnyUnheard;
    }

    /// <summary>A member of the set that blocks writes now. None if no member does, or if it is not known yet. Only for a leader.</summary>
    public NodeId HeldUpBy(Raft.Raft raft, Ownership ownership, LogIndex applied, Instant now)
    {
        NodeId unheard = default;
        foreach (var member in Members(raft, ownership, applied))
        {
            if (member != self && WasSilent(raft, member))
            {
                return member;
            }

            if (member != self && unheard.IsNone && !IsHeard(raft, member, now))
            {
                unheard = member;
            }
        }

        return unheard.IsNone || IsInDoubt(raft, ownership, applied, now) ? default : unheard;
    }

    /// <summary>The last entry of this leader's log that every member of the set holds on disk.</summary>
    public LogIndex HeldByAll(Raft.Raft raft, Ownership ownership, LogIndex applied)
    {
        var least = raft.DurableOn(self);
        foreach (var member in Members(raft, ownership, applied))
        {
            least = LogIndex.Min(least, raft.DurableOn(member));
        }

        return least;
    }

    /// <summary>
    /// Monitors the members' progress, and returns the step that removes one from the set or adds it again. Call it
    /// after each batch of inputs, on a leader in a mode that <see cref="Ownership.NeedsAllInSync"/>.
    /// </summary>
    public ShardLogEntry? Check(Raft.Raft raft, Ownership ownership, LogIndex applied, Instant now)
    {
        if (BeginsDoubt(raft, now))
        {
            _inDoubtSince = now;
        }

        if (raft.Term != _term)
        {
            BeginTerm(raft, now);
        }

        _checkedAt = now;
        if (now.MsSince(_newerCommitAt) >= CaughtUpMs)
        {
            _olderCommit = _newerCommit;
            _newerCommit = raft.CommitIndex;
            _newerCommitAt = now;
        }

        var members = Members(raft, ownership, applied);
        NodeId firstSilent = default;
        foreach (var member in members)
        {
            var mustBeRemoved = member != self && TrackSilence(raft, member, now);
            if (mustBeRemoved && firstSilent.IsNone)
            {
                firstSilent = member;
            }
        }

        if (now < _proposeAt)
        {
            return null;
        }

        var step = StepToReadmit(raft, ownership, applied, now) ?? StepToRemove(raft, firstSilent, applied, members.Count);
        if (step is not null)
        {
            _proposeAt = now.PlusMs(ProposeAgainMs);
        }

        return step;
    }

    private void BeginTerm(Raft.Raft raft, Instant now)
    {
        _term = raft.Term;
        _proposeAt = now;
        _olderCommit = raft.CommitIndex;
        _newerCommit = raft.CommitIndex;
        _newerCommitAt = now;
        _progressByMember.Clear();
    }

    // The set never gets smaller than a majority of the voters. The shard then waits for its members, as raft would.
    private static ShardLogEntry.SetInSync? StepToRemove(Raft.Raft raft, NodeId silent, LogIndex applied, int members)
    {
        var configuration = raft.ConfigurationAt(applied);
        return !silent.IsNone && !configuration.IsJoint && members > Majority.Of(configuration.Voters.Count)
            ? new ShardLogEntry.SetInSync(silent, IsIn: false)
            : null;
    }

    // A node that is no longer a voter is also dropped from the list of removed members, so that it starts in sync if it votes again.
    private ShardLogEntry.SetInSync? StepToReadmit(Raft.Raft raft, Ownership ownership, LogIndex applied, Instant now)
    {
        var configuration = raft.ConfigurationAt(applied);
        foreach (var node in ownership.OutOfSync)
        {
            var isVoter = configuration.Voters.Contains(node) || configuration.OldVoters.Contains(node);
            if (!isVoter || (raft.DurableOn(node) >= _olderCommit && IsHeard(raft, node, now)))
            {
                return new ShardLogEntry.SetInSync(node, IsIn: true);
            }
        }

        return null;
    }

    /// <summary>Updates what is known of a member. True once it has been silent for so long that it must be removed from the set.</summary>
    private bool TrackSilence(Raft.Raft raft, NodeId member, Instant now)
    {
        var durable = raft.DurableOn(member);
        var progress = _progressByMember.TryGetValue(member, out var before) ? before : new MemberProgress(durable, now, null);
        if (durable > progress.Durable || durable >= raft.Log.LastIndex)
        {
            progress = progress with { Durable = durable, ProgressAt = now };
        }

        // A member whose disk is stalled counts as silent too. A silence does not begin while the leader is in doubt.
        var answers = IsHeard(raft, member, now) && now.MsSince(progress.ProgressAt) < options.Raft.DiskStallMs;
        if (answers)
        {
            progress = progress with { SilentSince = null };
        }
        else if (progress.SilentSince is null && now >= DoubtEndsAt)
        {
            progress = progress with { SilentSince = now };
        }

        _progressByMember[member] = progress;
        return options.HealAfterMs > 0 && progress.SilentSince is { } since && now.MsSince(since) >= options.HealAfterMs;
    }

    // Whether the member was silent at the last check. A pause of this process since then does not mean that it is back.
    private bool WasSilent(Raft.Raft raft, NodeId member) =>
        raft.Term == _term && _progressByMember.TryGetValue(member, out var progress) && progress.SilentSince is not null;

    // A doubt begins with a new term, and after a pause of this process: the answers that have arrived during the pause are not read yet.
    private bool BeginsDoubt(Raft.Raft raft, Instant now)
    {
        var shortestPauseMs = 0.75 * options.SyncSilenceMs;
        return raft.Term != _term || now.MsSince(_checkedAt) > shortestPauseMs;
    }

    private bool IsHeard(Raft.Raft raft, NodeId member, Instant now) => now.MsSince(raft.LastHeardOf(member)) < options.SyncSilenceMs;

    private void AddMember(NodeId voter, Ownership ownership)
    {
        if (!ownership.OutOfSync.Contains(voter) && !_members.Contains(voter))
        {
            _members.Add(voter);
        }
    }

    private readonly record struct MemberProgress(LogIndex Durable, Instant ProgressAt, Instant? SilentSince);
}
