using System.Numerics;

namespace Flotilla.Cli.Bench;

/// <summary>
/// A histogram modeled on HdrHistogram. The width of a bucket is at most 1/128 of its value, so percentiles are accurate to 0.8 %, from one
/// microsecond to more than an hour, in 26 KB. Recording is a shift and an add. There is one writer; concurrent readers may see a slightly
/// stale count.
/// </summary>
internal sealed class LatencyHistogram
{
    /// <summary>The longest latency that the histogram can represent: 71 minutes.</summary>
    public const long MaxMicroseconds = uint.MaxValue;

    private const int SubBits = 7;
    private const int SubBuckets = 1 << SubBits;

    // Values have up to 32 bits. One group of buckets holds the values below 128, and one more group each higher power of two.
    private readonly long[] _counts = new long[(32 - SubBits + 1) * SubBuckets];
    private long _total;
    private long _sum;
    private long _max;

    /// <summary>Number of latencies.</summary>
    public long Count => Volatile.Read(ref _total);

    /// <summary>The exact maximum.</summary>
    public long Max => Volatile.Read(ref _max);

    /// <summary>The exact mean; 0 if empty.</summary>
    public double Mean => _total == 0 ? 0 : (double)_sum / _total;

    /// <summary>Records one latency.</summary>
    public void Record(long microseconds)
    {
        var value = Math.Clamp(microseconds, 0, MaxMicroseconds);
        _counts[IndexOf(value)]++;
        _total++;
        _sum += value;
        _max = Math.Max(_max, value);
    }

    /// <summary>Adds the latencies of another histogram.</summary>
    public void Add(LatencyHistogram other)
    {
        for (var i = 0; i < _counts.Length; i++)
        {
            _counts[i] += other._counts[i];
        }

        _total += other._total;
        _sum += other._sum;
        _max = Math.Max(_max, other._max);
    }

    /// <summary>Subtracts an earlier copy of this histogram. The maximum is then only as exact as its bucket.</summary>
    public void Subtract(LatencyHistogram earlier)
    {
        _max = 0;
        _total = 0;
        for (var i = 0; i < _counts.Length; i++)
        {
            _counts[i] = Math.Max(0, _counts[i] - earlier._counts[i]);
            _total += _counts[i];
            if (_counts[i] > 0)
            {
                _max = HighestOf(i);
            }
        }

        _sum -= earlier._sum;
    }

    /// <summary>The latency in microseconds that <paramref name="percent"/> of all do not exceed; 0 if empty.</summary>
    public long Percentile(double percent)
    {
        var rank = Math.Max(1, (long)Math.Ceiling(percent / 100 * _total));
        long seen = 0;
        for (var i = 0; i < _counts.Length; i++)
        {
            seen += _counts[i];
            if (seen >= rank && _counts[i] > 0)
            {
                return Math.Min(HighestOf(i), _max);
            }
        }

        return 0;
    }

    /// <summary>The bucket of a value: one for each value below 128, then 128 of equal width for each power of two.</summary>
    private static int IndexOf(long value)
    {
        if (value < SubBuckets)
        {
            return (int)value;
        }

        // The shift leaves the value's 8 highest bits, a number from 128 to 255. Group 0 is taken by the values below 128.
        var shift = BitOperations.Log2((ulong)value) - SubBits;
        var group = shift + 1;
        var subBucket = (int)((value >> shift) - SubBuckets);
        return (group << SubBits) + subBucket;
    }

    /// <summary>The highest value that falls into a bucket. This is the inverse of <see cref="IndexOf"/>.</summary>
    private static long HighestOf(int index)
    {
        if (index < SubBuckets)
        {
            return index;
        }

        var group = index >> SubBits;
        var shift = group - 1;
        long subBucket = index & (SubBuckets - 1);
        var lowestOfNextBucket = (SubBuckets + subBucket + 1) << shift;
        return lowestOfNextBucket - 1;
    }
}
