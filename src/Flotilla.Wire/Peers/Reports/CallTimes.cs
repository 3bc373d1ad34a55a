using System.Numerics;

namespace Flotilla.Wire.Peers.Reports;

/// <summary>
/// A latency histogram of requests, in microseconds. Each power of two is divided into four buckets, so a percentile is at most 25 %
/// too high. Buckets 0 to 7 hold the durations 0 to 7. Buckets 8 to 11 begin at 8, 10, 12 and 14, buckets 12 to 15 at 16, 20, 24 and 28,
/// and so on. Immutable.
/// </summary>
/// <param name="First">The lowest bucket that is not empty.</param>
/// <param name="Counts">The buckets from there on.</param>
public sealed record CallTimes(int First, IReadOnlyList<uint> Counts)
{
    /// <summary>The number of buckets. The last one also counts everything that took longer.</summary>
    public const int Buckets = 96;

    /// <summary>No requests.</summary>
    public static CallTimes None { get; } = new(0, []);

    /// <summary>How many requests were counted.</summary>
    public long Count => Counts.Sum(static count => (long)count);

    /// <summary>The bucket of a duration.</summary>
    public static int BucketOf(long microseconds)
    {
        if (microseconds < 4)
        {
            return (int)Math.Max(0, microseconds);
        }

        // The two bits behind the leading one divide each doubling into four.
        var exponent = BitOperations.Log2((ulong)microseconds);
        var quarter = (int)((microseconds >> (exponent - 2)) & 3);
        var firstBucketOfPower = 4 * (exponent - 1);
        return Math.Min(Buckets - 1, firstBucketOfPower + quarter);
    }

    /// <summary>Where a bucket ends, in microseconds.</summary>
    public static long EndOf(int bucket)
    {
        if (bucket < 4)
        {
            return bucket + 1;
        }

        var quarter = bucket % 4;
        var exponent = (bucket / 4) + 1;
        var powerOfTwo = 1L << exponent;
        var bucketWidth = powerOfTwo / 4;
        return powerOfTwo + ((quarter + 1) * bucketWidth);
    }

    /// <summary>Creates a histogram from the counts of all buckets, and leaves out the empty buckets at both ends.</summary>
    public static CallTimes Of(ReadOnlySpan<uint> buckets)
    {
        var first = buckets.IndexOfAnyExcept(0u);
        if (first < 0)
        {
            return None;
        }

        var last = buckets.LastIndexOfAnyExcept(0u);
        return new CallTimes(first, buckets[first..(last + 1)].ToArray());
    }

    /// <summary>Merges several histograms.</summary>
    public static CallTimes Of(IEnumerable<CallTimes> all)
    {
        Span<uint> sum = stackalloc uint[Buckets];
        sum.Clear();
        foreach (var times in all)
        {
            for (var i = 0; i < times.Counts.Count; i++)
            {
                sum[times.First + i] += times.Counts[i];
            }
        }

        return Of(sum);
    }

    /// <summary>The time that this share of the requests did not exceed, in microseconds; 0 if there were none.</summary>
    /// <param name="share">Above 0, at most 1.</param>
    public long Percentile(double share)
    {
        var requestsLeft = Math.Max(1, (long)Math.Ceiling(Count * share));
        for (var i = 0; i < Counts.Count; i++)
        {
            requestsLeft -= Counts[i];
            if (requestsLeft <= 0)
            {
                return EndOf(First + i);
            }
        }

        return 0;
    }
}
