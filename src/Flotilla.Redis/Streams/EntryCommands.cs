using Flotilla.Primitives;

namespace Flotilla.Redis.Streams;

/// <summary>
/// The commands that add, remove and list the entries of one stream. Argument 1 is the key. <c>call.Fail</c> and any <c>Try</c> method that
/// returns false have written the error reply.
/// </summary>
internal static class EntryCommands
{
    /// <summary>
    /// <c>XADD key [options] id field value …</c>. The arguments are checked in the order of Redis, so that errors are the same.
    /// </summary>
    public static void Add(DataRun call)
    {
        var options = new TrimOptions();
        if (!options.TryRead(call, isAdd: true))
        {
            return;
        }

        var idAt = options.End;
        if (!TryAllowedIds(call, idAt, out var lowest, out var highest)
            || !options.TryCombine(call, isAdd: true)
            || !TryFields(call, idAt + 1, out var fields))
        {
            return;
        }

        if (highest == StreamId.Zero)
        {
            _ = call.Fail("ERR The ID specified in XADD must be greater than 0-0");
            return;
        }

        if (!call.TryOpenStream(1, out var stream))
        {
            return;
        }

        var last = stream.Head.LastId;
        if (options.NeedsStream && !stream.Exists)
        {
            call.Reply.Null();
        }
        else if (last >= highest)
        {
            call.Fail(last == StreamId.Max
                ? "ERR The stream has exhausted the last possible ID, unable to add more items"
                : "ERR The ID specified in XADD is equal or smaller than the target stream top item");
        }
        else
        {
            var id = lowest > last ? lowest : last.Next;
            stream.Append(id, fields.Span);
            options.Trim(call, stream);
            call.Reply.Id(id);
        }
    }

    public static void Trim(DataRun call)
    {
        var options = new TrimOptions();
        if (options.TryRead(call, isAdd: false) && options.TryCombine(call, isAdd: false) && call.TryOpenStream(1, out var stream))
        {
            call.Reply.Number(options.Trim(call, stream));
        }
    }

    public static void Delete(DataRun call)
    {
        List<StreamId> ids = [];
        if (call.TryOpenStream(1, out var stream) && (!stream.Exists || call.TryIds(2, out ids)))
        {
            stream.Entries.Expect(ids);
            var deleted = 0;
            foreach (var id in ids)
            {
                deleted += stream.Delete(id) ? 1 : 0;
            }

            call.Reply.Number(deleted);
        }
    }

    public static void Length(DataRun call)
    {
        if (call.TryOpenStream(1, out var stream))
        {
            call.Reply.Number(stream.Length);
        }
    }

    /// <summary><c>XRANGE key start end [COUNT count]</c>, and <c>XREVRANGE</c>, which has the end before the start.</summary>
    public static void Range(DataRun call, bool backwards)
    {
        var (startAt, endAt) = backwards ? (3, 2) : (2, 3);
        var last = StreamId.Max;
        var maxCount = long.MaxValue;
        var isValid = call.TryBound(startAt, isEnd: false, out var first) && call.TryBound(endAt, isEnd: true, out last);
        for (var at = 4; isValid && at < call.Count; at += 2)
        {
            isValid = call.Option(at) == "COUNT" && at + 1 < call.Count
                ? call.TryInteger(call[at + 1], out maxCount)
                : call.Fail(DataErrors.Syntax);
        }

        if (!isValid || !call.TryOpenStream(1, out var stream))
        {
            return;
        }

        if (maxCount <= 0 && stream.Exists)
        {
            call.Reply.NullArray();
        }
        else
        {
            call.ReplyEach([.. stream.Entries.Between(first, last, Math.Max(0, maxCount), backwards)], call.ReplyEntry);
        }
    }

    /// <summary><c>XSETID key last-id [ENTRIESADDED count] [MAXDELETEDID id]</c>. An omitted option keeps the stream's value.</summary>
    public static void SetId(DataRun call)
    {
        const string smaller = "ERR The ID specified in XSETID is smaller than";
        var added = -1L; // Negative if the option is omitted.
        var deleted = StreamId.Zero; // Zero if the option is omitted.
        var isValid = call.TryId(call[2], out var id);
        for (var at = 3; isValid && at < call.Count; at += 2)
        {
            var optionWithValue = at + 1 < call.Count ? call.Option(at) : null;
            isValid = optionWithValue switch
            {
                "ENTRIESADDED" => call.TryInteger(call[at + 1], out added)
                    && (added >= 0 || call.Fail("ERR entries_added must be positive")),
                "MAXDELETEDID" => call.TryId(call[at + 1], out deleted)
                    && (id >= deleted || call.Fail($"{smaller} the provided max_deleted_entry_id")),
                _ => call.Fail(DataErrors.Syntax),
            };
        }

        if (!isValid || !call.TryOpenStream(1, out var stream))
        {
            return;
        }

        var head = stream.Head;
        var refusal = stream switch
        {
            { Exists: false } => StreamCalls.NoSuchKey,
            _ when id < head.MaxDeletedId => $"{smaller} current max_deleted_entry_id",
            _ when id < stream.TopId => $"{smaller} the target stream top item",
            _ when added >= 0 && added < head.Length =>
                "ERR The entries_added specified in XSETID is smaller than the target stream length",
            _ => null,
        };
        if (refusal is null || call.Fail(refusal))
        {
            deleted = deleted == StreamId.Zero ? head.MaxDeletedId : deleted;
            stream.Head = head with { LastId = id, Added = added < 0 ? head.Added : added, MaxDeletedId = deleted };
            call.Reply.Ok();
        }
    }

    /// <summary>
    /// Parses the id argument of <c>XADD</c> as the range of ids that the new entry may get. <c>*</c> allows any id from the present time
    /// on, <c>5-*</c> any id of millisecond 5, and <c>5-1</c> only that id.
    /// </summary>
    private static bool TryAllowedIds(DataRun call, int at, out StreamId lowest, out StreamId highest)
    {
        lowest = new StreamId((ulong)call.Records.WallMs, 0);
        highest = StreamId.Max;

        // If the id is missing, so are the fields, and their check reports the error.
        if (at == call.Count || call[at].Span is [(byte)'*'])
        {
            return true;
        }

        var hasAutoSequence = call[at].Span is [.. var ms, (byte)'-', (byte)'*'] && !ms.Contains((byte)'-');
        var isValid = call.TryId(hasAutoSequence ? call[at][..^2] : call[at], out lowest);
        highest = hasAutoSequence ? new StreamId(lowest.Ms, ulong.MaxValue) : lowest;
        return isValid;
    }

    /// <summary>Encodes the field names and values, from an argument on, as they are stored in an entry.</summary>
    private static bool TryFields(DataRun call, int from, out ReadOnlyMemory<byte> fields)
    {
        fields = default;
        var count = call.Count - from;
        if (count < 2 || count % 2 != 0)
        {
            return call.FailForCount();
        }

        var writer = new EncodedWriter();
        writer.Varint((ulong)count);
        for (var at = from; at < call.Count; at++)
        {
            writer.Bytes(call[at].Span);
        }

        fields = writer.Written;
        return true;
    }
}
