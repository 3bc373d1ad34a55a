using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;

namespace Flotilla.Redis.Lists;

/// <summary>
/// Commands that work on a list by index. A list is a B+tree (a <see cref="Collection"/>) whose elements have empty keys, and the items as
/// values. <c>call[1]</c> is the list's key. <c>call.Fail</c> and any <c>Try</c> method that returns false have written the error reply.
/// </summary>
internal static class ListCommands
{
    public static void Push(DataRun call, bool atEnd, bool mustExist = false)
    {
        if (!call.TryOpen(1, RecordType.List, out var list))
        {
            return;
        }

        if (list.Existed || !mustExist)
        {
            Push(call, list, atEnd);
        }

        call.Reply.Number(list.Count);
    }

    public static void Count(DataRun call)
    {
        if (call.TryOpen(1, RecordType.List, out var list))
        {
            call.Reply.Number(list.Count);
        }
    }

    public static void Get(DataRun call)
    {
        // As in Redis, the index is not parsed if the key is missing.
        var index = 0L;
        if (call.TryOpen(1, RecordType.List, out var list) && (!list.Existed || call.TryInteger(call[2], out index)))
        {
            call.Reply.BytesOrNull(IsWithin(list, ref index) ? list[index].Value : default(ReadOnlyMemory<byte>?));
        }
    }

    public static void Set(DataRun call)
    {
        if (call.TryOpen(1, RecordType.List, out var list)
            && (list.Existed || call.Fail("ERR no such key"))
            && call.TryInteger(call[2], out var index)
            && (IsWithin(list, ref index) || call.Fail("ERR index out of range")))
        {
            list.SetAt(index, call[3].Span);
            call.Reply.Ok();
        }
    }

    public static void Range(DataRun call)
    {
        if (OpenRange(call) is var (list, range))
        {
            Write(call, list, range, backwards: false);
        }
    }

    public static void Trim(DataRun call)
    {
        if (OpenRange(call) is var (list, range))
        {
            list.RemoveRange(range.To, list.Count);
            list.RemoveRange(0, range.From);
            call.Reply.Ok();
        }
    }

    public static void Write(DataRun call, Collection list, IndexRange range, bool backwards)
    {
        call.Reply.Array(range.Count);
        foreach (var item in list.Read(range.From, range.To, backwards))
        {
            call.Reply.Bytes(item.Value.Span);
        }
    }

    private static void Push(DataRun call, Collection list, bool atEnd)
    {
        var hasSeveralItems = call.Count > 3;
        if (atEnd && hasSeveralItems)
        {
            list.Append(Enumerable.Range(2, call.Count - 2).Select(at => new Element(default, call[at])));
            return;
        }

        for (var at = 2; at < call.Count; at++)
        {
            list.Insert(atEnd ? list.Count : 0, call[at].Span);
        }
    }

    /// <summary>Parses <c>key start stop</c>, and opens the list. Returns null after writing an error.</summary>
    private static (Collection List, IndexRange Range)? OpenRange(DataRun call) =>
        call.TryInteger(call[2], out var first) && call.TryInteger(call[3], out var last) && call.TryOpen(1, RecordType.List, out var list)
            ? (list, IndexRange.Of(first, last, list.Count))
            : null;

    /// <summary>Converts a negative index, which counts from the end, in place. Returns whether the list has an item there.</summary>
    private static bool IsWithin(Collection list, ref long index)
    {
        index += index < 0 ? list.Count : 0;
        return index >= 0 && index < list.Count;
    }
}
