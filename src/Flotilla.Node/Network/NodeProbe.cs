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
/// <param name="OnlyShard">If the process waits to be added to one particular shard, that shard; otherwise null.</param>
internal sealed record NodeProbe(NodeId Node, string Rpc, ShardId? OnlyShard)
{
    /// <summary>Whether the node is waiting to join, and belongs to no cluster yet.</summary>
    public bool Waits { get; init; }

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(2);

    /// <summary>Asks which node listens at an address. Never throws.</summary>
    /// <returns>The node, or null with a reason. <c>IsLate</c> means that a node may be there, but is starting or too busy.</returns>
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
                if (problem?.Node is not { } waitingNode)
                {
                    return (Node: null, Reason: problem?.Detail ?? "it serves nothing", IsLate: true);
                }

                // A node that waits to join a cluster serves nothing yet, but names itself in its refusal.
                ShardId? onlyShard = waitingNode.Shard is { } shard ? new ShardId(shard) : null;
                var probe = new NodeProbe(new NodeId(waitingNode.Id), waitingNode.Rpc, onlyShard);
                return (Node: probe with { Waits = true }, Reason: "", IsLate: false);
            }

            var status = await answer.EnsureSuccessStatusCode().Content
                .ReadFromJsonAsync(DocumentsJson.Default.StatusDocument, limit.Token);

            // The status lists all nodes. Take the RPC address of the node that has answered.
            var rpc = status?.Nodes.FirstOrDefault(node => string.Equals(node.Id, status.Node, StringComparison.Ordinal))?.Rpc;
            return rpc is { Length: > 0 }
                ? (Node: new NodeProbe(new NodeId(status!.Node), rpc, OnlyShard: null), Reason: "", IsLate: false)
                : (Node: null, Reason: "no node of a shard answers there", IsLate: false);
        }
        catch (Exception e) when (e is HttpRequestException or OperationCanceledException or JsonException or NotSupportedException)
        {
            var reason = e is HttpRequestException ? e.Message : "no node answers there";
            return (Node: null, Reason: reason, IsLate: e is OperationCanceledException);
        }
    }
}
