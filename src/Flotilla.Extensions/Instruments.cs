using System.Diagnostics;
using System.Diagnostics.Metrics;
using Flotilla.Client;

namespace Flotilla.Extensions;

/// <summary>The meter and the source of spans. They have the client's name, so one subscription covers both packages.</summary>
internal static class Instruments
{
    private static readonly string? Release = typeof(Instruments).Assembly.GetName().Version?.ToString(3);

    public static Meter Meter { get; } = new(FlotillaDatabase.TelemetryName, Release);

    public static ActivitySource Source { get; } = new(FlotillaDatabase.TelemetryName, Release);
}
