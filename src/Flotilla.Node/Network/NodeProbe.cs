using System.Net;
using System.Net.Http.Json;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Node.Network;

/// <summary>The node that answers at an HTTP address.</summary>
/// <param name="Node">Its name.</param>
/// <param name="Rpc">Its RPC address.</param>
/// <param name="OnlyShard">The shard of a process for one shard that waits to be added.</param>
internal sealed record NodeProbe(NodeId Node, string Rpc, ShardId? OnlyShard)
{
    /// <summary>Whether the node is waiting to join, and belongs to no cluster yet.</summary>
    public bool Waits { get; init; }

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(2);

    /// <summary>Asks which node listens at an address. Never throws.</summary>
    /// <returns>The node; or null with a reason, and whether there may be a node that is still starting or too busy to answer.</returns>
    public static async Task<(NodeProbe? Node, string Reason, bool IsLate)> ProbeAsync(HostPort address, Credentials? credentials = null)
    {
        using var http = Machine.Current.HttpClient(Timeout, credentials);
        using var limit = new TimeLimit(Timeout, Machine.Current, CancellationToken.None);
        try
        {
            using var answer = await http.GetAsync($"http://{address}/status", limit.Token);
            if (answer.StatusCode == HttpStatusCode.ServiceUnavailable)
            {
                var problem = await answer.Content.ReadFromJsonAsync(DocumentsJson.Default.Problem, limit.Token);
                return problem?.Node is { } waiting
                    ? (
                        new NodeProbe(new NodeId(waiting.Id), waiting.Rpc, waiting.Shard is { } shard ? new ShardId(shard) : null)
                        {
                            Waits = true,
                        },
                        "", false)
                    : (null, problem?.Detail ?? "it serves nothing", true);
            }

            var status = await answer.EnsureSuccessStatusCode().Content
                .ReadFromJsonAsync(DocumentsJson.Default.StatusDocument, limit.Token);
            var rpc = status?.Nodes.FirstOrDefault(node => string.Equals(node.Id, status.Node, StringComparison.Ordinal))?.Rpc;
            return rpc is { Length: > 0 }
                ? (new NodeProbe(new NodeId(status!.Node), rpc, null), "", false)
                : (null, "no node of a shard answers there", false);
        }
        catch (Exception e) when (e is HttpRequestException or OperationCanceledException or JsonException or NotSupportedException)
        {
            return (null, e is HttpRequestException ? e.Message : "no node answers there", e is OperationCanceledException);
        }
    }
}
