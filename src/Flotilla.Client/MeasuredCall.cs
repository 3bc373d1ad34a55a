using System.Diagnostics;
using System.Diagnostics.Metrics;
using Flotilla.Contracts;

namespace Flotilla.Client;

/// <summary>
/// The span and the duration of one call, by OpenTelemetry's conventions for database clients. Keys and values are left out, since they
/// may be secret.
/// </summary>
internal sealed class MeasuredCall : IDisposable
{
    private static readonly string? Release = typeof(MeasuredCall).Assembly.GetName().Version?.ToString(3);
    private static readonly ActivitySource Source = new(FlotillaDatabase.TelemetryName, Release);
    private static readonly Histogram<double> Durations = new Meter(FlotillaDatabase.TelemetryName, Release).CreateHistogram(
        "db.client.operation.duration",
        "s",
        "Duration of database client operations.",
        tags: null,
        new InstrumentAdvice<double> { HistogramBucketBoundaries = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10] });

    private readonly TimeProvider _time;
    private readonly long _started;
    private readonly Activity? _activity;
    private TagList _tags;
    private bool _hasEnded;

    private MeasuredCall(string operation, HostPort server, TimeProvider time)
    {
        (_time, _started) = (time, time.GetTimestamp());
        _tags = new TagList
        {
            { "db.system.name", "flotilla" },
            { "db.operation.name", operation },
            { "server.address", server.Host },
            { "server.port", server.Port },
        };
        _activity = Source.StartActivity(operation, ActivityKind.Client, default(ActivityContext), _tags);
    }

    /// <summary>Begins to measure; null if nobody listens.</summary>
    public static MeasuredCall? Begin(string operation, HostPort server, TimeProvider time) =>
        Source.HasListeners() || Durations.Enabled ? new MeasuredCall(operation, server, time) : null;

    /// <summary>Takes the end of the call; <paramref name="failure"/> is null if it has a result.</summary>
    public void End(CallError? failure)
    {
        _hasEnded = true;
        if (failure is null)
        {
            return;
        }

        Tag("error.type", failure.Code);
        if (failure.Status != 0)
        {
            Tag("db.response.status_code", failure.Code);
        }

        _activity?.SetStatus(ActivityStatusCode.Error, failure.Code);
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        if (!_hasEnded)
        {
            End(new CallError("interrupted", "", 0));
        }

        Durations.Record(_time.GetElapsedTime(_started).TotalSeconds, _tags);
        _activity?.Dispose();
    }

    private void Tag(string name, string value)
    {
        _tags.Add(name, value);
        _activity?.SetTag(name, value);
    }
}
