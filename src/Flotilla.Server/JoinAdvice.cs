using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Node.Compatibility;

namespace Flotilla.Server;

/// <summary>Tells an operator how to add a node that belongs to no cluster yet.</summary>
internal static class JoinAdvice
{
    /// <summary>The advice for a node that listens for other nodes at an address.</summary>
    public static string For(NodeOptions options, HostPort rpc)
    {
        if (options.Single is { } single)
        {
            return ForCompatibilityCommand(options, single);
        }

        var addNode = ShellLine.Flotilla("add-node", options.NodeId.Value, rpc.ToString());
        var addVoterUrl = ShellLine.Word($"http://HOST:PORT/AddVoter/{rpc}/{Uri.EscapeDataString(options.NodeId.Value)}");
        var ending = options.Join is null ? $", or start it as {ShellLine.Program} node with --join HOST:RPC." : ".";
        return "Add it at any node of the cluster: " + $"{addNode} --endpoint http://HOST:PORT, " + "or curl " + addVoterUrl + ending;
    }

    // A node that a compatibility command has started serves a single shard. The first node of a shard is added together with the shard.
    private static string ForCompatibilityCommand(NodeOptions options, SingleShard single) => single.IsFirst
        ? "Start the first node of a shard that has a cluster and is among its --peer-shards, "
            + $"or add it at any node of a cluster: curl 'http://HOST:PORT/addshard?shardID={single.Shard}&shardAddress={options.Http}'."
        : $"Add it at a node of shard {single.Shard}: curl -d 'nodeid={single.Number}&addr={options.Rpc}' http://HOST:PORT/raft/join.";
}
