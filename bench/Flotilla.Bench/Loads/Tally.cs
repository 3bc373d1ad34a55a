using System.Diagnostics;
using Flotilla.Cli.Bench;

namespace Flotilla.Bench.Loads;

/// <summary>Connected clients, each of which sends its next request when the last one is answered.</summary>
internal interface ILoad : IDisposable
{
    /// <summary>Sends requests until it is stopped or has sent all, and waits for their answers.</summary>
    Task<Tally> RunAsync(CancellationToken stop);
}

/// <summary>What the clients of a load saw. Any thread may add to it.</summary>
internal sealed class Tally
{
    private readonly Lock _lock = new();
    private readonly long _began = Stopwatch.GetTimestamp();
    private TimeSpan _lastSuccess;

    /// <summary>The latencies of requests, in microseconds. A pipeline or batch is one request.</summary>
    public LatencyHistogram Latencies { get; } = new();

    /// <summary>Successful operations.</summary>
    public long Operations { get; private set; }

    public long Errors { get; private set; }

    /// <summary>Requests that took more than 500 ms.</summary>
    public long SlowRequests { get; private set; }

    public string? FirstError { get; private set; }

    /// <summary>The time until the last answer.</summary>
    public TimeSpan Elapsed { get; private set; }

    /// <summary>The longest time in which no operation succeeded.</summary>
    public TimeSpan LongestGap { get; private set; }

    public double PerSecond => Operations / Elapsed.TotalSeconds;

    /// <summary>Counts a request that was sent at a timestamp, and whose answer has just come.</summary>
    public void Add(long sent, int succeeded, int failed = 0, string? error = null)
    {
        lock (_lock)
        {
            var now = Stopwatch.GetTimestamp();
            var latency = Stopwatch.GetElapsedTime(sent, now);
            Latencies.Record((long)latency.TotalMicroseconds);
            SlowRequests += latency.TotalMilliseconds > 500 ? 1 : 0;
            Operations += succeeded;
            Errors += failed;
            FirstError ??= error;
            Elapsed = Stopwatch.GetElapsedTime(_began, now);
            if (Elapsed - _lastSuccess > LongestGap)
            {
                LongestGap = Elapsed - _lastSuccess;
            }

            if (succeeded > 0)
            {
                _lastSuccess = Elapsed;
            }
        }
    }
}
