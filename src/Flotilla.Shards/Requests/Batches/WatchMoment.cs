using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Batches;

/// <summary>
/// A missing key has no version that <c>EXEC</c> could compare. Its transaction names the <em>moment</em> of the <c>WATCH</c> instead: a
/// version that no record has, and that is below the versions of all later writes to the key's slot.
/// </summary>
public static class WatchMoment
{
    /// <summary>The moment at which a sub-batch of reads has run, from the version in its result.</summary>
    public static Version Of(Version result)
    {
        // Reads that have met a lock run in a log entry, and so get an ordinary version. Later writes may be in the same entry.
        var hasRunInLog = result.Sub != ulong.MaxValue;
        return hasRunInLog ? result with { Counter = result.Counter - 1, Sub = ulong.MaxValue } : result;
    }

    /// <summary>Whether the version with which a batch watches a key is a moment rather than the version of a record.</summary>
    internal static bool Is(in BatchHead head, Version watched) => head.Form != BatchForm.Earlier && watched.Sub == ulong.MaxValue;
}
