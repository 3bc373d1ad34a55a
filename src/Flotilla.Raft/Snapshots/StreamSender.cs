using Flotilla.Raft.Progress;

namespace Flotilla.Raft.Snapshots;

/// <summary>
/// Sends snapshots to followers as streams (docs/internals/raft.md). A <i>stream</i> is a snapshot that the leader sends directly from a
/// frozen read view of its state. The <i>host</i> is the code that does the I/O for Raft.
/// <para>The leader must keep all log entries that are written during a stream. The <i>lead</i> is how many more bytes the log has grown
/// than the follower has received. If it gets large, the stream becomes <i>urgent</i> (is no longer throttled), and then writes are held
/// back.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A stream has one read view and one follower. It continues after lost chunks, but never with another read view (hazard 25).</item>
/// <item>Every read view is closed: when the follower has the state, refuses it, is silent or stalls, or when the leadership ends.</item>
/// <item>Writers can't outrun a stream that makes progress, so one stream is enough (hazard 28). First the stream becomes urgent, and then
/// writers wait for it. They do not wait for a stalled stream, which is abandoned instead. They also wait for the <see cref="CatchUp"/>
/// that follows the stream.</item>
/// </list>
/// </remarks>
public sealed class StreamSender
{
    /// <summary>The messages of all groups share a connection, so a larger window would delay them.</summary>
    private const int MaxWindowBytes = 2 << 20;

    /// <summary>The longest time that writers wait for the next chunk to be stored. It is well within the timeout of a request.</summary>
    private const double MaxHoldMs = 1000;

    /// <summary>
    /// Multiplies the timeout of a stalled stream that retains little log, so that it survives a large compaction, for example.
    /// </summary>
    private const int TimeoutFactorWithLittleLog = 12;

    private readonly Raft _raft;
    private readonly RaftOptions _options;
    private readonly List<(Follower Follower, StreamTransfer Stream)> _open = [];
    private ulong _lastId;

    internal StreamSender(Raft raft, RaftOptions options)
    {
        _raft = raft;
        _options = options;
    }

    /// <summary>The log has outrun a stream or a <see cref="CatchUp"/>, so the host should propose no writes for the moment.</summary>
    public bool HoldsWrites { get; private set; }

    /// <summary>Begins a stream if a follower needs one. The host must then open a view. Returns null if none does.</summary>
    /// <param name="index">The last applied entry.</param>
    /// <param name="term">Its term.</param>
    /// <param name="bytes">About the length of the stream.</param>
    /// <param name="now">The time.</param>
    public SnapshotMeta? TryBegin(LogIndex index, Term term, long bytes, Instant now)
    {
        foreach (var follower in _raft.Followers)
        {
            if (_raft.AwaitsSnapshot(follower) && now >= follower.StreamAgainAt)
            {
                var snapshot = new SnapshotMeta(index, term, ++_lastId, bytes);
                var stream = new StreamTransfer(snapshot, _raft.Log.AppendedBytes, now) { Reading = true };
                follower.BeginSnapshot(stream);
                _open.Add((follower, stream));
                return snapshot;
            }
        }

        return null;
    }

    /// <summary>The first chunk of a stream, or the one for an <see cref="Effect.ReadStream"/>. It is empty after the last one.</summary>
    public void ChunkRead(ulong id, ReadOnlyMemory<byte> data, uint crc)
    {
        if (FollowerWith(id) is not { Transfer: { } stream } follower)
        {
            return;
        }

        stream.Reading = false;
        stream.IsFullyRead = data.IsEmpty;
        if (!data.IsEmpty)
        {
            var chunk = NextChunk(follower, stream, data, crc);
            stream.Sent(chunk);
            _raft.Send(follower.Id, chunk, default);
        }
    }

    /// <summary>The host could not read the next chunk from a stream's read view. Another stream follows after a pause.</summary>
    public void ReadFailed(ulong id, Instant now) => FollowerWith(id)?.FailStream(now);

    internal void OnReply(Follower follower, StreamTransfer stream, InstallSnapshotReply reply, Instant now)
    {
        if (reply.IsRefused)
        {
            follower.FailStream(now);
            return;
        }

        stream.Answered(reply.NextOffset, now);
        if (reply.LacksChunks && stream.HasAskedForProgress)
        {
            stream.HasAskedForProgress = false;
            foreach (var chunk in stream.Window)
            {
                _raft.Send(follower.Id, chunk, default);
            }
        }
    }

    /// <summary>Continues each stream, or closes it. Heartbeats make this happen often enough.</summary>
    /// <param name="releasedThrough">The disk needs the space of the entries up to this one.</param>
    /// <param name="now">The time.</param>
    internal void Advance(LogIndex releasedThrough, Instant now)
    {
        HoldsWrites = false;
        for (var i = _open.Count - 1; i >= 0; i--)
        {
            var (follower, stream) = _open[i];
            stream.IsUrgent = releasedThrough > stream.Snapshot.Index || stream.LeadOf(_raft.Log) > _options.StreamLeadBytes / 2;
            if (stream.ReadBytes == 0)
            {
                stream.AwaitView(now);
            }
            else if (follower.Transfer == stream && IsHopeless(stream, now))
            {
                follower.EndSnapshot();
            }

            if (follower.Transfer == stream && _raft.Followers.Contains(follower))
            {
                Continue(follower, stream, now);
            }
            else
            {
                _open.RemoveAt(i);
                _raft.Emit(new Effect.CloseStream(stream.Snapshot.Id));
            }
        }

        foreach (var follower in _raft.Followers)
        {
            if (follower.CatchUp is { } catchUp)
            {
                Continue(follower, catchUp, now);
            }
        }
    }

    /// <summary>Ends a catch-up that is done, or holds back writes that outrun it. Writes never wait for a stalled follower.</summary>
    private void Continue(Follower follower, CatchUp catchUp, Instant now)
    {
        if (catchUp.IsDoneAt(follower.Match, _options.LogTailBytes))
        {
            follower.CatchUp = null;
        }
        else if (now.MsSince(follower.LastProgress) < MaxHoldMs)
        {
            HoldsWrites |= catchUp.LeadOver(follower.Match) > Math.Max(_options.StreamLeadBytes, catchUp.LeadAtStandstill);
        }
        else
        {
            catchUp.LeadAtStandstill = catchUp.LeadOver(follower.Match);
        }
    }

    /// <summary>Holds back writes that outrun a stream, reads its next chunk, and asks a follower that does not answer.</summary>
    private void Continue(Follower follower, StreamTransfer stream, Instant now)
    {
        var makesProgress = stream.Offset > 0 && now.MsSince(stream.AdvancedAt) < MaxHoldMs;
        if (makesProgress)
        {
            HoldsWrites |= stream.LeadOf(_raft.Log) > Math.Max(_options.StreamLeadBytes, stream.LeadAtStandstill);
        }
        else
        {
            stream.LeadAtStandstill = stream.LeadOf(_raft.Log);
        }

        if (stream.WantsChunk(Math.Min(MaxWindowBytes, _options.MaxInflightBytes)))
        {
            stream.Reading = true;
            _raft.Emit(new Effect.ReadStream(stream.Snapshot.Id, stream.IsUrgent));
        }

        if (now.MsSince(stream.WaitsSince) >= _raft.ElectionTimeoutMs)
        {
            // The chunks may only be slow, so an empty chunk asks whether they have arrived. The first chunk is short enough to be resent
            // instead.
            stream.WaitsSince = now;
            stream.HasAskedForProgress = true;
            var probe = stream.Offset == 0 ? stream.Window.First() : NextChunk(follower, stream, data: default, crc: 0);
            _raft.Send(follower.Id, probe, default);
        }
    }

    private bool IsHopeless(StreamTransfer stream, Instant now)
    {
        // A stream that waits for its turn at the follower is replaced from time to time, so that it keeps no old log.
        var isCostly = stream.Offset == 0 || stream.LeadOf(_raft.Log) > _options.StreamLeadBytes;
        var timeoutMs = StreamTransfer.TimeoutMs(_options, stream.Offset) * (isCostly ? 1 : TimeoutFactorWithLittleLog);
        return now.MsSince(stream.AdvancedAt) > timeoutMs || stream.IsSilent(_options, now);
    }

    private Follower? FollowerWith(ulong id) =>
        _raft.Followers.Find(follower => follower.Transfer?.Snapshot.Id == id);

    private InstallSnapshot NextChunk(Follower follower, StreamTransfer stream, ReadOnlyMemory<byte> data, uint crc) =>
        new(_raft.Term, stream.Snapshot, stream.ReadBytes, data, crc, _raft.MemberIncarnation(follower.Id)) { IsUrgent = stream.IsUrgent };
}
