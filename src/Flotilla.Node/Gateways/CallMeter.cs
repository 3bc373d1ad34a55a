using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Node.Gateways;

/// <summary>Counts the requests of this process's clients as they are answered, until the counts are taken. Thread-safe.</summary>
internal sealed class CallMeter
{
    /// <summary>The counts of a period.</summary>
    /// <param name="Reads">Answered reads.</param>
    /// <param name="Writes">Answered writes.</param>
    /// <param name="Errors">Requests that failed because of the cluster, including the refused and the late ones.</param>
    /// <param name="Refused">Requests refused because there are too many.</param>
    /// <param name="Late">Requests that no leader answered in time, because of the load or because there was none.</param>
    public readonly record struct Counts(CallTimes Reads, CallTimes Writes, long Errors, long Refused, long Late);

    private readonly uint[] _reads = new uint[CallTimes.Buckets];
    private readonly uint[] _writes = new uint[CallTimes.Buckets];
    private long _errors;
    private long _refused;
    private long _late;

    /// <summary>Counts a request.</summary>
    /// <param name="kind">Its kind.</param>
    /// <param name="code">Its result.</param>
    /// <param name="began">When it arrived.</param>
    /// <param name="requests">How many were answered together, if they have not failed.</param>
    public void Count(CallKind kind, ResultCode code, Instant began, int requests = 1)
    {
        NodeMetrics.Count(kind, code, requests);
        if (code is ResultCode.NoQuorum or ResultCode.Indeterminate or ResultCode.SessionExpired or ResultCode.Overloaded
            or ResultCode.ReplicaUnavailable or ResultCode.NoSpace)
        {
            Interlocked.Increment(ref _errors);
            if (code == ResultCode.Overloaded)
            {
                Interlocked.Increment(ref _refused);
            }
            else if (code is ResultCode.NoQuorum or ResultCode.Indeterminate)
            {
                Interlocked.Increment(ref _late);
            }

            return;
        }

        var bucket = CallTimes.BucketOf(NodeClock.Now.Microseconds - began.Microseconds);
        var histogram = kind == CallKind.Command ? _writes : _reads;
        Interlocked.Add(ref histogram[bucket], (uint)requests);
    }

    /// <summary>Counts a request that a listener has refused because there are too many.</summary>
    public void Refuse()
    {
        Interlocked.Increment(ref _errors);
        Interlocked.Increment(ref _refused);
    }

    /// <summary>Returns the counts since the last call.</summary>
    public Counts Take() => new(
        Take(_reads), Take(_writes), Interlocked.Exchange(ref _errors, 0), Interlocked.Exchange(ref _refused, 0),
        Interlocked.Exchange(ref _late, 0));

    private static CallTimes Take(uint[] buckets)
    {
        Span<uint> taken = stackalloc uint[CallTimes.Buckets];
        for (var i = 0; i < taken.Length; i++)
        {
            taken[i] = Volatile.Read(ref buckets[i]) == 0 ? 0 : Interlocked.Exchange(ref buckets[i], 0);
        }

        return CallTimes.Of(taken);
    }
}
