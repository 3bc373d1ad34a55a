using System.Diagnostics.Metrics;
using Flotilla.Node;

namespace Flotilla.Server.Metrics;

/// <summary>The limit and the backlog of a process's watches, read at each scrape.</summary>
internal sealed class WatchMetrics : IDisposable
{
    private readonly Meter _meter;

    public WatchMetrics(object scope, IWatches watches)
    {
        _meter = new Meter(new MeterOptions("Flotilla.Node") { Scope = scope });
        _meter.CreateObservableGauge(
            "flotilla_watches_max", () => watches.Load.MaxWatches, "{watch}", "The most watches that this process accepts.");
        _meter.CreateObservableGauge(
            "flotilla_watch_queue_bytes", () => watches.Load.QueuedBytes, "By", "Memory of the events that wait for watches.");
        _meter.CreateObservableGauge(
            "flotilla_watch_lag_seconds", () => watches.Load.Lag.TotalSeconds, "s",
            "How long the oldest queued event has waited for the slowest watch.");
    }

    /// <inheritdoc/>
    public void Dispose() => _meter.Dispose();
}
