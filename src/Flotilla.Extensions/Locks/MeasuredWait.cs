using System.Diagnostics;
using System.Diagnostics.Metrics;
using Flotilla.Client;

namespace Flotilla.Extensions.Locks;

/// <summary>The span and the duration of an acquisition. The lock's name is left out, like all keys.</summary>
internal static class MeasuredWait
{
    private static readonly Histogram<double> Durations = Instruments.Meter.CreateHistogram(
        "flotilla.lock.wait.duration",
        "s",
        "Duration of attempts to acquire a lock, including waiting.",
        tags: null,
        new InstrumentAdvice<double> { HistogramBucketBoundaries = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 60] });

    /// <summary>Runs an acquisition, and measures it if somebody listens.</summary>
    public static Task<FlotillaLockHandle?> RunAsync(string kind, TimeProvider time, Func<Task<FlotillaLockHandle?>> acquire) =>
        Durations.Enabled || Instruments.Source.HasListeners() ? MeasureAsync(kind, time, acquire) : acquire();

    private static async Task<FlotillaLockHandle?> MeasureAsync(string kind, TimeProvider time, Func<Task<FlotillaLockHandle?>> acquire)
    {
        var began = time.GetTimestamp();
        using var activity = Instruments.Source.StartActivity("LOCK");
        var result = "error";
        try
        {
            var handle = await acquire().ConfigureAwait(false);
            result = handle is null ? "timeout" : "acquired";
            return handle;
        }
        catch (OperationCanceledException)
        {
            result = "cancelled";
            throw;
        }
        catch (FlotillaException failure)
        {
            activity?.SetTag("error.type", failure.Code).SetStatus(ActivityStatusCode.Error, failure.Code);
            throw;
        }
        finally
        {
            activity?.SetTag("flotilla.lock.kind", kind).SetTag("flotilla.lock.result", result);
            Durations.Record(time.GetElapsedTime(began).TotalSeconds, new("flotilla.lock.kind", kind), new("flotilla.lock.result", result));
        }
    }
}
