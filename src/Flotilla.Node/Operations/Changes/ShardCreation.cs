using Flotilla.Contracts;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Changes;

/// <summary>Adds shards, from any process. It asks a node to create the shard, whose leader then does the rest. Thread-safe.</summary>
/// <param name="cluster">The cluster as this process knows it.</param>
/// <param name="transport">The streams to the nodes.</param>
/// <param name="comparisons">Brings the routing table up to date.</param>
/// <param name="survey">What placement knows of them.</param>
/// <param name="here">Creates a shard in this process; null for a router.</param>
internal sealed class ShardCreation(
    ClusterState cluster, PeerTransport transport, Comparisons comparisons, FleetSurvey survey, ChangeServer? here)
{
    private const int PollMs = 50;
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(3);

    /// <summary>Creates a shard; see <see cref="IClusterChanges.AddShardAsync"/>.</summary>
    public async Task<ShardAnswer> AddAsync(ShardId shard, HostPort? address)
    {
        var deadline = NodeClock.Now.PlusMs(Timeout.TotalMilliseconds);
        while (true)
        {
            var (node, answer) = await ChooseAsync(shard, address);
            if (answer is null)
            {
                // Only this node: if the answer is lost, another node might be chosen, and the shard would exist twice.
                var again = NodeClock.Now.PlusMs(Timeout.TotalMilliseconds);
                answer = await RequestAsync(shard, node);
                while (answer.Code == ChangeCode.Unreachable && node != cluster.Self && NodeClock.Now < again)
                {
                    // The first stream to a new node ends if both sides have dialled.
                    await Machine.Current.Delay(PollMs);
                    var next = await RequestAsync(shard, node);
                    answer = next.Code == ChangeCode.Done || next.IsInDoubt ? next : answer;
                }

                return answer;
            }

            // A process that has just joined does not know all shards and nodes yet, and the others may not know it.
            var mayPass = answer.Code is ChangeCode.NotReady or ChangeCode.Unknown or ChangeCode.Unreachable;
            if (!mayPass || NodeClock.Now >= deadline)
            {
                return answer;
            }

            await Machine.Current.Delay(PollMs);
        }
    }

    /// <summary>Chooses the node that creates the shard. If there is none, or the shard exists, it returns the answer instead.</summary>
    private async Task<(NodeId Node, ShardAnswer? Answer)> ChooseAsync(ShardId shard, HostPort? address)
    {
        var reachesMajority = await comparisons.CatchUpAsync();
        var table = cluster.Table;
        if (!table.IsComplete)
        {
            return (default, Refused(shard, ChangeCode.NotReady, "This process has not learned yet which shards there are."));
        }

        if (table.Of(shard) is { } known)
        {
            // This may be a retry after a lost answer. It succeeds if it names the shard's node, or no node while the shard is new.
            var host = address is { } there ? FindAt(there) : default;
            var (isThere, state) = (known.Members.Contains(host) || known.First == host, ClusterState.NameOf(known.Facts.State));
            return (default, (host.IsNone ? address is null && known.Facts.State == ShardState.Joining : isThere)
                ? new ShardAnswer(
                    ChangeCode.Done,
                    shard,
                    state,
                    host.IsNone && known.Voters is [var voter, ..] ? voter : host,
                    $"shard {shard} is {state}")
                : Refused(shard, ChangeCode.Refused, $"Shard {shard} exists already: it is {state}. Give the new one another number."));
        }

        if (cluster.IsRetired(shard))
        {
            return (default, Refused(
                shard, ChangeCode.Refused, $"Shard {shard} was removed, and shard numbers can't be reused. "
                    + "Give the new one another number."));
        }

        // A shard that only a partitioned minority knows would miss commands for all shards, and its number could be given twice.
        if (!reachesMajority)
        {
            return (default, Refused(shard, ChangeCode.NotReady, "This process reaches no majority of any shard. Ask another one."));
        }

        var node = address is { } at ? FindAt(at) : PlacementRule.BestAddition(new ShardMembership(shard, [], [], []), survey.Take());
        if (node.IsNone && address is { } unknown)
        {
            (node, var refusal) = await AdoptAsync(shard, unknown);
            if (refusal is not null)
            {
                return (default, refusal);
            }
        }

        if (node.IsNone)
        {
            return (default, Refused(
                shard, ChangeCode.Unknown,
                address is null
                    ? "No running node could be chosen automatically: a removed node is used only if you give its address. "
                        + $"If each process serves one shard, start one for this shard: flotilla shard --shard-id {shard} --node-id 1, "
                        + "with --peer-shards."
                    : $"No node is known at {address}; the nodes are {string.Join(", ", cluster.Nodes
                        .OrderBy(static n => n.Key)
                        .Select(static n => $"{n.Key} (HTTP {n.Value.Http ?? "?"}, RPC {n.Value.Rpc ?? "?"})"))}. {(here is null
                            ? "Start it with --join first, add it at a node rather than here if it waits, or give none."
                            : "Start it there first, or give none.")}"));
        }

        return IsHere(node) || transport.LinkOf(node)?.Session is not null
            ? (node, null)
            : (default, Refused(shard, ChangeCode.Unreachable, $"Node {node} can't be reached from here."));
    }

    /// <summary>Tells a process at an unknown address about this cluster, because it may wait to be added.</summary>
    /// <returns>The connected node; or no node and the reason; or neither, if no node answers there.</returns>
    private async Task<(NodeId Node, ShardAnswer? Refusal)> AdoptAsync(ShardId shard, HostPort address)
    {
        var (probe, reason, isLate) = here is null ? default : await NodeProbe.ProbeAsync(address, transport.Credentials);
        if (probe is null)
        {
            // "Unknown" would tell the operator that the address is wrong.
            return (default, isLate ? Refused(shard, ChangeCode.Unreachable, $"{address} is not ready, so ask again: {reason}") : null);
        }

        if (probe.OnlyShard is { } only && only != shard)
        {
            return (default, Refused(
                shard,
                ChangeCode.OtherShard,
                $"Node {probe.Node} at {address} serves only shard {only}. Start another one for shard {shard}."));
        }

        var (code, detail) = await here!.AdoptAsync(probe.Node, probe.Rpc, Timeout);
        return code == ChangeCode.Done ? (probe.Node, null) : (default, Refused(shard, code, $"Node {probe.Node}: {detail}."));
    }

    private async Task<ShardAnswer> RequestAsync(ShardId shard, NodeId node)
    {
        if (IsHere(node))
        {
            var (reply, words) = here!.Create(shard);
            return AnswerOf(reply.Code, words);
        }

        if (transport.LinkOf(node)?.Session is not { } session)
        {
            return Refused(shard, ChangeCode.Unreachable, $"Node {node} can't be reached from here.");
        }

        // The shard has no leader yet, so the call ends with the answer or at its deadline.
        var nobody = new ShardRoute(shard, default, ShardMembers.First([node]), SlotSet.Empty, local: null);
        var call = new AwaitedReply(nobody, anyReplica: true, NodeClock.Now.PlusMs(Timeout.TotalMilliseconds));
        var create = new ShardChange(ChangeKind.CreateShard, node);
        var request = CallRequest.ChangeOf(0, shard, (int)Timeout.TotalMilliseconds, create);
        var (outcome, answered) = await session.ForwardAsync(call, request);
        return outcome == ForwardOutcome.Answered && answered.Change is { } said
            ? AnswerOf(said.Code, answered.Detail)
            : Refused(shard, ChangeCode.Unreachable, $"Node {node} did not answer.") with { IsInDoubt = outcome != ForwardOutcome.NotSent };

        ShardAnswer AnswerOf(ChangeCode code, string? detail) => code == ChangeCode.Done
            ? new ShardAnswer(code, shard, "joining", node, $"shard {shard} is created at {node}")
            : Refused(shard, code, detail);
    }

    private bool IsHere(NodeId node) => node == cluster.Self && here is not null;

    /// <summary>Finds a node by its port. Host names are compared too, but all loopback names are equal.</summary>
    private NodeId FindAt(HostPort at)
    {
        foreach (var (node, addresses) in cluster.Nodes.OrderBy(static n => n.Key))
        {
            if (IsSame(at, addresses.Http) || IsSame(at, addresses.Rpc))
            {
                return node;
            }
        }

        return default;
    }

    private static bool IsSame(HostPort one, string? other) =>
        other is not null && HostPort.TryParse(other, out var parsed, out _) && parsed.Port == one.Port
        && (string.Equals(parsed.Host, one.Host, StringComparison.OrdinalIgnoreCase) || (IsLoopback(parsed.Host) && IsLoopback(one.Host)));

    private static bool IsLoopback(string host) =>
        host is "localhost" or "::1" or "[::1]" || host.StartsWith("127.", StringComparison.Ordinal);

    private static ShardAnswer Refused(ShardId shard, ChangeCode code, string? detail) => new(code, shard, null, default, detail);
}
