using System.Diagnostics.Metrics;

namespace Flotilla.Server.Metrics;

/// <summary>A histogram that records many equal values at the cost of one, which <see cref="Histogram{T}"/> can't. Thread-safe.</summary>
internal sealed class BatchHistogram : Instrument
{
    public BatchHistogram(Meter meter, string name, string unit, string description, IEnumerable<KeyValuePair<string, object?>> tags)
        : base(meter, name, unit, description, tags) => Publish();

    /// <summary>Gets the values; null while no exporter collects them.</summary>
    public MetricSeries? Series { get; set; }

    /// <summary>Records a value the given number of times.</summary>
    public void Record(double value, int times) => Series?.RecordMany(value, times);
}
