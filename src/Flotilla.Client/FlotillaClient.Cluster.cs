using System.Globalization;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using static Flotilla.Client.ChangeRequests;

namespace Flotilla.Client;

/// <content>The state of the cluster, and its changes.</content>
public sealed partial class FlotillaClient
{
    /// <summary>Records in the cluster that a backup of the specified size is complete and safely stored (<c>PUT /backup</c>).</summary>
    /// <remarks>If the cluster has no backup series yet, <paramref name="series"/> becomes its
    /// <see cref="LastBackupDocument.Series"/>.</remarks>
    public ValueTask<WriteResult> RecordBackupAsync(long bytes, string? series = null, CancellationToken cancel = default)
    {
        var path = $"/backup?bytes={bytes}{(series is null ? "" : $"&series={Uri.EscapeDataString(series)}")}";
        return DoneAsync(RepeatableChange("PUT", path), cancel);
    }

    /// <summary>Records that a backup has started (<c>PUT /backup</c>). <paramref name="id"/> must be 16 hexadecimal digits.</summary>
    public ValueTask<WriteResult> BeginBackupAsync(string id, CancellationToken cancel = default) =>
        DoneAsync(RepeatableChange("PUT", $"/backup?id={Uri.EscapeDataString(id)}"), cancel);

    /// <summary>Records that a backup is complete, and lists it in <see cref="LastBackupDocument.Begun"/> (<c>PUT /backup</c>).</summary>
    /// <remarks>The cluster adopts <paramref name="series"/> if it has no series yet, or if its series is
    /// <paramref name="replaces"/>.</remarks>
    public ValueTask<WriteResult> CompleteBackupAsync(
        BegunBackupDocument backup, long bytes, string? series = null, string? replaces = null, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(backup);
        var folder = backup.Folder is null ? "" : $"&folder={Uri.EscapeDataString(backup.Folder)}";
        var newSeries = series is null ? "" : $"&series={Uri.EscapeDataString(series)}&replaces={Uri.EscapeDataString(replaces ?? "")}";
        var path = $"/backup?bytes={bytes}&id={Uri.EscapeDataString(backup.Id)}{folder}{newSeries}";
        return DoneAsync(RepeatableChange("PUT", path), cancel);
    }

    /// <summary>Gets the status of the node or router that receives the request (<c>GET /status</c>).</summary>
    public ValueTask<DocumentResult<StatusDocument>> StatusAsync(CancellationToken cancel = default) =>
        DocumentAsync("/status", DocumentsJson.Default.StatusDocument, cancel);

    /// <summary>Gets the nodes and shards of the cluster (<c>GET /config</c>).</summary>
    public ValueTask<DocumentResult<ConfigDocument>> ConfigAsync(CancellationToken cancel = default) =>
        DocumentAsync("/config", DocumentsJson.Default.ConfigDocument, cancel);

    /// <summary>Gets the time by which records expire (<c>GET /time</c>).</summary>
    internal ValueTask<DocumentResult<TimeDocument>> TimeAsync(CancellationToken cancel) =>
        DocumentAsync("/time", QueueDocumentsJson.Default.TimeDocument, cancel);

    /// <summary>Gets the replicas of the node that receives the request (<c>GET /raft/status</c>). To choose the node, use
    /// <c>RaftStatusOfAsync</c>.</summary>
    public ValueTask<DocumentResult<RaftStatusDocument>> RaftStatusAsync(CancellationToken cancel = default) =>
        DocumentAsync("/raft/status", DocumentsJson.Default.RaftStatusDocument, cancel);

    /// <summary>Gets the replicas of <paramref name="node"/> through any endpoint (<c>GET /raft/status?node=…</c>).</summary>
    public ValueTask<DocumentResult<RaftStatusDocument>> RaftStatusOfAsync(string node, CancellationToken cancel = default) =>
        DocumentAsync($"/raft/status?node={Uri.EscapeDataString(node)}", DocumentsJson.Default.RaftStatusDocument, cancel);

    /// <summary>Polls <c>/readyz</c> until an endpoint is ready. Returns false if none is ready within the client's timeout.</summary>
    public async ValueTask<bool> IsReadyAsync(CancellationToken cancel = default) => await _sender.SendAsync(
        new KvRequest { Method = "GET", Path = "/readyz" }, static _ => true, static (_, _, _) => false, cancel);

    /// <summary>Adds a node to one or all shards, first as a learner and then as a voter (<c>POST /raft/join</c>). If the change takes
    /// longer than <paramref name="wait"/>, it continues in the background; call the method again to get its progress.</summary>
    /// <param name="node">The ID of the node, which must be running and belong to this cluster.</param>
    /// <param name="address">The node's RPC address.</param>
    /// <param name="shard">The shard; null for all shards.</param>
    /// <param name="wait">How long the server waits for the change to finish before it responds: at most 30 seconds, and less than
    /// <see cref="FlotillaClientOptions.ReadAttemptTimeout"/>.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> AddNodeAsync(
        string node, HostPort address, int? shard, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync(
            "join", $"nodeid={Uri.EscapeDataString(node)}&addr={Uri.EscapeDataString(address.ToString())}&{ShardOf(shard)}", wait, cancel);

    /// <summary>Removes a node from a shard, or from all shards if <c>shard</c> is null (<c>POST /raft/leave</c>). If the change takes
    /// longer than <c>wait</c>, it continues in the background; call the method again to get its progress.</summary>
    public ValueTask<DocumentResult<ChangeDocument>> RemoveNodeAsync(
        string node, int? shard, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("leave", $"nodeid={Uri.EscapeDataString(node)}&{ShardOf(shard)}", wait, cancel);

    /// <summary>Removes a node from all shards and revokes all certificates issued for its name so far. They are revoked as soon as every
    /// shard has a majority without the node, which <see cref="ChangeDocument.Revoked"/> reports. If the change takes longer than
    /// <c>wait</c>, it continues in the background; call the method again to get its progress.</summary>
    public ValueTask<DocumentResult<ChangeDocument>> RemoveNodeAndRevokeAsync(
        string node, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("leave", $"nodeid={Uri.EscapeDataString(node)}&{ShardOf(null)}&revoke=true", wait, cancel);

    /// <summary>Transfers the leadership of a shard to another voter (<c>POST /raft/transfer</c>), and waits up to <c>wait</c> for the
    /// transfer. If <paramref name="node"/> is null, the voter with the most complete log is chosen, and every call transfers the
    /// leadership again.</summary>
    public ValueTask<DocumentResult<ChangeDocument>> TransferLeadershipAsync(
        int shard, string? node, TimeSpan wait, CancellationToken cancel = default) => node is null
        ? ChangeAsync(RaftChange("transfer", ShardOf(shard), wait) with { IsRepeatable = false }, cancel)
        : ChangeAsync("transfer", $"nodeid={Uri.EscapeDataString(node)}&{ShardOf(shard)}", wait, cancel);

    /// <summary>Adds a shard (<c>GET /addshard</c>). The cluster then moves slots to the new shard in the background.</summary>
    /// <param name="shard">The shard's number. It must never have been used before.</param>
    /// <param name="address">The HTTP or RPC address of the node that creates the shard; null for the node with the fewest
    /// replicas.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ShardLifeDocument>> AddShardAsync(
        int shard, HostPort? address, CancellationToken cancel = default)
    {
        var place = address is null ? "" : $"&shardAddress={Uri.EscapeDataString(address.Value.ToString())}";
        return DocumentAsync(RepeatableChange("GET", $"/addshard?shardID={shard}{place}"), DocumentsJson.Default.ShardLifeDocument, cancel);
    }

    /// <summary>Removes a shard (<c>GET /removeshard</c>). The cluster first moves its slots to other shards, in the background.</summary>
    public ValueTask<DocumentResult<ShardLifeDocument>> RemoveShardAsync(int shard, CancellationToken cancel = default) =>
        DocumentAsync(RepeatableChange("GET", $"/removeshard?shardID={shard}"), DocumentsJson.Default.ShardLifeDocument, cancel);

    /// <summary>Changes the replication mode of one or all shards (<c>PUT /config/mode</c>).</summary>
    /// <param name="mode"><c>raft</c>, <c>sync</c>, <c>chain</c>, <c>quorum</c> or <c>async</c>.</param>
    /// <param name="shard">The shard; null for all shards.</param>
    /// <param name="force">True to leave <c>async</c> mode even if some voters are unreachable. Writes that only they have are
    /// lost.</param>
    /// <param name="wait">How long the server waits for the change to finish. After that, it continues in the background.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> SetModeAsync(
        string mode, int? shard, bool force, TimeSpan wait, CancellationToken cancel = default) => ChangeAsync(
        new KvRequest
        {
            Method = "PUT",
            Path = string.Create(CultureInfo.InvariantCulture, $"/config/mode?waitSeconds={wait.TotalSeconds:0.###}"),
            Body = JsonSerializer.SerializeToUtf8Bytes(
                new ModeRequest(mode, shard is { } number ? [number] : null, force ? true : null), DocumentsJson.Default.ModeRequest),
            ContentType = KvRequest.Json,
            IsAdministrative = true,
            IsRepeatable = true,
        },
        cancel);

    /// <summary>Changes the version of the hash ring, or pauses or resumes slot moves (<c>PUT /config/ring</c>).</summary>
    /// <param name="version">The new ring version; null to keep the current one.</param>
    /// <param name="paused">True to stop starting new slot moves, false to resume them, or null to keep the current setting.</param>
    /// <param name="wait">How long the server waits for slot moves to finish. After that, they continue in the background.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> SetRingAsync(
        int? version, bool? paused, TimeSpan wait, CancellationToken cancel = default) => ChangeAsync(
        new KvRequest
        {
            Method = "PUT",
            Path = string.Create(CultureInfo.InvariantCulture, $"/config/ring?waitSeconds={wait.TotalSeconds:0.###}"),
            Body = JsonSerializer.SerializeToUtf8Bytes(
                new RingRequest(version, paused), DocumentsJson.Default.RingRequest),
            ContentType = KvRequest.Json,
            IsAdministrative = true,
            IsRepeatable = true,
        },
        cancel);

    /// <summary>Makes the leader of a shard take a snapshot, or all leaders if <c>shard</c> is null (<c>POST /raft/snapshot</c>). The
    /// server waits up to <c>wait</c> for the snapshots before it responds.</summary>
    public ValueTask<DocumentResult<ChangeDocument>> SnapshotAsync(int? shard, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("snapshot", ShardOf(shard), wait, cancel);

    /// <summary>Recovers a shard that has permanently lost its majority (<c>POST /raft/recover</c>). Writes that only the lost nodes had
    /// stored are lost.</summary>
    /// <param name="shard">The shard.</param>
    /// <param name="confirm">True to recover the shard; false for a dry run that reports what would be done and what would be lost.</param>
    /// <param name="wait">How long the server waits for the shard to have a leader before it responds.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> RecoverAsync(
        int shard, bool confirm, TimeSpan wait, CancellationToken cancel = default) => confirm
        ? ChangeAsync("recover", $"{ShardOf(shard)}&confirm=true", wait, cancel)
        : ChangeAsync(RaftChange("recover", $"{ShardOf(shard)}&confirm=false", wait) with { IsAdministrative = false }, cancel);

    /// <summary>Performs the recovery that a dry run of <see cref="RecoverAsync"/> has planned. The request is rejected if the surviving
    /// replicas or their logs have changed since the dry run.</summary>
    /// <param name="shard">The shard.</param>
    /// <param name="plan">The <see cref="ShardChangeDocument.Plan"/> that the dry run returned.</param>
    /// <param name="wait">How long the server waits for the shard to have a leader before it responds.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> ConfirmRecoveryAsync(
        int shard, string plan, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("recover", $"{ShardOf(shard)}&confirm=true&plan={Uri.EscapeDataString(plan)}", wait, cancel);

    /// <summary>Advances the record versions of all shards, and terminates all watches (<c>POST /raft/renew-versions</c>). Call this before
    /// you restore the data of a lost cluster, so that no new version equals one that a client still holds from that cluster.</summary>
    /// <param name="above">The highest value of the second number in any version of the data to restore, or 0.</param>
    /// <param name="wait">How long the server waits for the change to finish before it responds.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> RenewVersionsAsync(
        uint above, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync(RaftChange("renew-versions", $"above={above}", wait) with { IsRepeatable = false }, cancel);

    /// <summary>Finishes an upgrade (<c>POST /raft/finish-upgrade</c>), after which nodes of older releases can no longer be members. If
    /// the change takes longer than <c>wait</c>, it continues in the background; call the method again to get its progress.</summary>
    public ValueTask<DocumentResult<ChangeDocument>> FinishUpgradeAsync(TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("finish-upgrade", ShardOf(null), wait, cancel);

    /// <summary>Pauses or resumes automatic healing and rebalancing (<c>POST /raft/pause-placement</c> or <c>resume-placement</c>). Replica
    /// copies in progress still finish, and changes that an operator requests still run.</summary>
    public ValueTask<DocumentResult<ChangeDocument>> PausePlacementAsync(bool paused, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync(paused ? "pause-placement" : "resume-placement", ShardOf(null), wait, cancel);

    private ValueTask<DocumentResult<ChangeDocument>> ChangeAsync(string what, string fields, TimeSpan wait, CancellationToken cancel) =>
        ChangeAsync(RaftChange(what, fields, wait), cancel);

    private ValueTask<DocumentResult<ChangeDocument>> ChangeAsync(KvRequest request, CancellationToken cancel) =>
        DocumentAsync(request, DocumentsJson.Default.ChangeDocument, cancel);
}
