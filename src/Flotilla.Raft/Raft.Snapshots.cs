using Flotilla.Raft.Membership;
using Flotilla.Raft.Progress;

namespace Flotilla.Raft;

/// <content>
/// Snapshots (the paper, section 7; dissertation, chapter 5). The log is truncated behind a durable snapshot. A follower that
/// needs removed entries gets the snapshot file in chunks (figure 13).
/// <list type="number">
/// <item>The newest snapshot is durable before the log deletes entries that it holds. So snapshot and log together always hold
/// the whole history.</item>
/// <item>A snapshot holds committed entries only.</item>
/// <item>A received snapshot is complete, verified and durable before this replica reports it or resets its log
/// (<see cref="SnapshotInstalled"/>).</item>
/// <item>If the log has the snapshot's last entry with the same term, later entries stay, because they equal the leader's (figure
/// 13, step 6; Log Matching). Otherwise the whole log is deleted, including a conflicting suffix (hazard 24).</item>
/// <item>Each chunk names its file by a random id, so chunks of different files are never mixed (hazard 25).</item>
/// <item>While a file is being sent, the leader keeps it and the log after it, until the follower has caught up with what was
/// written meanwhile. So one snapshot is enough, however long the transfer takes (hazard 28).</item>
/// <item>A checkpoint is a durable state without a file. It frees the log as a snapshot does, and replaces the files up to it. The host
/// then writes a file only for a follower (<see cref="LacksSnapshot"/>), and the log after that file stays from its beginning.</item>
/// </list>
/// </content>
public sealed partial class Raft
{
    /// <summary>A transfer that has come far outlasts a longer silence: 8 s more for each GiB.</summary>
    private const int SentBytesPerMsOfPatience = 128 << 10;

    private readonly List<SnapshotMeta> _snapshots = []; // Oldest first. All except the newest are being sent.
    private SnapshotMeta? _receiving;
    private long _received;
    private bool _storing;
    private LogBase? _resetTo;
    private LogIndex _unwanted;

    /// <summary>The newest durable snapshot, or null.</summary>
    public SnapshotMeta? Snapshot => _snapshots.Count > 0 ? _snapshots[^1] : null;

    /// <summary>A follower could not verify the newest snapshot, so it is no longer sent. The host should take a new one.</summary>
    public bool SnapshotIsSuspect { get; private set; }

    /// <summary>The last entry of the newest checkpoint; 0 for none.</summary>
    public LogIndex CheckpointIndex { get; private set; }

    /// <summary>The last entry that a snapshot or a checkpoint holds.</summary>
    public LogIndex SavedIndex => LogIndex.Max(CheckpointIndex, Snapshot?.Index ?? LogIndex.Zero);

    /// <summary>A follower needs a snapshot, and there is none to send.</summary>
    public bool LacksSnapshot => Sendable is null && IsSnapshotAwaited(ElectionTimeoutMs);

    /// <summary>A follower is getting a snapshot, or waits for the one that is being written.</summary>
    public bool SendsSnapshot =>
        _followers.Exists(static follower => follower.Transfer is { Offset: > 0 }) || (SnapshotUnderWay is not null && LacksSnapshot);

    /// <summary>The last entry of the snapshot that the host is writing; null while it writes none.</summary>
    public LogIndex? SnapshotUnderWay { get; set; }

    private SnapshotMeta? Sendable => Snapshot is { } newest && newest.Index >= Log.Base.Index && !SnapshotIsSuspect ? newest : null;

    private Instant SnapshotDeadline
    {
        get
        {
            var next = Instant.Never;
            foreach (var follower in _followers)
            {
                if (follower.Transfer is { Reading: false, SentAt: null } transfer)
                {
                    next = Instant.Min(next, transfer.NextAt);
                }
            }

            return next;
        }
    }

    /// <summary>The state after an entry is durable, so the log behind it can be deleted.</summary>
    public void CheckpointTaken(LogIndex index, Instant now)
    {
        _now = now;
        Invariant.Require(index <= CommitIndex, "a checkpoint holds committed entries only");
        CheckpointIndex = LogIndex.Max(CheckpointIndex, index);
        Compact();
    }

    /// <summary>A snapshot of this replica's own state is durable, so the log behind it can be deleted.</summary>
    public void SnapshotTaken(SnapshotMeta snapshot, Instant now)
    {
        ArgumentNullException.ThrowIfNull(snapshot);
        _now = now;
        Invariant.Require(snapshot.Index <= CommitIndex, "a snapshot holds committed entries only");
        if (Snapshot is { } newest && newest.Index > snapshot.Index)
        {
            // A snapshot from the leader is newer.
            _effects.Add(new Effect.DropSnapshot(snapshot));
            return;
        }

        SnapshotIsSuspect = false;
        AddSnapshot(snapshot);
        Compact();
    }

    /// <summary>
    /// The disk needs the space of the entries up to <paramref name="through"/>. They are deleted as soon as a snapshot holds
    /// them, even if a follower still lacks them; it then gets the snapshot. The entries after a snapshot stay only while it is being
    /// sent, and while the follower catches up after it.
    /// </summary>
    public void LetGo(LogIndex through, Instant now)
    {
        _now = now;
        _unwanted = LogIndex.Max(_unwanted, through);
        Compact();
    }

    /// <summary>
    /// The bytes for an <see cref="Effect.ReadSnapshot"/>. They are empty if reading failed; then the leader requests them again.
    /// </summary>
    public void SnapshotRead(NodeId to, ulong id, long offset, ReadOnlyMemory<byte> data, uint crc, Instant now)
    {
        _now = now;
        if (FollowerOf(to)?.Transfer is not { Reading: true } transfer || transfer.Snapshot.Id != id)
        {
            return;
        }

        if (transfer.Offset != offset)
        {
            // Meanwhile a reply to an earlier transfer of the same file showed that the follower has more of it. Read the chunk
            // that it needs now.
            transfer.Reading = false;
            return;
        }

        transfer.Sent(data.Length, _options, now);
        if (!data.IsEmpty)
        {
            Send(to, new InstallSnapshot(Term, transfer.Snapshot, offset, data, crc, MemberIncarnation(to)), default);
        }
    }

    /// <summary>
    /// The chunk of an <see cref="Effect.StoreSnapshot"/> was stored, or storing failed. <paramref name="nextOffset"/> is the
    /// offset that is needed next: 0 to start over (verification or the disk failed), or the file's length if the file is
    /// complete and being verified.
    /// </summary>
    public void SnapshotStored(ulong id, long nextOffset, Instant now)
    {
        _now = now;
        _storing = false;
        if (_receiving is { } snapshot && snapshot.Id == id)
        {
            _received = nextOffset;
            if (Role == Role.Follower && !Leader.IsNone)
            {
                Send(Leader, new InstallSnapshotReply(Term, id, nextOffset, default), PendingHardState);
            }
        }
    }

    /// <summary>A snapshot from the leader is durable, and the state machine has loaded it, or already had a newer state.</summary>
    /// <param name="snapshot">The file.</param>
    /// <param name="configuration">The configuration in the snapshot.</param>
    /// <param name="now">The time.</param>
    public void SnapshotInstalled(SnapshotMeta snapshot, Configuration configuration, Instant now)
    {
        ArgumentNullException.ThrowIfNull(snapshot);
        ArgumentNullException.ThrowIfNull(configuration);
        _now = now;
        _applied = LogIndex.Max(_applied, snapshot.Index);
        if (_receiving?.Id == snapshot.Id)
        {
            _receiving = null;
        }

        if (snapshot.Index <= CommitIndex)
        {
            SnapshotTaken(snapshot, now);
            return;
        }

        AddSnapshot(snapshot);
        if (Log.TermAt(snapshot.Index) == snapshot.Term)
        {
            CommitIndex = snapshot.Index;
            Compact();
        }
        else
        {
            Invariant.Require(Role != Role.Leader, "a leader's log holds every committed entry (Leader Completeness)");
            ResetLog(new LogBase(snapshot.Index, snapshot.Term), configuration);
        }

        if (Role == Role.Follower && !Leader.IsNone)
        {
            Send(Leader, new InstallSnapshotReply(Term, snapshot.Id, snapshot.Bytes, snapshot.Index), DurableThrough(snapshot.Index));
        }
    }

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

        if (snapshot.IsCheckpoint)
        {
            CheckpointIndex = snapshot.Index;
        }
        else
        {
            _snapshots.Add(snapshot);
        }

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

    private void AddSnapshot(SnapshotMeta snapshot)
    {
        _snapshots.Add(snapshot);
        DropUnusedSnapshots();
    }

    private bool IsSnapshotAwaited(double silenceMs)
    {
        foreach (var follower in _followers)
        {
            if (AwaitsSnapshot(follower, silenceMs))
            {
                return true;
            }
        }

        return false;
    }

    private bool AwaitsSnapshot(Follower follower, double silenceMs) =>
        follower.Transfer is null
        && follower.Next <= Log.Base.Index
        && !follower.HasNoRoom
        && !IsOnOtherSide(follower.Id)
        && _now.MsSince(follower.LastHeard) < silenceMs;

    private void DropUnusedSnapshots()
    {
        var keepsNewest = SavedIndex > CheckpointIndex || (Sendable is not null && IsSnapshotAwaited(_options.SnapshotTimeoutMs));
        for (var i = _snapshots.Count - (keepsNewest ? 2 : 1); i >= 0; i--)
        {
            var snapshot = _snapshots[i];
            if (!_followers.Exists(follower => follower.Transfer?.Snapshot == snapshot))
            {
                _effects.Add(new Effect.DropSnapshot(snapshot));
                _snapshots.RemoveAt(i);
            }
        }
    }

    /// <summary>
    /// Truncates the log up to the newest snapshot. It keeps a tail, and what a live follower needs that is not too far behind,
    /// is being sent an older snapshot, or has just installed one. Of the entries in <see cref="LetGo"/>, only those for the last
    /// two are kept.
    /// </summary>
    private void Compact()
    {
        DropUnusedSnapshots();
        var saved = LogIndex.Min(Sendable?.Index ?? SavedIndex, _followers.Count > 0 ? SnapshotUnderWay ?? SavedIndex : SavedIndex);
        if (saved <= Log.Base.Index)
        {
            return;
        }

        var through = LogIndex.Min(saved, LogIndex.Max(_unwanted, Log.BeforeLast(_options.LogTailBytes)));
        if (_followers.Count > 0)
        {
            var tooFar = Log.BeforeLast(_options.MaxLagBytes);
            foreach (var follower in _followers)
            {
                if (follower.Transfer is { } transfer)
                {
                    through = LogIndex.Min(through, transfer.Snapshot.Index);
                }
                else if (_now.MsSince(follower.LastHeard) < ElectionTimeoutMs)
                {
                    var catchesUp = follower.Match < follower.CatchUpTo
                        && _now.MsSince(follower.LastProgress) <= _options.SnapshotTimeoutMs;
                    through = catchesUp ? LogIndex.Min(through, follower.Match)
                        : follower.Match >= tooFar ? LogIndex.Min(through, LogIndex.Max(_unwanted, follower.Match))
                        : through;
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

    /// <summary>Sends the next chunk to each follower that needs a snapshot, if it is due.</summary>
    private void SendSnapshots()
    {
        foreach (var follower in _followers)
        {
            if (AwaitsSnapshot(follower, ElectionTimeoutMs) && Sendable is { } snapshot)
            {
                follower.BeginSnapshot(snapshot, _now);
            }

            if (follower.Transfer is not { } transfer || transfer.Reading || _now < transfer.NextAt)
            {
                continue;
            }

            // A follower without room for the file must not keep the log here for ever. It is offered a later one.
            var isRefused = transfer.Offset == 0 && _unwanted > transfer.Snapshot.Index && CheckpointIndex > transfer.Snapshot.Index
                && _now.MsSince(transfer.Began) > _options.SnapshotTimeoutMs;
            if (isRefused || _now.MsSince(transfer.LastAnswer) > _options.SnapshotTimeoutMs + (transfer.Offset / SentBytesPerMsOfPatience))
            {
                SnapshotIsSuspect |= isRefused && transfer.Snapshot == Snapshot;
                follower.EndSnapshot();
                DropUnusedSnapshots();
            }
            else if (transfer.SentAt is { } sent && _now.MsSince(sent) < 2 * ElectionTimeoutMs)
            {
                continue;
            }
            else if (transfer.Offset == transfer.Snapshot.Bytes)
            {
                transfer.Sent(0, _options, _now);
                Send(
                    follower.Id,
                    new InstallSnapshot(Term, transfer.Snapshot, transfer.Offset, default, 0, MemberIncarnation(follower.Id)),
                    default);
            }
            else
            {
                transfer.Reading = true;
                _effects.Add(new Effect.ReadSnapshot(follower.Id, transfer.Snapshot, transfer.Offset, _options.SnapshotChunkBytes));
            }
        }
    }

    private void OnInstallSnapshot(NodeId from, InstallSnapshot request)
    {
        HearLeader(from);
        var snapshot = request.Snapshot;
        if (snapshot.Index <= CommitIndex)
        {
            Send(from, new InstallSnapshotReply(Term, snapshot.Id, snapshot.Bytes, snapshot.Index), DurableThrough(snapshot.Index));
            return;
        }

        if (_storing || (HasNoRoom && _receiving != snapshot))
        {
            return; // The leader will retry.
        }

        if (_receiving != snapshot)
        {
            if (_receiving is { } abandoned)
            {
                _effects.Add(new Effect.DropSnapshot(abandoned));
            }

            _receiving = snapshot;
            _received = 0;
        }

        if (request.Offset == _received && !request.Data.IsEmpty && request.Data.Length <= snapshot.Bytes - request.Offset)
        {
            _storing = true;
            _effects.Add(new Effect.StoreSnapshot(snapshot, request.Offset, request.Data, request.Crc));
        }
        else
        {
            Send(from, new InstallSnapshotReply(Term, snapshot.Id, _received, default), PendingHardState);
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
            follower.CatchUpTo = follower.Transfer is null ? follower.CatchUpTo : Log.LastIndex;
            follower.Acknowledged(reply.MatchIndex);
            DropUnusedSnapshots();
            MaybeCommit();
            MaybeFinishTransfer(follower);
        }
        else if (follower.Transfer is { } transfer && transfer.Snapshot.Id == reply.Id)
        {
            if (transfer.SentAll && reply.NextOffset == 0)
            {
                // The follower could not verify the file. Or it was restarted; then a new snapshot does no harm.
                SnapshotIsSuspect = transfer.Snapshot == Snapshot;
                follower.EndSnapshot();
                DropUnusedSnapshots();
                return;
            }

            transfer.Answered(reply.NextOffset, _now);
        }
    }
}
