using System.Collections.Concurrent;
using System.Diagnostics.Metrics;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>A metric as <c>/metrics</c> shows it.</summary>
internal sealed record Metric(string Name, string Meter, string Type, string Unit, string Help)
{
    private readonly ConcurrentDictionary<string, bool> _labels = new(StringComparer.Ordinal);

    public IEnumerable<string> Labels => _labels.Keys.Order(StringComparer.Ordinal);

    public void Learn(IEnumerable<KeyValuePair<string, object?>> tags)
    {
        foreach (var tag in tags)
        {
            _labels[tag.Key] = true;
        }
    }
}

/// <summary>Every metric that a node registers, with its labels. Reads them from a running node.</summary>
public sealed class MetricCatalog : IAsyncLifetime
{
    private readonly ConcurrentDictionary<string, Metric> _metrics = new(StringComparer.Ordinal);

    internal IReadOnlyDictionary<string, Metric> Metrics => _metrics;

    public async ValueTask InitializeAsync()
    {
        using var listener = new MeterListener { InstrumentPublished = Publish };
        listener.SetMeasurementEventCallback<int>((instrument, _, tags, _) => Learn(instrument, tags));
        listener.SetMeasurementEventCallback<long>((instrument, _, tags, _) => Learn(instrument, tags));
        listener.SetMeasurementEventCallback<double>((instrument, _, tags, _) => Learn(instrument, tags));
        listener.Start();
        await using var cluster = await TestCluster.StartAsync(
            1, shards: 1, replicas: 1, static options => options with { Resp = new Contracts.HostPort("127.0.0.1", 0) });
        await cluster[0].Gateway.PutSurelyAsync("k", "v");
        using var http = new HttpClient();
        await http.GetStringAsync(new Uri($"http://{cluster[0].Http}/kv/k"), TestContext.Current.CancellationToken);

        // These events are too rare to wait for.
        NodeMetrics.MoveEnded("aborted");
        await Eventually.IsTrueAsync(() => _metrics.ContainsKey("flotilla_http_requests_total"), "the request is counted");
        listener.RecordObservableInstruments();
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private void Publish(Instrument instrument, MeterListener listener)
    {
        if (!instrument.Meter.Name.StartsWith("Flotilla.", StringComparison.Ordinal))
        {
            return;
        }

        var type = instrument.GetType().Name.Split('`')[0] switch
        {
            "Histogram" or "BatchHistogram" => "histogram",
            "Counter" or "ObservableCounter" => "counter",
            _ => "gauge",
        };
        var unit = instrument.Unit switch { "s" => "seconds", "By" => "bytes", { } other => other.Trim('{', '}'), null => "" };
        var metric = new Metric(instrument.Name, instrument.Meter.Name, type, unit, instrument.Description ?? "");
        _metrics.GetOrAdd(instrument.Name, metric).Learn(instrument.Tags ?? []);
        listener.EnableMeasurementEvents(instrument);
    }

    private void Learn(Instrument instrument, ReadOnlySpan<KeyValuePair<string, object?>> tags) =>
        _metrics[instrument.Name].Learn(tags.ToArray());
}
