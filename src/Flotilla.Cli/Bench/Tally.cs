using System.Collections.Concurrent;
using Flotilla.Backup.Transport;
using Flotilla.Client;

namespace Flotilla.Cli.Bench;

/// <summary>
/// When an operation was due, sent and answered, in microseconds of the monotonic clock. Without a rate an operation is due when
/// it is sent.
/// </summary>
internal readonly record struct OperationTimes(long Due, long Sent, long Answered);

/// <summary>Counts the outcomes of all clients while the benchmark measures. Thread-safe.</summary>
internal sealed class Tally(ShardMap shards, bool hasRate)
{
    private readonly ConcurrentDictionary<string, long> _errors = new(StringComparer.Ordinal);
    private WriteGaps? _gaps;

    // The measured period. Both ends are long.MaxValue until they are set, so nothing is counted during the warm-up.
    private long _from = long.MaxValue;
    private long _to = long.MaxValue;
    private long _errorCount;
    private long _refused;
    private long _unknownWrites;

    /// <summary>Failed operations by code.</summary>
    public IReadOnlyDictionary<string, long> Errors =>
        new SortedDictionary<string, long>(_errors.ToDictionary(StringComparer.Ordinal), StringComparer.Ordinal);

    /// <summary>Failed operations.</summary>
    public long ErrorCount => Interlocked.Read(ref _errorCount);

    /// <summary>Failed operations that the cluster refused for good.</summary>
    public long Refused => Interlocked.Read(ref _refused);

    /// <summary>An error that ends the benchmark, such as a missing permission; null while there is none.</summary>
    public CallError? Refusal { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Failed writes whose outcome is unknown.</summary>
    public long UnknownWrites => Interlocked.Read(ref _unknownWrites);

    /// <summary>Times without a successful write.</summary>
    public WriteGaps Gaps => _gaps ?? throw new InvalidOperationException("nothing has been measured yet");

    /// <summary>Starts counting.</summary>
    public void Begin(long now)
    {
        _gaps = new WriteGaps(now, shards.Shards);
        Volatile.Write(ref _from, now);
    }

    /// <summary>Stops counting.</summary>
    public void End(long now) => Volatile.Write(ref _to, now);

    /// <summary>Records the outcome of an operation.</summary>
    public void Count(Latencies latencies, in BenchOperation operation, in OperationTimes times, in BenchAnswer answer)
    {
        if (RefusedException.IsRefusal(answer.Outcome, answer.Error))
        {
            Refusal ??= answer.Error;
        }

        var isWrite = operation.Value is not null;
        var isSuccess = answer.Outcome == CallOutcome.Ok || (!isWrite && answer.Outcome == CallOutcome.NotFound);

        // A write that is answered in the measured period ends a gap, even if it was due during the warm-up.
        if (isSuccess && isWrite && _gaps is { } gaps && IsInMeasuredPeriod(times.Answered, gaps.Start))
        {
            gaps.Success(shards.ShardOf(operation.Key), times.Answered);
        }

        // Latencies and errors count only for operations that lie entirely within the measured period.
        if (times.Due < Volatile.Read(ref _from) || times.Answered > Volatile.Read(ref _to))
        {
            return;
        }

        if (isSuccess)
        {
            latencies.Record(operation.Kind, times.Answered - times.Due, hasRate ? times.Answered - times.Sent : null);
            return;
        }

        Interlocked.Increment(ref _errorCount);
        _errors.AddOrUpdate(answer.Error?.Code ?? "unknown", 1, static (_, n) => n + 1);
        if (answer.Outcome == CallOutcome.Unknown)
        {
            Interlocked.Increment(ref _unknownWrites);
        }
        else if (answer.Outcome == CallOutcome.Failed)
        {
            Interlocked.Increment(ref _refused);
        }
    }

    private bool IsInMeasuredPeriod(long moment, long start) => moment <= Volatile.Read(ref _to) && moment >= start;
}
