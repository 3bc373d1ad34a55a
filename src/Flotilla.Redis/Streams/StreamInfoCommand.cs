namespace Flotilla.Redis.Streams;

/// <summary><c>XINFO</c>: describes a stream, its groups and their consumers.</summary>
internal sealed class StreamInfoCommand(DataRun call, StreamValue stream)
{
    private const int DefaultCount = 10;

    /// <summary>The most items in each list of entries or pending entries in the reply of <c>XINFO STREAM FULL</c>.</summary>
    private long _maxListed = DefaultCount;

    private ReplyWriter Reply => call.Reply;

    public static void Run(DataRun call)
    {
        var name = call.Option(1);

        // As in Redis, a negative arity is a minimum number of arguments. 0 stands for an unknown subcommand.
        var arity = name switch { "STREAM" => -3, "GROUPS" => 3, "CONSUMERS" => 4, "HELP" => 2, _ => 0 };
        if (!call.TrySubcommand(arity))
        {
            return;
        }

        if (name == "HELP")
        {
            call.ReplyHelp("STREAM <key> [FULL [COUNT <count>]]", "GROUPS <key>", "CONSUMERS <key> <group>");
        }
        else if (call.TryOpenStream(2, out var stream) && (stream.Exists || call.Fail(StreamCalls.NoSuchKey)))
        {
            new StreamInfoCommand(call, stream).Run(name);
        }
    }

    private void Run(string name)
    {
        switch (name)
        {
            case "GROUPS":
                call.ReplyEach(AllGroups(), Describe);
                break;
            case "CONSUMERS" when call.TryFindGroup(stream, out var group):
                call.ReplyEach(group.AllConsumers(), consumer => Describe(group, consumer));
                break;
            case "STREAM" when call.Count == 3:
                DescribeHead(furtherFields: 3);
                Field("groups"u8).Number(stream.Groups.Count);
                DescribeEntry("first-entry"u8, stream.FirstId);
                DescribeEntry("last-entry"u8, stream.TopId);
                break;
            case "STREAM" when TryFullOptions():
                DescribeHead(furtherFields: 2);
                Field("entries"u8, [.. stream.Entries.Between(StreamId.Zero, StreamId.Max, _maxListed)], call.ReplyEntry);
                Field("groups"u8, AllGroups(), DescribeFully);
                break;
            default:
                break; // A condition above has written its error.
        }
    }

    /// <summary>Parses <c>FULL [COUNT count]</c>, which follows the key. Returns false after writing an error.</summary>
    private bool TryFullOptions()
    {
        var hasCount = call.Count == 6 && call.Option(4) == "COUNT";
        if (call.Option(3) != "FULL" || (call.Count != 4 && !hasCount))
        {
            return call.FailForOptions();
        }

        var isValid = !hasCount || call.TryInteger(call[5], out _maxListed);
        _maxListed = _maxListed switch
        {
            < 0 => DefaultCount,
            0 => long.MaxValue, // COUNT 0 means no limit.
            _ => _maxListed,
        };
        return isValid;
    }

    private List<ConsumerGroup> AllGroups() => [.. stream.Groups.All.Select(group => ConsumerGroup.Decode(stream, group.Key, group.Value))];

    /// <summary>
    /// Begins the reply's map with the stream's counters. Clients expect the fields about Redis's radix tree. Flotilla has no such tree, so
    /// these fields report the number of blocks that the entries would fill.
    /// </summary>
    private void DescribeHead(int furtherFields)
    {
        var head = stream.Head;
        var blocks = (stream.Length + TrimOptions.BlockEntries - 1) / TrimOptions.BlockEntries;
        Reply.Map(7 + furtherFields);
        Field("length"u8).Number(head.Length);
        Field("radix-tree-keys"u8).Number(blocks);
        Field("radix-tree-nodes"u8).Number(blocks + 1);
        Field("last-generated-id"u8).Id(head.LastId);
        Field("max-deleted-entry-id"u8).Id(head.MaxDeletedId);
        Field("entries-added"u8).Number(head.Added);
        Field("recorded-first-entry-id"u8).Id(stream.FirstId);
    }

    private void DescribeEntry(ReadOnlySpan<byte> name, StreamId id)
    {
        Reply.Bytes(name);
        if (stream.Entries.TryGet(id, out var fields))
        {
            call.ReplyEntry((id, fields));
        }
        else
        {
            Reply.Null();
        }
    }

    private void Describe(ConsumerGroup group)
    {
        Reply.Map(6);
        Field("name"u8).Bytes(group.Name.Span);
        Field("consumers"u8).Number(group.Consumers.Count);
        Field("pending"u8).Number(group.Pending.Count);
        DescribeProgress(group);
    }

    private void DescribeFully(ConsumerGroup group)
    {
        Reply.Map(7);
        Field("name"u8).Bytes(group.Name.Span);
        DescribeProgress(group);
        Field("pel-count"u8).Number(group.Pending.Count);
        DescribePending(group, owner: null);
        Field("consumers"u8, group.AllConsumers(), consumer => DescribeFully(group, consumer));
    }

    private void DescribeProgress(ConsumerGroup group)
    {
        Field("last-delivered-id"u8).Id(group.LastId);
        Field("entries-read"u8, group.EntriesRead == StreamValue.Unknown ? null : group.EntriesRead);
        Field("lag"u8, group.Lag);
    }

    private void Describe(ConsumerGroup group, Consumer consumer)
    {
        Reply.Map(4);
        Field("name"u8).Bytes(consumer.Name.Span);
        Field("pending"u8).Number(group.PendingCountOf(consumer));
        Field("idle"u8).Number(call.Records.ElapsedSince(consumer.SeenMs));
        Field("inactive"u8).Number(consumer.ActiveMs < 0 ? -1 : call.Records.ElapsedSince(consumer.ActiveMs));
    }

    private void DescribeFully(ConsumerGroup group, Consumer consumer)
    {
        Reply.Map(5);
        Field("name"u8).Bytes(consumer.Name.Span);
        Field("seen-time"u8).Number(consumer.SeenMs);
        Field("active-time"u8).Number(consumer.ActiveMs);
        Field("pel-count"u8).Number(group.PendingCountOf(consumer));
        DescribePending(group, consumer);
    }

    private void DescribePending(ConsumerGroup group, Consumer? owner) =>
        Field("pending"u8, [.. group.PendingBetween(StreamId.Zero, StreamId.Max, _maxListed, owner)], pending =>
        {
            Reply.Array(owner is null ? 4 : 3);
            Reply.Id(pending.Id);
            if (owner is null)
            {
                Reply.Bytes(pending.OwnerName.Span);
            }

            Reply.Number(pending.DeliveredMs);
            Reply.Number(pending.Deliveries);
        });

    /// <summary>Writes the name of a field, and returns the writer for its value.</summary>
    private ReplyWriter Field(ReadOnlySpan<byte> name)
    {
        Reply.Bytes(name);
        return Reply;
    }

    private void Field<T>(ReadOnlySpan<byte> name, List<T> items, Action<T> write)
    {
        Reply.Bytes(name);
        call.ReplyEach(items, write);
    }

    private void Field(ReadOnlySpan<byte> name, long? number)
    {
        if (number is { } known)
        {
            Field(name).Number(known);
        }
        else
        {
            Field(name).Null();
        }
    }
}
