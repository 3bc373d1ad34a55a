using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Storage.Identity;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Joining;

/// <summary>
/// Finds out with which ring version and format level the cluster of <c>--initial-cluster</c> began. A new cluster begins with the
/// newest. But a node that lost its disk is started with the same flags, and its cluster may have begun with an older release. That
/// cluster has another id, so its nodes would refuse this one. The same happens to a node that was first started with a mistake in
/// its flags.
/// </summary>
/// <remarks>
/// All possible cluster ids follow from the flags, so the answer of any other first node is enough. Before that answer nothing can
/// go wrong: a replica does not vote or store anything until it has heard from the others (<c>Admission</c>), and nodes of another
/// cluster refuse it. Only a shard with one replica needs no other node (docs/operate/grow-and-shrink.md).
/// </remarks>
public static class FirstRing
{
    /// <summary>The flags with which a node begins a cluster.</summary>
    public static GenesisFlags FlagsOf(NodeOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        return new GenesisFlags(options.InitialCluster, options.Shards, options.Replicas)
        {
            Mode = options.Mode,
            Ring = options.Ring,
            Level = options.Level,
        }.Begin(options.InitialClusterToken);
    }

    /// <summary>
    /// Asks the other nodes how their cluster began. Returns its flags if it began at an earlier level than
    /// <paramref name="flags"/> say, and so perhaps with an earlier ring. It also returns them if the cluster began with the flags
    /// of this start, and not with those of the first one. Otherwise returns null.
    /// </summary>
    /// <param name="flags">The flags of this node's first start.</param>
    /// <param name="given">The flags of this start.</param>
    /// <param name="others">The nodes to ask, with their present addresses.</param>
    /// <param name="self">This node.</param>
    /// <param name="incarnation">Its data directory.</param>
    /// <param name="credentials">What this node shows and trusts; null for no TLS.</param>
    /// <param name="cancellation">Stops asking.</param>
    public static async Task<GenesisFlags?> AskAsync(
        GenesisFlags flags, GenesisFlags given, IEnumerable<ClusterMember> others, NodeId self, Incarnation incarnation,
        Credentials? credentials, CancellationToken cancellation)
    {
        ArgumentNullException.ThrowIfNull(flags);
        ArgumentNullException.ThrowIfNull(others);
        var attempts = await Task.WhenAll(others.Where(other => other.Node != self).Select(other =>
            HostPort.TryParse(other.Rpc, out var at, out _)
                ? JoinRequester.AskRpcAsync(at, self, incarnation, credentials, cancellation)
                : Task.FromResult(new JoinAttempt(null, "", IsCertain: true))));
        foreach (var told in attempts.Select(static attempt => attempt.Cluster).OfType<JoinAnswer>())
        {
            var theirs = flags with { Ring = told.Ring, Level = told.FirstLevel };
            if (theirs.Level < flags.Level && theirs.ComputeId() == told.ClusterId)
            {
                return theirs;
            }

            var corrected = given with { Ring = told.Ring, Level = told.FirstLevel };
            if (theirs.ComputeId() != told.ClusterId && corrected.ComputeId() == told.ClusterId)
            {
                return corrected;
            }
        }

        return null;
    }

    /// <summary>Whether a data directory may still belong to a cluster that began earlier.</summary>
    public static bool IsOpen(GenesisFlags flags, bool hasEntered)
    {
        ArgumentNullException.ThrowIfNull(flags);
        return flags.Ring > Ring.First && flags.Members.Count > 1 && !hasEntered;
    }
}

/// <summary>
/// Repeats the question to nodes that are not connected, because they may have been down at the start. It ends once this node's
/// cluster has begun. If the others belong to an earlier cluster, this node starts again.
/// </summary>
internal sealed class FirstRingWatch(
    NodeOptions options, GenesisFlags flags, Incarnation incarnation, ClusterState cluster, PeerTransport transport)
    : PeriodicTask("the search for the first ring of the cluster")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);


    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> LookAsync(CancellationToken stop)
    {
        // A replica that may vote has taken part in this cluster, so the node stays in it.
        if (cluster.Table.Shards.Any(static route => !route.Leader.Leader.IsNone || route.Local is { View.Admitted: true }))
        {
            return null;
        }

        var unheard = options.InitialCluster.Where(member => transport.LinkOf(member.Node)?.Session is null);
        if (await FirstRing.AskAsync(
            flags, FirstRing.FlagsOf(options), unheard, options.NodeId, incarnation, options.Credentials, stop) is null)
        {
            return Period;
        }

        throw new NodeRebuildsException(
            $"Node {options.NodeId} starts again: the other nodes' cluster began with an earlier release, "
                + "or with other flags at first, and has another id.");
    }
}
