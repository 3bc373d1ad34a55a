using Flotilla.Contracts;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// The command <c>add-shard</c>: chooses a node, and sends it <see cref="CreateShard"/>. The new shard's leader does the rest. Thread-safe.
/// </summary>
/// <param name="cluster">The cluster as this process knows it.</param>
/// <param name="transport">The streams to the nodes.</param>
/// <param name="calls">Calls the chosen node.</param>
/// <param name="comparisons">Brings the routing table up to date.</param>
/// <param name="survey">What placement knows of the nodes.</param>
/// <param name="adoption">Invites a node that belongs to no cluster; null for a router, which can't.</param>
internal sealed class AddShard(
    ClusterState cluster, PeerTransport transport, PeerCalls calls, Comparisons comparisons, FleetSurvey survey, NodeAdoption? adoption)
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(3);
    private static readonly PollInterval Interval = PollInterval.Every(50);

    /// <summary>The refusal for the number of an existing shard.</summary>
    public static string ExistsAlready(ShardRoute known) =>
        $"Shard {known.Shard} exists already: it is {ClusterState.NameOf(known.Facts.State)}. Give the new one another number.";

    /// <summary>The refusal for the number of a removed shard.</summary>
    public static string WasRemoved(ShardId shard) =>
        $"Shard {shard} was removed, and shard numbers can't be reused. Give the new one another number.";

    /// <inheritdoc cref="IClusterChanges.AddShardAsync"/>
    public async Task<ShardAnswer> RunAsync(ShardId shard, HostPort? address)
    {
        // Retry refusals that may be temporary: a process that has just joined does not know all shards and nodes yet, and the other
        // nodes may not know this process.
        var choice = await Polling.UntilAsync(
            () => ChooseAsync(shard, address),
            static choice => choice.Answer?.Code is not (ChangeCode.NotReady or ChangeCode.Unknown or ChangeCode.Unreachable),
            NodeClock.After(Timeout),
            Interval);
        return choice.Answer ?? await CreateAsync(shard, choice.Node);
    }

    private async Task<Choice> ChooseAsync(ShardId shard, HostPort? address)
    {
        var reachesMajority = await comparisons.CatchUpAsync();
        var table = cluster.Table;
        if (!table.IsComplete)
        {
            return Choice.Refuse(shard, ChangeCode.NotReady, "This process has not learned yet which shards there are.");
        }

        if (table.Of(shard) is { } known)
        {
            return new Choice(default, AnswerForExisting(known, address));
        }

        if (cluster.IsRetired(shard))
        {
            return Choice.Refuse(shard, ChangeCode.Refused, WasRemoved(shard));
        }

        // A shard that only a partitioned minority knows would miss commands for all shards, and its number could be given twice.
        if (!reachesMajority)
        {
            return Choice.Refuse(shard, ChangeCode.NotReady, "This process reaches no majority of any shard. Ask another one.");
        }

        if (address is { } given)
        {
            return FindAt(given) is { IsNone: false } node ? IfReachable(shard, node) : await AdoptAsync(shard, given);
        }

        return PlacementRule.BestAddition(new ShardMembership(shard, [], [], []), survey.Take()) is { IsNone: false } best
            ? IfReachable(shard, best)
            : Choice.Refuse(
                shard,
                ChangeCode.Unknown,
                "No running node could be chosen automatically: a removed node is used only if you give its address. "
                    + $"If each process serves one shard, start one for this shard: flotilla shard --shard-id {shard} --node-id 1, "
                    + "with --peer-shards.");
    }

    /// <summary>
    /// Answers a command for a shard that exists. The command may be a retry after a lost answer. So it succeeds if its address is that of
    /// one of the shard's nodes, or if it has no address and the shard is still joining.
    /// </summary>
    private ShardAnswer AnswerForExisting(ShardRoute known, HostPort? address)
    {
        var addressedNode = address is { } given ? FindAt(given) : default;
        var isRetry = addressedNode.IsNone
            ? address is null && known.Facts.State == ShardState.Joining
            : known.Members.Contains(addressedNode) || known.First == addressedNode;
        if (!isRetry)
        {
            return Refused(known.Shard, ChangeCode.Refused, ExistsAlready(known));
        }

        var state = ClusterState.NameOf(known.Facts.State);
        var host = addressedNode.IsNone && known.Voters is [var voter, ..] ? voter : addressedNode;
        return new ShardAnswer(ChangeCode.Done, known.Shard, state, host, $"shard {known.Shard} is {state}");
    }

    private Choice IfReachable(ShardId shard, NodeId node) => node == cluster.Self || transport.LinkOf(node)?.Session is not null
        ? new Choice(node, null)
        : Choice.Refuse(shard, ChangeCode.Unreachable, $"Node {node} can't be reached from here.");

    /// <summary>Invites the process at an unknown address to this cluster, because it may be waiting to be added.</summary>
    private async Task<Choice> AdoptAsync(ShardId shard, HostPort address)
    {
        if (adoption is null)
        {
            return NoNodeAt(shard, address, "Start it with --join first, add it at a node rather than here if it waits, or give none.");
        }

        var (probe, reason, isLate) = await NodeProbe.ProbeAsync(address, transport.Credentials);
        if (probe is null)
        {
            return isLate
                ? Choice.Refuse(shard, ChangeCode.Unreachable, $"{address} is not ready, so ask again: {reason}")
                : NoNodeAt(shard, address, "Start it there first, or give none.");
        }

        if (probe.OnlyShard is { } only && only != shard)
        {
            var refusal = $"Node {probe.Node} at {address} serves only shard {only}. Start another one for shard {shard}.";
            return Choice.Refuse(shard, ChangeCode.OtherShard, refusal);
        }

        var invitation = await adoption.CompleteAsync(probe.Node, probe.Rpc, Timeout);
        return invitation.Code == ChangeCode.Done
            ? IfReachable(shard, probe.Node)
            : Choice.Refuse(shard, invitation.Code, $"Node {probe.Node}: {invitation.Detail}.");
    }

    private Choice NoNodeAt(ShardId shard, HostPort address, string advice)
    {
        var nodes = cluster.Nodes
            .OrderBy(static node => node.Key)
            .Select(static node => $"{node.Key} (HTTP {node.Value.Http ?? "?"}, RPC {node.Value.Rpc ?? "?"})");
        var refusal = $"No node is known at {address}; the nodes are {string.Join(", ", nodes)}. {advice}";
        return Choice.Refuse(shard, ChangeCode.Unknown, refusal);
    }

    /// <summary>
    /// Calls the chosen node until it answers, because the first stream to a new node ends if both sides have dialled. No other node is
    /// tried: if a reply was lost, the shard would then exist twice.
    /// </summary>
    private async Task<ShardAnswer> CreateAsync(ShardId shard, NodeId node)
    {
        ShardAnswer? keptAnswer = null;
        return await Polling.UntilAsync(
            AttemptAsync,
            answer => answer.Code != ChangeCode.Unreachable || node == cluster.Self,
            NodeClock.After(Timeout),
            Interval);

        // A later refusal must not hide that an earlier attempt may have created the shard.
        async Task<ShardAnswer> AttemptAsync()
        {
            var latest = await CallAsync(shard, node);
            if (keptAnswer is not { IsInDoubt: true } || latest.Code == ChangeCode.Done)
            {
                keptAnswer = latest;
            }

            return keptAnswer;
        }
    }

    private async Task<ShardAnswer> CallAsync(ShardId shard, NodeId node) =>
        await calls.CallAsync(node, shard, new CreateShard(node), Timeout) switch
        {
            { Reply.Code: ChangeCode.Done } =>
                new ShardAnswer(ChangeCode.Done, shard, "joining", node, $"shard {shard} is created at {node}"),
            { Reply: { } refusal } => Refused(shard, refusal.Code, refusal.Detail),
            { Outcome: ForwardOutcome.NotSent } => Refused(shard, ChangeCode.Unreachable, $"Node {node} can't be reached from here."),
            _ => Refused(shard, ChangeCode.Unreachable, $"Node {node} did not answer.") with { IsInDoubt = true },
        };

    /// <summary>Finds a node by its port. Host names are compared too, but all loopback names are equal.</summary>
    private NodeId FindAt(HostPort at) => cluster.Nodes
        .OrderBy(static node => node.Key)
        .FirstOrDefault(node => IsSame(at, node.Value.Http) || IsSame(at, node.Value.Rpc)).Key;

    private static bool IsSame(HostPort address, string? otherText)
    {
        if (otherText is null || !HostPort.TryParse(otherText, out var other, out _) || other.Port != address.Port)
        {
            return false;
        }

        return string.Equals(other.Host, address.Host, StringComparison.OrdinalIgnoreCase)
            || (IsLoopback(other.Host) && IsLoopback(address.Host));
    }

    private static bool IsLoopback(string host) =>
        host is "localhost" or "::1" or "[::1]" || host.StartsWith("127.", StringComparison.Ordinal);

    private static ShardAnswer Refused(ShardId shard, ChangeCode code, string? detail) => new(code, shard, null, default, detail);

    /// <summary>Either the node that should create the shard, or the answer for the operator if no node should.</summary>
    private sealed record Choice(NodeId Node, ShardAnswer? Answer)
    {
        public static Choice Refuse(ShardId shard, ChangeCode code, string detail) => new(default, Refused(shard, code, detail));
    }
}
