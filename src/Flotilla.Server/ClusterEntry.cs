using Flotilla.Node;
using Flotilla.Node.Operations.Joining;
using Flotilla.Raft;
using Flotilla.Server.Http;
using Flotilla.Shards;
using Flotilla.Storage;
using Flotilla.Storage.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Protos;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;
using FirstNode = Flotilla.Shards.FirstNode;

namespace Flotilla.Server;

/// <summary>
/// Finds the cluster for a node with an empty data directory. The node contacts the address in <c>--join</c>, is added by an operator, or,
/// if it is an initial node, runs a <see cref="Bootstrapper"/>. The first cluster that it finds is stored, and never changes.
/// </summary>
internal sealed class ClusterEntry
{
    private readonly NodeOptions _options;
    private readonly DataDirectory _directory;
    private readonly ILogger _log;
    private readonly JoinRequester? _requester;
    private readonly Bootstrapper? _bootstrapper;
    private volatile string _lastJoinFailure = "no answer yet";

    public ClusterEntry(NodeOptions options, DataDirectory directory, ILogger log)
    {
        _options = options;
        _directory = directory;
        _log = log;
        _requester = JoinRequester.Of(options);
        _bootstrapper = options.Enters ? null : new Bootstrapper(options, directory.Incarnation, log);
        Invitee = new Invitee(options.NodeId, directory.Incarnation, answer => StoreCluster(directory, answer));
    }

    /// <summary>Answers the nodes that invite this node into their cluster, and stores the first cluster that is found.</summary>
    public Invitee Invitee { get; }

    /// <summary>The node belongs to no cluster yet.</summary>
    public bool IsWaiting => !Invitee.Entered.IsCompletedSuccessfully;

    /// <summary>The status of a cluster whose bootstrap waits for initial nodes that do not answer; else null.</summary>
    public PendingBootstrap? Pending =>
        IsWaiting && _bootstrapper?.Delay is { Missing.Count: > 0 } delay ? new PendingBootstrap(_options, delay) : null;

    /// <summary>
    /// Bootstraps the cluster of a node that need not wait for any other, unless a peer of <c>--peer-shards</c> already has one. Meanwhile
    /// the RPC port is closed, and HTTP answers that the node starts, so peers wait for it.
    /// </summary>
    public static async Task BootstrapOrJoinAsync(
        NodeOptions options, DataDirectory directory, GenesisFlags flags, ILogger log, CancellationToken cancellation)
    {
        if (JoinRequester.Of(options) is { } requester
            && await requester.RequestOnceAsync(options.NodeId, directory.Incarnation, cancellation) is { } cluster)
        {
            StoreCluster(directory, cluster);
            var names = requester.Names;
            log.Joined(options.NodeId, cluster.ClusterId, names, cluster.Nodes.Count);
            return;
        }

        directory.BeginCluster(flags.ComputeId(), flags);
    }

    /// <summary>Why the node has no cluster yet, and what to do.</summary>
    /// <param name="howToAdd">How an operator adds the node to a cluster.</param>
    public string Explain(string howToAdd)
    {
        var state = $"Node {_options.NodeId} belongs to no cluster yet.";
        if (_bootstrapper is not null)
        {
            return $"{state} {_bootstrapper.Delay?.Reason ?? "It looks for its cluster, and bootstraps a new one if it finds none."}";
        }

        var asks = _requester is null ? "" : $" It keeps asking {_requester.Names} for its cluster ({_lastJoinFailure}).";
        return $"{state}{asks} {howToAdd}";
    }

    /// <summary>Answers the probe of an initial node, or of a compatibility command's master, that wants to bootstrap a cluster.</summary>
    public RpcReply<ProbeReply> AnswerProbe()
    {
        if (!IsWaiting)
        {
            return new RpcStatus(RpcCode.FailedPrecondition, $"node {_options.NodeId} already belongs to a cluster");
        }

        var self = new FirstNode(_options.NodeId, _directory.Incarnation, _options.Zone);
        return BootstrapCodec.ToProto(_bootstrapper?.AnswerProbe() ?? new EmptyNode(self, FlagsHash: 0, Flags: "", Refusal: null));
    }

    /// <summary>
    /// Records that a node of an existing cluster has opened a peer stream to this address, which shows that the cluster expects a node
    /// here. The caller refuses the stream afterwards.
    /// </summary>
    public Task NoteCallerAsync(RpcDuplex stream) => _bootstrapper?.NoteCallerAsync(stream) ?? Task.CompletedTask;

    /// <summary>Returns once the node belongs to a cluster. Call it when the RPC port is open.</summary>
    public async Task RunAsync(CancellationToken cancellation)
    {
        using var stopSearch = CancellationTokenSource.CreateLinkedTokenSource(cancellation);
        var search = _bootstrapper?.RunAsync(Invitee, stopSearch.Token) ?? JoinOrAwaitInvitationAsync(stopSearch.Token);
        try
        {
            await Waits.Any(Invitee.Entered, search).Until(cancellation);

            // Await the task that has finished, so that its exception, if any, is thrown here.
            await (Invitee.Entered.IsCompleted ? Invitee.Entered : search);
        }
        finally
        {
            await Machine.Current.CancelAsync(stopSearch);
            await search.Quietly();
        }

        LogHowEntered(await Invitee.Entered);
    }

    private static void StoreCluster(DataDirectory directory, JoinAnswer answer)
    {
        var flags = new GenesisFlags(answer.Members, answer.Shards, answer.Replicas)
        {
            Nonce = answer.Nonce,
            Mode = answer.Mode,
            Ring = answer.Ring,
            Level = answer.FirstLevel,
            Bootstrap = answer.Bootstrap,
        };

        // A node that took part in the bootstrap with this data directory is a founder of the cluster. Any other node joins it.
        if (answer.Bootstrap?.Includes(directory.NodeId, directory.Incarnation) == true)
        {
            directory.BeginCluster(answer.ClusterId, flags);
        }
        else
        {
            directory.JoinCluster(answer.ClusterId, flags, [.. answer.Nodes.Where(node => node.Node != directory.NodeId)]);
        }

        if (answer.AssignedBootstrapId != 0)
        {
            directory.AssignBootstrapId(answer.AssignedBootstrapId);
        }
    }

    private async Task JoinOrAwaitInvitationAsync(CancellationToken cancellation)
    {
        if (_requester is null)
        {
            await Invitee.Entered.Until(cancellation);
            return;
        }

        var cluster = await _requester.RequestAsync(
            _options.NodeId, _directory.Incarnation, why => _lastJoinFailure = why, _log, cancellation);
        Invitee.Enter(cluster, caller: default);
    }

    // `caller` is the node that has added this one; none if this node has found its cluster by itself.
    private void LogHowEntered(NodeId caller)
    {
        var identity = _directory.Identity;
        var nodes = identity.Known.Count;
        if (!identity.HasEntered)
        {
            _log.Bootstrapped(identity.Node, identity.ClusterId);
        }
        else if (!caller.IsNone)
        {
            _log.Adopted(identity.Node, identity.ClusterId, caller, nodes);
        }
        else if (_bootstrapper is not null)
        {
            _log.Rejoined(identity.Node, identity.ClusterId);
        }
        else
        {
            var names = _requester!.Names;
            _log.Joined(identity.Node, identity.ClusterId, names, nodes);
        }
    }
}
