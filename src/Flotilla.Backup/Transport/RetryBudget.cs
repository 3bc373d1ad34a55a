using Flotilla.Client;
using Flotilla.Contracts;

namespace Flotilla.Backup.Transport;

/// <summary>Why a load or restore stopped early.</summary>
/// <param name="Message">The reason, for people.</param>
/// <param name="Kind">Whether a later attempt may succeed.</param>
internal sealed record LoadFailure(string Message, FailureKind Kind);

/// <summary>Shared by workers that put many records. Decides how long to retry, when to warn, and when to stop. Thread-safe.</summary>
/// <param name="giveUpAfter">The workers stop if nothing could be stored for this long.</param>
/// <param name="time">The clock.</param>
/// <param name="warn">Prints a warning, at most every ten seconds.</param>
/// <param name="verb">What the workers do, for the message when they stop.</param>
internal sealed class RetryBudget(TimeSpan giveUpAfter, TimeProvider time, Action<string> warn, string verb = "stored")
{
    private const int WarnEveryMs = 10_000;
    private readonly Lock _gate = new();
    private long _repeated;
    private long _lastSuccessMs = time.MonotonicMs();
    private long _warnedAtMs = long.MinValue / 2; // Long ago, but not so long that a subtraction overflows.
    private LoadFailure? _failure;

    /// <summary>The number of puts that were repeated because their outcome was unknown.</summary>
    public long Repeated => Interlocked.Read(ref _repeated);

    /// <summary>Why the workers stop, or null.</summary>
    public LoadFailure? Failure => Volatile.Read(ref _failure);

    /// <summary>Records a success, which restarts the time until the workers give up.</summary>
    public void Stored() => Volatile.Write(ref _lastSuccessMs, time.MonotonicMs());

    /// <summary>
    /// Records a failed request, and decides what follows. Returns false if the cluster has refused this particular request permanently.
    /// Otherwise the caller sends the request again, unless <see cref="Failure"/> is set by now.
    /// </summary>
    public bool Retries(CallOutcome outcome, CallError error)
    {
        if (RejectsClient(outcome, error))
        {
            Fail(new LoadFailure($"{error.Message} ({error.Code})", FailureKind.Permanent));
            return true; // The record itself is not at fault. The caller finds the Failure, and stops.
        }

        if (outcome is not (CallOutcome.Unknown or CallOutcome.Unavailable))
        {
            return false;
        }

        if (outcome == CallOutcome.Unknown)
        {
            Interlocked.Increment(ref _repeated);
        }

        WarnOfWaiting(error);
        if (time.MonotonicMs() - Volatile.Read(ref _lastSuccessMs) > giveUpAfter.TotalMilliseconds)
        {
            var message = $"nothing could be {verb} for {Durations.Show(giveUpAfter)}: {error.Message} ({error.Code})";
            Fail(new LoadFailure(message, FailureKind.Unavailable));
        }

        return true;
    }

    /// <summary>Whether a put failed because the cluster refuses this client, whatever the record is.</summary>
    public static bool RejectsClient(CallOutcome outcome, CallError? error) =>
        RefusedException.IsRefusal(outcome, error) && error?.Code is not "forbidden"; // Permissions depend on the key.

    /// <summary>Stops the workers. The first reason is kept.</summary>
    public void Fail(LoadFailure failure)
    {
        lock (_gate)
        {
            _failure ??= failure;
        }
    }

    private void WarnOfWaiting(CallError error)
    {
        lock (_gate)
        {
            if (time.MonotonicMs() - _warnedAtMs > WarnEveryMs)
            {
                _warnedAtMs = time.MonotonicMs();
                warn($"waiting: {error.Message} ({error.Code})");
            }
        }
    }
}
