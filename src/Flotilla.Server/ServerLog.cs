using Flotilla.Contracts;
using Flotilla.Raft;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>Log messages of the composition root. Event ids are stable: 3000 and up.</summary>
internal static partial class ServerLog
{
    [LoggerMessage(
        EventId = 3000, Level = LogLevel.Warning,
        Message = "{Difference} To end this warning, set the flag to its original value. "
            + "To use another value, start every node with an empty data directory.")]
    public static partial void FlagIgnored(this ILogger log, string difference);

    [LoggerMessage(
        EventId = 3001, Level = LogLevel.Information,
        Message = "Node {Node} has joined cluster {ClusterId:x16} through {Contact} ({Nodes} nodes). "
            + "It has no replicas until a shard needs one.")]
    public static partial void Joined(this ILogger log, NodeId node, ulong clusterId, string contact, int nodes);

    [LoggerMessage(
        EventId = 3002, Level = LogLevel.Information, Message = "HTTP on {Http} and RPC on {Rpc} answer not_joined "
            + "until this node has joined a cluster. {Next}")]
    public static partial void WaitsToBeAdded(this ILogger log, HostPort http, HostPort rpc, string next);

    [LoggerMessage(
        EventId = 3003, Level = LogLevel.Information,
        Message = "Node {Node} was added to cluster {ClusterId:x16} by node {Caller} ({Nodes} nodes). "
            + "It has no replicas until a shard needs one.")]
    public static partial void Adopted(this ILogger log, NodeId node, ulong clusterId, NodeId caller, int nodes);

    [LoggerMessage(
        EventId = 3004, Level = LogLevel.Information,
        Message = "Node {Node} has an empty data directory, but its cluster {ClusterId:x16} exists. It has joined as an empty node. "
            + "If it was a member before, flotilla status says how it gets its replicas back.")]
    public static partial void Rejoined(this ILogger log, NodeId node, ulong clusterId);

    [LoggerMessage(
        EventId = 3011, Level = LogLevel.Information,
        Message = "This node plans for {Memory} MiB of memory. CPU cores: {Cores}. Event loops: {Loops}.")]
    public static partial void PlansResources(this ILogger log, long memory, double cores, int loops);

    [LoggerMessage(EventId = 3008, Level = LogLevel.Information, Message = "Node {Node} has bootstrapped cluster {ClusterId:x16}.")]
    public static partial void Bootstrapped(this ILogger log, NodeId node, ulong clusterId);

    [LoggerMessage(EventId = 3005, Level = LogLevel.Warning, Message = "Other machines can't reach {Address}{Meaning}. "
        + "Give this machine's address with {Flag}{Remedy}.")]
    public static partial void OnlyReachedFromHere(this ILogger log, HostPort address, string meaning, string flag, string remedy);

    [LoggerMessage(EventId = 3006, Level = LogLevel.Warning, Message = "This node advertises the address {Told}, which each other node "
        + "takes to mean its own machine. Set an address that they can reach with --initial-cluster {Node}=HOST:RPC.")]
    public static partial void AdvertisedAsAnyAddress(this ILogger log, HostPort told, NodeId node);

    [LoggerMessage(EventId = 3007, Level = LogLevel.Warning, Message = "This node advertises the address {Told}, but this "
        + "machine can't resolve {Name}. If other nodes can't either, they won't find this node: check --initial-cluster {Node}=HOST:RPC.")]
    public static partial void AdvertisedAsUnknownName(this ILogger log, HostPort told, string name, NodeId node);

    [LoggerMessage(
        EventId = 2602, Level = LogLevel.Warning,
        Message = "Node {Node} begins with an empty data directory, because its old data could not be used. The old data is in {Aside}; "
            + "delete it when you no longer need it.")]
    public static partial void BeginsAnew(this ILogger log, NodeId node, string aside);

    [LoggerMessage(
        EventId = 3022, Level = LogLevel.Warning,
        Message = "New certificates can't be used, so the earlier ones stay in use until the files are fixed: {Reason}")]
    public static partial void CertificatesStay(this ILogger log, string reason);
}
