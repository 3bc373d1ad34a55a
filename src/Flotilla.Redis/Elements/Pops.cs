using Flotilla.Redis.Collections;

namespace Flotilla.Redis.Elements;

/// <summary>What the commands that pop have in common. Those that block answer at once here, as they do in a transaction.</summary>
internal static class Pops
{
    /// <summary>The optional count behind the key; 1 without it.</summary>
    public static bool TryCount(DataRun call, out long count)
    {
        count = 1;
        return call.Count == 2 || (call.Count > 3
            ? call.Fail(DataErrors.Syntax)
            : call.TryAtLeast(2, 0, out count, "ERR value is out of range, must be positive"));
    }

    /// <summary>Checks a timeout in seconds.</summary>
    public static bool TryTimeout(DataRun call, int at) =>
        (Doubles.TryParse(call[at].Span, out var seconds) || call.Fail("ERR timeout is not a float or out of range"))
        && (seconds * 1000 < long.MaxValue - call.Records.NowMs || call.Fail("ERR timeout is out of range"))
        && (Math.Ceiling(seconds * 1000) >= 0 || call.Fail("ERR timeout is negative"));

    /// <summary>Reads <c>key … timeout</c>, and finds the first collection with elements. Null if the reply is written.</summary>
    public static Collection? OfOne(DataRun call, RecordType type) =>
        TryTimeout(call, call.Count - 1) ? FirstWithElements(call, 1, call.Count - 1, type) : null;

    /// <summary>
    /// Reads <c>[timeout] numkeys key … end [COUNT count]</c>, and finds the first collection with elements. Null if the reply is written.
    /// </summary>
    public static (Collection Source, bool AtEnd, long Count)? OfMany(
        DataRun call, RecordType type, (string First, string Second) ends, bool hasTimeout)
    {
        var first = hasTimeout ? 3 : 2;
        if (!call.TryAtLeast(first - 1, 1, out var keys, Arguments.NoKeys) || !(keys < call.Count - first || call.Fail(DataErrors.Syntax)))
        {
            return null;
        }

        var (end, count) = (first + (int)keys, 1L);
        var hasCount = end + 2 < call.Count && call.Option(end + 1) == "COUNT";
        return call.TryEither(end, ends, out var atEnd)
            && (!hasCount || call.TryAtLeast(end + 2, 1, out count, "ERR count should be greater than 0"))
            && (call.Count == end + (hasCount ? 3 : 1) || call.Fail(DataErrors.Syntax))
            && (!hasTimeout || TryTimeout(call, 1))
            && FirstWithElements(call, first, end, type) is { } source
                ? (source, atEnd, count)
                : null;
    }

    private static Collection? FirstWithElements(DataRun call, int from, int to, RecordType type)
    {
        for (var at = from; at < to; at++)
        {
            if (!call.TryOpen(at, type, out var source))
            {
                return null;
            }

            if (source.Count > 0)
            {
                return source;
            }
        }

        call.Reply.NullArray();
        return null;
    }
}
