using System.Collections.Immutable;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;

namespace Flotilla.Node.Cluster;

/// <summary>
/// The failure detector for replacing replicas. It tracks how long this process has not heard from each node. A node is gone once it has
/// been silent for <c>--replace-after</c>, and its replicas may then be replaced. Any thread may read it.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Time counts only while this process runs and hears from some node. Otherwise this process itself is the absent one.</item>
/// <item>When a node that was gone returns, the timers of the others in its zone restart. They are probably about to start too.</item>
/// <item>A node that reports that it is stalled counts as silent. It still counts as answering until it is gone.</item>
/// <item>A node in a crash loop counts as silent since its first failure, until it has run stably.</item>
/// <item>A graceful shutdown is no failure, but the node is silent until it runs again.</item>
/// <item>A node in maintenance is never gone, and its restarts do not count as a crash loop.</item>
/// </list>
/// </remarks>
/// <param name="cluster">The nodes.</param>
/// <param name="goneAfter">Returns the silence after which a node is gone; null for never.</param>
/// <param name="maintenanceLeft">Returns how much longer a node is in maintenance; zero if it is not.</param>
/// <param name="bootOf">Returns the boot number of a node's connected process; null without a connection.</param>
internal sealed class Silences(
    ClusterState cluster, Func<NodeId, TimeSpan?> goneAfter, Func<NodeId, TimeSpan> maintenanceLeft, Func<NodeId, ulong?> bootOf)
    : PeriodicTask("the check for silent nodes")
{
    private const int PeriodMs = 1000;

    /// <summary>A node runs stably once it has worked for this long, or for <c>--replace-after</c> if that is shorter.</summary>
    private const double StableMs = 120_000;

    /// <summary>How long a removal waits for a silent node if <c>--replace-after</c> is off.</summary>
    private static readonly TimeSpan DefaultRemovalTimeout = TimeSpan.FromMinutes(10);

    private volatile ImmutableDictionary<NodeId, Silence> _nodes = ImmutableDictionary<NodeId, Silence>.Empty;
    private Instant _checkedAt = NodeClock.Now;

    /// <summary>Whether a node answers, and does not say that it makes no progress.</summary>
    public bool Works(NodeId node) => cluster.IsAlive(node) && cluster.TraitsOf(node) is not { IsStalled: true };

    /// <summary>A node's failures since it last ran stably.</summary>
    public FailureHistory FailuresOf(NodeId node) => _nodes.GetValueOrDefault(node).History;

    /// <summary>How much longer a node is in maintenance; zero if it is not.</summary>
    public TimeSpan MaintenanceLeftOf(NodeId node) => maintenanceLeft(node);

    /// <summary>Whether an operator has put a node into maintenance, and that has not expired.</summary>
    public bool IsInMaintenance(NodeId node) => maintenanceLeft(node) > TimeSpan.Zero;

    /// <summary>How long a node has been silent or in a crash loop; zero if it works.</summary>
    public TimeSpan Of(NodeId node)
    {
        var history = FailuresOf(node);
        var crashLoopMs = history.IsCrashLoop ? history.SpanMs : 0;
        return TimeSpan.FromMilliseconds(Math.Max(UnbrokenOf(node).TotalMilliseconds, crashLoopMs));
    }

    /// <summary>How long a node has been silent since it last worked, whatever its earlier failures; zero if it works.</summary>
    public TimeSpan UnbrokenOf(NodeId node) =>
        TimeSpan.FromMilliseconds(Works(node) || IsZoneBack(node) ? 0 : _nodes.GetValueOrDefault(node).Ms);

    /// <summary>How much longer a node may be silent before it is gone; null if it never is.</summary>
    public TimeSpan? TimeLeftOf(NodeId node) => goneAfter(node) - Of(node);

    /// <summary>Whether a node answers and runs with the given data directory. A directory of none matches any.</summary>
    public bool Answers(NodeId node, Incarnation directory) => cluster.IsAlive(node) && !IsReplaced(node, directory) && !IsGone(node);

    /// <summary>Whether the given data directory of a node is gone. A directory of none matches any.</summary>
    public bool IsGone(NodeId node, Incarnation directory = default)
    {
        // A node that has returned with an empty disk works again, but its earlier directory stays silent.
        var silence = IsReplaced(node, directory)
            ? TimeSpan.FromMilliseconds(_nodes.GetValueOrDefault(node).EarlierDirectoryMs)
            : Of(node);
        return silence >= goneAfter(node) && !IsInMaintenance(node);
    }

    /// <summary>Whether a removal should stop waiting for a silent node. Unlike <see cref="IsGone"/>, this always has a timeout.</summary>
    public bool IsGivenUp(NodeId node) => Of(node) >= RemovalTimeoutOf(node) && !IsInMaintenance(node);

    /// <summary>Whether a node outside maintenance has been silent for the whole removal timeout, without interruption.</summary>
    public bool IsDead(NodeId node) => UnbrokenOf(node) >= RemovalTimeoutOf(node) && !IsInMaintenance(node);

    /// <summary>Whether a node now runs with another data directory than this one.</summary>
    public bool IsReplaced(NodeId node, Incarnation directory) =>
        !directory.IsNone && cluster.DirectoryOf(node) is { IsNone: false } present && present != directory;

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var others = cluster.Nodes.Keys.Where(node => node != cluster.Self).ToList();
        var hearsOthers = others.Exists(cluster.IsAlive);

        // The time to add to the silences (rule 1). A longer gap between two ticks means that this process was paused.
        var elapsedMs = hearsOthers ? Math.Min(NodeClock.Now.MsSince(_checkedAt), 2 * PeriodMs) : 0;
        _checkedAt = NodeClock.Now;
        _nodes = others.ToImmutableDictionary(static node => node, node =>
        {
            var before = _nodes.GetValueOrDefault(node);
            var directory = cluster.DirectoryOf(node);
            var boot = Works(node) ? bootOf(node) : null;
            var silentMs = Works(node) || IsZoneBack(node) ? 0 : before.Ms + elapsedMs;

            // When the node comes back with a new directory, its silence so far goes on as that of the earlier directory.
            var earlierDirectoryMs = (directory == before.Directory ? before.EarlierDirectoryMs : before.Ms) + elapsedMs;
            var history = hearsOthers ? NextHistory(node, before, boot, elapsedMs) : before.History;
            return new Silence(silentMs, directory, earlierDirectoryMs, boot, history);
        });
        return new(TimeSpan.FromMilliseconds(PeriodMs));
    }

    private TimeSpan RemovalTimeoutOf(NodeId node) => goneAfter(node) ?? DefaultRemovalTimeout;

    private FailureHistory NextHistory(NodeId node, Silence before, ulong? boot, double elapsedMs)
    {
        if (IsInMaintenance(node))
        {
            return default;
        }

        // The boot number also shows a restart that was too quick for two ticks to notice.
        if (before.Boot is { } endedBoot && boot != endedBoot)
        {
            var wasGraceful = cluster.HasAnnouncedShutdown(node, before.Directory, endedBoot);
            return (wasGraceful ? before.History : before.History.AfterFailure()).AfterDowntime(elapsedMs);
        }

        var stableMs = Math.Min(StableMs, goneAfter(node)?.TotalMilliseconds ?? StableMs);
        return before.Boot is null ? before.History.AfterDowntime(elapsedMs) : before.History.AfterUptime(elapsedMs, stableMs);
    }

    // Whether a node of the same zone was gone at the last tick and works now (rule 2). This is checked on demand, since placement may see
    // the returned node before the next tick does. A node that keeps failing and returning says nothing about its zone.
    private bool IsZoneBack(NodeId node) => _nodes.Any(other =>
    {
        var wasGone = other.Value.Ms >= goneAfter(other.Key)?.TotalMilliseconds;
        return wasGone && !other.Value.History.IsUnstable && AreInSameZone(other.Key, node) && Works(other.Key);
    });

    private bool AreInSameZone(NodeId one, NodeId other) =>
        string.Equals(cluster.ZoneOf(one), cluster.ZoneOf(other), StringComparison.OrdinalIgnoreCase);

    /// <param name="Ms">How long the node has been silent.</param>
    /// <param name="Directory">Its last known data directory.</param>
    /// <param name="EarlierDirectoryMs">How long any earlier directory of it has been silent.</param>
    /// <param name="Boot">The boot number of its process; null while it does not work.</param>
    /// <param name="History">Its failures since it last ran stably.</param>
    private readonly record struct Silence(
        double Ms, Incarnation Directory, double EarlierDirectoryMs, ulong? Boot, FailureHistory History);
}
