using Flotilla.Contracts;
using Flotilla.Raft;
using Flotilla.Redis.Notifications;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node;

/// <summary>
/// Operators' commands: changes of nodes, shards, modes and the ring. Each method asks the leaders of the shards, repeats the request if a
/// leader changes, and waits until the change is done or <c>timeout</c> has passed. A change that was begun then continues by itself. All
/// methods are idempotent: call one again to get the status of its change. Thread-safe. Expected failures are results, not exceptions.
/// </summary>
public interface IClusterChanges
{
    /// <summary>
    /// Ends an upgrade: raises every shard to the newest format level that all nodes can read. Refused while a process can't read
    /// that level or a member is down; the answer names them. Afterwards processes of earlier releases are refused
    /// (docs/operate/upgrade.md).
    /// </summary>
    Task<ChangeAnswer> FinishUpgradeAsync(TimeSpan timeout);

    /// <summary>
    /// Makes a node a voter. It is a learner first. If the node and all voters have zones, adding it to all shards only admits it to the
    /// cluster, and automatic placement then gives it its share of the replicas.
    /// </summary>
    /// <param name="node">The node. It must run, and belong to this cluster or wait to be added to one.</param>
    /// <param name="address">Its RPC address; null if the cluster knows it.</param>
    /// <param name="shards">The shards that it joins.</param>
    /// <param name="timeout">How long to wait.</param>
    Task<ChangeAnswer> AddNodeAsync(NodeId node, HostPort? address, ShardChoice shards, TimeSpan timeout);

    /// <summary>Removes a node, with its present data directory, from shards. If it is healthy, other nodes get its copies first.</summary>
    /// <param name="node">The node, dead or alive.</param>
    /// <param name="shards">The shards; here <see cref="ShardChoice.Hosted"/> means all.</param>
    /// <param name="timeout">How long to wait.</param>
    /// <param name="directory">Remove only this data directory; none for any directory.</param>
    /// <param name="atOnce">Do not wait for other nodes to get its copies.</param>
    Task<ChangeAnswer> RemoveNodeAsync(
        NodeId node, ShardChoice shards, TimeSpan timeout, Incarnation directory = default, bool atOnce = false);

    /// <summary>Says what <see cref="RemoveNodeAsync"/> would do in each shard of the node, and changes nothing.</summary>
    ChangeAnswer PlanRemoval(NodeId node, ShardChoice shards, bool atOnce);

    /// <summary>Keeps one node from being replaced, and from getting replicas, for a time. A time of zero ends that.</summary>
    Task<ChangeAnswer> SetMaintenanceAsync(NodeId node, TimeSpan duration, TimeSpan timeout);

    /// <summary>Pauses or resumes healing and balancing. Copies under way are finished.</summary>
    Task<ChangeAnswer> PausePlacementAsync(bool isPaused, TimeSpan timeout);

    /// <summary>Changes Redis's setting <c>notify-keyspace-events</c> for the whole cluster.</summary>
    Task<ChangeAnswer> SetKeyspaceEventsAsync(KeyEventKinds kinds, TimeSpan timeout);

    /// <summary>Sets the quota of a prefix, or with null removes it. Done when the logs of all shards have the new table.</summary>
    Task<ChangeAnswer> SetQuotaAsync(string prefix, Quota? quota, TimeSpan timeout);

    /// <summary>Hands a shard's leadership to <paramref name="node"/>, or to the most caught-up voter if no node is named.</summary>
    Task<ChangeAnswer> TransferAsync(ShardId shard, NodeId node, TimeSpan timeout);

    /// <summary>
    /// Creates a shard: empty, joining, with one replica. It then gets its other replicas, becomes active and receives slots.
    /// </summary>
    /// <param name="shard">Its number, which no shard has had before.</param>
    /// <param name="address">The HTTP or RPC address of the node to create it on; null for the node with the least data.</param>
    Task<ShardAnswer> AddShardAsync(ShardId shard, HostPort? address);

    /// <summary>Makes a shard move its slots to the others and then retire. It continues by itself.</summary>
    Task<ShardAnswer> RemoveShardAsync(ShardId shard, TimeSpan timeout);

    /// <summary>Switches shards to another replication mode (docs/operate/modes.md).</summary>
    /// <param name="mode">The mode.</param>
    /// <param name="shards">The shards; null for all.</param>
    /// <param name="force">Leave mode async without the voters that do not answer. Writes that only they hold are lost. Other
    /// switches never need this.</param>
    /// <param name="timeout">How long to wait.</param>
    Task<ChangeAnswer> SetModeAsync(ShardMode mode, IReadOnlyCollection<ShardId>? shards, bool force, TimeSpan timeout);

    /// <summary>
    /// Changes the version of the ring (docs/internals/sharding.md), or pauses or resumes moves of slots. Done once every slot is where it
    /// should be, or moves are paused.
    /// </summary>
    /// <param name="version">The version, never below the present one; null for no change.</param>
    /// <param name="isPaused">True: shards begin no moves, but finish those under way. False: they begin moves. Null: no change.</param>
    /// <param name="timeout">How long to wait.</param>
    Task<ChangeAnswer> SetRingAsync(int? version, bool? isPaused, TimeSpan timeout);

    /// <summary>
    /// Makes every shard continue with record versions higher than any before, and ends all watches, before data of a lost cluster is
    /// restored. So no version that a client still holds from that cluster is issued again (<see cref="Renewal"/>).
    /// </summary>
    /// <param name="above">The highest mode epoch in the data to restore, or 0.</param>
    /// <param name="timeout">How long to wait.</param>
    Task<ChangeAnswer> RenewVersionsAsync(uint above, TimeSpan timeout);

    /// <summary>
    /// Continues a shard that lost its majority for good. The survivor with the newest log becomes its only voter. Writes that only
    /// other replicas hold are lost. Afterwards every slot has one owner, even if the shard itself needed no recovery.
    /// </summary>
    /// <param name="shard">The shard.</param>
    /// <param name="confirmed">False for a dry run: the answer says what would change.</param>
    /// <param name="timeout">How long to wait.</param>
    /// <param name="plan">The <see cref="ShardProgress.Plan"/> of a dry run: refuse if the survivors are others now. Null for any.</param>
    /// <param name="discards">If no replica of the shard is left, retires the shard, and gives its slots to the others.</param>
    Task<ChangeAnswer> RecoverAsync(ShardId shard, bool confirmed, TimeSpan timeout, string? plan = null, bool discards = false);

    /// <summary>Makes the leaders take snapshots of everything that they have applied.</summary>
    Task<ChangeAnswer> SnapshotAsync(ShardChoice shards, TimeSpan timeout);
}

/// <summary>Which shards a change is for.</summary>
/// <param name="Only">This shard alone, or null.</param>
/// <param name="HostedOnly">Without <paramref name="Only"/>: the shards with a replica on the node asked, or all if it has none.</param>
public readonly record struct ShardChoice(ShardId? Only, bool HostedOnly)
{
    /// <summary>Every shard.</summary>
    public static ShardChoice All => default;

    /// <summary>Every shard with a replica on the node asked.</summary>
    public static ShardChoice Hosted => new(null, true);

    /// <summary>One shard.</summary>
    public static ShardChoice One(ShardId shard) => new(shard, false);
}

/// <summary>The status of a change in one shard.</summary>
/// <param name="Shard">The shard.</param>
/// <param name="Code">The outcome so far.</param>
/// <param name="Detail">An explanation, or null.</param>
public sealed record ShardProgress(ShardId Shard, ChangeCode Code, string? Detail)
{
    /// <summary>After the dry run of a recovery: names the survivors and the ends of their logs.</summary>
    public string? Plan { get; init; }

    /// <summary>The change may have begun, although the code is a refusal: the node that was asked for it has not confirmed it.</summary>
    public bool IsInDoubt { get; init; }
}

/// <summary>The status of the creation or removal of a shard.</summary>
/// <param name="Code">Done if it has begun; else why not.</param>
/// <param name="Shard">The shard.</param>
/// <param name="State">Its state now: joining, leaving or retired; null if nothing was changed.</param>
/// <param name="Node">The node that creates it; none for a removal.</param>
/// <param name="Detail">An explanation.</param>
public sealed record ShardAnswer(ChangeCode Code, ShardId Shard, string? State, NodeId Node, string? Detail)
{
    /// <summary>The change may have begun, although the code is a refusal: the node that was asked for it has not confirmed it.</summary>
    public bool IsInDoubt { get; init; }
}

/// <summary>The status of a cluster change.</summary>
/// <param name="Code">Done if every shard has the change; else the first refusal, or that the change is under way.</param>
/// <param name="Shards">Each shard, in order.</param>
/// <param name="Detail">For a refusal: why, and what to do.</param>
public sealed record ChangeAnswer(ChangeCode Code, IReadOnlyList<ShardProgress> Shards, string? Detail)
{
    /// <summary>The certificates of a removed node are refused, also if its removal is still under way.</summary>
    public bool IsRevoked { get; init; }

    /// <summary>An added node has a zone, and gets its share of the replicas by itself.</summary>
    public bool IsAdmitted { get; init; }

    /// <summary>Sentences about the copies or the zone tolerance that a removal costs, or about the slots of a recovery.</summary>
    public IReadOnlyList<string> Warnings { get; init; } = [];

    /// <summary>Whether the code comes from a shard in which the change may have begun despite the refusal.</summary>
    public bool IsInDoubt => Shards.Any(shard => shard.IsInDoubt && shard.Code == Code);
}
