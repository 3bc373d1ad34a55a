using Flotilla.Raft.Membership;
using Flotilla.Raft.Progress;
using Flotilla.Raft.Snapshots;

namespace Flotilla.Raft;

/// <content>
/// Snapshots (the paper, section 7; dissertation, chapter 5). The log is truncated behind a <i>checkpoint</i>, which is a durable state of
/// the state machine. A follower that needs removed entries gets a <i>stream</i>: a snapshot that the leader sends in chunks, from a frozen
/// read view of its state (figure 13; the folder <c>Snapshots</c>).
/// <list type="number">
/// <item>A state is durable before the log deletes entries that it holds. So state and log together always hold the whole
/// history.</item>
/// <item>A snapshot holds committed entries only.</item>
/// <item>A received snapshot is complete, verified and durable before this replica reports it or resets its log
/// (<see cref="SnapshotInstalled"/>).</item>
/// <item>If the log has the snapshot's last entry with the same term, later entries stay, because they equal the leader's (figure
/// 13, step 6; Log Matching). Otherwise the whole log is deleted, including a conflicting suffix (hazard 24).</item>
/// <item>While a snapshot is being sent, the leader keeps the log after it, until the follower has caught up
/// (<see cref="CatchUp"/>). So one snapshot is enough, however long the transfer takes (hazard 28).</item>
/// </list>
/// </content>
public sealed partial class Raft
{
    private LogBase? _resetTo; // The log was reset to this base, and the next persist must do the same on the disk.
    private LogIndex _releasedThrough; // The disk needs the space of the entries up to this index (LetGo).

    /// <summary>The streams that this replica sends as the leader.</summary>
    public StreamSender StreamSender { get; }

    /// <summary>The stream that this replica receives as a follower.</summary>
    public StreamReceiver StreamReceiver { get; }

    /// <summary>The last entry of the newest checkpoint; 0 for none.</summary>
    public LogIndex CheckpointIndex { get; private set; }

    /// <summary>About how large a snapshot of the present state would be, in bytes. The host keeps it up to date.</summary>
    public long StateBytes { get; set; }

    /// <summary>A follower is getting a snapshot.</summary>
    public bool SendsSnapshot => _followers.Exists(static follower => follower.Transfer is { Offset: > 0 });

    /// <summary>The snapshots that are being sent: the receiver, the bytes that have arrived, and the approximate total.</summary>
    public IEnumerable<(NodeId To, long Bytes, long BytesTotal)> SentSnapshots => _followers
        .Where(static follower => follower.Transfer is not null)
        .Select(static follower => (follower.Id, follower.Transfer!.Offset, follower.Transfer.Snapshot.Bytes));

    internal List<Follower> Followers => _followers;

    /// <summary>The state after an entry is durable, so the log behind it can be deleted.</summary>
    public void CheckpointTaken(LogIndex index, Instant now)
    {
        _now = now;
        Invariant.Require(index <= CommitIndex, "a checkpoint holds committed entries only");
        CheckpointIndex = LogIndex.Max(CheckpointIndex, index);
        Compact();
    }

    /// <summary>
    /// The disk needs the space of the entries up to <paramref name="through"/>. They are deleted as soon as a checkpoint holds
    /// them, even if a follower still lacks them; it then gets a snapshot. The entries after a snapshot stay only while it is being
    /// sent, and while the follower catches up after it.
    /// </summary>
    public void LetGo(LogIndex through, Instant now)
    {
        _now = now;
        _releasedThrough = LogIndex.Max(_releasedThrough, through);
        Compact();
    }

    /// <summary>A snapshot from the leader is durable, and the state machine has loaded it.</summary>
    /// <param name="snapshot">The stream, which is a checkpoint now.</param>
    /// <param name="configuration">The configuration in the snapshot.</param>
    /// <param name="now">The time.</param>
    public void SnapshotInstalled(SnapshotMeta snapshot, Configuration configuration, Instant now)
    {
        ArgumentNullException.ThrowIfNull(snapshot);
        ArgumentNullException.ThrowIfNull(configuration);
        _now = now;
        _applied = LogIndex.Max(_applied, snapshot.Index);
        CheckpointIndex = snapshot.Index;
        StreamReceiver.End();
        if (snapshot.Index <= CommitIndex)
        {
            Compact();
            return;
        }

        if (Log.TermAt(snapshot.Index) == snapshot.Term)
        {
            CommitIndex = snapshot.Index;
            Compact();
        }
        else
        {
            Invariant.Require(Role != Role.Leader, "a leader's log holds every committed entry (Leader Completeness)");
            ResetLog(new LogBase(snapshot.Index, snapshot.Term), configuration);
            InitialCatchUp.NoteSnapshot();
        }

        if (Role == Role.Follower && !Leader.IsNone)
        {
            Send(Leader, new InstallSnapshotReply(Term, snapshot.Id, snapshot.Bytes, snapshot.Index), DurableThrough(snapshot.Index));
        }
    }

    /// <summary>Whether a follower needs a snapshot, could take one, and has answered lately.</summary>
    internal bool AwaitsSnapshot(Follower follower) =>
        follower.Transfer is null
        && follower.Next <= Log.Base.Index
        && !follower.HasNoSpace
        && !IsOnOtherSide(follower.Id)
        && _now.MsSince(follower.LastHeard) < ElectionTimeoutMs;

    /// <summary>At a start: the disk may hold a snapshot that was installed just before the log could be reset.</summary>
    private void RecoverSnapshot(RaftRecovery recovered)
    {
        Invariant.Require(
            recovered.Base.Index <= (recovered.Snapshot?.Index ?? LogIndex.Zero),
            "a log begins behind a snapshot that is there");
        if (recovered.Snapshot is not { } snapshot)
        {
            return;
        }

        CheckpointIndex = snapshot.Index;
        _applied = snapshot.Index;
        var configuration = recovered.SnapshotConfiguration ?? Configuration;
        if (Log.TermAt(snapshot.Index) != snapshot.Term)
        {
            ResetLog(new LogBase(snapshot.Index, snapshot.Term), configuration);
        }
        else
        {
            _configurations.ResetTo(snapshot.Index, configuration);
        }

        CommitIndex = LogIndex.Max(CommitIndex, snapshot.Index);
    }

    private void ResetLog(LogBase @base, Configuration configuration)
    {
        Log.ResetTo(@base);
        _configurations.ResetTo(@base.Index, configuration);
        NoticeMembership();
        _resetTo = @base;
        _unpersisted.Clear();
        for (var i = 0; i < _underWay.Count; i++)
        {
            _underWay[i] = _underWay[i] with { LastIndex = LogIndex.Zero };
        }

        // The snapshot makes everything up to the base durable.
        _durableIndex = @base.Index;
        CommitIndex = LogIndex.Max(CommitIndex, @base.Index);
    }

    /// <summary>
    /// Truncates the log up to the checkpoint. It keeps a tail, and the entries that a follower needs if that follower is not too far
    /// behind, is being sent a snapshot, or has just installed one. Entries that <see cref="LetGo"/> has released are kept only in the last
    /// two cases.
    /// </summary>
    private void Compact()
    {
        if (CheckpointIndex <= Log.Base.Index)
        {
            return;
        }

        var through = LogIndex.Min(CheckpointIndex, LogIndex.Max(_releasedThrough, Log.BeforeLast(_options.LogTailBytes)));
        if (_followers.Count > 0)
        {
            var lowestMatchInReach = Log.BeforeLast(_options.MaxLagBytes);
            foreach (var follower in _followers)
            {
                if (TruncationLimitFor(follower, lowestMatchInReach) is { } limit)
                {
                    through = LogIndex.Min(through, limit);
                }
            }
        }

        if (through > Log.Base.Index)
        {
            Log.CompactThrough(through);
            _configurations.CompactedThrough(through);
            _effects.Add(new Effect.DropEntries(through));
        }
    }

    /// <summary>
    /// The last entry that may be truncated without harming a follower; null if no log is kept for it. A follower whose match index is
    /// below <paramref name="lowestMatchInReach"/> is too far behind.
    /// </summary>
    private LogIndex? TruncationLimitFor(Follower follower, LogIndex lowestMatchInReach)
    {
        if (follower.Transfer is { } transfer)
        {
            return transfer.Snapshot.Index;
        }

        var answers = _now.MsSince(follower.LastHeard) < ElectionTimeoutMs;
        var catchesUpAfterSnapshot = follower.CatchUp is not null && _now.MsSince(follower.LastProgress) <= _options.SnapshotTimeoutMs;
        if (answers && catchesUpAfterSnapshot)
        {
            return follower.Match;
        }

        var isWorthKeeping = answers ? follower.Match >= lowestMatchInReach : IsLogWorthKeepingFor(follower);
        return isWorthKeeping ? LogIndex.Max(_releasedThrough, follower.Match) : null;
    }

    /// <summary>
    /// Whether the entries that an absent follower lacks are cheaper to send than a snapshot. So a short restart under heavy writes needs
    /// no copy of a large state.
    /// </summary>
    private bool IsLogWorthKeepingFor(Follower absent) =>
        StateBytes > _options.SmallStateBytes && absent.Match >= Log.BeforeLast(Math.Min(StateBytes, _options.MaxLagBytes));

    private void OnInstallSnapshot(NodeId from, InstallSnapshot request)
    {
        HearLeader(from);
        var snapshot = request.Snapshot;
        if (snapshot.Index <= CommitIndex)
        {
            Send(from, new InstallSnapshotReply(Term, snapshot.Id, snapshot.Bytes, snapshot.Index), DurableThrough(snapshot.Index));
        }
        else
        {
            StreamReceiver.OnChunk(from, request, _now);
        }
    }

    private void OnInstallSnapshotReply(NodeId from, InstallSnapshotReply reply)
    {
        if (FollowerOf(from) is not { } follower)
        {
            return;
        }

        follower.Heard(0, _now);
        if (reply.MatchIndex > LogIndex.Zero)
        {
            Invariant.Require(reply.MatchIndex <= Log.LastIndex, "a follower acknowledges only what its leader sent");
            if (follower.Transfer is not null)
            {
                follower.CatchUp = new CatchUp(Log, reply.MatchIndex);
            }

            follower.Acknowledged(reply.MatchIndex);
            MaybeCommit();
            MaybeFinishTransfer(follower);
        }
        else if (follower.Transfer is { } stream && stream.Snapshot.Id == reply.Id)
        {
            StreamSender.OnReply(follower, stream, reply, _now);
        }
    }
}
