using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Node.Network;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Storage.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Node.Operations.Joining;

/// <summary>Why an empty first node still has no cluster, although its own wait is over.</summary>
/// <param name="Reason">The cause and the remedy, in sentences.</param>
/// <param name="Missing">The first nodes that do not answer.</param>
public sealed record BootstrapDelay(string Reason, IReadOnlyList<NodeId> Missing);

/// <summary>
/// Finds or creates the cluster of a first node (one named in <c>--initial-cluster</c>) whose data directory is empty. Such a node can't
/// know whether it is new or has lost its disk. So it asks the other first nodes for their cluster, and also each caller, which is a node
/// that has connected to it. <see cref="BootstrapRule"/> decides what follows. The node stores nothing and has no replicas until then.
/// Thread-safe.
/// </summary>
public sealed class Bootstrapper
{
    private const int PollMs = 1000;
    private const int MaxCallers = 64;
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(2);

    /// <summary>A first node that gets no invitation in this time finds the cluster by itself.</summary>
    private static readonly TimeSpan InvitationTimeout = TimeSpan.FromSeconds(1);

    private readonly Lock _gate = new();
    private readonly NodeOptions _options;
    private readonly FirstNode _self;
    private readonly GenesisFlags _flags;
    private readonly BootstrapRule _rule;
    private readonly ILogger _log;
    private readonly SortedDictionary<NodeId, Caller> _callers = [];
    private readonly HashSet<ulong> _unrelatedClusters = [];
    private TaskCompletionSource _wakeSignal = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private Instant _waitEndsAt = Instant.Never;
    private volatile BootstrapDelay? _delay;

    /// <summary>Creates it for a node with <see cref="NodeOptions.InitialCluster"/>.</summary>
    public Bootstrapper(NodeOptions options, Incarnation incarnation, ILogger log)
    {
        ArgumentNullException.ThrowIfNull(options);
        _options = options;
        _self = new FirstNode(options.NodeId, incarnation, options.Zone);
        _flags = FlagsOf(options);
        _rule = new BootstrapRule(options.NodeId, _flags);
        _log = log;
    }

    /// <summary>What keeps the node from a cluster; null while it only waits for <see cref="NodeOptions.BootstrapAfter"/>.</summary>
    public BootstrapDelay? Delay => _delay;

    /// <summary>The flags with which a node would bootstrap a cluster.</summary>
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
    /// The flags of the cluster that a node bootstraps without asking or waiting; null if it must use a <see cref="Bootstrapper"/>.
    /// </summary>
    public static GenesisFlags? BootstrapAtOnce(NodeOptions options, Incarnation incarnation)
    {
        var flags = FlagsOf(options);
        if (flags.Level < FormatLevel.Oldest)
        {
            return flags; // Tests of conversions begin a cluster as earlier releases do.
        }

        return flags.Members.Count == 1 && options.BootstrapAfter == TimeSpan.Zero
            ? flags with { Bootstrap = new Bootstrap(Machine.Current.UniqueNumber(), [new(options.NodeId, incarnation, options.Zone)]) }
            : null;
    }

    /// <summary>Answers the probe of another first node.</summary>
    public EmptyNode AnswerProbe()
    {
        // Each first node sends a probe when it starts and when its wait ends. Either may allow the bootstrap, so the coordinator (the
        // node that performs it) checks again at once.
        if (_rule.Coordinator == _self.Node)
        {
            Wake();
        }

        return new EmptyNode(_self, _rule.FlagsHash, _flags.ToLines(), OwnRefusal());
    }

    /// <summary>Learns who dials this node. A node that does so has a cluster, which may be this node's.</summary>
    public async Task NoteCallerAsync(RpcDuplex stream)
    {
        ArgumentNullException.ThrowIfNull(stream);
        using var limit = new TimeLimit(CallTimeout, Machine.Current, stream.Closed);
        Hello hello;
        try
        {
            hello = await Handshake.ReceiveAsync(stream, limit.Token);
        }
        catch (Exception e) when (e is Network.HandshakeException or OperationCanceledException)
        {
            return; // A real node will dial again.
        }

        if (hello is { IsRouter: false, Rpc: { } address } && TryAddCaller(new Caller(new(hello.Node, address), hello.ClusterId)))
        {
            Wake();
        }
    }

    /// <summary>Returns once the node belongs to a cluster. Call it when the RPC port is open.</summary>
    /// <param name="invitee">Stores the cluster.</param>
    /// <param name="stop">Ends the search.</param>
    public async Task RunAsync(Invitee invitee, CancellationToken stop)
    {
        ArgumentNullException.ThrowIfNull(invitee);
        BeginWait();
        while (true)
        {
            var woken = NextWake();
            var hasWaited = WaitLeftMs() <= 0;
            var firstNodes = _flags.Members.Where(member => member.Node != _self.Node).ToList();
            var callers = Callers().Select(static caller => caller.Member).Except(firstNodes);
            var results = await Task.WhenAll(firstNodes.Concat(callers).Select(member => ProbeAsync(member, stop)));
            if (TryJoin(results, invitee))
            {
                return;
            }

            var others = results[..firstNodes.Count]; // The results of the other first nodes, without those of the callers.
            var refusal = OwnRefusal() is { } ownRefusal ? $"It {ownRefusal}." : _rule.Refusal(others);
            if (refusal is null && _rule.Coordinator == _self.Node)
            {
                await BootstrapAsync(others, invitee);
                return;
            }

            if (hasWaited && refusal is not null)
            {
                Report(new BootstrapDelay(refusal, [.. others.OfType<ProbeResult.Failed>().Select(static other => other.Member.Node)]));
            }

            var pauseMs = hasWaited ? PollMs : Math.Clamp(Math.Ceiling(WaitLeftMs()), 1, PollMs);
            await woken.Within(TimeSpan.FromMilliseconds(pauseMs), stop).Quietly();
            stop.ThrowIfCancellationRequested();
        }
    }

    /// <summary>Asks the node at an RPC address whether it is empty.</summary>
    /// <exception cref="RpcException">The node has a cluster, or does not answer.</exception>
    /// <exception cref="PeerFormatException">The answer is invalid.</exception>
    internal static async Task<EmptyNode> ProbeEmptyAsync(HostPort address, Credentials? credentials, CancellationToken stop)
    {
        using var channel = new RpcChannel(address, new RpcChannelOptions { Credentials = credentials });
        return BootstrapCodec.FromProto(
            await channel.UnaryAsync(BootstrapCodec.ProbePath, new Proto.ProbeRequest(), Proto.ProbeReply.Parser, CallTimeout, stop));
    }

    private async Task<ProbeResult> ProbeAsync(ClusterMember member, CancellationToken stop)
    {
        if (!HostPort.TryParse(member.Rpc, out var address, out var problem))
        {
            return new ProbeResult.Failed(member, $"{problem}");
        }

        try
        {
            return new ProbeResult.Empty(member, await ProbeEmptyAsync(address, _options.Credentials, stop));
        }
        catch (RpcException e) when (e.Failure == RpcFailure.Status)
        {
            // Nodes that have a cluster do not serve the probe, whatever their release.
            var attempt = await JoinRequester.RequestRpcAsync(address, _self.Node, _self.Incarnation, _options.Credentials, stop);
            return attempt.Cluster is { } cluster
                ? new ProbeResult.InCluster(member, cluster)
                : new ProbeResult.Failed(member, attempt.Reason);
        }
        catch (Exception e) when (e is RpcException or PeerFormatException or CredentialsException)
        {
            stop.ThrowIfCancellationRequested();
            return new ProbeResult.Failed(member, e.Message);
        }
    }

    /// <summary>Joins this node's cluster if a probe has found it. Otherwise notes what the probes say about the callers.</summary>
    private bool TryJoin(ProbeResult[] results, Invitee invitee)
    {
        foreach (var result in results)
        {
            switch (result)
            {
                case ProbeResult.InCluster { Cluster: var cluster } when _rule.Match(cluster) == ClusterMatch.Same:
                    invitee.Enter(cluster, caller: default);
                    return true;
                case ProbeResult.InCluster { Cluster: var cluster } when _rule.Match(cluster) == ClusterMatch.Unrelated:
                    Dismiss(cluster.ClusterId);
                    break;
                case ProbeResult.InCluster:
                    RecordObstacle(result.Member, "it began with other initial nodes, or another --shards, --replicas or --mode");
                    break;
                case ProbeResult.Empty:
                    Forget(result.Member);
                    break;
                case ProbeResult.Failed { Reason: var reason }:
                    RecordObstacle(result.Member, reason.TrimEnd('.'));
                    break;
            }
        }

        return false;
    }

    private async Task BootstrapAsync(ProbeResult[] others, Invitee invitee)
    {
        var firstNodes = others.Cast<ProbeResult.Empty>().Select(static other => other.Node.Self).Append(_self);
        var flags = _flags with { Bootstrap = new Bootstrap(Machine.Current.UniqueNumber(), [.. firstNodes]) };
        var cluster = JoinResponder.Describe(flags, flags.Members, flags.Level);
        if (invitee.Enter(cluster, caller: default) == cluster.ClusterId)
        {
            var inviter = new Inviter(_self.Node, () => cluster, _options.Credentials);
            await Task.WhenAll(others.Select(other => inviter.TellAsync(other.Member.Node, other.Member.Rpc, InvitationTimeout)));
        }
    }

    /// <inheritdoc cref="EmptyNode.Refusal"/>
    private string? OwnRefusal()
    {
        // A caller shows that a cluster exists, which prevents a bootstrap. The exception is --bootstrap-after 0, with which the operator
        // says that no nodes of an earlier cluster are expected.
        if (_options.BootstrapAfter != TimeSpan.Zero && Callers() is [var caller, ..])
        {
            return $"bootstraps no cluster, since node {caller.Member.Node} of cluster {caller.ClusterId:x16} has contacted it, "
                + $"and it can't join that cluster by itself ({caller.Obstacle}). To join, start it with --join {caller.Member.Rpc} "
                + "in place of --initial-cluster. For a new cluster, stop the nodes of the old one, and restart this node";
        }

        if (_options.BootstrapAfter is null)
        {
            return "may not bootstrap a cluster (--bootstrap-after off), and waits until a node of its cluster reaches it. "
                + "To name such a node, start it with --join HOST:RPC in place of --initial-cluster. For a new cluster, remove the setting";
        }

        return WaitLeftMs() > 0 ? "still waits for nodes of an existing cluster (--bootstrap-after)" : null;
    }

    private void Report(BootstrapDelay delay)
    {
        var before = _delay;
        _delay = delay;
        if (before is null)
        {
            _options.OnWaitingToJoin?.Invoke();
        }

        if (before?.Reason != delay.Reason)
        {
            _log.BootstrapIsDelayed(_self.Node, delay.Reason);
        }
    }

    private void BeginWait()
    {
        lock (_gate)
        {
            _waitEndsAt = NodeClock.Now.PlusMs(_options.BootstrapAfter?.TotalMilliseconds ?? 0);
        }
    }

    private double WaitLeftMs()
    {
        lock (_gate)
        {
            return _waitEndsAt.MsSince(NodeClock.Now);
        }
    }

    private List<Caller> Callers()
    {
        lock (_gate)
        {
            return [.. _callers.Values];
        }
    }

    /// <summary>Records a caller. Returns false if it is already known, belongs to an unrelated cluster, or there are too many.</summary>
    private bool TryAddCaller(Caller caller)
    {
        lock (_gate)
        {
            var isKnown = _callers.TryGetValue(caller.Member.Node, out var known) && known.Member == caller.Member;
            if (isKnown || _unrelatedClusters.Contains(caller.ClusterId) || _callers.Count >= MaxCallers)
            {
                return false;
            }

            _callers[caller.Member.Node] = caller;
            return true;
        }
    }

    /// <summary>Records why this node has not joined the cluster of a caller, for the message to the operator.</summary>
    private void RecordObstacle(ClusterMember member, string obstacle)
    {
        lock (_gate)
        {
            if (_callers.TryGetValue(member.Node, out var caller))
            {
                _callers[member.Node] = caller with { Obstacle = obstacle };
            }
        }
    }

    /// <summary>Forgets a caller that has turned out to be empty, and so has no cluster to offer.</summary>
    private void Forget(ClusterMember member)
    {
        lock (_gate)
        {
            if (_callers.GetValueOrDefault(member.Node)?.Member == member)
            {
                _callers.Remove(member.Node);
            }
        }
    }

    /// <summary>Ignores the nodes of an unrelated cluster, which only dial an old address and must not prevent a bootstrap.</summary>
    private void Dismiss(ulong clusterId)
    {
        lock (_gate)
        {
            _unrelatedClusters.Add(clusterId);
            foreach (var caller in _callers.Values.Where(caller => caller.ClusterId == clusterId).ToList())
            {
                _callers.Remove(caller.Member.Node);
            }
        }
    }

    /// <summary>A task that completes at the next <see cref="Wake"/>.</summary>
    private Task NextWake()
    {
        lock (_gate)
        {
            _wakeSignal = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            return _wakeSignal.Task;
        }
    }

    private void Wake()
    {
        lock (_gate)
        {
            _wakeSignal.TrySetResult();
        }
    }

    /// <summary>A node that has dialled this one, and why this node has not joined its cluster.</summary>
    private sealed record Caller(ClusterMember Member, ulong ClusterId, string Obstacle = "no answer yet");
}
