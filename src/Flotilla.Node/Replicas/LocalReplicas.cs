using System.Collections.Concurrent;
using Flotilla.Contracts.Http;
using Flotilla.Machines.Sockets;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Node.Replicas.Progress;
using Flotilla.Node.Replicas.Records;
using Flotilla.Node.Replicas.Streams;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Raft.Membership;
using Flotilla.Raft.Quiet;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Peers.Reports;
using Microsoft.Extensions.Logging;
using ShardKey = Flotilla.Topology.Descriptors.ShardKey;

namespace Flotilla.Node.Replicas;

/// <summary>
/// The replicas of this node with all that they need: the loops that step them, the log's writer, snapshots, and the disk and memory
/// monitors. It reports their changes to <see cref="Gossip"/> and the routing table.
/// </summary>
internal sealed class LocalReplicas : ILoopHost, IAsyncDisposable
{
    private readonly NodeOptions _options;
    private readonly NodeState _state;
    private readonly ClusterState _cluster;
    private readonly Gossip _gossip;
    private readonly PeerTransport _network;
    private readonly ILogger _log;
    private readonly Action<Exception> _fail;
    private readonly DiskMonitor _disk;
    private readonly WalWriter _wal;
    private readonly RegisterCheckpointWriter _registerCheckpoints;
    private readonly OutgoingStreams _outgoing;
    private readonly IncomingStreams _incoming;
    private readonly HeardPulses _heard = new();
    private readonly LoopLagMonitor _loopLag;
    private readonly MoveCourier _courier;
    private readonly ProgressMonitor _progress;
    private readonly MemberBudgets _budgets;
    private volatile string? _noRegisterWritesBecause;

    /// <summary>Creates the replicas that this node had or begins with. Nothing runs before <see cref="Start"/>.</summary>
    /// <param name="options">The node's options.</param>
    /// <param name="state">What is on its disk.</param>
    /// <param name="loops">Step the replicas.</param>
    /// <param name="network">The streams to other nodes.</param>
    /// <param name="cluster">The routing table.</param>
    /// <param name="gossip">Gets the news of the shards here.</param>
    /// <param name="fail">Called when the node can't continue.</param>
    /// <param name="log">The log.</param>
    public LocalReplicas(
        NodeOptions options, NodeState state, EventLoops loops, PeerTransport network, ClusterState cluster, Gossip gossip,
        Action<Exception> fail, ILogger log)
    {
        _options = options;
        _state = state;
        _network = network;
        _cluster = cluster;
        _gossip = gossip;
        _fail = fail;
        _log = log;

        var budget = MemoryBudget.OfProcess;
        _loopLag = new LoopLagMonitor(options.NodeId, log);
        Clock = new ClusterClock(options.NodeId, network);
        _disk = new DiskMonitor(options.NodeId, state.FreeBytes, options.DiskReserveBytes, log)
        {
            IsInPlace = state.IsInPlace,
            MeasureTotal = state.TotalBytes,
            MeasureUnwritten = () => Host!.Replicas.Sum(static hosted => hosted.Cache.UnwrittenBytes),
            MeasureRecords = () => state.Records.Disk.Bytes,
            MeasureCopyShare = () => Records!.LargestShareAmong(Host!.Replicas),
            MeasureCompacting = state.Records.Disk.MeasureCompacting,
            Tell = isLow => cluster.SetAvoidsLeadership(AvoidanceReason.HasNoSpace, isLow),
        };
        var upkeep = new LogUpkeep(
            options.Wal.SegmentBytes,
            bytesPerGroup: options.Replica.SnapshotLogBytes / 8,
            freeBytes: () => _disk.FreeBytes);
        _wal = new WalWriter(state.Wal, fail, mayPrepare: () => _disk.HasSpaceFor(options.Wal.SegmentBytes), upkeep)
        {
            SpareTried = _disk.SpareTried,
        };
        state.Records.Disk.ReservedBytes = options.DiskReserveBytes;
        Records = new LocalRecords(state.Records, _disk, state.Obstacles, fail);
        _registerCheckpoints = new RegisterCheckpointWriter(state.Checkpoints, _wal.EndCheckpoint, fail, log)
        {
            Records = Records,
            Throttle = Throttle,
            IsLogTooLong = () => _wal.Reclaimer.IsTooLong,
        };
        _outgoing = new OutgoingStreams(Records, Throttle, log);
        _incoming = new IncomingStreams(Records, Throttle, log);
        var services = new LoopServices(_wal, _outgoing, _incoming, Records, _heard, _loopLag, Throttle, this);
        Host = new ReplicaHost(options, budget, state, cluster, loops, services, log);
        Eraser = new ReplicaEraser(Host, _wal, _registerCheckpoints, Records, log);
        _budgets = new MemberBudgets(state.MemberBudgets);
        Memory = new MemoryMonitor(options.NodeId, budget, () => Host.Replicas, network, log)
        {
            Disk = () => (_disk.RecordBytes, _disk.UsableSpace),
            SpacePerByte = () => Records.SpacePerByte,
            ReplicaSpace = () => _disk.ReplicaSpace,
            Members = _budgets,
        };
        _courier = new MoveCourier(cluster, network, Host.Of);
        Handover = new Handover(cluster, network, Host.Loops);
        _progress = new ProgressMonitor(cluster, _disk, Handover, Stalls, log);
        state.Problems.Register(Problems);
        state.Problems.Register(_ => SkewedShards.ProblemsOf(Host.Replicas));
        gossip.Begin(Host.Recover());
        foreach (var member in Host.KnownMembers())
        {
            LearnAddressOf(member);
        }
    }

    /// <summary>By how many bytes a new write-ahead log will still grow before its segments are reused. Any thread.</summary>
    public long LogGrowthBytes => _wal.Reclaimer.GrowthBytes;

    /// <summary>The replicas.</summary>
    public ReplicaHost Host { get; }

    /// <summary>Deletes replicas from this node.</summary>
    public ReplicaEraser Eraser { get; }

    /// <summary>Monitors the free disk space.</summary>
    public DiskMonitor Disk => _disk;

    /// <summary>How long the writes of the log take.</summary>
    public SyncTimes SyncTimes => _wal.SyncTimes;

    /// <summary>The replicas' records on disk.</summary>
    public LocalRecords Records { get; }

    /// <summary>How full this node's memory is, and that of others.</summary>
    public MemoryMonitor Memory { get; }

    /// <summary>The clocks of this node and the others.</summary>
    public ClusterClock Clock { get; }

    /// <summary>The throttle for snapshots, moves and backups.</summary>
    public BulkThrottle Throttle { get; } = new();

    /// <summary>Hands over the leadership of this node's shards.</summary>
    public Handover Handover { get; }

    /// <summary>Incidents at the local replicas that the console should show. The code that reports an incident dequeues it.</summary>
    public ConcurrentQueue<Incident> Incidents { get; } = new();

    /// <inheritdoc/>
    public string? NoWritesBecause => _disk.Refusal;

    /// <inheritdoc/>
    public string? NoRegisterWritesBecause
    {
        get => _noRegisterWritesBecause;
        set => _noRegisterWritesBecause = value;
    }

    /// <inheritdoc/>
    public bool AvoidsLeadership => _cluster.AvoidsLeadershipHere;

    /// <inheritdoc/>
    public bool IsFull => _disk.IsFull;

    /// <inheritdoc/>
    public string? StalledBecause => _progress.Problem ?? _disk.Stall?.Cause;

    /// <summary>This process's event loop lag, in milliseconds.</summary>
    public int LoopLagMs => _loopLag.OwnMs;

    MemoryLevels ILoopHost.Memory => Memory.Levels;

    long ILoopHost.CheckpointBytes => Memory.CheckpointBytes / Host.LoopsInUse;

    PeerClocks ILoopHost.Clocks => Clock.Peers;

    long ILoopHost.MaxBatchBytes => Memory.SmallestBudget / 4;

    int ILoopHost.ReplicaCount => Math.Max(1, Host.Count);

    bool ILoopHost.IsDiskVeryLow => _disk.IsVeryLow;

    long? ILoopHost.MaxIdempotencyBytes => Memory.SmallerMember?.IdempotencyBytes(Math.Max(1, Host.Count));

    /// <summary>
    /// Starts the loops and the log's writer. The disk is checked first, because a node with a full disk should not lead.
    /// </summary>
    public void Start()
    {
        _disk.Start(RelieveLowDisk, _wal.PrepareSpare, () => _state.Wal.IsHalfWritten, _state.Obstacles, _fail);
        var relief = new WalRelief(LetGo, Host.RequestCheckpoint, () => _registerCheckpoints.IsWriting, _registerCheckpoints.Write);
        _wal.Start(_network.Send, relief);
        foreach (var node in _cluster.Nodes.Keys)
        {
            NotePresence(node, Presence.Unknown); // A node does not count as absent until the transport has probed it.
        }

        foreach (var loop in Host.Loops)
        {
            loop.Start();
        }

        Memory.Start(_state.Obstacles, _fail);
        Records.Start();
        _budgets.Start(_state.Obstacles, _fail);
        _progress.Start(_state.Obstacles, _fail);
    }

    /// <summary>Ends the loops. Requests without an answer get indeterminate or not_leader.</summary>
    public async Task StopLoopsAsync()
    {
        foreach (var loop in Host.Loops)
        {
            await loop.StopAsync();
        }

        await _registerCheckpoints.DisposeAsync();
        await _outgoing.DisposeAsync();
        await _incoming.DisposeAsync();
        await Records.DisposeAsync();
    }

    /// <summary>Syncs and ends the log. Call it after <see cref="StopLoopsAsync"/>; the log may be closed afterwards.</summary>
    public Task StopLogAsync() => _wal.StopAsync();

    /// <summary>Stops as in a crash: nothing more is written.</summary>
    public async Task AbortAsync()
    {
        await _wal.AbortAsync();
        await StopLoopsAsync();
    }

    /// <summary>Stops the disk and memory monitors.</summary>
    public async ValueTask DisposeAsync()
    {
        await _disk.DisposeAsync();
        await Memory.DisposeAsync();
        await _budgets.DisposeAsync();
        await _progress.DisposeAsync();
    }

    /// <summary>A heartbeat of another node's loop has arrived.</summary>
    public void Hear(Hello from, uint loop) =>
        _heard.Hear(from.Node, new Pulse(from.Incarnation, from.BootNumber, loop), NodeClock.Now);

    /// <summary>Records the event loop lag that another node has reported.</summary>
    public void HearLoopLag(Hello from, int ms) => _loopLag.Record(from.Node, ms);

    /// <summary>A message about a move has arrived.</summary>
    public void Receive(in MoveEnvelope envelope) => _courier.Receive(envelope);

    /// <summary>The stream to a node is open.</summary>
    public void Meet(Hello node)
    {
        _heard.ForgetOthers(node.Node, node.Incarnation, node.BootNumber);
        PostToAll(LoopInput.ForPeerProcess(node));
    }

    /// <summary>A node's process is gone.</summary>
    public void Miss(NodeId node) => PostToAll(LoopInput.ForPeerGone(node));

    /// <summary>
    /// Reports whether a node's process runs. Only replicas that still check for a rollback need this: after a start, they ask the other
    /// voters whether this data directory was reset to an older state.
    /// </summary>
    public void NotePresence(NodeId node, Presence presence)
    {
        foreach (var hosted in Host.Replicas.Where(static hosted => !hosted.Status.IsChecked))
        {
            hosted.Loop.Inbox.Post(LoopInput.ForAct(hosted, (replica, clock) => replica.Raft.NotePresence(node, presence, clock.Now)));
        }
    }

    /// <summary>Delivers a Raft message. If no replica here can answer it, a sender that is checking for a rollback is notified.</summary>
    public void Receive(Hello from, in PeerEnvelope envelope)
    {
        // An EmptyRequest is the question of that check.
        if (envelope.Message is EmptyRequest && Host.Of(envelope.Group) is null)
        {
            _network.Send([new OutboundMessage(from.Node, envelope.Group, new NotMember(Term.Zero, LogIndex.Zero))]);
        }
        else
        {
            Host.Receive(from, envelope);
        }
    }

    bool ILoopHost.HasWillingVoter(ShardId shard) => _cluster.Table.Of(shard) is { } route && Handover.HasWillingVoter(route);

    void ILoopHost.Send(List<OutboundMessage> messages) => _network.Send(messages);

    void ILoopHost.Send(IReadOnlyList<(ShardId Shard, GroupId Group, MoveMessage Message)> messages) => _courier.Send(messages);

    void ILoopHost.Beat(IReadOnlyList<NodeId> to, uint loop) => _network.Beat(to, loop);

    void ILoopHost.Fail(Exception reason) => _fail(reason);

    void ILoopHost.RoleChanged(HostedReplica hosted)
    {
        var status = hosted.Status;
        var key = new ShardKey(status.Shard, hosted.Genesis.Group.Value);

        // After the loss of a disk, a node has a new data directory under its old name, and only one of these directories is the shard's
        // member. Gossip is told once that is clear: another directory has taken the membership, or this replica takes part.
        var takesPart = !status.Leader.IsNone || status.Epoch is not null; // An epoch is a period in mode quorum or async.
        if (status.MembershipIsTaken || takesPart)
        {
            _gossip.NoteMembership(key, !status.MembershipIsTaken);
        }

        if (status.MembershipIsTaken)
        {
            _log.MembershipIsTaken(status.Shard);
            return;
        }

        var roleChange = hosted.Output.Effects.OfType<Effect.RoleChanged>().FirstOrDefault();
        if (roleChange is { StepDown: var cause and not StepDownCause.None })
        {
            _log.SteppedDown(status.Shard, cause == StepDownCause.DiskStalls ? "its disk does not answer" : "no majority answers it");
        }

        _log.RoleChanged(status.Shard, status.Role, status.Term.Value, status.Leader);
        if (status.Role == Role.Leader)
        {
            NodeMetrics.LeaderElections.Add(1);
        }

        _cluster.LearnLeader(key, status.Term, status.Leader, source: _options.NodeId);
    }

    void ILoopHost.ShardChanged(AppliedShard shard)
    {
        _gossip.Applied(shard);
        if (shard.TakenOver is { } taken)
        {
            var node = _options.NodeId;
            Incidents.Enqueue(new Incident(NodeClock.Read().WallMs, IncidentKind.Leader, $"{node} leads shard {shard.Key.Shard}.")
            {
                Shard = shard.Key.Shard,
                Node = node,
                PauseMs = taken.PauseMs is { } ms ? (long)Math.Round(ms) : null,
            });
        }
    }

    void ILoopHost.ConfigurationChanged(HostedReplica hosted)
    {
        // A configuration counts as soon as it is in the log, so this node needs the addresses of its members now. The leader tells
        // other nodes once the configuration is committed.
        var raft = hosted.Replica.Raft;
        foreach (var member in raft.Configuration.Members)
        {
            LearnAddressOf(member);
        }

        _gossip.ConnectAll();
        ConversionLog.Note(hosted, _log);
        var (index, configuration) = raft.CommittedConfiguration;
        var committedTerm = raft.Log.TermAt(raft.CommitIndex) ?? raft.Log.Base.Term;
        var members = ShardMembers.Of(index, configuration) with { Term = committedTerm };
        if (_cluster.Table.Of(hosted.Genesis.Shard) is not { } route || route.Group != hosted.Genesis.Group)
        {
            return;
        }

        var areMembersNew = route.Merge(members);
        if (areMembersNew)
        {
            _log.MembersChanged(hosted.Genesis.Shard, configuration);
            _network.LevelIsRaised(); // A configuration also carries the format level, which may have risen.
        }
    }

    private IEnumerable<Stall?> Stalls() =>
    [
        _disk.Stall, _wal.Stall, .. Host.Replicas.SelectMany(static hosted => hosted.Progress.Stalls),
        Records.Readers.Stall, Records.Writer.Stall, _registerCheckpoints.Stall, _outgoing.Stall,
    ];

    private IEnumerable<StatusProblem> Problems(ReportingProcess process)
    {
        if (_progress.Problem is { } stall)
        {
            yield return new(StatusProblem.Bad, stall) { Kind = StatusKinds.Stalled, Node = process.Id.Value };
        }
        else if (Host.Replicas.Any(static hosted => hosted.Cache.LagsLong) || Records.Writer.LagsLong)
        {
            var remedy = _disk.IsShort ? "Free space on its disk, which has little left" : "Write less, or get a faster disk";
            yield return new(StatusProblem.Warning, $"the checkpoints of node {_options.NodeId} lag, so writes wait for them. {remedy}")
            { Kind = StatusKinds.CheckpointLag, Node = process.Id.Value };
        }

        StatusProblem?[] others =
        [
            _disk.Problem,
            Warning(StatusKinds.Memory, Memory.Warning),
            Warning(StatusKinds.Snapshot, _incoming.Warning),
        ];
        foreach (var problem in others.OfType<StatusProblem>())
        {
            yield return problem;
        }

        StatusProblem? Warning(string kind, string? text) =>
            text is null ? null : new(StatusProblem.Warning, text) { Kind = kind, Node = process.Id.Value };
    }

    /// <summary>Uses the address from the configuration, which may be old, if no other address is known.</summary>
    private void LearnAddressOf(Member member)
    {
        if (member.Address.Length > 0 && !_cluster.Nodes.ContainsKey(member.Id))
        {
            _cluster.Learn(member.Id, new NodeAddresses(null, member.Address, null));
        }
    }

    private void PostToAll(LoopInput input)
    {
        foreach (var loop in Host.Loops)
        {
            loop.Inbox.Post(input);
        }
    }

    private void RelieveLowDisk()
    {
        if (_disk.IsFull)
        {
            Handover.Begin();
            return;
        }

        // Skip the transfers that all voters would decline, because a pending transfer delays the moves of replicas that free space.
        Handover.BeginWhereOthersAreWilling();
        _wal.Reclaimer.Shorten();
    }

    /// <summary>Asks a replica to free its old log entries. See <see cref="WalRelief.LetGo"/> for the two indexes.</summary>
    private void LetGo(GroupId group, LogIndex requiredThrough, LogIndex wantedThrough)
    {
        if (Host.Of(group) is { } hosted)
        {
            hosted.Loop.Inbox.Post(LoopInput.ForAct(hosted, (replica, clock) =>
            {
                if (!replica.Saves.LetGo(requiredThrough, wantedThrough, clock))
                {
                    _wal.Reclaimer.Refuse(group);
                }
            }));
        }
    }
}
