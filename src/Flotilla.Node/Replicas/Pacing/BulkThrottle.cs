using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Pacing;

/// <summary>
/// A rate limiter for all bulk work of a node: snapshots, slot moves, purges and backups. <see cref="ThrottleRule"/> sets the rate. A
/// worker pays by reporting the bytes that it has processed. Each payment books the time that those bytes take at the present rate, and the
/// worker waits until all time booked so far has passed. Thread-safe.
/// </summary>
internal sealed class BulkThrottle
{
    /// <summary>Larger amounts are paid in installments, so that other workers get their turns in between.</summary>
    private const long MaxPaymentBytes = 64 << 10;

    /// <summary>The most unused time that is carried over, to make up for late timers.</summary>
    private const double CreditMs = 20;

    private readonly Lock _gate = new();
    private readonly ThrottleRule _rule = new();
    private Instant _paidUntil;
    private Instant _windowBegan = NodeClock.Now;
    private long _windowBytes;
    private Latencies _latenciesBeforeWindow;
    private long _requests;
    private long _waitedUs;

    /// <summary>The total latency of all requests that the loops have answered so far.</summary>
    public Latencies Waited => new(Interlocked.Read(ref _requests), Interlocked.Read(ref _waitedUs));

    /// <summary>The present rate, in bytes a second.</summary>
    public double Rate
    {
        get
        {
            lock (_gate)
            {
                return _rule.Rate;
            }
        }
    }

    /// <summary>A loop has answered requests. It never blocks.</summary>
    public void Note(Latencies clients)
    {
        Interlocked.Add(ref _requests, clients.Count);
        Interlocked.Add(ref _waitedUs, clients.SumUs);
    }

    /// <summary>Pays for work without waiting. Returns the time at which the worker may go on.</summary>
    public Instant Pay(long bytes)
    {
        NodeMetrics.BulkBytes.Add(bytes);
        lock (_gate)
        {
            var now = NodeClock.Now;
            _windowBytes += bytes;
            if (now.MsSince(_paidUntil) > CreditMs)
            {
                _paidUntil = now.PlusMs(-CreditMs);
            }

            _paidUntil = _paidUntil.PlusMs(bytes * 1000 / _rule.Rate);

            // After each window of time, the rule adapts the rate to the latency that clients had during that window.
            if (now.MsSince(_windowBegan) >= ThrottleRule.WindowMs)
            {
                var waited = Waited;
                _rule.EndWindow(now.MsSince(_windowBegan), _windowBytes, waited.Since(_latenciesBeforeWindow), now);
                _latenciesBeforeWindow = waited;
                _windowBegan = now;
                _windowBytes = 0;
            }

            return _paidUntil;
        }
    }

    /// <summary>Pays for work, and waits until the worker may go on.</summary>
    /// <param name="bytes">The work.</param>
    /// <param name="pause">How the worker waits for a time.</param>
    public async Task PayAsync(long bytes, Func<TimeSpan, Task> pause)
    {
        for (; bytes > 0; bytes -= MaxPaymentBytes)
        {
            var waitMs = Pay(Math.Min(bytes, MaxPaymentBytes)).MsSince(NodeClock.Now);
            if (waitMs >= 1)
            {
                await pause(TimeSpan.FromMilliseconds(waitMs));
            }
        }
    }
}
