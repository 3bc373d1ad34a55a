using System.Collections.Concurrent;
using Flotilla.Machines.Sockets;
using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Raft.Quiet;
using Flotilla.Registers;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.State;
using Flotilla.Storage.Checkpoints;
using Flotilla.Storage.Identity;
using Flotilla.Storage.Records;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas;

/// <summary>
/// Creates this node's replicas, assigns them to event loops, and delivers messages to them. Thread-safe once <see cref="Recover"/> has
/// returned.
/// <para>At the start, the replicas are those that the cluster's initial layout (genesis) gives this node, and those with data on the disk.
/// Later a replica is added when a leader says that this data directory is a member of its shard. <see cref="ReplicaEraser"/> deletes
/// removed replicas, and those of retired shards. A late shard is one that was created after genesis.</para>
/// </summary>
internal sealed class ReplicaHost
{
    /// <summary>The bytes of watch events that the checkpoints of all replicas save together.</summary>
    private const long SavedEventBytesOfAll = 32L << 20;

    /// <summary>Up to this many replicas may each use a full log cache. More replicas share that memory.</summary>
    private const int FullLogCaches = 16;

    private readonly Lock _gate = new();
    private readonly NodeOptions _options;
    private readonly MemoryBudget _budget;
    private readonly WorkingMemory _working;
    private readonly NodeState _state;
    private readonly ClusterState _cluster;
    private readonly ILogger _log;
    private readonly ShardLoop[] _loops;
    private readonly HashSet<GroupId> _ended = [];
    private readonly ConcurrentDictionary<GroupId, bool> _groupsBeingCreated = new();
    private readonly Action<Exception> _fail;
    private Dictionary<GroupId, HostedReplica> _replicas = [];
    private (ShardId Shard, GroupId Group)[] _beganHere;

    public ReplicaHost(
        NodeOptions options, MemoryBudget budget, NodeState state, ClusterState cluster, EventLoops loops, LoopServices services,
        ILogger log)
    {
        _options = options;
        _budget = budget;
        _working = new WorkingMemory(budget.WorkingBytes);
        _state = state;
        _cluster = cluster;
        _log = log;
        _beganHere = FindShardsThatBeganHere(options.NodeId, state);
        Record = new HostingRecord(state, log);
        _loops =
        [
            .. loops.All.Select((loop, number) =>
            {
                var quiet = new QuietShards(options.NodeId, options.Replica.Raft, (uint)number, services.Heard, services.Host.Beat);
                return new ShardLoop(loop, budget.Loop, services, quiet);
            }),
        ];
        _fail = services.Host.Fail;
    }

    /// <summary>What the data directory says about the replicas.</summary>
    public HostingRecord Record { get; }

    /// <summary>The loops.</summary>
    public IReadOnlyList<ShardLoop> Loops => _loops;

    /// <summary>An upper bound of the number of loops that have replicas; 1 at least.</summary>
    public int LoopsInUse => Math.Clamp(Count, 1, _loops.Length);

    /// <summary>How many replicas there are.</summary>
    public int Count => Volatile.Read(ref _replicas).Count;

    /// <summary>All replicas; an immutable snapshot.</summary>
    public IReadOnlyCollection<HostedReplica> Replicas => Volatile.Read(ref _replicas).Values;

    /// <summary>The replica of a group, or null.</summary>
    public HostedReplica? Of(GroupId group) => Volatile.Read(ref _replicas).GetValueOrDefault(group);

    /// <summary>
    /// The shards that began at this data directory: those with this node as first voter in genesis, and those created here later.
    /// Only ever grows.
    /// </summary>
    public IReadOnlyList<(ShardId Shard, GroupId Group)> BeganHere => Volatile.Read(ref _beganHere);

    /// <summary>Before the loops start: creates the replicas that this node had or begins with.</summary>
    /// <returns>
    /// Descriptors for gossip, each with the shard's first voters: every shard as it began, and also the recovered state of each shard
    /// that has a replica here. A late shard begins without first voters, because other nodes don't know them, and all nodes must find the
    /// same preferred leader.
    /// </returns>
    public IReadOnlyList<(ShardDescriptor Shard, IReadOnlyList<NodeId> First)> Recover()
    {
        var groupsInLog = _state.Wal.Groups.ToHashSet();
        var lateShards = _state.LateShards.Select(shard => GenesisOfLateShard(shard.Shard, shard.Group, shard.CreatedHere)).ToArray();
        var genesisShards = _state.Genesis.Shards.Where(shard => !_state.Retired.Any(retired => retired.Group == shard.Group)).ToArray();
        bool HasDataHere(GroupId group) => groupsInLog.Contains(group) || _state.Records.StateOf(group) is not null;
        var hostedGroups = genesisShards
            .Where(shard => Record.MayHost(shard.Group))
            .Where(shard => VotersOf(shard).Contains(_options.NodeId) || HasDataHere(shard.Group))
            .Concat(lateShards)
            .Select(static shard => shard.Group)
            .ToHashSet();

        var loaded = Load(hostedGroups);
        var registers = Machine.Current.Map(hostedGroups, group => (group, RegisterDisk.Recover(_state.Checkpoints, _state.Wal, group)))
            .ToDictionary();
        var promises = _state.Rollback.ReadPromises();
        var clock = NodeClock.Read();
        var shards = new List<(ShardDescriptor Shard, IReadOnlyList<NodeId> First)>();
        foreach (var shard in genesisShards.Concat(lateShards))
        {
            shards.Add((AppliedShard.DescribeFirst(shard, _cluster.Nodes), lateShards.Contains(shard) ? [] : shard.Voters));
            if (hostedGroups.Contains(shard.Group))
            {
                var snapshot = loaded.GetValueOrDefault(shard.Group);
                var recovered = _state.Wal.Recovered(shard.Group) with
                {
                    Snapshot = snapshot?.Meta,
                    SnapshotConfiguration = snapshot?.Configuration,
                    Registers = _state.Wal.RegisterNumbers(shard.Group).Last,
                    Promises = promises.GetValueOrDefault(shard.Group) ?? [],
                    IsRolledBack = _state.Rollback.Reason is not null,
                    AcceptsRollback = _options.AcceptRollback,
                };
                var hosted = BuildReplica(
                    shard, hostedGroups.Count, recovered, clock, snapshot?.Machine, registers.GetValueOrDefault(shard.Group));
                _replicas.Add(shard.Group, hosted);
                _cluster.Host(shard.Group, hosted);
                hosted.Loop.Add(hosted);
                shards.Add((hosted.News.Applied().Describe(_options.NodeId, _cluster.Nodes, ringDigest: 0), shard.Voters));
            }
        }

        return shards;
    }

    private static (ShardId Shard, GroupId Group)[] FindShardsThatBeganHere(NodeId self, NodeState state)
    {
        var fromGenesis = state.Genesis.Shards
            .Where(shard => !state.HasEntered && shard.Voters[0] == self)
            .Select(static shard => (shard.Shard, shard.Group));
        var createdLater = state.LateShards.Where(static shard => shard.CreatedHere).Select(static shard => (shard.Shard, shard.Group));

        // A shard that was created here and deleted since is recognized by its group id, which follows from this directory's id.
        var createdAndDeleted = state.Retired.Select(static shard => (shard.Shard, shard.Group))
            .Concat(state.Deleted.Select(static replica => (replica.Shard, replica.Group)))
            .Where(shard => shard.Group == Genesis.GroupOf(state.Genesis.ClusterId, shard.Shard, state.Incarnation));
        return [.. fromGenesis, .. createdLater, .. createdAndDeleted];
    }

    /// <summary>Loads all states in parallel, because a head may have many idempotency keys and events.</summary>
    private Dictionary<GroupId, LoadedState?> Load(IEnumerable<GroupId> groups)
    {
        var logs = groups.ToDictionary(static group => group, _state.Wal.Recovered);
        return Machine.Current.Map(logs, log => (log.Key, LoadedState.Recover(_state.Records, log.Key, log.Value))).ToDictionary();
    }

    /// <summary>The members that the replicas here know. Call it before the loops start.</summary>
    public IEnumerable<Member> KnownMembers() => _replicas.Values.SelectMany(static hosted => hosted.Replica.Raft.Configuration.Members);

    /// <summary>Asks a group for a checkpoint, because the log needs the space of its oldest register records.</summary>
    public void RequestCheckpoint(GroupId group)
    {
        if (Of(group) is { } hosted)
        {
            hosted.Loop.Inbox.Post(LoopInput.ForAct(hosted, (_, _) => hosted.WantCheckpoint()));
        }
    }

    /// <summary>Wakes the loops that have new inputs, after <see cref="Receive(Hello, in PeerEnvelope)"/>.</summary>
    public void WakeLoops()
    {
        foreach (var loop in _loops)
        {
            if (!loop.Inbox.IsEmpty)
            {
                loop.Wake();
            }
        }
    }

    /// <summary>Handles a Raft message. Any thread may call it. More messages or <see cref="WakeLoops"/> must follow.</summary>
    public void Receive(Hello from, in PeerEnvelope envelope)
    {
        if (Of(envelope.Group) is not { } hosted)
        {
            BeginToHost(from, envelope);
            return;
        }

        var input = LoopInput.ForMessage(hosted, from.Node, from.Incarnation, envelope.Message);
        if (hosted.Loop.Inbox.TryPostMessage(input, PeerFrame.ApproximateBytes(envelope.Message)) != Posted.Taken)
        {
            NodeMetrics.MessagesDropped.Add(1);
        }
    }

    /// <summary>
    /// Handles a message between voters in mode quorum or async. Any thread may call it. The message is dropped if there is no such
    /// replica or too many wait; the sender repeats it.
    /// </summary>
    /// <exception cref="PeerFormatException">It can't be read.</exception>
    public void Receive(Hello from, in RegisterEnvelope envelope)
    {
        if (Of(envelope.Group) is not { } hosted)
        {
            return;
        }

        RegisterMessage message;
        try
        {
            message = RegisterMessageCodec.Decode(envelope.Message);
        }
        catch (MalformedPayloadException e)
        {
            throw new PeerFormatException($"a message of a register can't be read: {e.Message}", e);
        }

        var input = LoopInput.ForRegister(hosted, from.Node, from.Incarnation, message);
        if (hosted.Loop.Inbox.TryPostRegister(input, envelope.Cost) != Posted.Taken)
        {
            NodeMetrics.MessagesDropped.Add(1);
        }
    }

    /// <summary>
    /// Creates an empty replica if the leader's configuration names this data directory, and gives it the message. That may write a
    /// file, so the thread pool does it. Further messages for the group are dropped meanwhile; the leader repeats them.
    /// </summary>
    private void BeginToHost(Hello from, PeerEnvelope envelope)
    {
        var addressedDirectory = envelope.Message switch
        {
            AppendEntries append => append.ReceiverIncarnation,
            InstallSnapshot install => install.ReceiverIncarnation,
            _ => default,
        };
        var group = envelope.Group;
        if (addressedDirectory != _state.Incarnation || _cluster.Table.Shards.FirstOrDefault(r => r.Group == group) is not { } route)
        {
            return;
        }

        if (!_groupsBeingCreated.TryAdd(group, true))
        {
            return;
        }

        _ = Machine.Current.Pool.Run(() =>
        {
            try
            {
                if (GetOrCreateForLeader(from, route.Shard, group) is { } hosted)
                {
                    Receive(from, envelope);
                    hosted.Loop.Wake();
                }
            }
            catch (Exception e)
            {
                _fail(new NodeFailedException($"Internal error while a replica of shard {route.Shard} was created: {e.Message}", e));
            }
            finally
            {
                _groupsBeingCreated.TryRemove(group, out _);
            }
        });
    }

    private HostedReplica? GetOrCreateForLeader(Hello leader, ShardId number, GroupId group)
    {
        lock (_gate)
        {
            if (_replicas.TryGetValue(group, out var hosted))
            {
                return hosted;
            }

            if (!MayHost(group))
            {
                return null;
            }

            // The disk has no data of this group. Otherwise the start would have created its replica.
            var shard = _state.Genesis.Shards.FirstOrDefault(s => s.Group == group);
            if (shard is null)
            {
                // The first voters are in the shard's log, or in the leader's snapshot.
                if (!Record.TryAdd(new LateShard(number, group, CreatedHere: false)))
                {
                    return null;
                }

                shard = GenesisOfLateShard(number, group, createdHere: false);
            }

            hosted = AddEmptyReplica(shard);
            _log.BeginsToHost(shard.Shard, leader.Node);
            return hosted;
        }
    }

    /// <summary>
    /// Creates a shard: empty, with this node as its only voter. Idempotent. Returns null if the node can't continue, if its disk has no
    /// free space, or if the shard was created here and its replica was deleted.
    /// </summary>
    /// <remarks>
    /// The group id follows from this data directory. So the shard is created only once here, and a shard of the same number on another
    /// node has another group id, which gossip reveals. The replica votes only after the creation is durable.
    /// </remarks>
    public HostedReplica? Create(ShardId number)
    {
        var group = Genesis.GroupOf(_state.Genesis.ClusterId, number, _state.Incarnation);
        lock (_gate)
        {
            if (_replicas.TryGetValue(group, out var hosted))
            {
                return hosted;
            }

            var mayCreate = MayHost(group) && Record.DeletedOf(group) is null;
            if (!mayCreate || !Record.TryAdd(new LateShard(number, group, CreatedHere: true)))
            {
                return null;
            }

            _log.ShardIsCreated(number, group.Value);
            Volatile.Write(ref _beganHere, [.. _beganHere, (number, group)]);
            return AddEmptyReplica(GenesisOfLateShard(number, group, createdHere: true));
        }
    }

    /// <summary>
    /// Ends a replica if a condition holds for it on its loop, and returns whether it did. Its data stays on the disk, and the group gets
    /// no new replica before <see cref="AllowReturn"/>.
    /// </summary>
    public async Task<bool> EndAsync(HostedReplica hosted, Func<Replica, bool> condition)
    {
        if (!await hosted.Loop.EndAsync(hosted, condition))
        {
            return false;
        }

        lock (_gate)
        {
            var remaining = new Dictionary<GroupId, HostedReplica>(_replicas);
            remaining.Remove(hosted.Genesis.Group);
            _ended.Add(hosted.Genesis.Group);
            Volatile.Write(ref _replicas, remaining);
        }

        _cluster.Host(hosted.Genesis.Group, replica: null);
        return true;
    }

    /// <summary>Allows a group to get a new replica here, once nothing of the old one is left on the disk.</summary>
    public void AllowReturn(GroupId group)
    {
        lock (_gate)
        {
            _ended.Remove(group);
        }
    }

    /// <summary>Stores durably the highest format level of any replica here.</summary>
    public void KeepLevel() => _ = Record.TryKeepLevel(Replicas
        .Select(static hosted => hosted.Configuration)
        .Where(static found => found.IsCommitted)
        .Select(static found => found.Configuration.Level)
        .DefaultIfEmpty(FormatLevel.Oldest)
        .Max());

    private bool MayHost(GroupId group) => !_ended.Contains(group) && Record.MayHost(group);

    private HostedReplica AddEmptyReplica(ShardGenesis shard)
    {
        var hosted = BuildReplica(shard, _replicas.Count + 1, RaftRecovery.Empty, NodeClock.Read(), restored: null, registers: null);
        ShrinkWatchHistories(hosted.Replica.Options.EventBytes);
        _cluster.Host(shard.Group, hosted); // First, because gossip looks here for a replica that reports a change.
        Volatile.Write(ref _replicas, new Dictionary<GroupId, HostedReplica>(_replicas) { [shard.Group] = hosted });
        hosted.Loop.Add(hosted);
        return hosted;
    }

    /// <summary>Lowers the existing replicas' watch history to a new share, but not below what their checkpoints save.</summary>
    private void ShrinkWatchHistories(long shareBytes)
    {
        foreach (var hosted in _replicas.Values)
        {
            var options = hosted.Replica.Options;
            var maxBytes = Math.Max(shareBytes, options.SavedEventBytes);
            if (maxBytes < options.EventBytes)
            {
                hosted.Tell((replica, _) => replica.Events.ShrinkTo(maxBytes));
            }
        }
    }

    private ShardGenesis GenesisOfLateShard(ShardId shard, GroupId group, bool createdHere) =>
        new(shard, group, createdHere ? [_options.NodeId] : [], []) { Ring = _state.Flags.Ring, Level = _state.Flags.Level };

    /// <summary>
    /// Divides the memory for events, logs and the like among the replicas, because the garbage collector scans it all. A replica
    /// that was created when there were fewer keeps its larger share until the next start, except for its watch history.
    /// </summary>
    private ReplicaOptions OptionsFor(int replicas)
    {
        var replica = _budget.Fit(_options.Replica, replicas);
        return replica with
        {
            WorkingMemory = _working,
            HealAfterMs = (int)Math.Min(int.MaxValue, _options.HealAfter?.TotalMilliseconds ?? 0),
            EventBytes = Math.Min(replica.EventBytes, _budget.WatchHistoryShare(_options.WatchHistoryBytes, replicas)),
            SavedEventBytes = Math.Min(replica.SavedEventBytes, SavedEventBytesOfAll / replicas),
            Raft = replica.Raft with
            {
                LogCacheBytes = (int)Math.Min(replica.Raft.LogCacheBytes, (long)FullLogCaches * replica.Raft.LogCacheBytes / replicas),
                FullDiskBytes = Math.Max(replica.Raft.FullDiskBytes, _options.Wal.SegmentBytes / 2 / replicas),
                LowestLeadsFirst = !_options.SpreadsLeaders,
            },
        };
    }

    private HostedReplica BuildReplica(
        ShardGenesis shard,
        int replicas,
        RaftRecovery recovered,
        ClockReading clock,
        StateMachine? restored,
        RegisterRecovery? registers) =>
        new(
            _loops[NumberOfLoop(shard)],
            shard,
            _options.NodeId,
            new Replica(
                shard with { Voters = VotersOf(shard) },
                _options.NodeId,
                _state.Incarnation,
                OptionsFor(replicas),
                recovered with { Tombstone = Record.DeletedOf(shard.Group)?.Tombstone ?? default, JoinedLater = _state.HasEntered },
                (ulong)Machine.Current.Random.NextInt64(),
                clock,
                restored is null ? _state.Records.Create().Records : null,
                restored,
                boot: _state.BootNumber,
                registers: registers)
            {
                Raft = { Pulse = new Pulse(_state.Incarnation, _state.BootNumber, (uint)NumberOfLoop(shard)) },
            });

    /// <summary>
    /// The voters with which a new replica here begins: usually the shard's first voters. In two cases it begins without voters, and
    /// learns the members from the leader's log:
    /// <list type="bullet">
    /// <item>The replica returns after it was deleted here.</item>
    /// <item>This data directory joined the cluster later, under the name of the shard's only first voter. The replica would take itself
    /// for that voter, and elect itself.</item>
    /// </list>
    /// </summary>
    private IReadOnlyList<NodeId> VotersOf(ShardGenesis shard)
    {
        if (Record.DeletedOf(shard.Group) is not null)
        {
            return [];
        }

        var isOnlyFirstVoter = shard.Voters is [var only] && only == _options.NodeId;
        var reusesName = _state.HasEntered && isOnlyFirstVoter && _state.Genesis.Shards.Any(first => first.Group == shard.Group);
        return reusesName ? [] : shard.Voters;
    }

    private int NumberOfLoop(ShardGenesis shard) => shard.Shard.Value % _loops.Length;
}
