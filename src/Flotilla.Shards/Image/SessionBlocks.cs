using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.State;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Topology;

namespace Flotilla.Shards.Image;

/// <summary>
/// Writes a shard's client sessions, with their stored results, into the blocks of a snapshot (<see cref="ImageFormat"/>). Sessions are
/// written in the order of their keys, and a session with many results continues in the next block. <see cref="SessionKey"/> and
/// <see cref="Session"/> explain the fields.
/// </summary>
/// <remarks><code>
/// session = lineage:varint (0: an own one)  origin:varint (a group; 0 for an own one)   (both since format 3)
///           index:varint  offset:varint  idle:varint (ms)  window:varint  maxSessions:varint  maxResults:varint
///           lastUsed:varint (ms)  mark:varint  count:varint   count × result, in the order of their sequences
/// result  = sequence:varint (the difference to the previous sequence, or to the mark)  slot:varint  code:u8  version  value:bytes
/// </code>
/// Since format level 8, a value that is longer than <see cref="RecordedResult.MaxValueBytes"/> may continue in the next blocks.
/// </remarks>
internal sealed class SessionBlocks(Session[] sessions, long shiftMs)
{
    private const int HeadOfSession = -1; // in place of a result's index: the session's own fields come before its results
    private const int MaxItemBytes = 176; // a session's head, or a result without its value

    private int _sessionIndex;
    private int _resultIndex = HeadOfSession;
    private ReadOnlyMemory<byte> _restOfValue; // the bytes of the last result's value that are not written yet

    /// <summary>
    /// Writes the kind and content of the next block after <paramref name="at"/>. Returns the end position, or 0 if there is no block.
    /// </summary>
    public int Write(Span<byte> to, int at)
    {
        if (_sessionIndex == sessions.Length && _restOfValue.IsEmpty)
        {
            return 0;
        }

        to[at++] = (byte)BlockKind.Sessions;
        at = WriteRestOfValue(to, at);
        while (_sessionIndex < sessions.Length && at + BytesNeededForNextItem() <= to.Length)
        {
            var session = sessions[_sessionIndex];
            at = _resultIndex == HeadOfSession ? WriteHead(to, at, session) : WriteResult(to, at, session, _resultIndex);
            _resultIndex++;
            if (_resultIndex == session.Count)
            {
                _sessionIndex++;
                _resultIndex = HeadOfSession;
            }
        }

        return at;
    }

    // Only the first MaxValueBytes of a value must fit into the current block. The rest may continue in the next blocks.
    private int BytesNeededForNextItem()
    {
        var value = _resultIndex == HeadOfSession ? null : sessions[_sessionIndex].Results[_resultIndex].Value;
        return MaxItemBytes + Math.Min(value?.Length ?? 0, RecordedResult.MaxValueBytes);
    }

    private int WriteHead(Span<byte> to, int at, Session session)
    {
        at = Encoded.WriteVarint(to, at, (uint)session.Key.Lineage);
        at = Encoded.WriteVarint(to, at, session.Key.Origin.Value);
        at = Encoded.WriteVarint(to, at, session.Key.Id.Index.Value);
        at = Encoded.WriteVarint(to, at, session.Key.Id.Offset);
        at = Encoded.WriteVarint(to, at, (ulong)session.Terms.IdleMs);
        at = Encoded.WriteVarint(to, at, (uint)session.Terms.Window);
        at = Encoded.WriteVarint(to, at, (uint)session.Terms.MaxSessions);
        at = Encoded.WriteVarint(to, at, (uint)session.Terms.MaxResults);
        at = Encoded.WriteVarint(to, at, (ulong)ShardTime.Shift(session.LastUsedMs, shiftMs));
        at = Encoded.WriteVarint(to, at, session.Mark);
        return Encoded.WriteVarint(to, at, (uint)session.Count);
    }

    private int WriteResult(Span<byte> to, int at, Session session, int index)
    {
        ref readonly var result = ref session.Results[index];
        var previousSequence = index == 0 ? session.Mark : session.Results[index - 1].Sequence;
        at = Encoded.WriteVarint(to, at, result.Sequence - previousSequence);
        at = Encoded.WriteVarint(to, at, result.Slot.Value);
        to[at++] = (byte)result.Code;
        at = VersionEncoding.Write(to, at, result.Version);
        _restOfValue = result.Value;
        at = Encoded.WriteVarint(to, at, (uint)_restOfValue.Length);
        return WriteRestOfValue(to, at);
    }

    private int WriteRestOfValue(Span<byte> to, int at)
    {
        var count = Math.Min(_restOfValue.Length, to.Length - at);
        _restOfValue.Span[..count].CopyTo(to[at..]);
        _restOfValue = _restOfValue[count..];
        return at + count;
    }
}

/// <summary>Decodes the output of <see cref="SessionBlocks"/> into a table.</summary>
internal sealed class SessionBlocksReader(SessionTable table, byte format, LogIndex lastApplied, long logTimeMs)
{
    private const byte FirstFormatWithLineages = 3;

    private Session? _currentSession; // the session whose results continue
    private int _resultsLeft;
    private ulong _lastSequence;
    private SessionKey _lastKey;
    private Memory<byte> _restOfValue; // the part of the last result's value that is still to be filled

    /// <summary>Whether no session is partly read.</summary>
    public bool IsComplete => _currentSession is null;

    /// <summary>Reads the content of one block.</summary>
    public void Read(ref EncodedReader<MalformedImageException> reader)
    {
        while (reader.Remaining > 0)
        {
            if (_currentSession is null)
            {
                ReadHead(ref reader);
            }
            else if (_restOfValue.IsEmpty)
            {
                ReadResult(ref reader, _currentSession);
            }

            // Fills the last result's value with as many bytes as this block has.
            var part = reader.Take(Math.Min(_restOfValue.Length, reader.Remaining));
            part.CopyTo(_restOfValue);
            _restOfValue = _restOfValue[part.Length..];
            if (_currentSession is { } session && _resultsLeft == 0 && _restOfValue.IsEmpty)
            {
                table.Install(session);
                _currentSession = null;
            }
        }
    }

    private void ReadHead(ref EncodedReader<MalformedImageException> reader)
    {
        var hasLineage = format >= FirstFormatWithLineages;
        var lineage = hasLineage ? reader.Int32(0, int.MaxValue) : 0;
        var origin = new GroupId(hasLineage ? reader.Varint(ulong.MaxValue) : 0);
        reader.Require(lineage > 0 || origin == default, "an own session has an origin");

        // A session's ID is the log index at which it was opened. Only for the shard's own sessions is that an index of this log.
        var maxIndex = lineage == 0 ? lastApplied.Value : ulong.MaxValue;
        var id = new SessionId(new LogIndex(reader.Varint(maxIndex)), (uint)reader.Varint(uint.MaxValue));
        var key = new SessionKey(lineage, origin, id);
        reader.Require(key.CompareTo(_lastKey) > 0, "sessions are out of order");
        var terms = CommandCodec.ReadSessionTerms(ref reader);
        _currentSession = table.NewSession(key, terms, (long)reader.Varint((ulong)logTimeMs));
        _currentSession.MoveMark(reader.Varint(ulong.MaxValue));
        _resultsLeft = (int)reader.Varint((ulong)terms.Window);
        _lastKey = key;
        _lastSequence = _currentSession.Mark;
    }

    private void ReadResult(ref EncodedReader<MalformedImageException> reader, Session session)
    {
        var sequenceDelta = reader.Varint((ulong)session.Terms.Window);
        reader.Require(sequenceDelta > 0 || session.Count == 0, "two results have one sequence");
        var aboveMark = _lastSequence - session.Mark + sequenceDelta;
        var overflows = sequenceDelta > ulong.MaxValue - _lastSequence;
        reader.Require(aboveMark < (ulong)session.Terms.Window && !overflows, "a result is outside its session's window");
        _lastSequence += sequenceDelta;
        var slot = new Slot((ushort)reader.Varint(Slot.Count - 1));
        var code = (ResultCode)reader.Byte();
        var version = reader.Version();
        var value = new byte[reader.Int32(0, RedisBatch.MaxResultBytes)];
        _restOfValue = value;
        reader.Require(RecordedResult.MayBeKept(code, value.Length), "a result cannot have been recorded");
        session.Record(new RecordedResult(_lastSequence, slot, code, version, value.Length == 0 ? null : value));
        _resultsLeft--;
    }
}
