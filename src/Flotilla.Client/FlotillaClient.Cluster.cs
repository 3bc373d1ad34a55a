using System.Globalization;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using static Flotilla.Client.ChangeRequests;

namespace Flotilla.Client;

/// <content>The state of the cluster, and its changes.</content>
public sealed partial class FlotillaClient
{
    /// <summary>Tells the cluster that a backup of this size is complete and safely stored: <c>PUT /backup</c>.</summary>
    /// <remarks>The first <paramref name="series"/> becomes <see cref="LastBackupDocument.Series"/>.</remarks>
    public ValueTask<WriteResult> RecordBackupAsync(long bytes, string? series = null, CancellationToken cancel = default)
    {
        var path = $"/backup?bytes={bytes}{(series is null ? "" : $"&series={Uri.EscapeDataString(series)}")}";
        return DoneAsync(RepeatableChange("PUT", path), cancel);
    }

    /// <summary>Tells the cluster that a backup begins: <c>PUT /backup</c>. Its <paramref name="id"/> has 16 hexadecimal digits.</summary>
    public ValueTask<WriteResult> BeginBackupAsync(string id, CancellationToken cancel = default) =>
        DoneAsync(RepeatableChange("PUT", $"/backup?id={Uri.EscapeDataString(id)}"), cancel);

    /// <summary>Records a complete backup with its id, which <see cref="LastBackupDocument.Begun"/> then has: <c>PUT /backup</c>.</summary>
    /// <remarks>The cluster takes the <paramref name="series"/> if it has none, or that of <paramref name="replaces"/>.</remarks>
    public ValueTask<WriteResult> CompleteBackupAsync(
        BegunBackupDocument backup, long bytes, string? series = null, string? replaces = null, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(backup);
        var folder = backup.Folder is null ? "" : $"&folder={Uri.EscapeDataString(backup.Folder)}";
        var newSeries = series is null ? "" : $"&series={Uri.EscapeDataString(series)}&replaces={Uri.EscapeDataString(replaces ?? "")}";
        var path = $"/backup?bytes={bytes}&id={Uri.EscapeDataString(backup.Id)}{folder}{newSeries}";
        return DoneAsync(RepeatableChange("PUT", path), cancel);
    }

    /// <summary>The state of the node that is asked: <c>GET /status</c>.</summary>
    public ValueTask<DocumentResult<StatusDocument>> StatusAsync(CancellationToken cancel = default) =>
        DocumentAsync("/status", DocumentsJson.Default.StatusDocument, cancel);

    /// <summary>The nodes and shards of the cluster: <c>GET /config</c>.</summary>
    public ValueTask<DocumentResult<ConfigDocument>> ConfigAsync(CancellationToken cancel = default) =>
        DocumentAsync("/config", DocumentsJson.Default.ConfigDocument, cancel);

    /// <summary>The replicas of the node that is asked: <c>GET /raft/status</c>. Give the client that node as its only endpoint.</summary>
    public ValueTask<DocumentResult<RaftStatusDocument>> RaftStatusAsync(CancellationToken cancel = default) =>
        DocumentAsync("/raft/status", DocumentsJson.Default.RaftStatusDocument, cancel);

    /// <summary>
    /// The replicas of <paramref name="node"/>: <c>GET /raft/status?node=…</c>. Any node can be asked. A node of an earlier
    /// release returns its own replicas instead; <see cref="RaftStatusDocument.Node"/> names the node that they belong to.
    /// </summary>
    public ValueTask<DocumentResult<RaftStatusDocument>> RaftStatusOfAsync(string node, CancellationToken cancel = default) =>
        DocumentAsync($"/raft/status?node={Uri.EscapeDataString(node)}", DocumentsJson.Default.RaftStatusDocument, cancel);

    /// <summary>Whether the node that is asked is ready (<c>/readyz</c>). If it is not, the client asks again until its timeout.</summary>
    public async ValueTask<bool> IsReadyAsync(CancellationToken cancel = default) => await _sender.SendAsync(
        new KvRequest { Method = "GET", Path = "/readyz" }, static _ => true, static (_, _, _) => false, cancel);

    /// <summary>
    /// Adds a node to shards, first as a learner and then as a voter: <c>POST /raft/join</c>. If this takes longer than
    /// <paramref name="wait"/>, it continues in the cluster. Call again to learn the state.
    /// </summary>
    /// <param name="node">The node's id. The node must run and belong to this cluster.</param>
    /// <param name="address">The node's RPC address.</param>
    /// <param name="shard">The shard; null for all shards.</param>
    /// <param name="wait">How long the server waits, at most 30 s. Must be shorter than
    /// <see cref="FlotillaClientOptions.ReadAttemptTimeout"/>.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> AddNodeAsync(
        string node, HostPort address, int? shard, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync(
            "join", $"nodeid={Uri.EscapeDataString(node)}&addr={Uri.EscapeDataString(address.ToString())}&{ShardOf(shard)}", wait, cancel);

    /// <summary>Removes a node from its shards: <c>POST /raft/leave</c>. Otherwise like <see cref="AddNodeAsync"/>.</summary>
    public ValueTask<DocumentResult<ChangeDocument>> RemoveNodeAsync(
        string node, int? shard, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("leave", $"nodeid={Uri.EscapeDataString(node)}&{ShardOf(shard)}", wait, cancel);

    /// <summary>
    /// Removes a node from all shards, and refuses every certificate of this name that was made until now, as soon as every shard has a
    /// majority without the node. <see cref="ChangeDocument.Revoked"/> says whether that has happened. Otherwise like
    /// <see cref="AddNodeAsync"/>.
    /// </summary>
    public ValueTask<DocumentResult<ChangeDocument>> RemoveNodeAndRevokeAsync(
        string node, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("leave", $"nodeid={Uri.EscapeDataString(node)}&{ShardOf(null)}&revoke=true", wait, cancel);

    /// <summary>
    /// Makes another voter the leader of a shard: <c>POST /raft/transfer</c>. If <paramref name="node"/> is null, this is the
    /// voter with the most complete log, and each call moves the leadership again. Otherwise like <see cref="AddNodeAsync"/>.
    /// </summary>
    public ValueTask<DocumentResult<ChangeDocument>> TransferLeadershipAsync(
        int shard, string? node, TimeSpan wait, CancellationToken cancel = default) => node is null
        ? ChangeAsync(RaftChange("transfer", ShardOf(shard), wait) with { IsRepeatable = false }, cancel)
        : ChangeAsync("transfer", $"nodeid={Uri.EscapeDataString(node)}&{ShardOf(shard)}", wait, cancel);

    /// <summary>Adds a shard: <c>GET /addshard</c>. Slots then move to it.</summary>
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

    /// <summary>Removes a shard: <c>GET /removeshard</c>. Its slots first move to other shards.</summary>
    public ValueTask<DocumentResult<ShardLifeDocument>> RemoveShardAsync(int shard, CancellationToken cancel = default) =>
        DocumentAsync(RepeatableChange("GET", $"/removeshard?shardID={shard}"), DocumentsJson.Default.ShardLifeDocument, cancel);

    /// <summary>Changes the mode of shards: <c>PUT /config/mode</c>. Otherwise like <see cref="AddNodeAsync"/>.</summary>
    /// <param name="mode"><c>raft</c>, <c>sync</c>, <c>chain</c>, <c>quorum</c> or <c>async</c>.</param>
    /// <param name="shard">The shard; null for all shards.</param>
    /// <param name="force">Leaves mode async even if some voters do not answer. Writes that only these voters have are lost.</param>
    /// <param name="wait">How long the server waits for the switch before it answers.</param>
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

    /// <summary>
    /// Changes the version of the ring, or pauses and resumes the moves of slots: <c>PUT /config/ring</c>. Otherwise like
    /// <see cref="AddNodeAsync"/>.
    /// </summary>
    /// <param name="version">The new version; null to keep the present one.</param>
    /// <param name="paused">True: shards begin no moves. False: they do. Null: no change.</param>
    /// <param name="wait">How long the server waits for moving slots before it answers.</param>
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

    /// <summary>Makes leaders take snapshots: <c>POST /raft/snapshot</c>. Otherwise like <see cref="AddNodeAsync"/>.</summary>
    public ValueTask<DocumentResult<ChangeDocument>> SnapshotAsync(int? shard, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("snapshot", ShardOf(shard), wait, cancel);

    /// <summary>
    /// Recovers a shard that has lost its majority for good: <c>POST /raft/recover</c>. Data that only the lost nodes had is
    /// lost. Otherwise like <see cref="AddNodeAsync"/>.
    /// </summary>
    /// <param name="shard">The shard.</param>
    /// <param name="confirm">False changes nothing: the answer says what would be done and lost.</param>
    /// <param name="wait">How long the server waits until the shard has a leader.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> RecoverAsync(
        int shard, bool confirm, TimeSpan wait, CancellationToken cancel = default) => confirm
        ? ChangeAsync("recover", $"{ShardOf(shard)}&confirm=true", wait, cancel)
        : ChangeAsync(RaftChange("recover", $"{ShardOf(shard)}&confirm=false", wait) with { IsAdministrative = false }, cancel);

    /// <summary>
    /// Carries out the recovery that <see cref="RecoverAsync"/> has shown without <c>confirm</c>. It is refused if the survivors or their
    /// logs are others now.
    /// </summary>
    /// <param name="shard">The shard.</param>
    /// <param name="plan">The <see cref="ShardChangeDocument.Plan"/> of that answer.</param>
    /// <param name="wait">How long the server waits until the shard has a leader.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> ConfirmRecoveryAsync(
        int shard, string plan, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("recover", $"{ShardOf(shard)}&confirm=true&plan={Uri.EscapeDataString(plan)}", wait, cancel);

    /// <summary>
    /// Begins new versions in every shard, so that none repeats that a client holds from a lost cluster, and ends all watches:
    /// <c>POST /raft/renew-versions</c>. Call it before you write data of that cluster. Otherwise like <see cref="AddNodeAsync"/>.
    /// </summary>
    /// <param name="above">The highest second number of the versions in that data, or 0.</param>
    /// <param name="wait">How long the server waits until it is done.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> RenewVersionsAsync(
        uint above, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync(RaftChange("renew-versions", $"above={above}", wait) with { IsRepeatable = false }, cancel);

    /// <summary>
    /// Finishes an upgrade: <c>POST /raft/finish-upgrade</c>. Nodes of earlier releases can't take part afterwards. Otherwise
    /// like <see cref="AddNodeAsync"/>.
    /// </summary>
    public ValueTask<DocumentResult<ChangeDocument>> FinishUpgradeAsync(TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("finish-upgrade", ShardOf(null), wait, cancel);

    /// <summary>
    /// Pauses healing and balancing, or lets them go on: <c>POST /raft/pause-placement</c> or <c>/raft/resume-placement</c>. Copies under
    /// way end, and changes that an operator asks for go on.
    /// </summary>
    public ValueTask<DocumentResult<ChangeDocument>> PausePlacementAsync(bool paused, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync(paused ? "pause-placement" : "resume-placement", ShardOf(null), wait, cancel);

    private ValueTask<DocumentResult<ChangeDocument>> ChangeAsync(string what, string fields, TimeSpan wait, CancellationToken cancel) =>
        ChangeAsync(RaftChange(what, fields, wait), cancel);

    private ValueTask<DocumentResult<ChangeDocument>> ChangeAsync(KvRequest request, CancellationToken cancel) =>
        DocumentAsync(request, DocumentsJson.Default.ChangeDocument, cancel);
}
