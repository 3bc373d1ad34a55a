using Flotilla.Redis.Collections;

namespace Flotilla.Redis.Elements;

/// <summary>
/// Parses the arguments that the pop commands of lists, sets and sorted sets share. Blocking commands such as <c>BLPOP</c> never wait here:
/// they reply at once, as they do inside a Redis transaction. A method that returns false or null has written the reply.
/// </summary>
internal static class Pops
{
    /// <summary>The optional count behind the key; 1 without it.</summary>
    public static bool TryCount(DataRun call, out long count)
    {
        count = 1;
        return call.Count switch
        {
            2 => true,
            > 3 => call.Fail(DataErrors.Syntax),
            _ => call.TryAtLeast(2, 0, out count, "ERR value is out of range, must be positive"),
        };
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
        var numKeysAt = hasTimeout ? 2 : 1;
        var firstKeyAt = numKeysAt + 1;
        if (!call.TryAtLeast(numKeysAt, 1, out var keys, Arguments.NoKeys))
        {
            return null;
        }

        if (keys >= call.Count - firstKeyAt)
        {
            _ = call.Fail(DataErrors.Syntax);
            return null;
        }

        // The keys are followed by the end to pop from: LEFT or RIGHT, or MIN or MAX.
        var endAt = firstKeyAt + (int)keys;
        var hasCount = endAt + 2 < call.Count && call.Option(endAt + 1) == "COUNT";
        var expectedArguments = endAt + (hasCount ? 3 : 1);
        var count = 1L;
        var isValid = call.TryEither(endAt, ends, out var atEnd)
            && (!hasCount || call.TryAtLeast(endAt + 2, 1, out count, "ERR count should be greater than 0"))
            && (call.Count == expectedArguments || call.Fail(DataErrors.Syntax))
            && (!hasTimeout || TryTimeout(call, 1));
        if (!isValid)
        {
            return null;
        }

        return FirstWithElements(call, firstKeyAt, endAt, type) is { } source ? (source, atEnd, count) : null;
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
