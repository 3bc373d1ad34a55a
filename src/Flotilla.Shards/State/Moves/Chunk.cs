using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Moves;

/// <summary>The kinds of items in a chunk. They are on the wire and in logs, so they are explicit and append-only.</summary>
internal enum ChunkItemKind : byte
{
    /// <summary>Drops all staged data of the slot, because the whole slot follows.</summary>
    Reset = 1,

    /// <summary>A record.</summary>
    Record = 2,

    /// <summary>The key of a deleted record.</summary>
    Gone = 3,

    /// <summary>An idempotency key, as its table stores it.</summary>
    Key = KeyRecordCodec.ItemKind,

    /// <summary>Drops all staged sessions, because all sessions follow.</summary>
    SessionsAnew = 5,

    /// <summary>A session, without its results.</summary>
    Session = 6,

    /// <summary>A result of the preceding session.</summary>
    Result = 7,
}

/// <summary>An item of a chunk. Fields that the kind does not use have their default. Its memory is slices of the chunk.</summary>
/// <param name="Kind">The kind.</param>
/// <param name="Slot">The slot of a record, or the slot to reset.</param>
/// <param name="Key">The key of a record.</param>
/// <param name="Value">The value.</param>
/// <param name="Version">The version.</param>
/// <param name="ExpiresAtMs">The expiry time; 0 for never.</param>
/// <param name="More">The data of a session, a result or an idempotency key. These rare kinds share one field, so that
/// the item stays small, and a list of items remains a small object for the garbage collector.</param>
internal readonly record struct ChunkItem(
    ChunkItemKind Kind, Slot Slot, ReadOnlyMemory<byte> Key = default, ReadOnlyMemory<byte> Value = default,
    Version Version = default, long ExpiresAtMs = 0, object? More = null)
{
    /// <summary>The session.</summary>
    public CopiedSession Session => (CopiedSession)More!;

    /// <summary>The stored result of a session's write.</summary>
    public RecordedResult Result => (RecordedResult)More!;

    /// <summary>The lane of an idempotency key: the queue in which its table keeps the keys of that lifetime.</summary>
    public int Lane => LaneAndKey.Lane;

    /// <summary>The idempotency key.</summary>
    public KeyRecord KeyRecord => LaneAndKey.Key;

    private (int Lane, KeyRecord Key) LaneAndKey => ((int, KeyRecord))More!;
}

/// <summary>
/// Encodes and decodes <em>chunks</em>: the batches in which a slot move transfers data from the source shard to the target shard. A chunk
/// holds records, and the idempotency keys and client sessions that deduplicate retried writes. The target appends each chunk to its log
/// and <em>stages</em> the data: it stores the data, but does not serve it until the move is accepted.
/// </summary>
/// <remarks><code>
/// chunk  = items, to the end
/// item   = kind:u8 (ChunkItemKind)   by kind
///   Reset         slot:varint
///   Record        key:bytes  version  expiry:varint (ms; 0 = never)  value:bytes
///   Gone          key:bytes
///   Key           lane:varint  due:varint (ms)  slot:varint  name:16 × u8  digest:varint  code:u8  version
///                 more:u8 (0: nothing; 1: number:zigzag varint; 2, since format level 4: batch:bytes)
///   SessionsAnew  -
///   Session       lineage:varint  origin:varint  index:varint  offset:varint  idle:varint  window:varint  maxSessions:varint
///                 maxResults:varint  lastUsed:varint (ms)  mark:varint
///   Result        sequence:varint  slot:varint  code:u8  version  value:bytes
/// </code></remarks>
internal static class Chunk
{
    public static void Reset(EncodedWriter to, Slot slot)
    {
        to.Byte((byte)ChunkItemKind.Reset);
        to.Varint(slot.Value);
    }

    public static void Record(EncodedWriter to, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        to.Byte((byte)ChunkItemKind.Record);
        to.Bytes(key);
        to.Version(version);
        to.Varint((ulong)expiresAtMs);
        to.Bytes(value);
    }

    public static void Gone(EncodedWriter to, ReadOnlySpan<byte> key)
    {
        to.Byte((byte)ChunkItemKind.Gone);
        to.Bytes(key);
    }

    public static void SessionsAnew(EncodedWriter to) => to.Byte((byte)ChunkItemKind.SessionsAnew);

    public static void Session(EncodedWriter to, CopiedSession session)
    {
        to.Byte((byte)ChunkItemKind.Session);
        SessionBody(to, session);
    }

    public static void SessionBody(EncodedWriter to, CopiedSession session)
    {
        to.Varint((uint)session.Lineage);
        to.Varint(session.Origin.Value);
        to.Varint(session.Id.Index.Value);
        to.Varint(session.Id.Offset);
        to.Varint((ulong)session.Terms.IdleMs);
        to.Varint((uint)session.Terms.Window);
        to.Varint((uint)session.Terms.MaxSessions);
        to.Varint((uint)session.Terms.MaxResults);
        to.Varint((ulong)session.LastUsedMs);
        to.Varint(session.Mark);
    }

    public static void Result(EncodedWriter to, in RecordedResult result)
    {
        to.Byte((byte)ChunkItemKind.Result);
        ResultBody(to, in result);
    }

    public static void ResultBody(EncodedWriter to, in RecordedResult result)
    {
        to.Varint(result.Sequence);
        to.Varint(result.Slot.Value);
        to.Byte((byte)result.Code);
        to.Version(result.Version);
        to.Bytes(result.Value);
    }

    /// <summary>Decodes a whole chunk.</summary>
    /// <exception cref="MalformedPayloadException">The bytes are not exactly one chunk.</exception>
    public static List<ChunkItem> Read(ReadOnlyMemory<byte> chunk)
    {
        var reader = new EncodedReader<MalformedPayloadException>(chunk);
        var items = new List<ChunkItem>();
        while (reader.Remaining > 0)
        {
            var kind = (ChunkItemKind)reader.Byte();
            switch (kind)
            {
                case ChunkItemKind.Reset:
                    items.Add(new ChunkItem(kind, new Slot((ushort)reader.Int32(0, Slot.Count - 1))));
                    break;
                case ChunkItemKind.Record or ChunkItemKind.Gone:
                    var key = reader.Bytes();
                    reader.Require(key.Length is > 0 and <= ExpiryIndex.MaxKeyBytes, "a key is empty or too long");
                    items.Add(ReadRecord(ref reader, kind, key));
                    break;
                case ChunkItemKind.Key:
                    items.Add(new ChunkItem(kind, default, More: KeyRecordCodec.Read(ref reader)));
                    break;
                case ChunkItemKind.SessionsAnew:
                    items.Add(new ChunkItem(kind, default));
                    break;
                case ChunkItemKind.Session:
                    items.Add(new ChunkItem(kind, default, More: ReadSession(ref reader)));
                    break;
                case ChunkItemKind.Result:
                    items.Add(new ChunkItem(kind, default, More: ReadResult(ref reader)));
                    break;
                default:
                    throw new MalformedPayloadException($"there is no chunk item of kind {(byte)kind}", reader.At - 1);
            }
        }

        return items;
    }

    public static CopiedSession ReadSession<T>(ref EncodedReader<T> reader)
        where T : IMalformed
    {
        var lineage = reader.Int32(0, Slot.Count - 1);
        var origin = new GroupId(reader.Varint(ulong.MaxValue));
        var id = new SessionId(reader.Index(), (uint)reader.Varint(uint.MaxValue));
        var terms = CommandCodec.ReadSessionTerms(ref reader);
        return new CopiedSession(lineage, origin, id, terms, (long)reader.Varint(long.MaxValue), reader.Varint(ulong.MaxValue));
    }

    public static RecordedResult ReadResult<T>(ref EncodedReader<T> reader)
        where T : IMalformed
    {
        var sequence = reader.Varint(ulong.MaxValue);
        var slot = new Slot((ushort)reader.Int32(0, Slot.Count - 1));
        var code = (ResultCode)reader.Byte();
        var version = reader.Version();
        var value = reader.Bytes();
        reader.Require(RecordedResult.MayBeKept(code, value.Length), "a result cannot have been recorded");
        return new RecordedResult(sequence, slot, code, version, value.IsEmpty ? null : value.ToArray());
    }

    private static ChunkItem ReadRecord(ref EncodedReader<MalformedPayloadException> reader, ChunkItemKind kind, ReadOnlyMemory<byte> key)
    {
        var slot = Slot.Of(key.Span);
        if (kind == ChunkItemKind.Gone)
        {
            return new ChunkItem(kind, slot, key);
        }

        var version = reader.Version();
        var expiresAtMs = (long)reader.Varint(long.MaxValue);
        return new ChunkItem(kind, slot, key, reader.Bytes(), version, expiresAtMs);
    }
}
