using Flotilla.Redis.Collections;

namespace Flotilla.Redis.Elements;

/// <summary>Arguments that commands of several types have. As in <see cref="DataRun"/>, false means that the error is written.</summary>
internal static class Arguments
{
    public const string NoKeys = "ERR numkeys should be greater than 0";
    public const string NegativeLimit = "ERR LIMIT can't be negative";

    public static bool TryAtLeast(this DataRun call, int at, long least, out long number, string otherwise) =>
        call.TryInteger(call[at], out number, otherwise) && (number >= least || call.Fail(otherwise));

    /// <summary>Parses an integer whose sign selects an option, so its absolute value must fit in 64 bits too.</summary>
    public static bool TrySigned(this DataRun call, int at, out long number) => call.TryInteger(call[at], out number)
        && (number != long.MinValue
            || call.Fail("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807"));

    /// <summary>One of two words.</summary>
    public static bool TryEither(this DataRun call, int at, (string First, string Second) words, out bool isSecond)
    {
        var word = call.Option(at);
        isSecond = word == words.Second;
        return isSecond || word == words.First || call.Fail(DataErrors.Syntax);
    }

    /// <summary>Opens the sets named by consecutive arguments.</summary>
    public static bool TryOpenSets(this DataRun call, int first, int count, bool maybeSorted, out Collection[] sets)
    {
        sets = new Collection[count];
        for (var i = 0; i < count; i++)
        {
            if (maybeSorted && call.Open(call[first + i], RecordType.SortedSet) is { } sorted)
            {
                sets[i] = sorted;
            }
            else if (!call.TryOpen(first + i, RecordType.Set, out sets[i]))
            {
                return false;
            }
        }

        return true;
    }
}
