using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Watching;

/// <summary>Decodes the events of one segment, in order. The caller must have borrowed the segment, or be the log's writer.</summary>
internal struct EventSegmentReader(EventSegment segment)
{
    /// <summary>Only in segments: a put whose value is stored outside.</summary>
    public const ShardEventKind LongPut = (ShardEventKind)0x81;

    /// <summary>Only among the older events: a put whose value is not kept.</summary>
    public const ShardEventKind LostPut = (ShardEventKind)0x82;

    private readonly ReadOnlyMemory<byte> _bytes = segment.Bytes.AsMemory(0, segment.Length);
    private int _at;

    /// <summary>Reads the next event. False at the end of the events that the segment had when this reader was created.</summary>
    public bool TryRead(out ShardEvent read)
    {
        read = default;
        if (_at == _bytes.Length)
        {
            return false;
        }

        var reader = new EncodedReader<Defect>(_bytes[_at..]);
        var kind = (ShardEventKind)reader.Byte();
        var entry = new LogIndex(reader.Varint(ulong.MaxValue));
        var after = new EventPosition(entry.Previous, (uint)reader.Varint(uint.MaxValue) + 1);
        if (kind is ShardEventKind.Frozen or ShardEventKind.Came or ShardEventKind.Ended)
        {
            read = new ShardEvent(
                kind, after, default, default, Version.None,
                new ShardId((int)reader.Varint(int.MaxValue)), new LogIndex(reader.Varint(ulong.MaxValue)))
            {
                SourceGroup = new GroupId(reader.Varint(ulong.MaxValue)),
            };
        }
        else
        {
            var version = reader.Version();
            var key = reader.Bytes();
            read = kind == LongPut
                ? new ShardEvent(ShardEventKind.Put, after, key, segment.LongValue, version, default, default)
                : new ShardEvent(kind, after, key, reader.Bytes(), version, default, default);
        }

        _at += reader.At;
        return true;
    }

    // This process, or an earlier one of this node, wrote the bytes.
    private sealed class Defect : IMalformed
    {
        public static Exception At(string what, int offset) =>
            new InvalidOperationException($"A replica's events are damaged in memory: {what} at {offset}.");
    }
}
