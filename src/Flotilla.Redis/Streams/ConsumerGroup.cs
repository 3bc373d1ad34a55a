using Flotilla.Primitives;

namespace Flotilla.Redis.Streams;

/// <summary>
/// A member of a consumer group. <c>Number</c> identifies it within its stream. <c>SeenMs</c> is when it last asked for entries, and
/// <c>ActiveMs</c> when it last got one, or -1 for never.
/// </summary>
internal readonly record struct Consumer(ReadOnlyMemory<byte> Name, long Number, long SeenMs, long ActiveMs)
{
    public static Consumer Decode(ReadOnlyMemory<byte> name, ReadOnlyMemory<byte> value)
    {
        var reader = new EncodedReader<MalformedPayloadException>(value);
        return new(name, (long)reader.Varint(long.MaxValue), reader.Int64(), reader.Int64());
    }
}

/// <summary>An entry that was delivered to a consumer, its owner, and is not acknowledged.</summary>
internal readonly record struct PendingEntry(StreamId Id, long Owner, long DeliveredMs, long Deliveries, ReadOnlyMemory<byte> OwnerName)
{
    public static PendingEntry Decode(StreamId id, ReadOnlyMemory<byte> value)
    {
        var reader = new EncodedReader<MalformedPayloadException>(value);
        var owner = (long)reader.Varint(long.MaxValue);
        var deliveredMs = (long)reader.Varint(ulong.MaxValue);
        var deliveries = reader.Int64();
        return new(id, owner, deliveredMs, deliveries, OwnerName: reader.Take(reader.Remaining));
    }

    public long IdleMs(IDataRecords records) => records.ElapsedSince(DeliveredMs);
}

/// <summary>
/// Reads and changes a consumer group of a Redis stream during one command. A group has three sections in the stream's B+tree: its
/// consumers, its pending entries (delivered but not acknowledged), and an index of the pending entries by consumer.
/// <see cref="StreamValue"/> shows their keys, which name the group by its number.
/// </summary>
internal sealed class ConsumerGroup(StreamValue stream, ReadOnlyMemory<byte> name, long number)
{
    public const byte ConsumersPart = 0;
    public const byte PendingPart = 1;
    private const byte OwnedPart = 2;

    private readonly Section _pendingByConsumer = stream.GroupParts[number][OwnedPart];

    public StreamValue Stream => stream;

    public ReadOnlyMemory<byte> Name => name;

    /// <summary>Entries up to this id were delivered.</summary>
    public StreamId LastId { get; private set; }

    /// <summary>The number of entries that were delivered, or <see cref="StreamValue.Unknown"/>.</summary>
    public long EntriesRead { get; private set; }

    public Section Consumers { get; } = stream.GroupParts[number][ConsumersPart];

    public Section Pending { get; } = stream.GroupParts[number][PendingPart];

    /// <summary>The number of entries that are still to be delivered; null if it is unknown.</summary>
    public long? Lag
    {
        get
        {
            // A group that is still before the first entry has the whole stream ahead of it.
            if (stream.Length == 0 || (LastId < stream.FirstId && !stream.HasGapFrom(StreamId.Zero)))
            {
                return stream.Length;
            }

            // After a deletion among the undelivered entries, the group's own counter no longer tells how many are left.
            var isCounterUsable = EntriesRead != StreamValue.Unknown && !stream.HasGapFrom(LastId);
            var read = isCounterUsable ? EntriesRead : stream.AddedUpTo(LastId);
            return read == StreamValue.Unknown ? null : stream.Head.Added - read;
        }
    }

    public static ConsumerGroup Decode(StreamValue stream, ReadOnlyMemory<byte> name, ReadOnlyMemory<byte> value)
    {
        var stored = Read(value);
        return new(stream, name, stored.Number) { EntriesRead = stored.EntriesRead, LastId = StreamId.AtEndOf(value) };
    }

    /// <summary>The numbers in the value of a group's element.</summary>
    public static (long Number, long EntriesRead) Read(ReadOnlyMemory<byte> value)
    {
        var reader = new EncodedReader<MalformedPayloadException>(value);
        return ((long)reader.Varint(long.MaxValue), reader.Int64());
    }

    /// <summary>Stores the group with a new last delivered id and a new count of delivered entries.</summary>
    public void MoveTo(StreamId lastId, long entriesRead)
    {
        (LastId, EntriesRead) = (lastId, entriesRead);
        var value = new EncodedWriter();
        value.Varint((ulong)number);
        value.Int64(entriesRead);
        stream.Groups.Set(name, lastId.After(value.Written.Span));
    }

    /// <summary>
    /// Records that these entries, given in order, were delivered: advances <see cref="LastId"/> and <see cref="EntriesRead"/>.
    /// </summary>
    public void Pass(List<StreamId> ids)
    {
        var firstOfStream = stream.FirstId;
        var lastDelivered = LastId;
        var entriesRead = EntriesRead;
        foreach (var id in ids)
        {
            // The counter may simply advance if no trimmed or deleted entries can lie between the last delivery and this one.
            var skipsNone = entriesRead != StreamValue.Unknown && lastDelivered >= firstOfStream && !stream.HasGapFrom(lastDelivered);
            entriesRead = skipsNone ? entriesRead + 1 : stream.AddedUpTo(id);
            lastDelivered = id;
        }

        MoveTo(lastDelivered, entriesRead);
    }

    public void Destroy()
    {
        stream.GroupParts[number].Clear();
        stream.Groups.Remove(name);
    }

    public List<Consumer> AllConsumers() => [.. Consumers.All.Select(static element => Consumer.Decode(element.Key, element.Value))];

    public Consumer? FindConsumer(ReadOnlyMemory<byte> consumer) =>
        Consumers.TryGet(consumer, out var value) ? Consumer.Decode(consumer, value) : null;

    /// <summary>The consumer of a name, or a new one that <see cref="See"/> will store.</summary>
    public Consumer ConsumerOf(ReadOnlyMemory<byte> consumer) =>
        FindConsumer(consumer) ?? new(consumer, stream.NewConsumer(), SeenMs: 0, ActiveMs: -1);

    /// <summary>Stores a consumer, and records that it has asked for entries now. <c>isActive</c> says that it also got some.</summary>
    public void See(in Consumer consumer, long nowMs, bool isActive)
    {
        var value = new EncodedWriter();
        value.Varint((ulong)consumer.Number);
        value.Int64(nowMs);
        value.Int64(isActive ? nowMs : consumer.ActiveMs);
        Consumers.Set(consumer.Name, value.Written.Span);
    }

    /// <summary>Removes a consumer with its pending entries, and returns their number.</summary>
    public int Remove(in Consumer consumer)
    {
        List<StreamId> ids = [.. _pendingByConsumer[consumer.Number].All.Select(static element => StreamId.AtEndOf(element.Key))];
        Pending.Expect(ids);
        ids.ForEach(id => Pending.Remove(id));
        _pendingByConsumer[consumer.Number].Clear();
        Consumers.Remove(consumer.Name);
        return ids.Count;
    }

    public long PendingCountOf(in Consumer consumer) => _pendingByConsumer[consumer.Number].Count;

    public PendingEntry? FindPending(StreamId id) => Pending.TryGet(id, out var value) ? PendingEntry.Decode(id, value) : null;

    /// <summary>A limited number of pending entries between two ids, of one consumer or of all. They are read lazily.</summary>
    public IEnumerable<PendingEntry> PendingBetween(StreamId first, StreamId last, long maxCount, Consumer? owner = null)
    {
        const int idsPerPrefetch = 512;
        if (owner is not { } consumer)
        {
            return Pending.Between(first, last, maxCount).Select(static element => PendingEntry.Decode(element.Id, element.Value));
        }

        // The consumer's index has only the ids. Their entries are looked up in chunks.
        var ids = _pendingByConsumer[consumer.Number].Between(first, last, maxCount).Select(static element => element.Id);
        return ids.Chunk(idsPerPrefetch).SelectMany(FindAll);
    }

    /// <summary>Makes an entry pending for a consumer, and for no other.</summary>
    public void Deliver(StreamId id, in Consumer newOwner, long atMs, long deliveries)
    {
        var owner = FindPending(id)?.Owner;
        if (owner != newOwner.Number)
        {
            if (owner is { } previousOwner)
            {
                _ = _pendingByConsumer[previousOwner].Remove(id);
            }

            _pendingByConsumer[newOwner.Number].Set(id, []);
        }

        var value = new EncodedWriter();
        value.Varint((ulong)newOwner.Number);
        value.Varint((ulong)atMs);
        value.Int64(deliveries);
        value.Append(newOwner.Name.Span);
        Pending.Set(id, value.Written.Span);
    }

    /// <summary>Removes an entry from the pending entries and from its consumer's index. False if the entry was not pending.</summary>
    public bool Acknowledge(StreamId id)
    {
        if (FindPending(id) is not { } pending)
        {
            return false;
        }

        _ = Pending.Remove(id);
        return _pendingByConsumer[pending.Owner].Remove(id);
    }

    private IEnumerable<PendingEntry> FindAll(StreamId[] ids)
    {
        Pending.Expect([.. ids]);
        return ids.Select(id => FindPending(id) ?? throw DataErrors.LostPage());
    }
}
