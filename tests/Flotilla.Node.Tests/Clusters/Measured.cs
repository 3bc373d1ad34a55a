using System.Diagnostics.Metrics;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>What the processes of this world measure from now on. The meter of nodes is one for all worlds.</summary>
internal sealed class Measured : IDisposable
{
    private readonly MeterListener _listener = new();
    private readonly SimulatedWorld _world = SimulatedWorld.Current;

    /// <param name="names">The instruments.</param>
    public Measured(params string[] names)
    {
        _listener.InstrumentPublished = (instrument, listener) =>
        {
            if (names.Contains(instrument.Name, StringComparer.Ordinal))
            {
                listener.EnableMeasurementEvents(instrument);
            }
        };
        _listener.SetMeasurementEventCallback<long>((instrument, value, tags, _) => Add(instrument, value, tags));
        _listener.SetMeasurementEventCallback<double>((instrument, value, tags, _) => Add(instrument, value, tags));
        _listener.Start();
    }

    /// <summary>Each measurement, with the value of its first label.</summary>
    public List<(string Name, double Value, object? Label)> All { get; } = [];

    public double SumOf(string name, string? label = null) =>
        All.Where(one => one.Name == name && Equals(one.Label, label)).Sum(static one => one.Value);

    public void Dispose() => _listener.Dispose();

    private void Add(Instrument instrument, double value, ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        if ((Machine.Current as SimulatedProcess)?.World == _world)
        {
            All.Add((instrument.Name, value, tags.IsEmpty ? null : tags[0].Value));
        }
    }
}
