namespace Flotilla.Raft.Snapshots;

/// <summary>
/// The follower's side of a snapshot stream (<see cref="StreamSender"/>). A <i>stream</i> is a snapshot that the leader sends directly from
/// a frozen read view of its state. This class puts the chunks in order, and hands them to the <i>host</i>, the code that does the I/O,
/// which imports them into a new store.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>The host gets each chunk of one stream once and in order, and then one <see cref="Effect.EndImport"/>.</item>
/// <item>A stream that has ended never begins again in this process. So a late report of the host can't count for another import.</item>
/// <item>A stream ends when its term ends, when it times out, or when the log has overtaken it. After <see cref="TryBeginInstall"/> only
/// the host ends it, because its state may be durable already.</item>
/// </list>
/// </remarks>
public sealed class StreamReceiver
{
    private readonly Raft _raft;
    private readonly RaftOptions _options;
    // Chunks that arrived out of order, by offset. The sender's window bounds them.
    private readonly Dictionary<long, ReadOnlyMemory<byte>> _early = [];
    private SnapshotMeta? _snapshot;
    private StreamId _id; // The id of the current stream, or else of the last one.
    private NodeId _sender;
    private Instant _heardAt;
    private long _receivedBytes;
    private long _storedBytes;
    private bool _isInstalling;

    internal StreamReceiver(Raft raft, RaftOptions options)
    {
        _raft = raft;
        _options = options;
    }

    /// <summary>When the present stream ends unless its sender is heard.</summary>
    internal Instant Deadline =>
        _snapshot is null || _isInstalling ? Instant.Never : _heardAt.PlusMs(StreamTransfer.TimeoutMs(_options, _storedBytes));

    /// <summary>The host has imported the chunks before an offset. They need not be durable.</summary>
    public void Stored(StreamId id, long offset)
    {
        if (IsCurrent(id))
        {
            _storedBytes = offset;
            Reply(_sender, id);
        }
    }

    /// <summary>The host can't import a stream.</summary>
    public void Failed(StreamId id)
    {
        if (IsCurrent(id))
        {
            End();
            Reply(_sender, id);
        }
    }

    /// <summary>
    /// Whether a whole stream is still needed. If so, the host makes it durable, and reports <see cref="Raft.SnapshotInstalled"/>.
    /// </summary>
    public bool TryBeginInstall(StreamId id)
    {
        _isInstalling = IsCurrent(id) && _snapshot!.Index > _raft.CommitIndex;
        return _isInstalling;
    }

    internal void OnChunk(NodeId from, InstallSnapshot chunk, Instant now)
    {
        var id = new StreamId(chunk.Term, chunk.Snapshot.Id);
        var beginsNewerStream = chunk.Offset == 0 && id.IsAfter(_id);
        if (beginsNewerStream && !_isInstalling && !_raft.HasNoSpace)
        {
            End();
            _snapshot = chunk.Snapshot;
            _id = id;
            _sender = from;
        }

        if (!IsCurrent(id))
        {
            Reply(from, id);
            return;
        }

        _heardAt = now;

        // An empty chunk asks for the progress, and a duplicate gets the same reply. New chunks are acknowledged once stored.
        var isNewChunk = !chunk.Data.IsEmpty && chunk.Offset >= _receivedBytes && !_early.ContainsKey(chunk.Offset);
        if (isNewChunk)
        {
            _early.Add(chunk.Offset, chunk.Data);
        }
        else
        {
            Reply(from, id, lacksChunks: chunk.Offset > _receivedBytes);
        }

        while (_early.Remove(_receivedBytes, out var data))
        {
            _raft.Emit(new Effect.ImportChunk(id, chunk.Snapshot, _receivedBytes, data, chunk.IsUrgent));
            _receivedBytes += data.Length;
        }
    }

    internal void EndIfUseless(Instant now)
    {
        if (_snapshot is null || _isInstalling)
        {
            return;
        }

        var isOfEarlierTerm = _id.Term < _raft.Term;
        var isOvertakenByLog = _snapshot.Index <= _raft.CommitIndex;
        if (isOfEarlierTerm || isOvertakenByLog || now >= Deadline)
        {
            End();
        }
    }

    internal void End()
    {
        if (_snapshot is not null)
        {
            _raft.Emit(new Effect.EndImport(_id));
        }

        _snapshot = null;
        _early.Clear();
        _receivedBytes = 0;
        _storedBytes = 0;
        _isInstalling = false;
    }

    private bool IsCurrent(StreamId id) => _snapshot is not null && id == _id;

    private void Reply(NodeId to, StreamId id, bool lacksChunks = false)
    {
        if (id.Term == _raft.Term)
        {
            var reply = new InstallSnapshotReply(id.Term, id.Number, _storedBytes, default)
            {
                IsRefused = !IsCurrent(id),
                LacksChunks = lacksChunks,
            };
            _raft.Send(to, reply, _raft.PendingHardState);
        }
    }
}
