using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Primitives;
using Flotilla.Shards;
using Flotilla.Storage.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Node.Operations.Joining;

/// <summary>
/// Asks a node's peers whether its cluster still serves below <see cref="FormatLevel.Oldest"/>, before the node converts its data
/// directory. This release could not work with such a cluster, and the old release could not read the converted directory.
/// </summary>
/// <remarks>
/// The check spares the operator a node that can neither serve nor go back. Safety does not rest on it. A peer that is unreachable now
/// is refused later, unless it can read <see cref="FormatLevel.Oldest"/>, and then it only delays the shards that it leads.
/// </remarks>
public static class ConversionCheck
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(2);

    /// <summary>Why the node must not convert its data directory; null if no peer that answers serves at an old level.</summary>
    /// <param name="options">The node's options.</param>
    /// <param name="identity">Its data directory.</param>
    /// <param name="peers">The addresses at which it has known other nodes.</param>
    /// <param name="stop">Ends the check.</param>
    public static async Task<string?> RefusalAsync(
        NodeOptions options, NodeIdentity identity, IEnumerable<ClusterMember> peers, CancellationToken stop)
    {
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(identity);
        var others = peers.Where(peer => peer.Node != identity.Node).Distinct().ToList();
        var levels = await Task.WhenAll(others.Select(peer => LevelAtAsync(peer, identity, options.Credentials, stop)));
        var oldAt = Array.FindIndex(levels, static level => level < FormatLevel.Oldest);
        if (oldAt < 0)
        {
            return null;
        }

        return $"Node {others[oldAt].Node} at {others[oldAt].Rpc} still serves at format level {levels[oldAt]}, and release {Release.Own} "
            + $"needs level {FormatLevel.Oldest}. Nothing was changed in {options.DataDir}. "
            + "Either stop all nodes, and then start them with this release, which converts their data. "
            + $"Or, to stay online, start this node with its old release again, upgrade all nodes to {Release.NameOfPrevious}, and run "
            + "flotilla upgrade finish first (docs/operate/upgrade.md).";
    }

    // The format level of this node's cluster, as a peer sees it; null if it does not answer, or belongs to another cluster.
    private static async Task<int?> LevelAtAsync(
        ClusterMember peer, NodeIdentity identity, Credentials? credentials, CancellationToken stop)
    {
        if (!HostPort.TryParse(peer.Rpc, out var address, out _))
        {
            return null;
        }

        // Every release answers a request to join with the level, and changes nothing. It would refuse a node that can't read its level.
        var request = new JoinRequestMessage(PeerFrame.ProtocolVersion, identity.Node, identity.Incarnation) { Release = Release.Own };
        try
        {
            using var channel = new RpcChannel(address, new RpcChannelOptions { Credentials = credentials });
            var reply = await channel.UnaryAsync(JoinCodec.Path, JoinCodec.ToProto(request), Proto.JoinReply.Parser, Timeout, stop);
            var cluster = JoinCodec.FromProto(reply);
            return cluster.ClusterId == identity.ClusterId ? cluster.Level : null;
        }
        catch (Exception e) when (e is RpcException or PeerFormatException or CredentialsException)
        {
            stop.ThrowIfCancellationRequested();
            return null;
        }
    }
}
