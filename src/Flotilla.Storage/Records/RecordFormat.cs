using System.Buffers;
using System.Buffers.Binary;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Machines.Disk;
using Flotilla.Primitives;
using Flotilla.Raft;
using Version = Flotilla.Data.Version;

namespace Flotilla.Storage.Records;

/// <summary>
/// Encodes the keys and values of a node's RocksDB (<see cref="IRecordDisk"/>). Numbers in keys are big-endian, so that they sort.
/// <para>Each replica has a <i>store</i>: all keys that begin with the store's number. Number 0 is the <i>catalog</i>, which maps each
/// Raft group to its store. A store's <i>head</i> is the replica's state other than its records, split into values called <i>parts</i>.
/// A <i>section</i> is a piece of the head that is rewritten only when it changes.</para>
/// </summary>
/// <remarks><code>
/// key                                   value
/// 0:u32      group:u64                  format:u8 (1)  owner  store  index  term  (space  count  bytes) …   (varints)
/// store:u32  0:u8 (head)     part:u32   that part of the head
/// store:u32  0:u8  0xFE:u8   part:u64   a part of one of the head's sections (since format level 9)
/// store:u32  0:u8  0xFF:u8              the numbers of these parts, in the head's order   (varints)
/// store:u32  1:u8 (records)  key        version (four varints)  expiry:varint (ms; 0 = never)  value
/// store:u32  2:u8 or 5:u8    entry      like a record whose numbers are all 0; see ExpiryIndex and StagedKeys for the entries
/// </code></remarks>
internal static class RecordFormat
{
    /// <summary>The store number that is reserved for the catalog.</summary>
    public const uint Catalog = 0;

    /// <summary>The length of the store number and the key space, which precede a record's own key.</summary>
    public const int PrefixBytes = sizeof(uint) + 1;

    private const byte Format = 1;
    private const byte SectionTag = 0xFE;
    private const byte SectionListTag = 0xFF;

    /// <summary>The lowest key of a store.</summary>
    public static byte[] Key(uint store) => BigEndian(store);

    public static byte[] Key(uint store, KeySpace space, ReadOnlySpan<byte> rest = default) => [.. Key(store), (byte)space, .. rest];

    /// <summary>The key of a group's entry in the catalog.</summary>
    public static byte[] Key(GroupId group) => [.. Key(Catalog), .. BigEndian(group.Value)];

    public static byte[] HeadKey(uint store, int part) => Key(store, KeySpace.Head, BigEndian((uint)part));

    public static byte[] SectionKey(uint store, ulong part) => Key(store, KeySpace.Head, [SectionTag, .. BigEndian(part)]);

    public static byte[] SectionListKey(uint store) => Key(store, KeySpace.Head, [SectionListTag]);

    public static uint StoreOf(ReadOnlySpan<byte> key) => BinaryPrimitives.ReadUInt32BigEndian(key);

    public static void Write(ArrayBufferWriter<byte> to, in Record record)
    {
        var version = record.Version;
        Write(to, [version.SlotEpoch, version.ModeEpoch, version.Counter, version.Sub, (ulong)record.ExpiresAtMs]);
        to.Write(record.Value.Span);
    }

    /// <summary>Reads a record's version and expiry time, and advances <paramref name="bytes"/> to the record's value.</summary>
    public static (Version Version, long ExpiresAtMs) ReadStamp(ref ReadOnlySpan<byte> bytes)
    {
        var slotEpoch = (uint)ReadVarint(ref bytes);
        var modeEpoch = (uint)ReadVarint(ref bytes);
        var counter = ReadVarint(ref bytes);
        var sub = ReadVarint(ref bytes);
        var expiresAtMs = (long)ReadVarint(ref bytes);
        return (new Version(slotEpoch, modeEpoch, counter, sub), expiresAtMs);
    }

    public static ReadOnlySpan<byte> Encode(StoredState state)
    {
        var to = new ArrayBufferWriter<byte>();
        Write(to, [Format, state.Owner.Value, state.Store, state.Index.Value, state.Term.Value]);
        foreach (var size in state.Sizes)
        {
            Write(to, [(ulong)size.Space, (ulong)size.Count, (ulong)size.Bytes]);
        }

        return to.WrittenSpan;
    }

    public static ReadOnlySpan<byte> Encode(ulong[] numbers)
    {
        var to = new ArrayBufferWriter<byte>();
        Write(to, numbers);
        return to.WrittenSpan;
    }

    public static List<ulong> ReadNumbers(ReadOnlySpan<byte> bytes)
    {
        var numbers = new List<ulong>();
        while (!bytes.IsEmpty)
        {
            numbers.Add(ReadVarint(ref bytes));
        }

        return numbers;
    }

    /// <summary>Decodes an entry of the catalog.</summary>
    public static StoredState ReadState(ReadOnlySpan<byte> key, ReadOnlySpan<byte> bytes)
    {
        var format = ReadVarint(ref bytes);
        if (format != Format)
        {
            throw new IOException($"The records have format {format}, and this program knows {Format}. Run the release that wrote them.");
        }

        var group = new GroupId(BinaryPrimitives.ReadUInt64BigEndian(key[sizeof(uint)..]));
        var owner = new Incarnation(ReadVarint(ref bytes));
        var store = (uint)ReadVarint(ref bytes);
        var index = new LogIndex(ReadVarint(ref bytes));
        var term = new Term(ReadVarint(ref bytes));
        return new StoredState(group, owner, store, index, term, ReadSizes(bytes));
    }

    private static byte[] BigEndian(uint number) => [(byte)(number >> 24), (byte)(number >> 16), (byte)(number >> 8), (byte)number];

    private static byte[] BigEndian(ulong number)
    {
        var bytes = new byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64BigEndian(bytes, number);
        return bytes;
    }

    private static List<SpaceSize> ReadSizes(ReadOnlySpan<byte> bytes)
    {
        var sizes = new List<SpaceSize>();
        while (!bytes.IsEmpty)
        {
            var space = (KeySpace)ReadVarint(ref bytes);
            var count = (long)ReadVarint(ref bytes);
            var totalBytes = (long)ReadVarint(ref bytes);
            sizes.Add(new SpaceSize(space, count, totalBytes));
        }

        return sizes;
    }

    private static void Write(ArrayBufferWriter<byte> to, ReadOnlySpan<ulong> numbers)
    {
        var destination = to.GetSpan(numbers.Length * Encoded.MaxVarintBytes);
        var length = 0;
        foreach (var number in numbers)
        {
            length = Encoded.WriteVarint(destination, length, number);
        }

        to.Advance(length);
    }

    // Reads a varint, and advances the span past it.
    private static ulong ReadVarint(ref ReadOnlySpan<byte> bytes)
    {
        var number = 0UL;
        for (var i = 0; i < Math.Min(bytes.Length, Encoded.MaxVarintBytes); i++)
        {
            number |= (ulong)(bytes[i] & 0x7f) << (7 * i);
            if (bytes[i] < 0x80)
            {
                bytes = bytes[(i + 1)..];
                return number;
            }
        }

        throw new DamagedRecordsException("A record on disk ends within a number.");
    }
}
