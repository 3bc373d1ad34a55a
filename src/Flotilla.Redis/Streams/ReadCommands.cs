using Flotilla.Primitives;
using Entries = System.Collections.Generic.List<(Flotilla.Redis.Streams.StreamId Id, System.ReadOnlyMemory<byte> Fields)>;

namespace Flotilla.Redis.Streams;

/// <summary><c>XREAD</c> and <c>XREADGROUP</c>, without waiting.</summary>
/// <remarks>
/// A reply is limited in entries and bytes. A reader that is far behind therefore gets only its first entries, as if it had given
/// <c>COUNT</c>. Failing with "reply too long" instead would keep that reader from ever catching up. But a read that asks for all stored
/// entries, and does not wait for new ones, may be the only read of its client. It gets all entries or an error.
/// </remarks>
internal sealed class ReadCommands(DataRun call, ReadOptions options)
{
    private const int MostEntries = 10_000;
    private const int MostBytes = 1 << 20;

    /// <summary>
    /// A reader with a count may mistake a shorter reply for the end of its stream, so it may use most of the reply limit.
    /// </summary>
    private const int MostCountedBytes = DataRun.MaxReplyBytes / 4 * 3;

    /// <summary>The approximate overhead of an entry in a reply, in addition to its fields and values.</summary>
    private const int BytesBesideEntry = 48;

    private const int BytesBesideField = 6;

    private const string TooManyEntries = "ERR the entries do not fit into one reply. Give COUNT, and continue after the last ID";

    private long _takenBytes; // What TakeAll has taken from all streams.

    /// <summary>Whether the client gave <c>COUNT</c>, and the cluster's format level lets that count raise the default limits.</summary>
    private bool HonorsCount => options.Count != long.MaxValue && call.Records.Level >= ReplayRule.RedisCounts;

    /// <summary>Whether the client has given neither <c>COUNT</c> nor <c>BLOCK</c>, and so expects all entries after its IDs.</summary>
    private bool WantsAll => options is { Count: long.MaxValue, BlockMs: null } && call.Records.Level >= FormatLevel.WholeReplies;

    // COUNT raises this limit only for XREAD. XREADGROUP needs several tree searches for each entry, and would exceed its work limit.
    private long MaxEntriesPerStream => HonorsCount && options.GroupAt == 0
        ? options.Count
        : Math.Min(options.Count, Math.Max(1, MostEntries / options.Keys.Count));

    public static void Read(DataRun call)
    {
        var options = new ReadOptions([.. Enumerable.Range(0, call.Count).Select(at => call[at])]);
        if (options.Error is null || call.Fail(options.Error))
        {
            new ReadCommands(call, options).Run();
        }
    }

    private void Run()
    {
        var sources = new List<(int At, StreamValue Stream, StreamId After)>();
        for (var at = options.Keys.First; at <= options.Keys.Last; at++)
        {
            if (!call.TryOpenStream(at, out var stream) || !TryReadStartId(at, stream, out var after))
            {
                return;
            }

            sources.Add((at, stream, after));
        }

        var found = new List<(int At, Entries Entries)>();
        foreach (var (at, stream, after) in sources)
        {
            var group = options.GroupAt == 0 ? null : stream.FindGroup(call[options.GroupAt]);
            var isHistory = group is not null && after != StreamId.Max; // XREADGROUP with an id instead of ">".
            var entries = group switch
            {
                null => EntriesAfter(stream, after),
                _ when isHistory => DeliverAgain(group, after),
                _ => DeliverNew(group),
            };
            if (entries.Count > 0 || isHistory)
            {
                found.Add((at, entries));
            }
        }

        Reply(found);
    }

    /// <summary>
    /// Parses the id after which a stream is read. The ids <c>></c> (a group's new entries) and <c>$</c> (only future entries) both give
    /// <see cref="StreamId.Max"/>. Returns false after writing an error.
    /// </summary>
    private bool TryReadStartId(int keyAt, StreamValue stream, out StreamId after)
    {
        after = StreamId.Max;
        var text = call[keyAt + options.Keys.Count]; // The ids follow the keys, in the same order.
        var isGroupRead = options.GroupAt > 0;
        if (isGroupRead && stream.FindGroup(call[options.GroupAt]) is null)
        {
            return call.Fail($"{call.NoGroup(keyAt, options.GroupAt)} in XREADGROUP with GROUP option");
        }

        switch (text.Span)
        {
            case [(byte)'>']:
                return isGroupRead
                    || call.Fail("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.");
            case [(byte)'$']:
                return !isGroupRead || call.Fail(
                    "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying "
                    + "a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.");
            case [(byte)'+'] when !isGroupRead:
                after = stream.TopId.Previous; // "+" asks for the last entry.
                return true;
            default:
                return call.TryId(text, out after);
        }
    }

    private Entries EntriesAfter(StreamValue stream, StreamId after)
    {
        if (after >= stream.Head.LastId)
        {
            return [];
        }

        // The new entries of a group stay new until a consumer gets them, so a part of them is a correct reply.
        return WantsAll && options.GroupAt == 0
            ? TakeAll(stream.Entries.Between(after.Next, StreamId.Max, MostCountedBytes / BytesBesideEntry))
            : TakeWhatFits(stream.Entries.Between(after.Next, StreamId.Max, MaxEntriesPerStream));
    }

    /// <summary>Takes the first entries that fit into one stream's portion of the reply, but always at least one.</summary>
    private Entries TakeWhatFits(IEnumerable<(StreamId Id, ReadOnlyMemory<byte> Fields)> entries)
    {
        var bytesLeft = (HonorsCount ? MostCountedBytes : MostBytes) / options.Keys.Count;
        Entries taken = [];
        foreach (var entry in entries)
        {
            bytesLeft -= SizeOf(entry.Fields);
            if (bytesLeft < 0 && taken.Count > 0)
            {
                break;
            }

            taken.Add(entry);
        }

        return taken;
    }

    /// <summary>Takes all entries, or ends the command with an error if they do not fit into the reply.</summary>
    private Entries TakeAll(IEnumerable<(StreamId Id, ReadOnlyMemory<byte> Fields)> entries)
    {
        Entries taken = [];
        foreach (var entry in entries)
        {
            _takenBytes += SizeInReply(entry.Fields);
            if (_takenBytes > MostCountedBytes)
            {
                throw new CommandInterruptedException(TooManyEntries);
            }

            taken.Add(entry);
        }

        return taken;
    }

    // The default limit is far below the longest reply, so the overhead does not matter there.
    private int SizeOf(ReadOnlyMemory<byte> fields) => HonorsCount ? SizeInReply(fields) : fields.Length;

    private static int SizeInReply(ReadOnlyMemory<byte> fields)
    {
        var fieldCount = fields.IsEmpty ? 0 : StreamCalls.CountOf(fields);
        return fields.Length + BytesBesideEntry + (BytesBesideField * fieldCount);
    }

    private Entries DeliverNew(ConsumerGroup group)
    {
        var consumer = group.ConsumerOf(call[options.GroupAt + 1]);
        var entries = EntriesAfter(group.Stream, group.LastId);
        var ids = entries.ConvertAll(static entry => entry.Id);
        if (ids.Count > 0)
        {
            group.Pass(ids);
        }

        if (!options.NeedsNoAck)
        {
            group.Pending.Expect(ids);
            ids.ForEach(id => group.Deliver(id, consumer, call.Records.WallMs, deliveries: 1));
        }

        group.See(consumer, call.Records.WallMs, isActive: ids.Count > 0 && !options.NeedsNoAck);
        return entries;
    }

    /// <summary>
    /// Reads a consumer's history: its pending entries after an id. An entry that was deleted is returned without fields.
    /// </summary>
    private Entries DeliverAgain(ConsumerGroup group, StreamId after)
    {
        var consumer = group.ConsumerOf(call[options.GroupAt + 1]);
        var stored = group.Stream.Entries;
        var pending = group.PendingBetween(after.Next, StreamId.Max, WantsAll ? MostEntries + 1 : MaxEntriesPerStream, consumer).ToList();
        if (pending.Count > MostEntries)
        {
            throw new CommandInterruptedException(TooManyEntries);
        }

        stored.Expect(pending.ConvertAll(static entry => entry.Id));
        var withFields = pending.Select(entry => (entry.Id, stored.TryGet(entry.Id, out var fields) ? fields : default));
        var entries = WantsAll ? TakeAll(withFields) : TakeWhatFits(withFields);
        for (var i = 0; i < entries.Count; i++)
        {
            var isDeleted = entries[i].Fields.IsEmpty;
            if (!isDeleted)
            {
                group.Deliver(pending[i].Id, consumer, call.Records.WallMs, pending[i].Deliveries + 1);
            }
        }

        group.See(consumer, call.Records.WallMs, isActive: false);
        return entries;
    }

    private void Reply(List<(int At, Entries Entries)> found)
    {
        var reply = call.Reply;
        if (found.Count == 0)
        {
            reply.NullArray();
        }
        else if (reply.IsResp2)
        {
            reply.Array(found.Count);
        }
        else
        {
            reply.Map(found.Count);
        }

        foreach (var (at, entries) in found)
        {
            if (reply.IsResp2)
            {
                reply.Array(2);
            }

            reply.Bytes(call[at].Span);
            call.ReplyEach(entries, call.ReplyEntry);
        }
    }
}
