using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;

namespace Flotilla.Redis.Lists;

/// <summary>
/// Commands that take items from an end of a list. <c>atEnd</c>, <c>fromEnd</c> and <c>toEnd</c> mean the right end. The blocking variants
/// only validate their timeout here, and never wait. A <c>Try</c> method that returns false has written the error reply.
/// </summary>
internal static class ListPops
{
    private static readonly (string First, string Second) Ends = ("LEFT", "RIGHT");

    /// <summary><c>LPOP key [count]</c> and <c>RPOP key [count]</c>.</summary>
    public static void Pop(DataRun call, bool atEnd)
    {
        if (call.Count > 3)
        {
            _ = call.FailForCount();
            return;
        }

        if (!Pops.TryCount(call, out var count) || !call.TryOpen(1, RecordType.List, out var list))
        {
            return;
        }

        var hasCount = call.Count == 3;
        if (!hasCount)
        {
            call.Reply.BytesOrNull(list.Existed ? Take(list, atEnd) : default(ReadOnlyMemory<byte>?));
        }
        else if (list.Existed)
        {
            TakeMany(call, list, atEnd, count);
        }
        else
        {
            call.Reply.NullArray();
        }
    }

    /// <summary>BLPOP and BRPOP.</summary>
    public static void PopFromAny(DataRun call, bool atEnd)
    {
        if (Pops.OfOne(call, RecordType.List) is { } list)
        {
            call.Reply.Array(2);
            call.Reply.Bytes(list.Name.Span);
            call.Reply.Bytes(Take(list, atEnd).Span);
        }
    }

    /// <summary>LMPOP and BLMPOP.</summary>
    public static void PopMany(DataRun call, bool hasTimeout)
    {
        if (Pops.OfMany(call, RecordType.List, Ends, hasTimeout) is var (list, atEnd, count))
        {
            call.Reply.Array(2);
            call.Reply.Bytes(list.Name.Span);
            TakeMany(call, list, atEnd, count);
        }
    }

    /// <summary><c>LMOVE source destination LEFT|RIGHT LEFT|RIGHT</c>, and <c>BLMOVE</c>, which adds a timeout.</summary>
    public static void Move(DataRun call)
    {
        if (call.TryEither(3, Ends, out var fromEnd)
            && call.TryEither(4, Ends, out var toEnd)
            && (call.Count == 5 || Pops.TryTimeout(call, 5)))
        {
            Move(call, fromEnd, toEnd);
        }
    }

    /// <summary><c>RPOPLPUSH source destination</c>, and <c>BRPOPLPUSH</c>, which adds a timeout.</summary>
    public static void MoveLast(DataRun call)
    {
        if (call.Count == 3 || Pops.TryTimeout(call, 3))
        {
            Move(call, fromEnd: true, toEnd: false);
        }
    }

    private static void Move(DataRun call, bool fromEnd, bool toEnd)
    {
        if (!call.TryOpen(1, RecordType.List, out var source))
        {
            return;
        }

        if (!source.Existed)
        {
            call.Reply.Null();
        }
        else if (call.TryOpen(2, RecordType.List, out var target))
        {
            var item = Take(source, fromEnd).Span;
            target.Insert(toEnd ? target.Count : 0, item);
            call.Reply.Bytes(item);
        }
    }

    private static ReadOnlyMemory<byte> Take(Collection list, bool atEnd)
    {
        var index = atEnd ? list.Count - 1 : 0;
        var item = list.Outermost(atEnd).Value;
        list.RemoveRange(index, index + 1);
        return item;
    }

    private static void TakeMany(DataRun call, Collection list, bool atEnd, long count)
    {
        var range = new IndexRange(0, list.Count).Part(skipped: 0, count, atEnd);
        ListCommands.Write(call, list, range, atEnd);
        list.RemoveRange(range.From, range.To);
    }
}
