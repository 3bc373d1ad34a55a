using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Redis.Streams;

/// <summary>The counters of a stream, as <c>XINFO STREAM</c> has them. Redis before 7.0 tells no <paramref name="Added"/>.</summary>
public sealed record StreamState(long Length, string LastId, long? Added, string MaxDeletedId);

/// <summary>A consumer group, as <c>XINFO GROUPS</c> has it. <paramref name="EntriesRead"/> is negative if it is unknown.</summary>
public sealed record GroupState(ReadOnlyMemory<byte> Name, string LastId, long EntriesRead);

/// <summary>A pending entry. <paramref name="TimeOption"/> is the option of <c>XCLAIM</c> that says when it was delivered.</summary>
public sealed record PendingState(string Id, ReadOnlyMemory<byte> Consumer, long Deliveries, string TimeOption);

/// <summary>
/// Reads the counters, groups and entries of a stream without a running replica, for example from a backup. <see cref="StreamValue"/>
/// describes how they are stored.
/// </summary>
public sealed class StoredStream(StoredCollection collection)
{
    /// <summary>The stream's counters.</summary>
    public StreamState State()
    {
        var head = StreamHead.Decode(collection.Root.Head.Span);
        return new(head.Length, TextOf(head.LastId), head.Added, TextOf(head.MaxDeletedId));
    }

    /// <summary>The groups, by name.</summary>
    public IEnumerable<GroupState> Groups() => collection.WithPrefix(StreamValue.GroupsPrefix).Select(static group => new GroupState(
        group.Key[StreamValue.GroupsPrefix.Length..], TextOf(StreamId.AtEndOf(group.Value)), ConsumerGroup.Read(group.Value).EntriesRead));

    /// <summary>The names of a group's consumers, in their order.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> Consumers(ReadOnlyMemory<byte> group)
    {
        var prefix = PrefixOf(group, ConsumerGroup.ConsumersPart);
        return collection.WithPrefix(prefix).Select(consumer => consumer.Key[prefix.Length..]);
    }

    /// <summary>The pending entries of a group, by id.</summary>
    public IEnumerable<PendingState> Pending(ReadOnlyMemory<byte> group) => collection
        .WithPrefix(PrefixOf(group, ConsumerGroup.PendingPart))
        .Select(static element => PendingEntry.Decode(StreamId.AtEndOf(element.Key), element.Value))
        .Select(static entry => new PendingState(TextOf(entry.Id), entry.OwnerName, entry.Deliveries, $"TIME {entry.DeliveredMs}"));

    /// <summary>Each entry as its id, followed by the names and values of its fields.</summary>
    internal IEnumerable<ReadOnlyMemory<byte>[]> Entries() => collection.WithPrefix(StreamValue.EntriesPrefix).Select(static entry =>
    {
        var fields = new EncodedReader<MalformedPayloadException>(entry.Value);
        var arguments = new ReadOnlyMemory<byte>[1 + fields.Int32(0, fields.Remaining)];
        arguments[0] = StreamId.AtEndOf(entry.Key).ToText();
        for (var at = 1; at < arguments.Length; at++)
        {
            arguments[at] = fields.Bytes();
        }

        return arguments;
    });

    private static string TextOf(StreamId id) => Encoding.ASCII.GetString(id.ToText());

    /// <summary>The key prefix of a group's consumers or pending entries. Those keys name the group by its number.</summary>
    private byte[] PrefixOf(ReadOnlyMemory<byte> group, byte part)
    {
        var stored = collection.WithPrefix([.. StreamValue.GroupsPrefix, .. group.Span]).First();
        var number = new EncodedWriter();
        number.Varint((ulong)ConsumerGroup.Read(stored.Value).Number);
        return [.. StreamValue.GroupPartsPrefix, .. number.Written.Span, part];
    }
}
