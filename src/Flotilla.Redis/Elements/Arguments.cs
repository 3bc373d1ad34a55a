using Flotilla.Redis.Collections;

namespace Flotilla.Redis.Elements;

/// <summary>
/// Parses arguments that the commands of several data types share. A method that returns false has written the error reply. The parameter
/// <c>at</c> is the index of an argument; the command's name has index 0.
/// </summary>
internal static class Arguments
{
    public const string NoKeys = "ERR numkeys should be greater than 0";
    public const string NegativeLimit = "ERR LIMIT can't be negative";

    /// <summary>Parses an integer with a lower bound. <c>otherwise</c> is the error for any other argument.</summary>
    public static bool TryAtLeast(this DataRun call, int at, long least, out long number, string otherwise) =>
        call.TryInteger(call[at], out number, otherwise) && (number >= least || call.Fail(otherwise));

    /// <summary>Parses an integer whose sign selects an option, so its absolute value must fit in 64 bits too.</summary>
    public static bool TrySigned(this DataRun call, int at, out long number) => call.TryInteger(call[at], out number)
        && (number != long.MinValue
            || call.Fail("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807"));

    /// <summary>Parses an argument that must be one of two keywords, such as <c>LEFT</c> or <c>RIGHT</c>.</summary>
    public static bool TryEither(this DataRun call, int at, (string First, string Second) words, out bool isSecond)
    {
        var word = call.Option(at);
        isSecond = word == words.Second;
        return isSecond || word == words.First || call.Fail(DataErrors.Syntax);
    }

    /// <summary>Opens the sets named by consecutive arguments. With <c>maybeSorted</c>, sorted sets are accepted too.</summary>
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
