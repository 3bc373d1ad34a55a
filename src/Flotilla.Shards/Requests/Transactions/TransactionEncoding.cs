using System.Buffers.Binary;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// Writes and reads the fields that the messages and the stored state of transactions have in common. The basic elements, such as
/// <c>varint</c> and <c>bytes</c>, are described in <see cref="Encoded"/>.
/// <code>
/// list of X = count:varint  count × X
/// party     = shard:varint  group:varint
/// attempt   = id:u128  anchor:party  number:varint  age:varint (ms)  timeout:varint (ms)  born:varint (ms)
/// parts     = list of (party  index:varint)
/// result    = code:u8  version  value:bytes
/// </code>
/// </summary>
internal static class TransactionEncoding
{
    public delegate TItem ItemReader<T, out TItem>(ref EncodedReader<T> reader)
        where T : IMalformed;

    public static void List<TItem>(this EncodedWriter to, IReadOnlyCollection<TItem> items, Action<EncodedWriter, TItem> write)
    {
        to.Varint((uint)items.Count);
        foreach (var item in items)
        {
            write(to, item);
        }
    }

    public static TItem[] List<T, TItem>(this ref EncodedReader<T> reader, ItemReader<T, TItem> read)
        where T : IMalformed
    {
        var count = reader.Int32(0, reader.Remaining);
        var items = count > 0 ? new TItem[count] : [];
        for (var i = 0; i < items.Length; i++)
        {
            items[i] = read(ref reader);
        }

        return items;
    }

    public static UInt128 Id<T>(this ref EncodedReader<T> reader)
        where T : IMalformed => BinaryPrimitives.ReadUInt128LittleEndian(reader.Take(16).Span);

    public static LogIndex Index<T>(this ref EncodedReader<T> reader)
        where T : IMalformed => new(reader.Varint(ulong.MaxValue));

    public static GroupId Group<T>(this ref EncodedReader<T> reader)
        where T : IMalformed => new(reader.Varint(ulong.MaxValue));

    public static long Ms<T>(this ref EncodedReader<T> reader)
        where T : IMalformed => (long)reader.Varint(long.MaxValue);

    public static void Attempt(this EncodedWriter to, TransactionAttempt attempt)
    {
        to.UInt128(attempt.Id);
        to.Party(attempt.Anchor);
        to.Varint(attempt.Number);
        to.Varint((ulong)attempt.AgeMs);
        to.Varint((uint)attempt.TimeoutMs);
        to.Varint((ulong)attempt.BornMs);
    }

    public static TransactionAttempt Attempt<T>(this ref EncodedReader<T> reader)
        where T : IMalformed =>
        new(reader.Id(), reader.Party(), reader.Varint(long.MaxValue), reader.Ms(), reader.Int32(1, TransactionAttempt.MaxTimeoutMs))
        {
            BornMs = reader.Ms(),
        };

    public static void Parts(this EncodedWriter writer, IReadOnlyList<PartName> parts) => writer.List(parts, static (to, part) =>
    {
        to.Party(part.Party);
        to.Varint(part.Index.Value);
    });

    public static PartName[] Parts<T>(this ref EncodedReader<T> reader)
        where T : IMalformed => reader.List(static (ref from) => new PartName(from.Party(), from.Index()));

    public static void Result(this EncodedWriter to, in CommandResult result)
    {
        to.Byte((byte)result.Code);
        to.Version(result.Version);
        to.Bytes(result.Value.Span);
    }

    public static CommandResult Result<T>(this ref EncodedReader<T> reader)
        where T : IMalformed => new((ResultCode)reader.Int32(0, (int)ResultCode.BadRequest), reader.Version(), reader.Bytes());

    private static void Party(this EncodedWriter to, Party party)
    {
        to.Varint((uint)party.Shard.Value);
        to.Varint(party.Group.Value);
    }

    private static Party Party<T>(this ref EncodedReader<T> reader)
        where T : IMalformed => new(new ShardId(reader.Int32(1, int.MaxValue)), reader.Group());
}
