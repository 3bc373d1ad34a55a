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

        var otherNode = nodes.FirstOrDefault(other => other.Key != node && IsCertainlyAt(other.Value.Rpc, intended)).Key;
        var match = Match(intended, actual);

        // If the hosts can't be compared, the address is refused only if it is known to be that of another node.
        if (match == AddressMatch.Different || (match == AddressMatch.NeedsLookup && !otherNode.IsNone))
        {
            var whose = otherNode.IsNone ? "" : $", where node {otherNode} is";
            return new GivenAddress($"node {node} is at {known}, not at {given}{whose}: check the name and the address", "");
        }

        var note = match == AddressMatch.Same ? "" : $" (it says that it is at {known}; whether {given} is the same host was not checked)";
        return new GivenAddress(null, note);
    }

    private static bool IsCertainlyAt(string? rpc, HostPort address) =>
        HostPort.TryParse(rpc, out var parsed, out _) && Match(parsed, address) == AddressMatch.Same;

    private static AddressMatch Match(HostPort first, HostPort second)
    {
        if (first.Port != second.Port)
        {
            return AddressMatch.Different;
        }

        if (string.Equals(first.Host, second.Host, StringComparison.OrdinalIgnoreCase))
        {
            return AddressMatch.Same;
        }

        if (AddressesOf(first.Host) is not { } firstIps || AddressesOf(second.Host) is not { } secondIps)
        {
            return AddressMatch.NeedsLookup;
        }

        return firstIps.Intersect(secondIps).Any() ? AddressMatch.Same : AddressMatch.Different;
    }

    /// <summary>The IP addresses of a host; null if only a name lookup could tell.</summary>
    private static IPAddress[]? AddressesOf(string host)
    {
        if (host.Equals("localhost", StringComparison.OrdinalIgnoreCase))
        {
            return [IPAddress.Loopback, IPAddress.IPv6Loopback];
        }

        if (!IPAddress.TryParse(host, out var address))
        {
            return null;
        }

        return [address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address];
    }

    private enum AddressMatch
    {
        Same,
        Different,
        NeedsLookup,
    }
}
