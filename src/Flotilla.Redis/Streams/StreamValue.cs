using Flotilla.Redis.Collections;

namespace Flotilla.Redis.Streams;

/// <summary>
/// Reads and changes a Redis stream during one command. One B+tree (a <see cref="Collection"/>) holds the stream's consumer groups, their
/// consumers and pending entries, and the stream's entries. The first byte of a key tells them apart, as the table shows. The entries sort
/// last, so adding one appends to the tree. The stream's counters lie beside the tree, in its <see cref="Head"/>.
/// </summary>
/// <remarks>
/// <code>
/// key                          value
/// 0 name                       a group:     number:varint  entriesRead:i64  lastId
/// 1 group 0 name               a consumer:  number:varint  seenMs:i64  activeMs:i64
/// 1 group 1 id                 pending:     consumer:varint  deliveredMs:varint  deliveries:i64  consumer's name
/// 1 group 2 consumer id        nothing; the index of a consumer's pending entries
/// 2 id                         an entry:    count:varint  count × bytes
/// </code>
/// In keys, groups and consumers are their numbers, as varints.
/// </remarks>
internal sealed class StreamValue(DataRun call, Collection elements)
{
    /// <summary>Stands for a number of entries that deletions have made unknown.</summary>
    public const long Unknown = -1;

    public static readonly byte[] GroupsPrefix = [0];
    public static readonly byte[] GroupPartsPrefix = [1];
    public static readonly byte[] EntriesPrefix = [2];

    public bool Exists => !elements.Head.IsEmpty;

    public StreamHead Head
    {
        get => StreamHead.Decode(elements.Head.Span);
        set => elements.Head = value.Encode();
    }

    public long Length => Head.Length;

    public Section Groups => new(call, elements, GroupsPrefix);

    public Section GroupParts => new(call, elements, GroupPartsPrefix);

    public Section Entries => new(call, elements, EntriesPrefix);

    /// <summary>The id of the first entry; zero without entries.</summary>
    public StreamId FirstId => Length == 0 ? default : StreamId.AtEndOf(elements[FirstIndex].Key);

    /// <summary>The id of the last entry; zero without entries.</summary>
    public StreamId TopId => Length == 0 ? default : StreamId.AtEndOf(elements[elements.Count - 1].Key);

    /// <summary>
    /// An estimate of an entry's size, including its id. It is too low if groups have many pending entries, which are small.
    /// </summary>
    public long MeanBytes => elements.Bytes / Math.Max(1, elements.Count);

    /// <summary>The index of the first entry among all elements of the tree.</summary>
    private long FirstIndex => elements.Count - Length;

    public void Append(StreamId id, ReadOnlySpan<byte> fields)
    {
        var head = Head;
        elements.Insert(elements.Count, fields, Entries.KeyOf(id));
        Head = head with { Length = head.Length + 1, Added = head.Added + 1, LastId = id };
    }

    public bool Delete(StreamId id)
    {
        if (!Entries.Remove(id))
        {
            return false;
        }

        Head = Head with { Length = Length - 1, MaxDeletedId = id > Head.MaxDeletedId ? id : Head.MaxDeletedId };
        return true;
    }

    public void RemoveFirst(long count)
    {
        if (count > 0)
        {
            elements.RemoveRange(FirstIndex, FirstIndex + count);
            Head = Head with { Length = Length - count };
        }
    }

    public long CountBelow(StreamId id) => elements.RankOf(Entries.KeyOf(id)) - FirstIndex;

    /// <summary>Allocates the number that identifies a new group or consumer. Numbers are never reused.</summary>
    public long NewNumber()
    {
        var number = Head.LastNumber + 1;
        Head = Head with { LastNumber = number };
        return number;
    }

    /// <summary>Allocates the number of a new consumer, and records its creation for the keyspace notifications.</summary>
    public long NewConsumer()
    {
        call.NewConsumersIn ??= [];
        call.NewConsumersIn.Add(elements.Name);
        return NewNumber();
    }

    public ConsumerGroup? FindGroup(ReadOnlyMemory<byte> name) =>
        Groups.TryGet(name, out var value) ? ConsumerGroup.Decode(this, name, value) : null;

    /// <summary>
    /// Whether <c>XDEL</c> may have left a gap at or after an id. Deletions before the first remaining entry leave no gap.
    /// </summary>
    public bool HasGapFrom(StreamId id)
    {
        var head = Head;
        if (head.Length <= 0 || head.MaxDeletedId == StreamId.Zero)
        {
            return false;
        }

        return id <= head.MaxDeletedId && FirstId <= head.MaxDeletedId;
    }

    /// <summary>How many entries were ever added up to an id. It is <see cref="Unknown"/> wherever Redis does not know it.</summary>
    public long AddedUpTo(StreamId id)
    {
        var head = Head;
        if (head.Added == 0)
        {
            return 0;
        }

        if (id > head.LastId)
        {
            return Unknown;
        }

        if (id == head.LastId || head.Length == 0)
        {
            return head.Added;
        }

        if (id > FirstId || HasGapFrom(StreamId.Zero))
        {
            return Unknown;
        }

        var removedBeforeFirst = head.Added - head.Length;
        return id == FirstId ? removedBeforeFirst + 1 : removedBeforeFirst;
    }
}
