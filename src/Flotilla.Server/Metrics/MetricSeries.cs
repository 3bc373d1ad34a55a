using System.Text;

namespace Flotilla.Server.Metrics;

/// <summary>
/// One Prometheus time series: the value of a metric for one set of labels, or the buckets of a histogram. Recording takes no lock.
/// </summary>
/// <param name="labels">The labels, formatted as they appear between the braces; empty for none.</param>
/// <param name="bounds">The upper bounds of a histogram's buckets; null if the metric is not a histogram.</param>
/// <param name="adds">True if a measurement is added to the value, false if it replaces the value.</param>
internal sealed class MetricSeries(string labels, double[]? bounds, bool adds)
{
    private readonly long[] _buckets = bounds is null ? [] : new long[bounds.Length + 1];

    // Integer and floating-point measurements are kept apart, so that large counters stay exact. The value of the series is their sum. A
    // histogram keeps the sum of its measurements in _doubleValue.
    private long _integerValue;
    private double _doubleValue;
    private volatile bool _touched;

    /// <summary>True if anything was recorded.</summary>
    public bool Touched => _touched;

    /// <summary>The number of the last scrape in which the series was reported.</summary>
    public long Generation { get; private set; }

    /// <summary>Records a measurement.</summary>
    public void Record(long value, long generation)
    {
        if (bounds is not null)
        {
            Record((double)value, generation);
            return;
        }

        if (adds)
        {
            Interlocked.Add(ref _integerValue, value);
        }
        else
        {
            Interlocked.Exchange(ref _integerValue, value);
        }

        Touch(generation);
    }

    /// <summary>Records a measurement.</summary>
    public void Record(double value, long generation)
    {
        if (bounds is not null)
        {
            RecordMany(value, 1);
        }
        else if (adds)
        {
            AddDouble(value);
        }
        else
        {
            Interlocked.Exchange(ref _doubleValue, value);
        }

        Touch(generation);
    }

    /// <summary>Records a histogram value the given number of times.</summary>
    public void RecordMany(double value, int times)
    {
        var bucket = 0;
        while (bucket < bounds!.Length && value > bounds[bucket])
        {
            bucket++;
        }

        Interlocked.Add(ref _buckets[bucket], times);
        AddDouble(value * times);
        Touch(Generation);
    }

    /// <summary>Writes the lines.</summary>
    public void Write(StringBuilder text, string name)
    {
        if (bounds is null)
        {
            var shownValue = _doubleValue == 0
                ? Interlocked.Read(ref _integerValue).ToString()
                : PrometheusExporter.Number(Volatile.Read(ref _doubleValue) + Interlocked.Read(ref _integerValue));
            BeginLine(text, name, "", null).Append(' ').Append(shownValue).Append('\n');
            return;
        }

        // Other threads may record while the buckets are read. The count is the sum of the values that were read, so the lines agree.
        var count = 0L;
        for (var i = 0; i < _buckets.Length; i++)
        {
            count += Interlocked.Read(ref _buckets[i]);
            var upperBound = i < bounds.Length ? PrometheusExporter.Number(bounds[i]) : "+Inf";
            BeginLine(text, name, "_bucket", upperBound).Append(' ').Append(count).Append('\n');
        }

        BeginLine(text, name, "_sum", null).Append(' ').Append(PrometheusExporter.Number(Volatile.Read(ref _doubleValue))).Append('\n');
        BeginLine(text, name, "_count", null).Append(' ').Append(count).Append('\n');
    }

    private StringBuilder BeginLine(StringBuilder text, string name, string suffix, string? bound)
    {
        text.Append(name).Append(suffix);
        if (labels.Length == 0 && bound is null)
        {
            return text;
        }

        text.Append('{').Append(labels);
        if (bound is not null)
        {
            text.Append(labels.Length == 0 ? "" : ",").Append("le=\"").Append(bound).Append('"');
        }

        return text.Append('}');
    }

    // Adds to _doubleValue atomically. Interlocked has no Add for doubles, so this is a compare-and-swap loop.
    private void AddDouble(double value)
    {
        var seen = Volatile.Read(ref _doubleValue);
        while (true)
        {
            var before = Interlocked.CompareExchange(ref _doubleValue, seen + value, seen);
            if (before.Equals(seen))
            {
                return;
            }

            seen = before;
        }
    }

    private void Touch(long generation)
    {
        Generation = generation;
        if (!_touched)
        {
            _touched = true;
        }
    }
}
