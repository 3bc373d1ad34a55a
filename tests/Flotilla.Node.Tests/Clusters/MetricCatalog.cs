using System.Diagnostics.Metrics;
using Flotilla.Node.Tests.Quotas;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>A metric as <c>/metrics</c> shows it.</summary>
internal sealed record Metric(string Name, string Meter, string Type, string Unit, string Help)
{
    public SortedSet<string> Labels { get; } = new(StringComparer.Ordinal);
}

/// <summary>Every metric that a node registers, with its labels. Reads them from a simulated node.</summary>
public sealed class MetricCatalog
{
    private readonly SimulatedWorld _world = new(1);

    public MetricCatalog() => _world.Run(async () =>
    {
        // Instruments with a scope that are there already belong to the nodes of other tests.
        var isStarted = false;
        using var listener = new MeterListener();
        listener.InstrumentPublished = (instrument, _) =>
        {
            if (instrument.Meter.Name.StartsWith("Flotilla.", StringComparison.Ordinal)
                && (instrument.Meter.Scope is null || (isStarted && IsHere)))
            {
                Publish(instrument);
                listener.EnableMeasurementEvents(instrument);
            }
        };
        listener.SetMeasurementEventCallback<int>((instrument, _, tags, _) => Learn(instrument, tags));
        listener.SetMeasurementEventCallback<long>((instrument, _, tags, _) => Learn(instrument, tags));
        listener.SetMeasurementEventCallback<double>((instrument, _, tags, _) => Learn(instrument, tags));
        NodeMetrics.ShowCounters(); // Makes the instruments that all nodes share.
        listener.Start();
        isStarted = true;
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        await cluster[0].Gateway.WriteAsync("k", "v");
        await cluster.SetQuotaAsync("k", 1000);
        using var http = cluster.HttpTo(0);
        await http.GetStringAsync("/kv/k");
        await http.GetStringAsync("/metrics");
        listener.RecordObservableInstruments();
    });

    internal Dictionary<string, Metric> Metrics { get; } = new(StringComparer.Ordinal);

    private bool IsHere => (Machine.Current as SimulatedProcess)?.World == _world;

    private void Publish(Instrument instrument)
    {
        var type = instrument.GetType().Name.Split('`')[0] switch
        {
            "Histogram" or "BatchHistogram" => "histogram",
            "Counter" or "ObservableCounter" => "counter",
            _ => "gauge",
        };
        var unit = instrument.Unit switch { "s" => "seconds", "By" => "bytes", { } other => other.Trim('{', '}'), null => "" };
        Metrics.TryAdd(instrument.Name, new Metric(instrument.Name, instrument.Meter.Name, type, unit, instrument.Description ?? ""));
        Learn(instrument, [.. instrument.Tags ?? []]);
    }

    private void Learn(Instrument instrument, ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        foreach (var tag in IsHere ? tags : [])
        {
            Metrics[instrument.Name].Labels.Add(tag.Key);
        }
    }
}
