using System.Globalization;

namespace Flotilla.LongRun.Cluster;

/// <summary>Reads the metrics of a node's memory, as Prometheus would.</summary>
internal sealed class Scraper(Fleet fleet) : IDisposable
{
    private readonly HttpClient _http = fleet.NewHttpClient(TimeSpan.FromSeconds(3));

    public void Dispose() => _http.Dispose();

    /// <summary>The bytes by their names with labels; none if the node is frozen.</summary>
    public async Task<Dictionary<string, long?>> ReadAsync(Node node)
    {
        try
        {
            var text = await _http.GetStringAsync(new Uri($"https://{node.Http}/metrics"));
            return text.Split('\n').Where(static line => line.StartsWith("flotilla_memory_", StringComparison.Ordinal))
                .Select(static line => line.Split(' '))
                .ToDictionary(
                    static line => line[0],
                    static line => (long?)long.Parse(line[1], CultureInfo.InvariantCulture),
                    StringComparer.Ordinal);
        }
        catch (Exception e) when (e is TaskCanceledException or HttpRequestException)
        {
            return [with(StringComparer.Ordinal)];
        }
    }
}
