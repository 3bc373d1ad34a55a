using Flotilla.Primitives;

namespace Flotilla.Redis.Streams;

/// <summary>A member of a group. It was seen when it last asked for entries, and active when it last got one; -1 for never.</summary>
internal readonly record struct Consumer(ReadOnlyMemory<byte> Name, long Number, long SeenMs, long ActiveMs)
{
    public static Consumer Decode(ReadOnlyMemory<byte> name, ReadOnlyMemory<byte> value)
    {
        var from = new EncodedReader<MalformedPayloadException>(value);
        return new(name, (long)from.Varint(long.MaxValue), from.Int64(), from.Int64());
    }
}

/// <summary>An entry that was delivered to a consumer, its owner, and is not acknowledged.</summary>
internal readonly record struct PendingEntry(StreamId Id, long Owner, long DeliveredMs, long Deliveries, ReadOnlyMemory<byte> OwnerName)
{
    public static PendingEntry Decode(StreamId id, ReadOnlyMemory<byte> value)
    {
        var from = new EncodedReader<MalformedPayloadException>(value);
        return new(id, (long)from.Varint(long.MaxValue), (long)from.Varint(ulong.MaxValue), from.Int64(), from.Take(from.Remaining));
    }

    public long IdleMs(IDataRecords records) => records.ElapsedSince(DeliveredMs);
}

/// <summary>A group of a stream during one command. <see cref="StreamValue"/> describes its elements.</summary>
internal sealed class ConsumerGroup(StreamValue stream, ReadOnlyMemory<byte> name, long number)
{
    public const byte ConsumersPart = 0;
    public const byte PendingPart = 1;
    private const byte OwnedPart = 2;

    private readonly Section _owned = stream.GroupParts[number][OwnedPart];

    public StreamValue Stream => stream;

    public ReadOnlyMemory<byte> Name => name;

    /// <summary>Entries up to this id were delivered.</summary>
    public StreamId LastId { get; private set; }

    /// <summary>The number of entries that were delivered, or <see cref="StreamValue.Unknown"/>.</summary>
    public long EntriesRead { get; private set; }

    public Section Consumers { get; } = stream.GroupParts[number][ConsumersPart];

    public Section Pending { get; } = stream.GroupParts[number][PendingPart];

    /// <summary>The number of entries that are still to be delivered; null if it is unknown.</summary>
    public long? Lag =>
        stream.Length == 0 || (LastId < stream.FirstId && !stream.HasGapFrom(StreamId.Zero)) ? stream.Length
        : EntriesRead != StreamValue.Unknown && !stream.HasGapFrom(LastId) ? stream.Head.Added - EntriesRead
        : stream.AddedUpTo(LastId) is not StreamValue.Unknown and var read ? stream.Head.Added - read
        : null;

    public static ConsumerGroup Decode(StreamValue stream, ReadOnlyMemory<byte> name, ReadOnlyMemory<byte> value)
    {
        var stored = Read(value);
        return new(stream, name, stored.Number) { EntriesRead = stored.EntriesRead, LastId = StreamId.AtEndOf(value) };
    }

    /// <summary>The numbers in the value of a group's element.</summary>
    public static (long Number, long EntriesRead) Read(ReadOnlyMemory<byte> value)
    {
        var from = new EncodedReader<MalformedPayloadException>(value);
        return ((long)from.Varint(long.MaxValue), from.Int64());
    }

    public void MoveTo(StreamId lastId, long entriesRead)
    {
        (LastId, EntriesRead) = (lastId, entriesRead);
        var value = new EncodedWriter();
        value.Varint((ulong)number);
        value.Int64(entriesRead);
        stream.Groups.Set(name, lastId.After(value.Written.Span));
    }

    /// <summary>Advances the group's position past the given entries.</summary>
    public void Pass(List<StreamId> ids)
    {
        var (first, last, read) = (stream.FirstId, LastId, EntriesRead);
        foreach (var id in ids)
        {
            var skipsNone = read != StreamValue.Unknown && last >= first && !stream.HasGapFrom(last);
            (last, read) = (id, skipsNone ? read + 1 : stream.AddedUpTo(id));
        }

        MoveTo(last, read);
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
    public Consumer ConsumerOf(ReadOnlyMemory<byte> consumer) => FindConsumer(consumer) ?? new(consumer, stream.NewConsumer(), 0, -1);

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
        List<StreamId> ids = [.. _owned[consumer.Number].All.Select(static element => StreamId.AtEndOf(element.Key))];
        Pending.Expect(ids);
        ids.ForEach(id => Pending.Remove(id));
        _owned[consumer.Number].Clear();
        Consumers.Remove(consumer.Name);
        return ids.Count;
    }

    public long PendingCountOf(in Consumer consumer) => _owned[consumer.Number].Count;

    public PendingEntry? FindPending(StreamId id) => Pending.TryGet(id, out var value) ? PendingEntry.Decode(id, value) : null;

    /// <summary>A limited number of pending entries between two ids, of one consumer or of all. They are read lazily.</summary>
    public IEnumerable<PendingEntry> PendingBetween(StreamId first, StreamId last, long most, Consumer? owner = null)
    {
        const int together = 512;
        return owner is { } consumer
            ? _owned[consumer.Number].Between(first, last, most).Select(static one => one.Id).Chunk(together).SelectMany(FindAll)
            : Pending.Between(first, last, most).Select(static one => PendingEntry.Decode(one.Id, one.Value));
    }

    /// <summary>Makes an entry pending for a consumer, and for no other.</summary>
    public void Deliver(StreamId id, in Consumer to, long atMs, long deliveries)
    {
        var owner = FindPending(id)?.Owner;
        if (owner != to.Number)
        {
            _ = owner is { } earlier && _owned[earlier].Remove(id);
            _owned[to.Number].Set(id, []);
        }

        var value = new EncodedWriter();
        value.Varint((ulong)to.Number);
        value.Varint((ulong)atMs);
        value.Int64(deliveries);
        value.Append(to.Name.Span);
        Pending.Set(id, value.Written.Span);
    }

    /// <summary>False if the entry was not pending.</summary>
    public bool Acknowledge(StreamId id) => FindPending(id) is { } pending && Pending.Remove(id) && _owned[pending.Owner].Remove(id);

    private IEnumerable<PendingEntry> FindAll(StreamId[] ids)
    {
        Pending.Expect([.. ids]);
        return ids.Select(id => FindPending(id) ?? throw DataErrors.LostPage());
    }
}
