using System.Net;
using Flotilla.Contracts;
using Flotilla.Node.Cluster;
using Flotilla.Raft;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// Compares the address that an operator gave for a node with the one that the node reports. It compares ports, and hosts if both
/// are IP addresses. It does not look names up, because a host may have many; then a note says that the hosts were not compared.
/// </summary>
/// <param name="Refusal">Why the address belongs to another process, and what to do; null if it may be the same.</param>
/// <param name="Note">A note about what was not checked, for the end of the answer; may be empty.</param>
internal readonly record struct GivenAddress(string? Refusal, string Note)
{
    /// <summary>Compares the addresses.</summary>
    /// <param name="node">The node.</param>
    /// <param name="given">The operator's address, or null.</param>
    /// <param name="known">The node's own address, or null.</param>
    /// <param name="nodes">The addresses of the cluster's nodes.</param>
    public static GivenAddress Compare(NodeId node, string? given, string? known, IReadOnlyDictionary<NodeId, NodeAddresses> nodes)
    {
        if (!HostPort.TryParse(given, out var intended, out _) || !HostPort.TryParse(known, out var actual, out _))
        {
            return new GivenAddress(null, "");
        }

        var otherNode = nodes.FirstOrDefault(n =>
            n.Key != node
            && HostPort.TryParse(n.Value.Rpc, out var taken, out _)
            && taken.Port == intended.Port
            && IsSameHost(taken.Host, intended.Host) == true).Key;

        // If the hosts can't be compared (null), the address is refused only if it is known to be that of another node.
        var isSame = intended.Port == actual.Port ? IsSameHost(intended.Host, actual.Host) : false;
        if (isSame == false || (isSame is null && !otherNode.IsNone))
        {
            var whose = otherNode.IsNone ? "" : $", where node {otherNode} is";
            return new GivenAddress($"node {node} is at {known}, not at {given}{whose}: check the name and the address", "");
        }

        return new GivenAddress(
            null, isSame == true ? "" : $" (it says that it is at {known}; whether {given} is the same host was not checked)");
    }

    /// <summary>Returns null if only a name lookup could tell.</summary>
    private static bool? IsSameHost(string one, string other)
    {
        if (string.Equals(one, other, StringComparison.OrdinalIgnoreCase))
        {
            return true;
        }

        return AddressesOf(one) is { } first && AddressesOf(other) is { } second ? first.Intersect(second).Any() : null;
    }

    private static IPAddress[]? AddressesOf(string host) =>
        host.Equals("localhost", StringComparison.OrdinalIgnoreCase) ? [IPAddress.Loopback, IPAddress.IPv6Loopback]
        : IPAddress.TryParse(host, out var address) ? [address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address]
        : null;
}
