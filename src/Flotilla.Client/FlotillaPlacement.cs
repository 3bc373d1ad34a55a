using System.Globalization;
using Flotilla.Contracts.Http;
using static Flotilla.Client.ChangeRequests;

namespace Flotilla.Client;

/// <summary>Extension methods of <see cref="FlotillaClient"/> that prepare a node for removal or maintenance, or give up a shard.</summary>
public static class FlotillaPlacement
{
    /// <summary>
    /// Reports what <see cref="FlotillaClient.RemoveNodeAsync"/> would do, without changing anything (<c>POST /raft/plan-leave</c>). The
    /// call fails on nodes older than 1.10.0, which do not have this route.
    /// </summary>
    /// <param name="client">The client.</param>
    /// <param name="node">The node's id.</param>
    /// <param name="shard">The shard; null for all shards.</param>
    /// <param name="revoke">True to plan <see cref="FlotillaClient.RemoveNodeAndRevokeAsync"/> instead, which does not wait for replicas to
    /// be copied to other nodes.</param>
    /// <param name="cancel">Cancels the call.</param>
    public static ValueTask<DocumentResult<ChangeDocument>> PlanNodeRemovalAsync(
        this FlotillaClient client, string node, int? shard, bool revoke, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(client);
        var path = $"/raft/plan-leave?nodeid={Uri.EscapeDataString(node)}&{ShardOf(shard)}{(revoke ? "&revoke=true" : "")}";
        var request = RepeatableChange("POST", path) with { IsAdministrative = false };
        return client.DocumentAsync(request, DocumentsJson.Default.ChangeDocument, cancel);
    }

    /// <summary>Gives up a shard of which no replica is left. Other shards take its slots, and its records are lost.</summary>
    /// <param name="client">The client.</param>
    /// <param name="shard">The shard.</param>
    /// <param name="plan">The <see cref="ShardChangeDocument.Plan"/> of a dry run, or null to make that dry run.</param>
    /// <param name="wait">How long the server waits for the slots to have an owner before it responds.</param>
    /// <param name="cancel">Cancels the call.</param>
    internal static ValueTask<DocumentResult<ChangeDocument>> DiscardShardAsync(
        this FlotillaClient client, int shard, string? plan, TimeSpan wait, CancellationToken cancel)
    {
        var confirmation = plan is null ? "" : $"&confirm=true&plan={Uri.EscapeDataString(plan)}";
        var request = RaftChange("recover", $"{ShardOf(shard)}&discard=true{confirmation}", wait);
        return client.DocumentAsync(request with { IsAdministrative = plan is not null }, DocumentsJson.Default.ChangeDocument, cancel);
    }

    /// <summary>
    /// Puts a node into maintenance, so that the cluster does not replace it while it is down (<c>POST /raft/maintenance</c>). Other failed
    /// nodes are still replaced.
    /// </summary>
    /// <param name="client">The client.</param>
    /// <param name="node">The node's id.</param>
    /// <param name="duration">The duration of the maintenance, counted from now: at most seven days. Zero ends the maintenance.</param>
    /// <param name="wait">How long the server waits until the change is stored.</param>
    /// <param name="cancel">Cancels the call.</param>
    public static ValueTask<DocumentResult<ChangeDocument>> SetMaintenanceAsync(
        this FlotillaClient client, string node, TimeSpan duration, TimeSpan wait, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(client);
        var seconds = Math.Ceiling(duration.TotalSeconds);
        var fields = string.Create(CultureInfo.InvariantCulture, $"nodeid={Uri.EscapeDataString(node)}&seconds={seconds}");
        return client.DocumentAsync(RaftChange("maintenance", fields, wait), DocumentsJson.Default.ChangeDocument, cancel);
    }
}
