using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using System.Text;

namespace Flotilla.Server.Metrics;

/// <summary>
/// Collects the measurements of one .NET instrument for the <see cref="PrometheusExporter"/>, in one series for each set of tags. An
/// observable instrument is one whose values are read at each scrape; its series disappear when it no longer reports them.
/// </summary>
internal sealed class MetricInstrument
{
    /// <summary>The most sets of tags. Further ones are dropped, so that a tag with arbitrary values can't fill the memory.</summary>
    private const int MaxSeries = 5000;

    // Default buckets of a histogram, in seconds: from 50 µs to 10 s.
    private static readonly double[] DefaultBounds =
        [0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];

    // _cached remembers the series of the first sets of tags, so that recording them need not format the labels. That array is copied when
    // it grows, so it can be read without a lock. This is its maximum length.
    private const int MaxCached = 32;

    private readonly ConcurrentDictionary<string, MetricSeries> _series = new(StringComparer.Ordinal);
    private readonly MetricSeries _untagged;
    private readonly Instrument _instrument;
    private readonly double[]? _bounds;
    private readonly bool _adds; // True if a measurement is added to the value of its series, false if it replaces the value.
    private volatile (KeyValuePair<string, object?>[] Tags, MetricSeries Series)[] _cached = [];

    public MetricInstrument(Instrument instrument)
    {
        _instrument = instrument;
        var kind = instrument is BatchHistogram ? typeof(Histogram<>) : instrument.GetType().GetGenericTypeDefinition();
        Type = PrometheusTypeOf(kind);
        _adds = kind == typeof(Counter<>) || kind == typeof(UpDownCounter<>);
        if (Type == "histogram")
        {
            _bounds = Bounds(instrument) ?? DefaultBounds;
        }

        Name = PrometheusNameOf(instrument.Name);
        Help = instrument.Description ?? instrument.Name;
        _untagged = new MetricSeries(Labels([]), _bounds, _adds);
        if (instrument is BatchHistogram batches)
        {
            batches.Series = _untagged;
            batches.Record(0, times: 0); // Makes the histogram appear before its first value.
        }
    }

    /// <summary>The name.</summary>
    public string Name { get; }

    /// <summary>The help text.</summary>
    public string Help { get; }

    /// <summary>counter, gauge or histogram.</summary>
    public string Type { get; }

    /// <summary>The number of the current scrape. It shows which series of an observable instrument are gone.</summary>
    public long Generation { get; set; }

    /// <summary>Records a measurement.</summary>
    public void Record(long value, ReadOnlySpan<KeyValuePair<string, object?>> tags) =>
        FindOrAddSeries(tags)?.Record(value, Generation);

    /// <summary>Records a measurement.</summary>
    public void Record(double value, ReadOnlySpan<KeyValuePair<string, object?>> tags) =>
        FindOrAddSeries(tags)?.Record(value, Generation);

    /// <summary>
    /// The series to show, ordered by labels. Forgets the series of an observable instrument that were not reported in this scrape.
    /// </summary>
    public IEnumerable<MetricSeries> CurrentSeries()
    {
        // A counter can be made visible by recording 0, but a histogram can't. So a histogram without labels is shown even before its first
        // value.
        var isHistogramWithoutLabels = _bounds is not null && _instrument.Tags is null && _series.IsEmpty;
        if (IsShown(_untagged) || isHistogramWithoutLabels)
        {
            yield return _untagged;
        }

        foreach (var (labels, series) in _series.OrderBy(s => s.Key, StringComparer.Ordinal))
        {
            if (IsShown(series))
            {
                yield return series;
            }
            else
            {
                _series.TryRemove(labels, out _);
            }
        }
    }

    private bool IsShown(MetricSeries series) => series.Touched && (!_instrument.IsObservable || series.Generation == Generation);

    private MetricSeries? FindOrAddSeries(ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        if (tags.IsEmpty)
        {
            return _untagged;
        }

        foreach (var (known, found) in _cached)
        {
            if (AreSame(known, tags))
            {
                return found;
            }
        }

        var labels = Labels(tags);
        if (!_series.TryGetValue(labels, out var series))
        {
            if (_series.Count >= MaxSeries)
            {
                return null;
            }

            series = _series.GetOrAdd(labels, key => new MetricSeries(key, _bounds, _adds));
        }

        // If two threads extend the cache at once, one entry is lost. That is harmless: its next use finds it in _series, and caches it.
        if (!_instrument.IsObservable && _cached is { Length: < MaxCached } cached)
        {
            _cached = [.. cached, (tags.ToArray(), series)];
        }

        return series;
    }

    private static string PrometheusTypeOf(Type kind)
    {
        if (kind == typeof(Histogram<>))
        {
            return "histogram";
        }

        return kind == typeof(Counter<>) || kind == typeof(ObservableCounter<>) ? "counter" : "gauge";
    }

    private static bool AreSame(KeyValuePair<string, object?>[] known, ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        if (known.Length != tags.Length)
        {
            return false;
        }

        for (var i = 0; i < known.Length; i++)
        {
            if (!Equals(known[i].Value, tags[i].Value) || !string.Equals(known[i].Key, tags[i].Key, StringComparison.Ordinal))
            {
                return false;
            }
        }

        return true;
    }

    private static double[]? Bounds(Instrument histogram) => histogram switch
    {
        Histogram<double> h => h.Advice?.HistogramBucketBoundaries?.ToArray(),
        Histogram<float> h => h.Advice?.HistogramBucketBoundaries?.Select(b => (double)b).ToArray(),
        Histogram<int> h => h.Advice?.HistogramBucketBoundaries?.Select(b => (double)b).ToArray(),
        Histogram<long> h => h.Advice?.HistogramBucketBoundaries?.Select(b => (double)b).ToArray(),
        _ => null,
    };

    private string Labels(ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        var text = new StringBuilder();
        foreach (var tag in _instrument.Tags ?? [])
        {
            Append(text, tag);
        }

        foreach (var tag in tags)
        {
            Append(text, tag);
        }

        return text.ToString();
    }

    private static void Append(StringBuilder text, KeyValuePair<string, object?> tag)
    {
        if (text.Length != 0)
        {
            text.Append(',');
        }

        text.Append(Sanitize(tag.Key)).Append("=\"");
        foreach (var c in tag.Value?.ToString() ?? "")
        {
            _ = c switch
            {
                '\\' => text.Append("\\\\"),
                '"' => text.Append("\\\""),
                '\n' => text.Append("\\n"),
                _ => text.Append(c),
            };
        }

        text.Append('"');
    }

    private string PrometheusNameOf(string name)
    {
        var shown = Sanitize(name);
        return Type == "counter" && !shown.EndsWith("_total", StringComparison.Ordinal) ? shown + "_total" : shown;
    }

    private static string Sanitize(string name) => string.Create(name.Length, name, static (span, source) =>
    {
        for (var i = 0; i < span.Length; i++)
        {
            span[i] = char.IsAsciiLetter(source[i]) || (i > 0 && char.IsAsciiDigit(source[i])) ? source[i] : '_';
        }
    });
}
