using Flotilla.Primitives;
using Flotilla.Registers;
using Flotilla.Registers.Overlays;
using Flotilla.Shards.State.Epochs;
using Flotilla.Topology;

namespace Flotilla.Shards.Hosting.Epochs;

/// <summary>
/// The wire format of the <see cref="RegisterMessage"/>s that voters exchange in the leaderless modes quorum and async. Decoding is safe on
/// any bytes. The format is append-only: existing kinds never change.
/// <para>In the grammar, <em>epoch</em> identifies the period in such a mode, and <em>question</em> matches a reply with its request. An
/// <em>item</em> is a key with its value and its <em>stamp</em>, which orders the writes to that key.</para>
/// </summary>
/// <remarks>
/// <code>
/// message = kind:u8  epoch:varint  question   by kind
///    1 Query         key:bytes  wantsItem:u8  above:stamp
///    2 QueryReply    stamp  hasItem:u8  [item]
///    3 Store         item
///    4 Stored
///    5 Spread        count × item
///    6 SpreadReply
///    7 Compare       128 × u64 little-endian
///    8 CompareReply  count × group:varint   count × (slot:varint  digest:u64)
///    9 Page          slot:varint  after:bytes  isLast:u8  count × (key:bytes  stamp)
///   10 PageReply     count × item   count × key:bytes   through:bytes  isLast:u8
///   11 MergeQuery    after:bytes
///   12 MergeReply    isLast:u8  count × item
///   13 RangeQuery    from:bytes  prefix:bytes  limit:varint (1 or more)
///   14 RangeReply    isLast:u8  count × item
///   15 QueryReply, from a voter without free space: as 2
///   16 Store, for a read: as 3
///   17 MergeQuery    after:bytes  through:bytes  64 × u128 little-endian (if the requester has reported what it knows)
/// </code>
/// Every count is a varint. The rest is as in <c>RegisterEncoding</c>.
/// </remarks>
public static class RegisterMessageCodec
{
    /// <summary>Encodes a message into a buffer of its own.</summary>
    public static byte[] Encode(RegisterMessage message)
    {
        ArgumentNullException.ThrowIfNull(message);
        return message switch
        {
            Query m => Encode(m),
            QueryReply m => Encode(m),
            Store m => Encode(m),
            Stored m => BeginMessage(4, m, m.Question, 32).ToArray(),
            Spread m => Encode(m),
            SpreadReply m => BeginMessage(6, m, m.Question, 32).ToArray(),
            Compare m => Encode(m),
            CompareReply m => Encode(m),
            Page m => Encode(m),
            PageReply m => Encode(m),
            MergeQuery { Known: null } m => Encode(m),
            MergeQuery m => EncodePartial(m),
            MergeReply m => Encode(m),
            RangeQuery m => Encode(m),
            RangeReply m => Encode(m),
        };
    }

    /// <summary>Decodes a message. Its contents are slices of <paramref name="bytes"/>, which must never change.</summary>
    /// <exception cref="MalformedPayloadException">The bytes are not exactly one message.</exception>
    public static RegisterMessage Decode(ReadOnlyMemory<byte> bytes)
    {
        var reader = new EncodedReader<MalformedPayloadException>(bytes);
        var kind = reader.Byte();
        var epoch = reader.Epoch();
        var question = new QuestionId(reader.Varint(ulong.MaxValue), reader.Varint(ulong.MaxValue));
        RegisterMessage message = kind switch
        {
            1 => new Query(epoch, question, Key(ref reader), reader.Flag(), reader.Stamp()),
            2 or 15 => new QueryReply(epoch, question, reader.Stamp(), reader.Flag() ? reader.Item() : null, NoSpace: kind == 15),
            3 or 16 => new Store(epoch, question, reader.Item(), ForRead: kind == 16),
            4 => new Stored(epoch, question),
            5 => new Spread(epoch, question, reader.Items()),
            6 => new SpreadReply(epoch, question),
            7 => new Compare(epoch, question, Groups(ref reader)),
            8 => new CompareReply(epoch, question, ReadRisingNumbers(ref reader, SlotDigests.GroupCount), Slots(ref reader)),
            9 => ReadPage(ref reader, epoch, question),
            10 => new PageReply(epoch, question, reader.Items(), ReadKeys(ref reader), reader.Bytes(), reader.Flag()),
            11 => new MergeQuery(epoch, question, reader.Bytes()),
            12 => ReadMergeReply(ref reader, epoch, question),
            13 => new RangeQuery(epoch, question, reader.Bytes(), reader.Bytes(), reader.Int32(1, int.MaxValue)),
            14 => ReadRangeReply(ref reader, epoch, question),
            17 => new MergeQuery(epoch, question, reader.Bytes(), Known(ref reader)),
            _ => throw new MalformedPayloadException($"there is no register message of kind {kind}", 0),
        };
        reader.Require(reader.Remaining == 0, "bytes follow the message");
        return message;
    }

    // Creates a writer, and writes the fields that all messages begin with. The capacity is only an estimate, since the writer grows.
    private static EncodedWriter BeginMessage(byte kind, RegisterMessage message, QuestionId question, int capacity)
    {
        var writer = new EncodedWriter(capacity);
        writer.Byte(kind);
        writer.Epoch(message.Epoch);
        writer.Varint(question.Boot);
        writer.Varint(question.Number);
        return writer;
    }

    private static byte[] Encode(Query m)
    {
        var query = BeginMessage(1, m, m.Question, 64 + m.Key.Length);
        query.Bytes(m.Key.Span);
        query.Flag(m.WantsItem);
        query.Stamp(m.Above);
        return query.ToArray();
    }

    private static byte[] Encode(QueryReply m)
    {
        var reply = BeginMessage(m.NoSpace ? (byte)15 : (byte)2, m, m.Question, 128 + (m.Item?.Cost ?? 0));
        reply.Stamp(m.Stamp);
        reply.Flag(m.Item is not null);
        if (m.Item is { } item)
        {
            reply.Item(in item);
        }

        return reply.ToArray();
    }

    private static byte[] Encode(Store m)
    {
        var store = BeginMessage(m.ForRead ? (byte)16 : (byte)3, m, m.Question, 128 + m.Item.Cost);
        store.Item(m.Item);
        return store.ToArray();
    }

    private static byte[] Encode(Spread m)
    {
        var spread = BeginMessage(5, m, m.Question, RegisterEncoding.CostOf(m.Items));
        spread.Items(m.Items);
        return spread.ToArray();
    }

    private static byte[] Encode(MergeQuery m)
    {
        var fullQuery = BeginMessage(11, m, m.Question, 32 + m.After.Length);
        fullQuery.Bytes(m.After.Span);
        return fullQuery.ToArray();
    }

    private static byte[] EncodePartial(MergeQuery m)
    {
        var known = m.Known!;
        var capacity = 48 + m.After.Length + known.Through.Length + (StretchDigests.Groups * 16);
        var partialQuery = BeginMessage(17, m, m.Question, capacity);
        partialQuery.Bytes(m.After.Span);
        partialQuery.Bytes(known.Through.Span);
        foreach (var sum in known.Sums)
        {
            partialQuery.UInt128(sum);
        }

        return partialQuery.ToArray();
    }

    private static byte[] Encode(MergeReply m)
    {
        var mergeReply = BeginMessage(12, m, m.Question, RegisterEncoding.CostOf(m.Items));
        mergeReply.Flag(m.IsLast);
        mergeReply.Items(m.Items);
        return mergeReply.ToArray();
    }

    private static byte[] Encode(RangeQuery m)
    {
        var range = BeginMessage(13, m, m.Question, 48 + m.From.Length + m.Prefix.Length);
        range.Bytes(m.From.Span);
        range.Bytes(m.Prefix.Span);
        range.Varint((uint)m.Limit);
        return range.ToArray();
    }

    private static byte[] Encode(RangeReply m)
    {
        var rangeReply = BeginMessage(14, m, m.Question, RegisterEncoding.CostOf(m.Items));
        rangeReply.Flag(m.IsLast);
        rangeReply.Items(m.Items);
        return rangeReply.ToArray();
    }

    private static byte[] Encode(Compare m)
    {
        var writer = BeginMessage(7, m, m.Question, 64 + (SlotDigests.GroupCount * sizeof(ulong)));
        foreach (var group in m.Groups)
        {
            writer.UInt64(group);
        }

        return writer.ToArray();
    }

    private static byte[] Encode(CompareReply m)
    {
        var writer = BeginMessage(8, m, m.Question, 64 + (m.Slots.Count * 12));
        writer.Varint((uint)m.Groups.Count);
        foreach (var group in m.Groups)
        {
            writer.Varint((uint)group);
        }

        writer.Varint((uint)m.Slots.Count);
        foreach (var slot in m.Slots)
        {
            writer.Varint(slot.Slot);
            writer.UInt64(slot.Digest);
        }

        return writer.ToArray();
    }

    private static byte[] Encode(Page m)
    {
        var writer = BeginMessage(9, m, m.Question, 64 + m.After.Length + m.Keys.Sum(static k => k.Key.Length + 32));
        writer.Varint(m.Slot);
        writer.Bytes(m.After.Span);
        writer.Flag(m.IsLast);
        writer.Varint((uint)m.Keys.Count);
        foreach (var key in m.Keys)
        {
            writer.Bytes(key.Key.Span);
            writer.Stamp(key.Stamp);
        }

        return writer.ToArray();
    }

    private static byte[] Encode(PageReply m)
    {
        var capacity = RegisterEncoding.CostOf(m.Newer) + m.Wanted.Sum(static key => key.Length + 5) + m.Through.Length;
        var writer = BeginMessage(10, m, m.Question, capacity);
        writer.Items(m.Newer);
        writer.Varint((uint)m.Wanted.Count);
        foreach (var key in m.Wanted)
        {
            writer.Bytes(key.Span);
        }

        writer.Bytes(m.Through.Span);
        writer.Flag(m.IsLast);
        return writer.ToArray();
    }

    private static ReadOnlyMemory<byte> Key(ref EncodedReader<MalformedPayloadException> reader)
    {
        var key = reader.Bytes();
        reader.Require(!key.IsEmpty, "a key is empty");
        return key;
    }

    private static ulong[] Groups(ref EncodedReader<MalformedPayloadException> reader)
    {
        var groups = new ulong[SlotDigests.GroupCount];
        for (var i = 0; i < groups.Length; i++)
        {
            groups[i] = reader.UInt64();
        }

        return groups;
    }

    // Numbers must rise, so a list is never longer than the range of its numbers.
    private static List<int> ReadRisingNumbers(ref EncodedReader<MalformedPayloadException> reader, int bound)
    {
        var numbers = new List<int>();
        for (var count = reader.Int32(0, bound); count > 0; count--)
        {
            var number = reader.Int32(0, bound - 1);
            reader.Require(numbers.Count == 0 || number > numbers[^1], "numbers are not in order");
            numbers.Add(number);
        }

        return numbers;
    }

    private static List<SlotDigest> Slots(ref EncodedReader<MalformedPayloadException> reader)
    {
        var slots = new List<SlotDigest>();
        for (var count = reader.Int32(0, Slot.Count); count > 0; count--)
        {
            var slot = (ushort)reader.Int32(0, Slot.Count - 1);
            reader.Require(slots.Count == 0 || slot > slots[^1].Slot, "slots are not in order");
            slots.Add(new SlotDigest(slot, reader.UInt64()));
        }

        return slots;
    }

    private static Page ReadPage(ref EncodedReader<MalformedPayloadException> reader, RegisterEpoch epoch, QuestionId question)
    {
        var slot = (ushort)reader.Int32(0, Slot.Count - 1);
        var after = reader.Bytes();
        var isLast = reader.Flag();
        var keys = new List<KeyStamp>();
        for (var count = reader.Int32(0, int.MaxValue); count > 0; count--)
        {
            var key = Key(ref reader);
            var before = keys.Count > 0 ? keys[^1].Key : after;
            reader.Require(key.Span.SequenceCompareTo(before.Span) > 0, "keys are not in order");
            keys.Add(new KeyStamp(key, reader.Stamp()));
        }

        reader.Require(isLast || keys.Count > 0, "a stretch of keys has no end");
        return new Page(epoch, question, slot, after, keys, isLast);
    }

    private static List<ReadOnlyMemory<byte>> ReadKeys(ref EncodedReader<MalformedPayloadException> reader)
    {
        var keys = new List<ReadOnlyMemory<byte>>();
        for (var count = reader.Int32(0, int.MaxValue); count > 0; count--)
        {
            keys.Add(Key(ref reader));
        }

        return keys;
    }

    private static StretchDigests Known(ref EncodedReader<MalformedPayloadException> reader)
    {
        var through = reader.Bytes();
        var sums = new UInt128[StretchDigests.Groups];
        for (var i = 0; i < sums.Length; i++)
        {
            sums[i] = reader.UInt128();
        }

        return new StretchDigests(through, sums);
    }

    private static MergeReply ReadMergeReply(ref EncodedReader<MalformedPayloadException> reader, RegisterEpoch epoch, QuestionId question)
    {
        var isLast = reader.Flag();
        var items = ReadSortedItems(ref reader);
        reader.Require(isLast || items.Count > 0, "a stretch of keys has no end");
        return new MergeReply(epoch, question, items, isLast);
    }

    private static RangeReply ReadRangeReply(ref EncodedReader<MalformedPayloadException> reader, RegisterEpoch epoch, QuestionId question)
    {
        var isLast = reader.Flag();
        var items = ReadSortedItems(ref reader);
        reader.Require(isLast || items.Count > 0, "a stretch of keys has no end");
        return new RangeReply(epoch, question, items, isLast);
    }

    private static List<Item> ReadSortedItems(ref EncodedReader<MalformedPayloadException> reader)
    {
        var items = reader.Items();
        for (var i = 1; i < items.Count; i++)
        {
            reader.Require(items[i].Key.Span.SequenceCompareTo(items[i - 1].Key.Span) > 0, "keys are not in order");
        }

        return items;
    }
}
