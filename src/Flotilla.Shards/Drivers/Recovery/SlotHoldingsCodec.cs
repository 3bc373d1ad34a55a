using System.Text;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Recovery;

/// <summary>Encodes the <see cref="SlotHoldings"/> of a replica for another node.</summary>
/// <remarks>
/// Numbers are varints unless a type is given. <see cref="State.ShardLogCodec"/> describes ids, sets and slots.
/// <code>
/// holdings = format:u8 (1)  shard  group  source:u8  state:u8  owned:slots  lastTerm  lastIndex  isRolledBack:u8  unconfirmed:set
///            highestEpoch  count × (kind:u8  slots  bytesPerSlot)  count × (begin  target  phase:u8  slots)  count × id
///            count × source  count × lostNode:bytes
/// </code>
/// </remarks>
public static class SlotHoldingsCodec
{
    private const byte Format = 1;

    private delegate T ItemReader<T>(ref EncodedReader<MalformedPayloadException> from);

    /// <summary>Encodes holdings.</summary>
    public static byte[] Encode(SlotHoldings holdings)
    {
        ArgumentNullException.ThrowIfNull(holdings);
        var to = new EncodedWriter();
        to.Byte(Format);
        to.Varint((uint)holdings.Key.Shard.Value);
        to.Varint(holdings.Key.Group);
        to.Byte((byte)holdings.Source);
        to.Byte((byte)holdings.State);
        to.Slots(holdings.Owned);
        to.Varint(holdings.LogEnd.Term);
        to.Varint(holdings.LogEnd.Index);
        to.Byte(holdings.IsRolledBack ? (byte)1 : (byte)0);
        to.Set(holdings.Unconfirmed);
        to.Varint(holdings.HighestEpoch.Value);
        WriteList(to, holdings.OtherCopies, copy =>
        {
            to.Byte((byte)copy.Kind);
            to.Slots(copy.Slots);
            to.Varint((ulong)copy.BytesPerSlot);
        });
        WriteList(to, holdings.Outgoing, move =>
        {
            to.Varint(move.Begin.Value);
            to.Varint(move.Target.Value);
            to.Byte((byte)move.Phase);
            to.Slots(move.Slots);
        });
        WriteList(to, holdings.Incoming, to.Id);
        WriteList(to, holdings.PastSources, source => to.Varint(source.Value));
        WriteList(to, holdings.LostNodes, node => to.Bytes(Encoding.UTF8.GetBytes(node.Value)));
        return to.ToArray();
    }

    /// <summary>Decodes holdings.</summary>
    /// <exception cref="MalformedPayloadException">The bytes are no holdings.</exception>
    public static SlotHoldings Decode(ReadOnlyMemory<byte> bytes)
    {
        var from = new EncodedReader<MalformedPayloadException>(bytes);
        from.Require(from.Byte() == Format, "the holdings of a shard have an unknown format");
        var key = new ShardKey(new ShardId(from.Int32(1, int.MaxValue)), from.Varint(ulong.MaxValue));
        return new SlotHoldings(key, (HoldingsSource)from.Byte(), (ShardState)from.Byte(), from.Slots())
        {
            LogEnd = new DescriptorVersion(from.Varint(ulong.MaxValue), from.Varint(ulong.MaxValue)),
            IsRolledBack = from.Byte() == 1,
            Unconfirmed = from.Set(),
            HighestEpoch = new SlotEpoch((uint)from.Varint(uint.MaxValue)),
            OtherCopies = ReadList(
                ref from, static (ref item) => new SlotCopy((CopyKind)item.Byte(), item.Slots(), (long)item.Varint(long.MaxValue))),
            Outgoing = ReadList(
                ref from, static (ref item) => new HeldMove(item.Index(), GroupOf(ref item), (OutgoingPhase)item.Byte(), item.Slots())),
            Incoming = ReadList(ref from, static (ref item) => item.Id()),
            PastSources = ReadList(ref from, GroupOf),
            LostNodes = ReadList(ref from, static (ref item) => new NodeId(Encoding.UTF8.GetString(item.Bytes().Span))),
        };
    }

    private static GroupId GroupOf(ref EncodedReader<MalformedPayloadException> from) => new(from.Varint(ulong.MaxValue));

    private static void WriteList<T>(EncodedWriter to, IReadOnlyList<T> items, Action<T> write)
    {
        to.Varint((uint)items.Count);
        foreach (var item in items)
        {
            write(item);
        }
    }

    private static List<T> ReadList<T>(ref EncodedReader<MalformedPayloadException> from, ItemReader<T> read)
    {
        var items = new List<T>();
        for (var left = from.Int32(0, from.Remaining); left > 0; left--)
        {
            items.Add(read(ref from));
        }

        return items;
    }
}
