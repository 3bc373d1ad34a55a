using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Quiet;
using Flotilla.Registers;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Tests.Harness;

/// <summary>
/// All replicas of one shard under virtual time. Messages take 1 ms, and links can be partitioned. Disks take 0.2 ms, and lose what they
/// did not acknowledge. Each node has a wall clock. Checks that no request is answered twice, and that replicas with equal logs have equal
/// states.
/// </summary>
internal sealed class Fleet
{
    private const long MessageMicroseconds = 1000;
    private const long SyncMicroseconds = 200;

    private readonly PriorityQueue<Action, (long At, long Order)> _events = new();
    private readonly Dictionary<LogIndex, ulong> _digests = [];
    private readonly HashSet<RequestId> _requested = [];
    private readonly ReplicaOptions _options;
    private readonly bool _isQuiet;
    private long _order;
    private ulong _lastRequest;

    public Fleet(
        int nodes, ReplicaOptions? options = null, IReadOnlyList<Slot>? slots = null, int shard = 1,
        ShardMode mode = ShardMode.Raft, int spares = 0, bool isQuiet = false, int level = FormatLevel.Newest)
    {
        _isQuiet = isQuiet;
        _options = options ?? new ReplicaOptions();
        NodeId[] ids = [.. Enumerable.Range(1, nodes).Select(i => new NodeId($"n{i}"))];
        Genesis = new ShardGenesis(new ShardId(shard), new GroupId(6 + (ulong)shard), ids, slots ?? Words.AllSlots)
        {
            Mode = mode,
            Ring = Ring.Newest,
            Level = level,
        };
        Nodes = [.. Enumerable.Range(1, nodes + spares).Select(i => new FleetNode(new NodeId($"n{i}"), new Incarnation((ulong)i + 99)))];
        foreach (var node in Nodes)
        {
            Start(node);
        }
    }

    public ShardGenesis Genesis { get; }

    public FleetNode[] Nodes { get; }

    /// <summary>The test makes replicas differ on purpose.</summary>
    public bool MayDiffer { get; init; }

    public long NowMicroseconds { get; private set; } = 1_000_000;

    public Instant Now => new(NowMicroseconds);

    public Dictionary<RequestId, CommandResult> Answers { get; } = [];

    public Dictionary<RequestId, ScanPage> Pages { get; } = [];

    /// <summary>Called for every message to another shard.</summary>
    public Action<ShardId, MoveMessage> ToOthers { get; set; } = (_, _) => { };

    /// <summary>How many steps all nodes took together.</summary>
    public long Steps { get; private set; }

    /// <summary>Called for every output before its effects happen.</summary>
    public Action<FleetNode, ReplicaOutput> Flushed { get; set; } = (_, _) => { };

    /// <summary>Called for every register message that arrives.</summary>
    public Action<NodeId, NodeId, RegisterMessage> RegistersDelivered { get; set; } = (_, _, _) => { };

    /// <summary>Links that lose all messages in this direction.</summary>
    public HashSet<(NodeId From, NodeId To)> PartitionLinks { get; } = [];

    /// <summary>Called for every message that arrives.</summary>
    public Action<NodeId, NodeId, Message> Delivered { get; set; } = (_, _, _) => { };

    /// <summary>Requests in the order of their answers.</summary>
    public List<RequestId> Answered { get; } = [];

    public FleetNode Leader => Nodes.Single(n => n.Replica is { Raft.AcceptsProposals: true });

    public static Fleet Led(
        int nodes, ReplicaOptions? options = null, ShardMode mode = ShardMode.Raft, int spares = 0, bool isQuiet = false,
        int level = FormatLevel.Newest)
    {
        var fleet = new Fleet(nodes, options, mode: mode, spares: spares, isQuiet: isQuiet, level: level);
        fleet.Until(() => fleet.Nodes.Count(n => n.Replica!.Raft.AcceptsProposals) == 1);
        return fleet;
    }

    /// <summary>Waits until the log has reached a format level.</summary>
    public void Raise(int level) => Until(() =>
    {
        _ = Leader.Replica!.RaiseLevel(level, static _ => true, Clock(Leader));
        Step(Leader);
        return Array.TrueForAll(Nodes, node => node.Replica!.Raft.CommittedConfiguration.Configuration.Level == level);
    });

    public ClockReading Clock(FleetNode node) => new(Now, (NowMicroseconds / 1000) + 1_700_000_000_000 + node.WallOffsetMs);

    /// <summary>Starts a node from what its disk holds.</summary>
    public void Start(FleetNode node)
    {
        node.Generation++;
        var recovered = node.Recovery();
        node.Records = new FleetRecords(node, Genesis.Group, (microseconds, input) => Later(node, microseconds, input));
        var loaded = node.Records.Load(recovered);
        recovered = recovered with { Snapshot = loaded?.Meta, SnapshotConfiguration = loaded?.Configuration };
        node.Replica = new Replica(
            Genesis, node.Id, node.Incarnation, _options, recovered, (ulong)(node.Generation * 31) + node.Incarnation.Value, Clock(node),
            node.HasDefect ? new FaultyStore() : node.OnDisk?.Cache ?? node.Records.CreateStore(),
            loaded?.Machine, (ulong)node.Generation,
            node.Registers.Recovery());
        // Nothing here reports that a node's heartbeats stopped, so the leader of a quiet group must not die.
        node.Replica.Raft.Pulse = _isQuiet ? new Pulse(node.Incarnation, (ulong)node.Generation, 0) : default;
        node.Compared = LogIndex.Zero;
        Step(node);
    }

    /// <summary>Ends a process. Writes that its disk did not acknowledge are lost.</summary>
    public static void Kill(FleetNode node) => node.Replica = null;

    public static void Isolate(FleetNode node) => node.IsPartitioned = true;

    public static void Rejoin(FleetNode node) => node.IsPartitioned = false;

    /// <summary>Lets a recovered shard serve again, as the repair of slots does if no other shard claims them.</summary>
    public void ConfirmSlots(FleetNode survivor)
    {
        var replica = survivor.Replica!;
        Until(() => replica is { Raft.AcceptsProposals: true, Ownership.IsRecovering: true });
        Assert.True(replica.Moves.Propose(new ShardLogEntry.Confirm(replica.Ownership.Slots, Above: new SlotEpoch(1))));
        Assert.True(replica.Moves.Propose(new ShardLogEntry.EndRecovery()));
        Step(survivor);
        Until(() => !replica.Ownership.IsRecovering);
    }

    public RequestId Execute(FleetNode node, Command command, double deadlineMs = 5000)
    {
        var id = NextId();
        node.Replica!.Admission.Execute(id, command, Now.PlusMs(deadlineMs), Clock(node));
        Step(node);
        return id;
    }

    public RequestId Get(FleetNode node, string key, bool stale = false, double deadlineMs = 5000)
    {
        var id = NextId();
        node.Replica!.Admission.Get(id, Words.B(key), stale, Now.PlusMs(deadlineMs), Clock(node));
        Step(node);
        return id;
    }

    public RequestId Scan(FleetNode node, ScanRequest request, bool stale = false)
    {
        var id = NextId();
        node.Replica!.Admission.Scan(id, in request, stale, Now.PlusMs(5000), Clock(node));
        Step(node);
        return id;
    }

    public RequestId NextId()
    {
        var id = new RequestId(++_lastRequest);
        _requested.Add(id);
        return id;
    }

    /// <summary>Runs until a request has a result, and returns it.</summary>
    public CommandResult Result(RequestId id)
    {
        Until(() => Answers.ContainsKey(id));
        return Answers[id];
    }

    public ResultCode? Code(RequestId id) => Answers.TryGetValue(id, out var result) ? result.Code : null;

    public void Run(double ms)
    {
        var end = NowMicroseconds + (long)(ms * 1000);
        while (Next(end))
        {
        }

        NowMicroseconds = end;
    }

    public void Until(Func<bool> condition, double maxMs = 20_000)
    {
        var end = NowMicroseconds + (long)(maxMs * 1000);
        while (!condition())
        {
            Assert.True(Next(end), $"It did not come true within {maxMs} ms of simulated time.");
        }
    }

    /// <summary>Flushes a node, and carries out its effects.</summary>
    public ReplicaOutput Step(FleetNode node)
    {
        Steps++;
        node.Replica!.Clocks.Peers = node.ClocksOf(Nodes, Clock);
        var output = node.Replica.Flush(Clock(node));
        Flushed(node, output);
        foreach (var effect in output.Effects)
        {
            CarryOut(node, effect);
        }

        CarryRegisters(node, output);

        foreach (var (shard, _, message) in output.Moves)
        {
            ToOthers(shard, message);
        }

        if (node.OnDisk is null)
        {
            node.Records!.CarryOut(output);
        }

        foreach (var (id, result) in output.Replies)
        {
            Assert.True(_requested.Remove(id), $"Request {id} was answered twice or never made.");
            Answers.Add(id, result);
            Answered.Add(id);
        }

        foreach (var (id, page) in output.Pages)
        {
            Assert.True(_requested.Remove(id), $"Request {id} was answered twice or never made.");
            Pages.Add(id, page);
            Answered.Add(id);
        }

        if (node.Replica.LastApplied != node.Compared && !node.Replica.IsPaused)
        {
            node.Compared = node.Replica.LastApplied;
            CompareStates(node.Replica, node.OnDisk?.All() ?? node.Records!.All(node.Replica));
        }

        return output;
    }

    // Runs the next event or deadline, whichever comes first. Returns false if there is none before the end.
    private bool Next(long end)
    {
        var due = _events.TryPeek(out _, out var at) ? at.At : long.MaxValue;
        FleetNode? ticks = null;
        foreach (var node in Nodes)
        {
            if (node.Replica is { } replica && replica.NextDeadline.Microseconds < due)
            {
                due = replica.NextDeadline.Microseconds;
                ticks = node;
            }
        }

        if (due > end)
        {
            return false;
        }

        // Each step takes some time, so that a replica which is always busy advances the clock.
        NowMicroseconds = Math.Max(NowMicroseconds + (ticks is null ? 0 : 1), due);
        if (ticks is not null)
        {
            ticks.Replica!.Tick(Clock(ticks));
            Step(ticks);
        }
        else
        {
            _events.Dequeue()();
        }

        return true;
    }

    private void CarryOut(FleetNode node, Effect effect)
    {
        var generation = node.Generation;
        switch (effect)
        {
            case Effect.Persist persist:
                node.Requested.Enqueue(persist);
                After(SyncMicroseconds, () => Sync(node, generation));
                break;
            case Effect.Send send when send.After.Value <= node.Durable:
                Send(node, send);
                break;
            case Effect.Send send:
                node.Held.Add(send);
                break;
            case Effect.DropEntries release:
                node.Log.RemoveAll(e => e.Index <= release.Through);
                node.Base = new LogBase(release.Through, node.Replica!.Raft.Log.TermAt(release.Through)!.Value);
                break;
            case Effect.ReadStream or Effect.CloseStream or Effect.ImportChunk or Effect.EndImport:
                node.Records!.CarryOut(effect);
                break;
            case Effect.Fetch fetch:
                node.Fetches++;
                After(SyncMicroseconds, () =>
                {
                    if (node.Replica is { } replica && node.Generation == generation)
                    {
                        var entries = node.FailFetches > 0 && node.FailFetches-- > 0
                            ? []
                            : node.Log.Where(e => e.Index >= fetch.From && e.Index <= fetch.Through).Take(7).ToArray();
                        replica.EntriesFetched(fetch.To, entries, Clock(node));
                        Step(node);
                    }
                });
                break;
        }
    }

    private void CarryRegisters(FleetNode node, ReplicaOutput output)
    {
        var generation = node.Generation;
        if (output.RegisterPersist is { } persist)
        {
            node.Registers.Requested.Enqueue(persist);
            After(SyncMicroseconds, () => SyncRegisters(node, generation));
        }

        foreach (var send in output.RegisterSends)
        {
            if (send.After.Value <= node.Registers.Durable)
            {
                Send(node, send);
            }
            else
            {
                node.Registers.Held.Add(send);
            }
        }
    }

    private void SyncRegisters(FleetNode node, int generation)
    {
        if (node.Replica is null || node.Generation != generation || node.Registers.Requested.Count == 0 || node.DiskHangs)
        {
            return;
        }

        node.Replica.Registers.RegistersPersisted(node.Registers.Store(), Clock(node));
        foreach (var send in node.Registers.Held.Where(s => s.After.Value <= node.Registers.Durable).ToArray())
        {
            node.Registers.Held.Remove(send);
            Send(node, send);
        }

        Step(node);
    }

    private void Send(FleetNode from, RegisterSend send)
    {
        var (to, sender) = (Nodes.Single(n => n.Id == send.To), from.Incarnation); // The sender may have a new disk at the arrival.
        After(MessageMicroseconds, () =>
        {
            if (to.Replica is { } replica
                && !from.IsPartitioned
                && !to.IsPartitioned
                && !PartitionLinks.Contains((from.Id, to.Id))
                && to.Incarnation == send.ToIncarnation)
            {
                RegistersDelivered(from.Id, to.Id, send.Message);
                replica.Registers.Receive(from.Id, sender, send.Message, Clock(to));
                Step(to);
            }
        });
    }

    private void Later(FleetNode node, long microseconds, Action<Replica, ClockReading> what)
    {
        var generation = node.Generation;
        After(microseconds, () =>
        {
            if (node.Replica is { } replica && node.Generation == generation)
            {
                what(replica, Clock(node));
                Step(node);
            }
        });
    }

    private void Sync(FleetNode node, int generation)
    {
        if (node.Replica is null || node.Generation != generation || node.Requested.Count == 0 || node.DiskHangs)
        {
            return;
        }

        var persist = node.Requested.Dequeue();
        node.Store(persist);
        node.Replica.Persisted(persist.Sequence, Clock(node));
        foreach (var send in node.Held.Where(s => s.After.Value <= node.Durable).ToArray())
        {
            node.Held.Remove(send);
            Send(node, send);
        }

        Step(node);
    }

    private void Send(FleetNode from, Effect.Send send)
    {
        var (to, sender) = (Nodes.Single(n => n.Id == send.To), from.Incarnation); // The sender may have a new disk at the arrival.
        After(MessageMicroseconds, () =>
        {
            if (to.Replica is { } replica && !from.IsPartitioned && !to.IsPartitioned && !PartitionLinks.Contains((from.Id, to.Id)))
            {
                Delivered(from.Id, to.Id, send.Message);
                replica.Receive(from.Id, sender, send.Message, Clock(to));
                Step(to);
            }
        });
    }

    private void After(long microseconds, Action action) => _events.Enqueue(action, (NowMicroseconds + microseconds, _order++));

    private void CompareStates(Replica replica, IRecordView records)
    {
        if (MayDiffer)
        {
            return;
        }

        var digest = replica.StateDigest(records);
        if (!_digests.TryAdd(replica.LastApplied, digest))
        {
            Assert.Equal(_digests[replica.LastApplied], digest);
        }
    }
}
