using System.Collections.Immutable;
using Flotilla.Raft;

namespace Flotilla.Node.Cluster;

/// <summary>Counts how long this process has not heard each node, and so which nodes are gone. Any thread may read it.</summary>
/// <remarks>
/// <list type="number">
/// <item>Time counts only while this process runs, and hears some node. Otherwise it is the one that is away.</item>
/// <item>If a node returns that was gone, the others of its zone begin anew. They are probably about to start too.</item>
/// <item>A node that says that it makes no progress counts as silent. It still answers, until it is gone.</item>
/// </list>
/// </remarks>
/// <param name="cluster">The nodes.</param>
/// <param name="goneAfter">Returns the silence after which a node is gone; null for never.</param>
internal sealed class Silences(ClusterState cluster, Func<NodeId, TimeSpan?> goneAfter) : PeriodicTask("the check for silent nodes")
{
    private const int PeriodMs = 1000;

    private volatile ImmutableDictionary<NodeId, Silence> _nodes = ImmutableDictionary<NodeId, Silence>.Empty;
    private Instant _lookedAt = NodeClock.Now;

    /// <summary>Whether a node answers, and does not say that it makes no progress.</summary>
    public bool Works(NodeId node) => cluster.IsAlive(node) && cluster.TraitsOf(node) is not { IsStalled: true };

    /// <summary>How long a node has been silent; zero if it works.</summary>
    public TimeSpan Of(NodeId node) =>
        Works(node) || IsZoneBack(node) ? TimeSpan.Zero : TimeSpan.FromMilliseconds(_nodes.GetValueOrDefault(node).Ms);

    /// <summary>How much longer a node may be silent before it is gone; null if it never is.</summary>
    public TimeSpan? TimeLeftOf(NodeId node) => goneAfter(node) - Of(node);

    /// <summary>Whether a data directory of a node answers. None stands for any.</summary>
    public bool Answers(NodeId node, Incarnation directory) => cluster.IsAlive(node) && !IsReplaced(node, directory) && !IsGone(node);

    /// <summary>Whether a data directory of a node is gone. None stands for any.</summary>
    public bool IsGone(NodeId node, Incarnation directory = default) =>
        (IsReplaced(node, directory) ? TimeSpan.FromMilliseconds(_nodes.GetValueOrDefault(node).MsOfEarlier) : Of(node))
            >= goneAfter(node);

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> LookAsync(CancellationToken stop)
    {
        var others = cluster.Nodes.Keys.Where(node => node != cluster.Self).ToList();
        var ms = others.Exists(cluster.IsAlive) ? Math.Min(NodeClock.Now.MsSince(_lookedAt), 2 * PeriodMs) : 0;
        _lookedAt = NodeClock.Now;
        _nodes = others.ToImmutableDictionary(static node => node, node =>
        {
            var before = _nodes.GetValueOrDefault(node);
            var directory = cluster.DirectoryOf(node);
            return new Silence(
                Works(node) || IsZoneBack(node) ? 0 : before.Ms + ms,
                directory,
                (directory == before.Directory ? before.MsOfEarlier : before.Ms) + ms);
        });
        return new(TimeSpan.FromMilliseconds(PeriodMs));
    }

    // Placement may see the returned node before the next look does.
    private bool IsZoneBack(NodeId node) => _nodes.Any(other =>
        other.Value.Ms >= goneAfter(other.Key)?.TotalMilliseconds && cluster.ZoneOf(other.Key) == cluster.ZoneOf(node) && Works(other.Key));

    private bool IsReplaced(NodeId node, Incarnation directory) =>
        !directory.IsNone && cluster.DirectoryOf(node) is { IsNone: false } present && present != directory;

    /// <param name="Ms">How long the node has been silent.</param>
    /// <param name="Directory">Its last known data directory.</param>
    /// <param name="MsOfEarlier">How long any earlier directory of it has been silent.</param>
    private readonly record struct Silence(double Ms, Incarnation Directory, double MsOfEarlier);
}
