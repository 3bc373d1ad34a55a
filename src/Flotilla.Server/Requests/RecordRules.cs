using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Requests;

/// <summary>The limits on keys, values, TTLs and pages, with the error messages for clients. Shared by all protocols.</summary>
internal static class RecordRules
{
    /// <summary>The longest time to live: 100 years.</summary>
    public const long MaxTtlSeconds = 3_153_600_000;

    /// <summary>The longest time to live in milliseconds.</summary>
    public const long MaxTtlMs = MaxTtlSeconds * 1000;

    /// <summary>The most records on a page.</summary>
    public const int MaxPage = 10_000;

    /// <summary>The most records on a page if the client does not say how many it wants.</summary>
    public const int DefaultPage = 100;

    /// <summary>What is wrong with a key; null if nothing is.</summary>
    /// <param name="length">Its bytes.</param>
    /// <param name="kind">What is to be done with the record.</param>
    /// <param name="maxKeyBytes">The longest key of a new record here.</param>
    /// <param name="kindOfProblem">The kind of problem.</param>
    public static string? KeyRefusal(int length, CommandKind kind, int maxKeyBytes, out ProblemKind kindOfProblem)
    {
        var longest = ReplicaOptions.LongestKeyFor(kind, maxKeyBytes);
        kindOfProblem = length == 0 ? Problems.BadRequest : Problems.TooLarge;
        return length == 0 ? "The key is empty." : KeyLengthRefusal(length, longest);
    }

    /// <summary>What is wrong with a value; null if nothing is. The replicas check it again (<c>RequestRules.cs</c>).</summary>
    /// <param name="length">Its bytes.</param>
    /// <param name="maxValueBytes">The longest value here.</param>
    public static string? ValueRefusal(long length, int maxValueBytes) => length > maxValueBytes ? ValueOver(maxValueBytes) : null;

    /// <summary>What is wrong with a request for a page of records; null if nothing is.</summary>
    /// <param name="request">The request.</param>
    /// <param name="kind">The kind of problem.</param>
    public static string? ScanRefusal(in ScanRequest request, out ProblemKind kind)
    {
        // The key to continue from may be one byte longer than any key: the longest key with a zero byte behind it (PageMerger).
        var isTooLong = request.Prefix.Length > ReplicaOptions.LongestKeyBytes || request.From.Length > ReplicaOptions.LongestKeyBytes + 1;
        kind = isTooLong ? Problems.TooLarge : Problems.BadRequest;
        if (isTooLong)
        {
            return "The prefix is longer than any key may be.";
        }

        return request.Limit is < 1 or > MaxPage ? $"\"limit\" must be a number from 1 to {MaxPage}." : null;
    }

    /// <summary>The message if a key has more than <paramref name="max"/> bytes; otherwise null.</summary>
    public static string? KeyLengthRefusal(int length, int max) =>
        length > max ? $"The key has {length} bytes; the limit is {max}. Nothing was written." : null;

    /// <summary>What is wrong with a time to live in milliseconds, where 0 means none; null if nothing is.</summary>
    public static string? TtlMsRefusal(ulong ttlMs) => ttlMs > MaxTtlMs ? $"ttl_ms must be at most {MaxTtlMs}." : null;

    /// <summary>The message for a time to live in seconds that <see cref="TryTtl"/> refuses, or that is no number.</summary>
    /// <param name="howMany">The article in the message: "one" if the field may also have been given twice.</param>
    public static string BadTtl(string howMany = "a") =>
        $"\"ttlSeconds\" must be {howMany} number of seconds, above 0 and at most {MaxTtlSeconds}.";

    /// <summary>The message for a value that is too long.</summary>
    public static string ValueOver(int max) => $"The value is over the limit of {max} bytes. Nothing was written.";

    /// <summary>
    /// Converts a time to live from seconds to milliseconds, rounded up. False if it is not a positive number or too long.
    /// </summary>
    public static bool TryTtl(double seconds, out long ttlMs)
    {
        var valid = seconds > 0 && seconds <= MaxTtlSeconds;
        ttlMs = valid ? (long)Math.Ceiling(seconds * 1000) : 0;
        return valid;
    }
}
