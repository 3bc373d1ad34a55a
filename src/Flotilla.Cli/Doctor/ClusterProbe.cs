using System.Globalization;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Doctor;

/// <summary>What a cluster reports about itself.</summary>
/// <param name="Status">The response of one process, which includes the problems of all processes.</param>
/// <param name="Nodes">What each node reports when it is queried directly.</param>
internal sealed record ClusterFacts(StatusDocument Status, IReadOnlyList<NodeFacts> Nodes);

/// <summary>The metrics of a node, or the reason why there are none.</summary>
internal sealed record NodeFacts(NodeDocument Node, IReadOnlyDictionary<string, double> Metrics, string? Failure = null)
{
    /// <summary>The failure of a node that has not answered in time.</summary>
    public const string Silence = "no answer in time";

    public double? this[string metric] => Metrics.TryGetValue($"flotilla_{metric}", out var value) ? value : null;
}

/// <summary>Queries a cluster without changing it. <see cref="ClusterChecks"/> evaluates the result.</summary>
internal static class ClusterProbe
{
    public static async Task<DocumentResult<ClusterFacts>> MeasureAsync(FlotillaClientOptions options, CancellationToken stop)
    {
        using var client = new FlotillaClient(options);
        var result = await ClusterOverview.CollectAsync(client, stop, waitsForSlowNodes: true);
        if (result.Document is not { Status: { } status } overview)
        {
            return new(result.Outcome, null, result.Error);
        }

        using var http = DirectHttp.Client(options.Timeout, Timeout.InfiniteTimeSpan, options.Credentials, options.TimeProvider);
        var nodes = await Task.WhenAll(status.Nodes.Zip(overview.Nodes, QueryAsync));
        return new(CallOutcome.Ok, new ClusterFacts(status with { Problems = overview.Problems }, nodes), null);

        async Task<NodeFacts> QueryAsync(NodeDocument node, NodeOverview reachability)
        {
            using var limit = new TimeLimit(options.Timeout, options.TimeProvider, stop);
            try
            {
                var mayAnswer = reachability.Alive || reachability.Answers;
                if (!mayAnswer || !HostPort.TryParse(node.Http, out var address, out _))
                {
                    return new(node, MetricsIn(""), NodeFacts.Silence);
                }

                var metrics = await http.GetStringAsync(new Uri($"http://{address}/metrics"), limit.Token);
                return new(node, MetricsIn(metrics));
            }
            catch (Exception e) when (e is HttpRequestException or OperationCanceledException && !stop.IsCancellationRequested)
            {
                return new(node, MetricsIn(""), e is HttpRequestException ? e.Message.TrimEnd('.') : NodeFacts.Silence);
            }
        }
    }

    /// <summary>Reads the text format of Prometheus.</summary>
    internal static Dictionary<string, double> MetricsIn(string text)
    {
        var metrics = new Dictionary<string, double>(StringComparer.Ordinal);
        foreach (var line in text.Split('\n'))
        {
            if (line.Split(' ') is [var name, var number] && double.TryParse(number, CultureInfo.InvariantCulture, out var value))
            {
                metrics[name] = value;
            }
        }

        return metrics;
    }
}
