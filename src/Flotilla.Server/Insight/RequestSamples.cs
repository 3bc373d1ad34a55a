using Flotilla.Contracts.Http;
using Flotilla.Topology;

namespace Flotilla.Server.Insight;

/// <summary>
/// One key of a sampled request, or a request without keys. <paramref name="Lot"/> is a pseudo-random number that decides whether the entry
/// stays when the sample is thinned out.
/// </summary>
internal readonly record struct Sample(byte[] Key, bool IsWrite, ClientDocument Client, ulong Lot);

/// <summary>
/// A uniform sample of the requests of the last minute, from which hot keys and busy clients are estimated. Thread-safe.
/// <para>It uses Wegman's adaptive sampling, with one bucket for each second. Each request draws a pseudo-random number, its lot. A bucket
/// keeps one in N requests, and N is called its stride.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Each second keeps the requests whose lot is a multiple of its stride, so each sample represents that many requests.</item>
/// <item>The stride starts at 1, and doubles whenever the second is full. Light traffic is therefore counted exactly.</item>
/// <item>A lot is a hash of the time, so a request that is not sampled takes no lock and writes no shared memory.</item>
/// </list>
/// </remarks>
internal sealed class RequestSamples
{
    /// <summary>The most samples of one second.</summary>
    public const int PerSecond = 128;

    private const int KeptSeconds = 60;
    private const long SecondNs = 1_000_000_000;

    // 2^64 divided by the golden ratio. Multiplying by it spreads consecutive numbers over all 64 bits.
    private const ulong GoldenRatio = 0x9E3779B97F4A7C15;

    private readonly Lock _gate = new();
    private readonly Queue<Bucket> _buckets = [];
    private volatile Bucket _currentBucket = new(long.MinValue);

    /// <summary>Whether a request should be added to the sample.</summary>
    /// <param name="now">The timestamp of the request's arrival.</param>
    /// <param name="number">Distinguishes requests that arrived at the same time.</param>
    /// <param name="lot">The lot to store in the request's <see cref="Sample"/>.</param>
    public bool Wants(long now, uint number, out ulong lot)
    {
        var bucket = _currentBucket;
        lot = StableHash.Mix((ulong)now + (number * GoldenRatio));

        // The first request of a new second is always wanted, because Add must begin that second's bucket.
        return bucket.Keeps(lot) || now >= bucket.Ends;
    }

    /// <summary>Adds a request for which <c>Wants</c> returned true.</summary>
    public void Add(long now, Sample sample)
    {
        lock (_gate)
        {
            if (now >= _currentBucket.Ends)
            {
                DropOldBuckets(now);
                _currentBucket = new Bucket(now + SecondNs);
                _buckets.Enqueue(_currentBucket);
            }

            _currentBucket.Add(sample);
        }
    }

    /// <summary>All samples, each with the number of requests that it stands for.</summary>
    public List<(Sample Sample, long Weight)> Read(long now)
    {
        lock (_gate)
        {
            DropOldBuckets(now);
            return [.. _buckets.SelectMany(static bucket => bucket.Weighted)];
        }
    }

    private void DropOldBuckets(long now)
    {
        while (_buckets.TryPeek(out var oldest) && oldest.Ends <= now - (KeptSeconds * SecondNs))
        {
            _buckets.Dequeue();
        }
    }

    private sealed class Bucket(long ends)
    {
        // Requests with equal lots can't be thinned out, so the stride needs an upper bound.
        private const uint MaxStride = 1 << 24;

        private readonly List<Sample> _samples = [];
        private volatile uint _stride = 1;

        public long Ends => ends;

        public IEnumerable<(Sample, long)> Weighted => _samples.Select(sample => (sample, (long)_stride));

        // Whether the lot is a multiple of the stride, which is a power of two.
        public bool Keeps(ulong lot) => (lot & (_stride - 1)) == 0;

        public void Add(Sample sample)
        {
            while (_samples.Count == PerSecond && _stride < MaxStride)
            {
                _stride *= 2;
                _samples.RemoveAll(kept => !Keeps(kept.Lot));
            }

            if (Keeps(sample.Lot) && _samples.Count < PerSecond)
            {
                _samples.Add(sample);
            }
        }
    }
}
