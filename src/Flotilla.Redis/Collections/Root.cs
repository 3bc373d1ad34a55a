using System.Buffers.Binary;
using Flotilla.Primitives;
using Flotilla.Redis.Hashes;
using Flotilla.Topology;

namespace Flotilla.Redis.Collections;

/// <summary>
/// The value stored under the key of a list, set, sorted set, stream or large hash: the root page of its B+tree, with a header. A small
/// collection fits into this page. The other pages of a large one are hidden records, which clients do not see.
/// </summary>
/// <remarks>
/// <code>
/// root = mark:16 × u8 (RecordTypes)   type:u8   0:u8   head:bytes   id:bytes   nextPage:varint
///        count:varint   bytes:varint   height:varint   page
/// </code>
/// The zero distinguishes a large hash from a <see cref="HashValue"/>.
/// </remarks>
/// <param name="Type">The collection's type.</param>
/// <param name="Head">The type's metadata. A stream's head begins with its length, as 8 bytes, big-endian.</param>
/// <param name="Id">A hash tag and a unique name, which prefix the keys of the collection's pages; empty if it never had any.</param>
/// <param name="NextPage">The number for the next new page. Numbers are never reused.</param>
/// <param name="Count">The number of elements. A member of a sorted set has two, and a field with a TTL has three.</param>
/// <param name="Bytes">The total size of the elements.</param>
/// <param name="Height">The height of the top page; 0 if that page has all elements.</param>
/// <param name="Top">The top page.</param>
public readonly record struct Root(
    RecordType Type,
    ReadOnlyMemory<byte> Head,
    ReadOnlyMemory<byte> Id,
    long NextPage,
    long Count,
    long Bytes,
    int Height,
    ReadOnlyMemory<byte> Top)
{
    /// <summary>The largest size of a root's fields, which are everything except the top page.</summary>
    public const int MaxFieldBytes = 256;

    /// <summary>The offset after the mark, the type and the zero byte.</summary>
    private const int FieldsAt = 18;

    /// <summary>The number of items, members, fields or entries.</summary>
    public long Length => Type switch
    {
        RecordType.Stream => BinaryPrimitives.ReadInt64BigEndian(Head.Span),
        RecordType.SortedSet => Count / 2,
        _ => Count - (2 * ExpiringFields),
    };

    /// <summary>The number of a hash's fields that have a TTL; 0 for other types.</summary>
    public long ExpiringFields => Type == RecordType.Hash ? FieldExpiries.CountIn(Head.Span) : 0;

    /// <summary>Reads the value of a record. The parts are slices of it. Null for a string, and for a hash that is one value.</summary>
    public static Root? Read(ReadOnlyMemory<byte> value)
    {
        var type = RecordTypes.Of(value.Span);
        if (!IsRoot(value.Span, type))
        {
            return null;
        }

        var reader = new EncodedReader<MalformedPayloadException>(value[FieldsAt..]);
        var head = reader.Bytes();
        var id = reader.Bytes();
        var nextPage = (long)reader.Varint(long.MaxValue);
        var count = (long)reader.Varint(long.MaxValue);
        var bytes = (long)reader.Varint(long.MaxValue);
        var height = reader.Int32(0, byte.MaxValue);
        return new Root(type, head, id, nextPage, count, bytes, height, Top: reader.Take(reader.Remaining));
    }

    /// <summary>The length of a valid root without its top page. 0 for a value for which <see cref="Read"/> returns null.</summary>
    public static int HeaderBytesOf(ReadOnlySpan<byte> value)
    {
        const int stringCount = 2; // The head and the id.
        const int numberCount = 4;
        if (!IsRoot(value, RecordTypes.Of(value)))
        {
            return 0;
        }

        var at = FieldsAt;
        for (var i = 0; i < stringCount + numberCount; i++)
        {
            var number = Cell.ReadVarint(value, ref at);
            at += i < stringCount ? number : 0;
        }

        return at;
    }

    /// <summary>The size of a value as users know it: that of all elements for a collection, and otherwise its length.</summary>
    /// <param name="head">The value, or at least its first <see cref="MaxFieldBytes"/>.</param>
    /// <param name="length">The length of the whole value.</param>
    public static long SizeOf(ReadOnlySpan<byte> head, int length)
    {
        if (RecordTypes.Of(head) == RecordType.String)
        {
            return length;
        }

        var fields = head[..Math.Min(head.Length, MaxFieldBytes)];
        return Read(fields.ToArray()) is { } root ? root.Bytes : length;
    }

    /// <summary>
    /// Makes the <see cref="Id"/> of a new collection. A slot never repeats a version. So ids collide only if two versions have the same
    /// hash within one millisecond.
    /// </summary>
    /// <param name="key">The full key of the collection.</param>
    /// <param name="version">The version of the write.</param>
    /// <param name="nowMs">The time of the write.</param>
    /// <param name="earlierIds">How many ids the write's batch has made before.</param>
    internal static byte[] NewId(ReadOnlySpan<byte> key, Data.Version version, long nowMs, uint earlierIds)
    {
        var hash = new StableHash(0);
        hash.Add(earlierIds);
        hash.Add(((ulong)version.SlotEpoch << 32) | version.ModeEpoch);
        hash.Add(version.Counter);
        hash.Add(version.Sub);
        Span<byte> name = stackalloc byte[2 * sizeof(long)];
        BinaryPrimitives.WriteUInt128BigEndian(name, new UInt128((ulong)nowMs, hash.Value));

        // The id is the key's hash tag, the low 48 bits of the time, and the 64 bits of the hash.
        return [.. HiddenKeys.TagOf(key), .. name[2..]];
    }

    /// <summary>The key of a page, or of garbage.</summary>
    internal static byte[] KeyOf(HiddenKind kind, ReadOnlySpan<byte> id, long number)
    {
        var key = new byte[KeyLength(id)];
        WriteKey(key, kind, id, number);
        return key;
    }

    /// <summary>The length of the keys of a collection's pages.</summary>
    internal static int KeyLength(ReadOnlySpan<byte> id) => HiddenKeys.TagAt + id.Length + sizeof(long);

    /// <summary>Writes the key of a page, or of garbage, into <see cref="KeyLength"/> bytes.</summary>
    internal static void WriteKey(Span<byte> key, HiddenKind kind, ReadOnlySpan<byte> id, long number)
    {
        HiddenKeys.WriteKind(key, kind);
        id.CopyTo(key[HiddenKeys.TagAt..]);
        WriteNumber(key, number);
    }

    /// <summary>Changes the number in the key of a page.</summary>
    internal static void WriteNumber(Span<byte> key, long number) => BinaryPrimitives.WriteInt64BigEndian(key[^sizeof(long)..], number);

    /// <summary>Encodes the root, in memory of a command.</summary>
    internal ReadOnlyMemory<byte> Encode(DataRun call)
    {
        const int typeAndZeroBytes = 2;
        const int varintCount = 6; // Two lengths and four numbers.
        Span<byte> fields = stackalloc byte[typeAndZeroBytes + Head.Length + Id.Length + (varintCount * Encoded.MaxVarintBytes)];
        fields[0] = ExpiringFields > 0 ? RecordTypes.ExpiringHash : (byte)Type;
        fields[1] = 0;
        var at = Encoded.WriteBytes(fields, typeAndZeroBytes, Head.Span);
        at = Encoded.WriteBytes(fields, at, Id.Span);
        foreach (var number in (ReadOnlySpan<long>)[NextPage, Count, Bytes, Height])
        {
            at = Encoded.WriteVarint(fields, at, (ulong)number);
        }

        var value = call.Allocate(RecordTypes.Mark.Length + at + Top.Length);
        var bytes = value.Span;
        RecordTypes.Mark.CopyTo(bytes);
        fields[..at].CopyTo(bytes[RecordTypes.Mark.Length..]);
        Top.Span.CopyTo(bytes[^Top.Length..]);
        return value;
    }

    private static bool IsRoot(ReadOnlySpan<byte> value, RecordType type) =>
        type is >= RecordType.Hash and <= RecordType.Stream && value.Length > FieldsAt && value[FieldsAt - 1] == 0;
}
