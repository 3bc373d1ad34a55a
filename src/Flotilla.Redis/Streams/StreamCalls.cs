using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Redis.Streams;

/// <summary>Arguments and replies that the commands for streams share. A method that returns false has written the error.</summary>
internal static class StreamCalls
{
    public const string InvalidId = "ERR Invalid stream ID specified as stream command argument";
    public const string NoSuchKey = "ERR no such key";

    private const int LongestQuote = 128;

    public static bool TryOpenStream(this DataRun call, int at, out StreamValue stream)
    {
        var isOpen = call.TryOpen(at, RecordType.Stream, out var elements);
        stream = new StreamValue(call, elements);
        return isOpen;
    }

    /// <summary>Opens the group of a command whose arguments begin with a key and a group.</summary>
    public static bool TryOpenGroup(this DataRun call, out ConsumerGroup group)
    {
        group = null!;
        if (!call.TryOpenStream(1, out var stream))
        {
            return false;
        }

        group = stream.FindGroup(call[2])!;
        return group is not null || call.Fail(call.NoGroup(keyAt: 1, groupAt: 2));
    }

    /// <summary>Finds the group of a command whose arguments begin with a subcommand, a key and a group.</summary>
    public static bool TryFindGroup(this DataRun call, StreamValue stream, out ConsumerGroup group)
    {
        group = stream.FindGroup(call[3])!;
        return group is not null || call.Fail($"NOGROUP No such consumer group '{call.Quote(3)}' for key name '{call.Quote(2)}'");
    }

    public static string NoGroup(this DataRun call, int keyAt, int groupAt) =>
        $"NOGROUP No such key '{call.Quote(keyAt)}' or consumer group '{call.Quote(groupAt)}'";

    /// <summary>How many names and values the stored fields of an entry have.</summary>
    public static int CountOf(ReadOnlyMemory<byte> fields) => new EncodedReader<MalformedPayloadException>(fields).Int32(0, int.MaxValue);

    /// <summary>An argument for the text of an error.</summary>
    public static string Quote(this DataRun call, int at) =>
        Encoding.Latin1.GetString(call[at].Span[..Math.Min(call[at].Length, LongestQuote)]);

    /// <summary>Parses a stream id. <c>sequence</c> is used if the text has only the milliseconds.</summary>
    public static bool TryId(this DataRun call, ReadOnlyMemory<byte> text, out StreamId id, ulong sequence = 0)
    {
        var parsed = StreamId.Parse(text.Span, sequence);
        id = parsed.GetValueOrDefault();
        return parsed is not null || call.Fail(InvalidId);
    }

    /// <summary>Parses an id, where <c>-</c> and <c>+</c> stand for the lowest and the highest id.</summary>
    public static bool TryIdOrSign(this DataRun call, ReadOnlyMemory<byte> text, out StreamId id, ulong sequence = 0)
    {
        id = text.Span is [(byte)'+'] ? StreamId.Max : StreamId.Zero;
        return text.Span is [(byte)'+' or (byte)'-'] || call.TryId(text, out id, sequence);
    }

    /// <summary>The arguments from an index on, as far as they are ids.</summary>
    public static List<StreamId> IdsFrom(this DataRun call, int at)
    {
        var ids = new List<StreamId>();
        for (; at < call.Count && StreamId.Parse(call[at].Span) is { } id; at++)
        {
            ids.Add(id);
        }

        return ids;
    }

    /// <summary>Reads all arguments from an index on as ids.</summary>
    public static bool TryIds(this DataRun call, int at, out List<StreamId> ids)
    {
        ids = call.IdsFrom(at);
        return at + ids.Count == call.Count || call.Fail(InvalidId);
    }

    /// <summary>Reads the first or the last id of a range. A parenthesis before an id excludes it.</summary>
    public static bool TryBound(this DataRun call, int at, bool isEnd, out StreamId id)
    {
        var sequence = isEnd ? ulong.MaxValue : 0;
        if (call[at].Span is not [(byte)'(', _, ..])
        {
            return call.TryIdOrSign(call[at], out id, sequence);
        }

        var isId = call.TryId(call[at][1..], out var excluded, sequence);
        id = isEnd ? excluded.Previous : excluded.Next;
        var hasWrappedAround = isEnd ? id >= excluded : id <= excluded;
        return isId && (!hasWrappedAround || call.Fail($"ERR invalid {(isEnd ? "end" : "start")} ID for the interval"));
    }

    /// <summary>Checks the number of arguments, as <see cref="CommandSpec.Arity"/> gives it; 0 for an unknown subcommand.</summary>
    public static bool TrySubcommand(this DataRun call, int arity)
    {
        if (arity == 0)
        {
            return call.Fail($"ERR unknown subcommand '{call.Quote(1)}'. Try {call.Option(0)} HELP.");
        }

        var isAccepted = arity < 0 ? call.Count >= -arity : call.Count == arity;
        return isAccepted || call.Fail(DataErrors.WrongCount($"{call.Option(0)}|{call.Option(1)}".ToLowerInvariant()));
    }

    public static bool FailForOptions(this DataRun call) =>
        call.Fail($"ERR unknown subcommand or wrong number of arguments for '{call.Quote(1)}'. Try {call.Option(0)} HELP.");

    public static void ReplyHelp(this DataRun call, params string[] subcommands) => call.ReplyEach(
        [$"{call.Option(0)} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:", .. subcommands, "HELP"],
        line => call.Reply.Status(Encoding.ASCII.GetBytes(line)));

    public static void ReplyEach<T>(this DataRun call, List<T> items, Action<T> write)
    {
        call.Reply.Array(items.Count);
        items.ForEach(write);
    }

    public static void Id(this ReplyWriter reply, StreamId id) => reply.Bytes(id.ToText());

    /// <summary>Writes an entry as its id and its fields. Empty fields stand for a deleted entry, and are written as null.</summary>
    public static void ReplyEntry(this DataRun call, (StreamId Id, ReadOnlyMemory<byte> Fields) entry)
    {
        call.Reply.Array(2);
        call.Reply.Id(entry.Id);
        if (entry.Fields.IsEmpty)
        {
            call.Reply.NullArray();
            return;
        }

        var fields = new EncodedReader<MalformedPayloadException>(entry.Fields);
        var count = fields.Int32(0, int.MaxValue);
        call.Spend(count / 2);
        call.Reply.Array(count);
        while (fields.Remaining > 0)
        {
            call.Reply.Bytes(fields.Bytes().Span);
        }
    }
}
