using System.Buffers;
using System.Buffers.Binary;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Machines.Disk;
using Flotilla.Primitives;
using Flotilla.Raft;
using Version = Flotilla.Data.Version;

namespace Flotilla.Storage.Records;

/// <summary>The keys and values of a node's <see cref="IRecordDisk"/>. Numbers in keys are big-endian.</summary>
/// <remarks><code>
/// key                                   value
/// 0:u32      group:u64                  format:u8 (1)  owner  store  index  term  (space  count  bytes) …   (varints)
/// store:u32  0:u8 (head)     part:u32   that part of the head
/// store:u32  0:u8  0xFE:u8   part:u64   a part of one of the head's sections (since format level 9)
/// store:u32  0:u8  0xFF:u8              the numbers of these parts, in the head's order   (varints)
/// store:u32  1:u8 (records)  key        version (four varints)  expiry:varint (ms; 0 = never)  value
/// store:u32  2:u8, 5:u8      entry      the same, all 0: ExpiryIndex and StagedKeys say what an entry is
/// </code></remarks>
internal static class RecordFormat
{
    /// <summary>The number of the keys that say which store each group has.</summary>
    public const uint Catalog = 0;

    public const int PrefixBytes = sizeof(uint) + 1;

    private const byte Format = 1;

    /// <summary>The lowest key of a store.</summary>
    public static byte[] Key(uint store) => [(byte)(store >> 24), (byte)(store >> 16), (byte)(store >> 8), (byte)store];

    public static byte[] Key(uint store, KeySpace space, ReadOnlySpan<byte> rest = default) => [.. Key(store), (byte)space, .. rest];

    public static byte[] Key(GroupId group) => [.. Key(Catalog), .. Key((uint)(group.Value >> 32)), .. Key((uint)group.Value)];

    public static byte[] HeadKey(uint store, int part) => Key(store, KeySpace.Head, Key((uint)part));

    public static byte[] SectionKey(uint store, ulong part) =>
        Key(store, KeySpace.Head, [0xFE, .. Key((uint)(part >> 32)), .. Key((uint)part)]);

    public static byte[] SectionListKey(uint store) => Key(store, KeySpace.Head, [0xFF]);

    public static uint StoreOf(ReadOnlySpan<byte> key) => BinaryPrimitives.ReadUInt32BigEndian(key);

    public static void Write(ArrayBufferWriter<byte> to, in Record record)
    {
        var version = record.Version;
        Write(to, [version.SlotEpoch, version.ModeEpoch, version.Counter, version.Sub, (ulong)record.ExpiresAtMs]);
        to.Write(record.Value.Span);
    }

    /// <summary>Reads what stands before a record's value, and leaves the value.</summary>
    public static (Version Version, long ExpiresAtMs) ReadStamp(ref ReadOnlySpan<byte> bytes) =>
        (new Version((uint)Next(ref bytes), (uint)Next(ref bytes), Next(ref bytes), Next(ref bytes)), (long)Next(ref bytes));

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
            numbers.Add(Next(ref bytes));
        }

        return numbers;
    }

    public static StoredState ReadState(ReadOnlySpan<byte> key, ReadOnlySpan<byte> bytes) => Next(ref bytes) is not Format and var format
        ? throw new IOException($"The records have format {format}, and this program knows {Format}. Run the release that wrote them.")
        : new StoredState(
            new GroupId(BinaryPrimitives.ReadUInt64BigEndian(key[sizeof(uint)..])), new Incarnation(Next(ref bytes)),
                (uint)Next(ref bytes),
                new LogIndex(Next(ref bytes)),
                new Term(Next(ref bytes)),
                ReadSizes(bytes));

    private static List<SpaceSize> ReadSizes(ReadOnlySpan<byte> bytes)
    {
        var sizes = new List<SpaceSize>();
        while (!bytes.IsEmpty)
        {
            sizes.Add(new SpaceSize((KeySpace)Next(ref bytes), (long)Next(ref bytes), (long)Next(ref bytes)));
        }

        return sizes;
    }

    private static void Write(ArrayBufferWriter<byte> to, ReadOnlySpan<ulong> numbers)
    {
        var space = to.GetSpan(numbers.Length * Encoded.MaxVarintBytes);
        var length = 0;
        foreach (var number in numbers)
        {
            length = Encoded.WriteVarint(space, length, number);
        }

        to.Advance(length);
    }

    private static ulong Next(ref ReadOnlySpan<byte> bytes)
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
