using Flotilla.Contracts;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Redis.Notifications;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The entry to the operators' commands, in a node or a router. Each command is implemented in the file of its name.</summary>
internal sealed class ClusterChanges : IClusterChanges
{
    private readonly ClusterState _cluster;
    private readonly ClusterStatusSource _status;
    private readonly AdminClient _client;
    private readonly ShardFanOut _shards;
    private readonly UserChanges _document;
    private readonly RemovalPreview _preview;
    private readonly AddNode _addNode;
    private readonly RemoveNode _removeNode;
    private readonly AddShard _addShard;
    private readonly RecoverShard _recoverShard;

    /// <summary>Creates the operations.</summary>
    /// <param name="cluster">The cluster as this process knows it.</param>
    /// <param name="transport">The streams to the nodes.</param>
    /// <param name="calls">Calls the nodes.</param>
    /// <param name="gossip">Knows the owners of slots, and brings the routing table up to date.</param>
    /// <param name="status">What users see of the cluster.</param>
    /// <param name="access">The document of users, which also has the quotas and the settings of placement.</param>
    /// <param name="adoption">Invites nodes that belong to no cluster; null for a router, which can't.</param>
    public ClusterChanges(
        ClusterState cluster, PeerTransport transport, PeerCalls calls, Gossip gossip, ClusterStatusSource status, IAccess access,
        NodeAdoption? adoption)
    {
        _cluster = cluster;
        _status = status;
        _client = new AdminClient(cluster, calls);
        _shards = new ShardFanOut(cluster, _client, gossip.Comparisons);
        _document = new UserChanges(access);
        _preview = new RemovalPreview(cluster, status.Survey, status.IsRouter);
        _addNode = new AddNode(cluster, _shards, status.Survey, _document);
        _removeNode = new RemoveNode(cluster, _client, _shards, _preview, _document);
        _addShard = new AddShard(cluster, transport, calls, gossip.Comparisons, status.Survey, adoption);
        _recoverShard = new RecoverShard(cluster, transport, calls, new RepairSlots(cluster, calls, gossip));
    }

    /// <inheritdoc/>
    public Task<ChangeAnswer> FinishUpgradeAsync(TimeSpan timeout) => RaiseLevel.FinishUpgradeAsync(_status, _shards, timeout);

    /// <inheritdoc/>
    public Task<ChangeAnswer> AddNodeAsync(NodeId node, HostPort? address, ShardChoice shards, TimeSpan timeout) =>
        _addNode.RunAsync(node, address, shards, timeout);

    /// <inheritdoc/>
    public Task<ChangeAnswer> RemoveNodeAsync(
        NodeId node, ShardChoice shards, TimeSpan timeout, Incarnation directory = default, bool atOnce = false) =>
        _removeNode.RunAsync(node, shards, timeout, directory, atOnce);

    /// <inheritdoc/>
    public ChangeAnswer PlanRemoval(NodeId node, ShardChoice shards, bool atOnce) => _preview.Plan(node, shards, atOnce);

    /// <inheritdoc/>
    public Task<ChangeAnswer> TransferAsync(ShardId shard, NodeId node, TimeSpan timeout) =>
        _shards.RunAsync(ShardChoice.One(shard), timeout, (route, end) => new TransferLeadership(node).RunAsync(_client, route, end));

    /// <inheritdoc/>
    public Task<ChangeAnswer> SnapshotAsync(ShardChoice shards, TimeSpan timeout) =>
        _shards.RunAsync(shards with { HostedOnly = false }, timeout, (route, end) => TakeSnapshot.RunAsync(_client, route, end));

    /// <inheritdoc/>
    public Task<ChangeAnswer> RecoverAsync(ShardId shard, bool confirmed, TimeSpan timeout, string? plan = null, bool discards = false) =>
        _recoverShard.RunAsync(shard, confirmed, plan, discards, timeout);

    /// <inheritdoc/>
    public Task<ChangeAnswer> SetModeAsync(ShardMode mode, IReadOnlyCollection<ShardId>? shards, bool force, TimeSpan timeout) =>
        new SetMode(mode, force).RunAsync(_cluster, _shards, shards, timeout);

    /// <inheritdoc/>
    public Task<ChangeAnswer> SetRingAsync(int? version, bool? isPaused, TimeSpan timeout) =>
        _shards.RunAsync(ShardChoice.All, timeout, (route, end) => new SetRing(version, isPaused).RunAsync(_client, route, end));

    /// <inheritdoc/>
    public Task<ChangeAnswer> PausePlacementAsync(bool isPaused, TimeSpan timeout) => _document.PausePlacementAsync(isPaused, timeout);

    /// <inheritdoc/>
    public async Task<ChangeAnswer> SetMaintenanceAsync(NodeId node, TimeSpan duration, TimeSpan timeout) =>
        _preview.RefusalIfUnknown(node) ?? await _document.SetMaintenanceAsync(node.Value, duration, timeout);

    /// <inheritdoc/>
    public Task<ChangeAnswer> SetKeyspaceEventsAsync(KeyEventKinds kinds, TimeSpan timeout) =>
        _document.SetKeyspaceEventsAsync(kinds, timeout);

    /// <inheritdoc/>
    public Task<ChangeAnswer> SetQuotaAsync(string prefix, Quota? quota, TimeSpan timeout) =>
        new SetQuota(_cluster, _client, _shards, _document).RunAsync(prefix, quota, timeout);

    /// <inheritdoc/>
    public Task<ChangeAnswer> RenewVersionsAsync(uint above, TimeSpan timeout) =>
        RenewVersions.RunAsync(_client, _shards, _cluster.Level, above, timeout);

    /// <inheritdoc/>
    public Task<ShardAnswer> AddShardAsync(ShardId shard, HostPort? address) => _addShard.RunAsync(shard, address);

    /// <inheritdoc/>
    public Task<ShardAnswer> RemoveShardAsync(ShardId shard, TimeSpan timeout) => RetireShard.RunAsync(_cluster, _client, shard, timeout);
}
