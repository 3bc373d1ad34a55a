using static System.Buffers.Binary.BinaryPrimitives;

namespace Flotilla.Redis.Streams;

/// <summary>What a stream keeps in its key's record: these fields in their order, big-endian.</summary>
/// <param name="Length">The number of entries.</param>
/// <param name="Added">The number of entries that it has ever had.</param>
/// <param name="LastNumber">The highest number that a group or a consumer has had.</param>
/// <param name="LastId">New entries have higher ids.</param>
/// <param name="MaxDeletedId">The highest id that <c>XDEL</c> has removed.</param>
internal readonly record struct StreamHead(long Length, long Added, long LastNumber, StreamId LastId, StreamId MaxDeletedId)
{
    private const int Size = 56;

    /// <summary>Decodes a head. An empty one stands for a new stream.</summary>
    public static StreamHead Decode(ReadOnlySpan<byte> head) => head.Length < Size ? default : new(
        ReadInt64BigEndian(head),
        ReadInt64BigEndian(head[8..]),
        ReadInt64BigEndian(head[16..]),
        new(ReadUInt128BigEndian(head[24..])),
        new(ReadUInt128BigEndian(head[40..])));

    public byte[] Encode()
    {
        var head = new byte[Size];
        WriteInt64BigEndian(head, Length);
        WriteInt64BigEndian(head.AsSpan(8), Added);
        WriteInt64BigEndian(head.AsSpan(16), LastNumber);
        WriteUInt128BigEndian(head.AsSpan(24), LastId.Value);
        WriteUInt128BigEndian(head.AsSpan(40), MaxDeletedId.Value);
        return head;
    }
}
