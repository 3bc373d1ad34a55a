using System.Diagnostics.Metrics;
using System.Globalization;
using System.Text.Json;
using Flotilla.Machines.Connections;

namespace Flotilla.Server.Http;

/// <summary>
/// Counters of HTTP requests. Each pair of route and status is an instrument with fixed tags, found by index. So a request costs
/// two additions and no lookup by name.
/// </summary>
internal sealed class HttpMetrics : IDisposable
{
    private const int StatusCodeCount = 600;

    private readonly Meter _meter;
    private readonly Counter<long>?[][] _countersByRouteAndStatus = new Counter<long>?[Routes.All.Count][];
    private readonly Histogram<double>[] _durationByRoute;
    private readonly Lock _gate = new();

    public HttpMetrics(object scope, Intake intake, Func<IEnumerable<ConnectionLimit>> listeners)
    {
        _meter = new Meter(new MeterOptions("Flotilla.Http") { Scope = scope });
        _durationByRoute = [.. Routes.All.Select(route => _meter.CreateHistogram<double>(
            "flotilla_http_request_duration_seconds",
            "s",
            "Time from the first byte of a request to the end of its response.",
            [new("route", route.Template)]))];
        _meter.CreateObservableGauge(
            "flotilla_http_requests_in_flight", () => intake.InFlight, null,
                "Requests in progress, including the request for these metrics.");
        _meter.CreateObservableGauge(
            "flotilla_http_body_bytes_in_flight", () => intake.HeldBytes, "By",
            "Bytes held by request bodies and large responses, across all protocols.");
        _meter.CreateObservableGauge(
            "flotilla_connections", () => PerListener(static limit => limit.Open), "{connection}", "Open connections, by listener.");
        _meter.CreateObservableCounter(
            "flotilla_connections_refused_total", () => PerListener(static limit => limit.Refused), "{connection}",
            "New connections that were closed immediately, because the listener was at its connection limit.");
        _meter.CreateObservableCounter(
            "flotilla_connections_replaced_total", () => PerListener(static limit => limit.Replaced), "{connection}",
            "Idle connections that were closed to admit new ones, because the listener was at its connection limit.");

        IEnumerable<Measurement<long>> PerListener(Func<ConnectionLimit, long> count) =>
            listeners().Select(limit =>
                new Measurement<long>(count(limit), new KeyValuePair<string, object?>("listener", limit.Listener)));
    }

    /// <summary>Creates a counter for each route and status that the OpenAPI document lists, so that scrapes show it as 0.</summary>
    public void ShowCounters(ReadOnlyMemory<byte> openApi)
    {
        using var document = JsonDocument.Parse(openApi);
        var paths = document.RootElement.GetProperty("paths");
        foreach (var route in Routes.All.Where(route => paths.TryGetProperty(route.Template, out _)))
        {
            foreach (var response in paths.GetProperty(route.Template).EnumerateObject()
                .SelectMany(static method => method.Value.GetProperty("responses").EnumerateObject()))
            {
                GetOrCreateCounter(route, int.Parse(response.Name, CultureInfo.InvariantCulture)).Add(0);
            }
        }

        GetOrCreateCounter(Routes.Unknown, 404).Add(0);
    }

    /// <summary>Counts a finished request. Status 0 means that it got no answer.</summary>
    public void Record(Route route, int status, TimeSpan duration)
    {
        var counters = _countersByRouteAndStatus[route.Number];
        var counter = counters is not null && (uint)status < StatusCodeCount ? counters[status] : null;
        (counter ?? GetOrCreateCounter(route, status)).Add(1);
        _durationByRoute[route.Number].Record(duration.TotalSeconds);
    }

    /// <inheritdoc/>
    public void Dispose() => _meter.Dispose();

    private Counter<long> GetOrCreateCounter(Route route, int status)
    {
        lock (_gate)
        {
            var counters = _countersByRouteAndStatus[route.Number] ??= new Counter<long>?[StatusCodeCount];

            // The tags must be sorted by name: a meter compares unsorted lists only in part, and would return the instrument of
            // another status (.NET 10.0).
            return counters[status] ??= _meter.CreateCounter<long>(
                "flotilla_http_requests_total",
                null,
                "HTTP requests, by route and status code. Code 0 means that the client disconnected before the response.",
                [new("code", status), new("route", route.Template)]);
        }
    }
}
