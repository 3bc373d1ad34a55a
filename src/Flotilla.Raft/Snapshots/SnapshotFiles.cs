using Flotilla.Raft.Progress;

namespace Flotilla.Raft.Snapshots;

/// <summary>
/// Keeps, sends and receives snapshots that are files (InstallSnapshot in the Raft paper). Only a group below
/// <see cref="Primitives.FormatLevel.Streams"/> needs them; other groups stream their state without a file. The <i>host</i> is the code
/// that does the I/O for Raft. A <i>checkpoint</i> is a durable state of the state machine that has no snapshot file.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Each chunk names its file by a random id, so chunks of different files are never mixed (hazard 25).</item>
/// <item>A file is kept while it is being sent (hazard 28).</item>
/// <item>A checkpoint replaces the files up to its index. The host then writes a file only for a follower (<see cref="IsLacking"/>), and
/// the log after that file's index is kept from the moment the host begins to write it.</item>
/// </list>
/// </remarks>
public sealed class SnapshotFiles
{
    private readonly Raft _raft;
    private readonly RaftOptions _options;
    private readonly List<SnapshotMeta> _files = []; // Oldest first. All except the newest are being sent.
    private SnapshotMeta? _receiving;
    private long _received;

    internal SnapshotFiles(Raft raft, RaftOptions options)
    {
        _raft = raft;
        _options = options;
    }

    /// <summary>The newest durable file, or null.</summary>
    public SnapshotMeta? Newest => _files.Count > 0 ? _files[^1] : null;

    /// <summary>A follower could not verify the newest file, so it is no longer sent. The host should write a new one.</summary>
    public bool IsSuspect { get; private set; }

    /// <summary>A follower needs a snapshot, and there is no file to send.</summary>
    public bool IsLacking => Sendable is null && IsAwaited(_raft.ElectionTimeoutMs);

    /// <summary>The last entry of the file that the host is writing; null while it writes none.</summary>
    public LogIndex? UnderWay { get; set; }

    /// <summary>The host is storing a chunk.</summary>
    internal bool IsStoring { get; private set; }

    /// <summary>The newest file, if a follower can continue with the log after it and it is not suspect; otherwise null.</summary>
    internal SnapshotMeta? Sendable => Newest is { } newest && newest.Index >= _raft.Log.Base.Index && !IsSuspect ? newest : null;

    internal Instant Deadline
    {
        get
        {
            var next = Instant.Never;
            foreach (var follower in _raft.Followers)
            {
                if (follower.Transfer is FileTransfer { Reading: false, SentAt: null } transfer)
                {
                    next = Instant.Min(next, transfer.NextAt);
                }
            }

            return next;
        }
    }

    /// <summary>
    /// The bytes for an <see cref="Effect.ReadSnapshot"/>. They are empty if reading failed; then the leader requests them again.
    /// </summary>
    public void ChunkRead(NodeId to, ulong id, long offset, ReadOnlyMemory<byte> data, uint crc, Instant now)
    {
        if (_raft.FollowerOf(to)?.Transfer is not FileTransfer { Reading: true } transfer || transfer.Snapshot.Id != id)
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
            SendChunk(to, transfer, data, crc);
        }
    }

    /// <summary>
    /// The chunk of an <see cref="Effect.StoreSnapshot"/> was stored, or storing failed. <paramref name="nextOffset"/> is the
    /// offset that is needed next: 0 to start over (verification or the disk failed), or the file's length if the file is
    /// complete and being verified.
    /// </summary>
    public void ChunkStored(ulong id, long nextOffset)
    {
        IsStoring = false;
        if (_receiving is { } snapshot && snapshot.Id == id)
        {
            _received = nextOffset;
            if (_raft.Role == Role.Follower && !_raft.Leader.IsNone)
            {
                Reply(_raft.Leader, id);
            }
        }
    }

    /// <summary>A file is durable.</summary>
    internal void Add(SnapshotMeta snapshot)
    {
        if (_receiving?.Id == snapshot.Id)
        {
            _receiving = null;
        }

        if (Newest is { } newest && newest.Index > snapshot.Index)
        {
            _raft.Emit(new Effect.DropSnapshot(snapshot));
            return;
        }

        IsSuspect = false;
        _files.Add(snapshot);
        DropUnused();
    }

    /// <summary>
    /// Deletes the files that are not being sent. The newest file stays if no checkpoint covers it, or if a follower waits for it.
    /// </summary>
    internal void DropUnused()
    {
        var isNewerThanCheckpoint = _raft.SavedIndex > _raft.CheckpointIndex;
        var keepsNewest = isNewerThanCheckpoint || (Sendable is not null && IsAwaited(_options.SnapshotTimeoutMs));
        var droppableCount = keepsNewest ? _files.Count - 1 : _files.Count;
        for (var i = droppableCount - 1; i >= 0; i--)
        {
            var snapshot = _files[i];
            if (!_raft.Followers.Exists(follower => follower.Transfer?.Snapshot == snapshot))
            {
                _raft.Emit(new Effect.DropSnapshot(snapshot));
                _files.RemoveAt(i);
            }
        }
    }

    /// <summary>Deletes the part of a file that has arrived, since the leader sends something else.</summary>
    internal void StopReceiving()
    {
        if (_receiving is { } abandoned)
        {
            _raft.Emit(new Effect.DropSnapshot(abandoned));
            _receiving = null;
        }
    }

    /// <summary>Sends the next chunk to each follower that needs a file, if it is due.</summary>
    /// <param name="releasedThrough">The disk needs the space of the entries up to this one.</param>
    /// <param name="now">The time.</param>
    internal void Send(LogIndex releasedThrough, Instant now)
    {
        foreach (var follower in _raft.Followers)
        {
            if (Sendable is { } snapshot && _raft.AwaitsSnapshot(follower, _raft.ElectionTimeoutMs))
            {
                follower.BeginSnapshot(new FileTransfer(snapshot, now));
            }

            if (follower.Transfer is not FileTransfer transfer || transfer.Reading || now < transfer.NextAt)
            {
                continue;
            }

            // A follower without space for the file must not block log truncation for ever. It is offered a later file.
            var hasNotStarted = transfer.Offset == 0 && now.MsSince(transfer.Began) > _options.SnapshotTimeoutMs;
            var blocksTruncation = releasedThrough > transfer.Snapshot.Index && _raft.CheckpointIndex > transfer.Snapshot.Index;
            var isRefused = hasNotStarted && blocksTruncation;
            if (isRefused || transfer.IsSilent(_options, now))
            {
                IsSuspect |= isRefused && transfer.Snapshot == Newest;
                follower.EndSnapshot();
                DropUnused();
            }
            else if (transfer.SentAt is { } sent && now.MsSince(sent) < 2 * _raft.ElectionTimeoutMs)
            {
                continue; // The last chunk may still be answered.
            }
            else if (transfer.Offset == transfer.Snapshot.Bytes)
            {
                // The follower has the whole file. An empty chunk asks whether it has installed it.
                transfer.Sent(0, _options, now);
                SendChunk(follower.Id, transfer, default, 0);
            }
            else
            {
                transfer.Reading = true;
                _raft.Emit(new Effect.ReadSnapshot(follower.Id, transfer.Snapshot, transfer.Offset, _options.SnapshotChunkBytes));
            }
        }
    }

    internal void OnChunk(NodeId from, InstallSnapshot request)
    {
        var snapshot = request.Snapshot;
        if (IsStoring || (_raft.HasNoSpace && _receiving != snapshot))
        {
            return; // The leader will retry.
        }

        if (_receiving != snapshot)
        {
            StopReceiving();
            _receiving = snapshot;
            _received = 0;
        }

        if (request.Offset == _received && !request.Data.IsEmpty && request.Data.Length <= snapshot.Bytes - request.Offset)
        {
            IsStoring = true;
            _raft.Emit(new Effect.StoreSnapshot(snapshot, request.Offset, request.Data, request.Crc));
        }
        else
        {
            Reply(from, snapshot.Id);
        }
    }

    internal void OnReply(Follower follower, FileTransfer transfer, InstallSnapshotReply reply, Instant now)
    {
        if (transfer.SentAll && reply.NextOffset == 0)
        {
            // The follower could not verify the file. Or it was restarted; then a new snapshot does no harm.
            IsSuspect = transfer.Snapshot == Newest;
            follower.EndSnapshot();
            DropUnused();
            return;
        }

        transfer.Answered(reply.NextOffset, now);
    }

    private bool IsAwaited(double silenceMs)
    {
        foreach (var follower in _raft.Followers)
        {
            if (_raft.AwaitsSnapshot(follower, silenceMs))
            {
                return true;
            }
        }

        return false;
    }

    private void SendChunk(NodeId to, FileTransfer file, ReadOnlyMemory<byte> data, uint crc) =>
        _raft.Send(to, new InstallSnapshot(_raft.Term, file.Snapshot, file.Offset, data, crc, _raft.MemberIncarnation(to)), default);

    private void Reply(NodeId to, ulong id) =>
        _raft.Send(to, new InstallSnapshotReply(_raft.Term, id, _received, default), _raft.PendingHardState);
}
