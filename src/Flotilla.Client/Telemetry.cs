using System.Diagnostics;
using System.Diagnostics.Metrics;

namespace Flotilla.Client;

/// <summary>The client's source of spans, and its instruments. docs/dotnet/telemetry.md lists them.</summary>
internal static class Telemetry
{
    private static readonly string? Release = typeof(Telemetry).Assembly.GetName().Version?.ToString(3);
    private static readonly Meter Meter = new(FlotillaDatabase.TelemetryName, Release);

    public static ActivitySource Source { get; } = new(FlotillaDatabase.TelemetryName, Release);

    public static Histogram<double> Calls { get; } = Durations("db.client.operation.duration", "Duration of database client operations.");

    public static Histogram<double> ConnectionWaits { get; } =
        Durations("db.client.connection.wait_time", "Time that a request waited because the client's connections were in use.");

    public static Histogram<double> Transactions { get; } =
        Durations("flotilla.transaction.duration", "Duration of TransactAsync, including retries.");

    public static Counter<long> Conflicts { get; } = Meter.CreateCounter<long>(
        "flotilla.transaction.conflicts", "{run}", "Transaction attempts that were aborted because a record had changed.");

    private static Histogram<double> Durations(string name, string description) => Meter.CreateHistogram(
        name,
        "s",
        description,
        tags: null,
        new InstrumentAdvice<double> { HistogramBucketBoundaries = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10] });
}
