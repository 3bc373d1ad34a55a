using System.Net.Http;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Server.Status;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Stopping;

/// <summary>Runs a <see cref="StopCheck"/> in a node or router, which asks the other nodes by HTTP.</summary>
internal static partial class LocalStopCheck
{
    private const int ShardsInWarning = 3;

    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(2);

    /// <summary>Checks whether <paramref name="nodes"/> may be stopped now.</summary>
    public static async Task<OkToStopDocument> RunAsync(IGateway gateway, Credentials? credentials, IReadOnlyList<string> nodes)
    {
        using var http = Machine.Current.HttpClient(RequestTimeout, credentials);
        var status = gateway.Status;
        http.DefaultRequestHeaders.Add(ClusterHeader.Name, ClusterHeader.ValueFor(status));
        var check = new StopCheck(ReadStatusAsync, static time => Machine.Current.Delay(time));
        return await check.RunAsync(ClusterDocuments.Config(status), nodes);

        async Task<RaftStatusDocument?> ReadStatusAsync(NodeDocument node) =>
            node.Id == status.Node.Value && !status.IsRouter ? ClusterDocuments.RaftStatus(gateway.Status) : await FetchAsync(http, node);
    }

    /// <summary>Logs a warning if the shutdown of this node leaves a shard without a majority.</summary>
    public static async Task WarnAsync(IGateway gateway, Credentials? credentials, ILoggerFactory loggers)
    {
        // Nobody expects a cluster of one node to serve without it.
        var status = gateway.Status;
        if (status.Nodes.Count > 1 && await RunAsync(gateway, credentials, [status.Node.Value]) is { OkToStop: false } result)
        {
            var firstShards = result.Shards.Take(ShardsInWarning);
            var examples = string.Join(' ', firstShards.Select(static risk => $"Shard {risk.Shard}: {risk.Reason}."));
            loggers.CreateLogger("Flotilla.Node").StopCostsMajority(status.Node, result.Shards.Count, examples);
        }
    }

    private static async Task<RaftStatusDocument?> FetchAsync(HttpClient http, NodeDocument node)
    {
        if (!Uri.TryCreate($"http://{node.Http}/raft/status", UriKind.Absolute, out var address))
        {
            return null;
        }

        using var timeout = new TimeLimit(RequestTimeout, Machine.Current, CancellationToken.None);
        try
        {
            using var response = await http.GetAsync(address, timeout.Token);
            var body = await response.Content.ReadAsByteArrayAsync(timeout.Token);
            return response.IsSuccessStatusCode ? JsonSerializer.Deserialize(body, DocumentsJson.Default.RaftStatusDocument) : null;
        }
        catch (Exception e) when (e is HttpRequestException or IOException or OperationCanceledException or JsonException)
        {
            return null;
        }
    }

    [LoggerMessage(
        EventId = 3012, Level = LogLevel.Warning,
        Message = "Node {Node} is stopping, which leaves {Count} of its shards without a majority of up-to-date voters. "
            + "Their writes fail until a majority is back. {Examples} Next time, check first: flotilla ok-to-stop {Node}")]
    private static partial void StopCostsMajority(this ILogger log, NodeId node, int count, string examples);
}
