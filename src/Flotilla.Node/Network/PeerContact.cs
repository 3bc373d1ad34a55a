using Flotilla.Contracts.Security;
using Flotilla.Raft;

namespace Flotilla.Node.Network;

/// <summary>An address from this start's flags where another node may be. The handshake tells which node it is.</summary>
/// <param name="Node">The name that the operator gave with the address, or none. It may be wrong.</param>
/// <param name="Address">Its RPC address, <c>HOST:PORT</c>.</param>
/// <param name="IsHttp">The address is its HTTP address instead.</param>
internal sealed record PeerContact(NodeId Node, string Address, bool IsHttp = false)
{
    /// <summary>The addresses in a node's flags, except its own.</summary>
    public static IReadOnlyList<PeerContact> Of(NodeOptions options)
    {
        var contacts = options.InitialCluster
            .Where(member => member.Node != options.NodeId)
            .Select(static member => new PeerContact(member.Node, member.Rpc))
            .ToList();
        if (options.Join is { } join && join != options.Rpc)
        {
            contacts.Add(new PeerContact(default, join.ToString()));
        }

        contacts.AddRange((options.Single?.Peers ?? []).Select(static peer => new PeerContact(default, peer.ToString(), IsHttp: true)));
        return contacts;
    }

    /// <summary>Returns the RPC address. For an HTTP address it asks the node there.</summary>
    /// <exception cref="FormatException">No node reported its RPC address.</exception>
    public async Task<string> RpcAsync(Credentials? credentials)
    {
        if (!IsHttp)
        {
            return Address;
        }

        var (node, reason, _) = await NodeProbe.ProbeAsync(Contracts.HostPort.Parse(Address), credentials);
        return node?.Rpc ?? throw new FormatException(reason);
    }
}
