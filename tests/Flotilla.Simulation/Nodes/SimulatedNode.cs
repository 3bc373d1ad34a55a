using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Storage;
using Flotilla.Storage.Checkpoints;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Gossip;

namespace Flotilla.Simulation.Nodes;

/// <summary>
/// One node: like the real one, but in virtual time. It collects inputs, steps each replica, and writes one batch for all of them
/// into the real log on a simulated disk. There is one sync at a time, and messages that wait for it are sent afterwards.
/// </summary>
public sealed partial class SimulatedNode
{
    private const int MaxIdleSteps = 2000;
    private readonly World _world;
    private readonly Chance _chance;
    private readonly List<(HostedReplica Replica, Effect.Persist Persist)> _toPersist = [];
    private readonly List<(HostedReplica Replica, LogIndex Through)> _toRelease = [];
    private List<(HostedReplica Replica, Effect.Persist Persist)> _beingSynced = [];
    private List<(HostedReplica Replica, LogIndex Through)> _beingReleased = [];
    private readonly List<HostedReplica> _replicas;
    private Wal? _wal;
    private bool _runScheduled;
    private bool _syncing;
    private bool _hadLog;
    private bool _isRolledBack; // Until the next start.

    /// <summary>Creates a node that is down.</summary>
    public SimulatedNode(World world, int number, NodeId id, IReadOnlyList<ShardGenesis> shards, Chance chance)
    {
        _world = world;
        _chance = chance;
        Number = number;
        Id = id;
        Timing = new DiskTiming(chance.Fork());
        Clock = new NodeClock(world.Scheduler, chance.Between(0, 1_000_000_000_000))
        {
            WallSkewMs = world.Options.SkewedClocks ? chance.Between(-3_000, 3_000) : 0,
        };
        Incarnation = new Incarnation(chance.Next() | 1);
        _replicas = [.. shards.Select(s => new HostedReplica(this, s))];
    }

    /// <summary>The node's number in the network.</summary>
    public int Number { get; }

    /// <summary>The node's id.</summary>
    public NodeId Id { get; }

    /// <summary>The incarnation of its data directory.</summary>
    public Incarnation Incarnation { get; private set; }

    /// <summary>The node's disk.</summary>
    public SimulatedDisk Disk { get; private set; } = new();

    /// <summary>How fast the disk is.</summary>
    public DiskTiming Timing { get; }

    /// <summary>The node's clocks.</summary>
    public NodeClock Clock { get; }

    /// <summary>The node's replicas, ordered by shard.</summary>
    public IReadOnlyList<HostedReplica> Replicas => _replicas;

    /// <summary>The process runs.</summary>
    public bool Up { get; private set; }

    /// <summary>The process is stopped (SIGSTOP).</summary>
    public bool Paused { get; private set; }

    /// <summary>Whether the node's disk was lost with all data. Only a membership change can make it a member again.</summary>
    public bool Wiped { get; private set; }

    /// <summary>Repairs the damage to its disk; null if there is none.</summary>
    public Action? Restore { get; set; }

    /// <summary>How many batches its disk has acknowledged.</summary>
    public int Batches { get; private set; }

    /// <summary>The highest format level that the process can read.</summary>
    public int NewestLevel { get; set; } = FormatLevel.Newest;

    /// <summary>The highest format level that the process knows to be committed in a shard.</summary>
    public int Level { get; set; } = FormatLevel.First;

    /// <summary>The node's records on disk. It must have been started.</summary>
    public SimulatedRecords Records { get => field ?? throw new InvalidOperationException($"{Id} has never run."); private set; }

    /// <summary>How often it was started.</summary>
    public int Boot { get; private set; }

    /// <summary>When it was last stopped, continued or started, or had a slow clock. Answers may be late for a while after that.</summary>
    public long DisturbedAtUs { get => Math.Max(field, Clock.SlowUntilUs); private set; }

    /// <summary>A batch is being written to the disk.</summary>
    public bool Syncing => _syncing;

    /// <summary>Starts the process from the data on the disk.</summary>
    public void Start()
    {
        _wal = Wal.Open(Disk, new WalOptions
        {
            SegmentBytes = _world.Options.SegmentBytes,
            MustExist = _hadLog,
            Owner = Incarnation.Value,
            GenerationSeed = _chance.Next(),
        });
        Records = new SimulatedRecords(_world, this, _chance.Fork());
        Boot++;
        _checkpoints = CheckpointStore.Open(Disk.Folder("snapshots"), (ulong)Boot, _retired.Keys.ToHashSet());
        ForgetRetired();
        Up = true;
        Paused = false;
        DisturbedAtUs = MostLateUs > 0 ? long.MaxValue : _world.Scheduler.NowUs;
        Restore = null;
        _hadLog = true;
        _world.Say(this, $"starts, boot {Boot}, {Incarnation}");
        BeginQuiet();
        BeginLoopLag();
        BeginMemory();
        BeginTopology();
        Introduce();
        foreach (var hosted in Replicas)
        {
            StartReplica(hosted);
        }

        _isRolledBack = false;
        ScheduleRun();
    }

    /// <summary>Ends the process. With <paramref name="power"/> the machine loses power, and unsynced data may be lost or torn.</summary>
    public void Stop(bool power)
    {
        if (!Up)
        {
            return;
        }

        _world.Say(this, power ? "loses power" : "is killed");
        if (_syncing)
        {
            // The process dies during the batch, perhaps at its very end, and acknowledges nothing.
            WriteUnacknowledged();
        }

        foreach (var hosted in Replicas)
        {
            hosted.Promises = hosted.Replica.Raft.Promises;
        }

        Records.Interrupt();
        InterruptCheckpoints();
        Up = false;
        Paused = false;
        _syncing = false;
        _toPersist.Clear();
        _toRelease.Clear();
        _beingSynced = [];
        _beingReleased = [];
        _toForget.Clear();
        _beingForgotten = [];
        if (power)
        {
            Disk.Crash(_chance.Next());
        }
        else
        {
            Disk.Kill();
        }

        EndTopology();
        _wal = null;
    }

    /// <summary>Replaces the disk with an empty one. The node must be down.</summary>
    public void Wipe()
    {
        _world.Say(this, "is wiped");
        Disk = new SimulatedDisk();
        Incarnation = new Incarnation(_chance.Next() | 1);
        Wiped = true;
        HasForgotten = false;
        _replicas.ForEach(static hosted => hosted.Promises = []);
        _hadLog = false;
        _keptTable = GossipTable.Empty;
        _retired.Clear();
    }

    /// <summary>Tells this process from all others with the same data directory.</summary>
    public ProcessName Name => new(Incarnation, ((ulong)(Number + 1) << 32) | (uint)Boot);

    /// <summary>Uses a copy of another node's data directory. Only before the first start.</summary>
    public void Copy(SimulatedNode original)
    {
        Disk = original.Disk.Copy();
        HasForgotten = true;
        Incarnation = original.Incarnation;
        _hadLog = true;
    }

    /// <summary>Whether the node's disk is an older state or a copy of its data directory.</summary>
    public bool HasForgotten { get; private set; }

    /// <summary>Restores an older copy of its disk. The node must be down.</summary>
    public void RollBack(SimulatedDisk image)
    {
        _world.Say(this, "is rolled back");
        Disk = image;
        _isRolledBack = true;
        HasForgotten = true;
    }

    /// <summary>A shard's committed log up to the beginning of a log behind a snapshot.</summary>
    internal IReadOnlyList<(Term Term, ulong Chain)> CommittedUpTo(ShardId shard, LogBase through) =>
        _world.Committed.Prefix(shard, Incarnation, through);

    /// <summary>The node is a member of all its shards again, with its new disk.</summary>
    public void IsWhole() => Wiped = false;

    /// <summary>SIGSTOP.</summary>
    public void Pause()
    {
        Paused = true;
        DisturbedAtUs = long.MaxValue;
        _world.Say(this, "is stopped");
    }

    /// <summary>SIGCONT.</summary>
    public void Continue()
    {
        if (Paused)
        {
            Paused = false;
            DisturbedAtUs = MostLateUs > 0 ? long.MaxValue : _world.Scheduler.NowUs;
            _world.Say(this, "goes on");
            ScheduleRun();
        }
    }

    /// <summary>Adds an input for a replica. The next step takes it with all others.</summary>
    public void Post(HostedReplica hosted, Action<Replica, ClockReading> input)
    {
        if (Up && !hosted.IsGone)
        {
            hosted.Inbox.Add(input);
            ScheduleRun();
        }
    }

    /// <summary>Sets whether the node avoids leadership, until the next call or until its process exits.</summary>
    public void SetAvoidsLeadership(bool avoidsLeadership)
    {
        foreach (var hosted in Replicas)
        {
            Post(hosted, (replica, _) => replica.Raft.AvoidsLeadership = avoidsLeadership);
        }
    }

    /// <summary>
    /// Sets whether the node's disk is full, until the next call or until its process exits. With a full disk the node avoids leadership,
    /// like a real node.
    /// </summary>
    public void SetFull(bool full)
    {
        foreach (var hosted in Replicas)
        {
            Post(hosted, (replica, _) => replica.Raft.AvoidsLeadership = replica.HasNoSpace = full);
        }
    }

    private void ScheduleRun()
    {
        if (_runScheduled || !Up || Paused)
        {
            return;
        }

        _runScheduled = true;
        var boot = Boot;
        _world.Scheduler.After(_chance.Between(1, 60) + DrawDelayUs(), () =>
        {
            _runScheduled = false;
            if (Up && !Paused && boot == Boot)
            {
                Run();
            }
            else
            {
                ScheduleRun();
            }
        });
    }

    private void Run()
    {
        var clock = Clock.Read();
        MeasureLoopLag(clock.Now);
        ListenFirst();
        CheckMemory();
        foreach (var hosted in Replicas)
        {
            if (hosted.Inbox.Count > 0 || hosted.Replica.NextDeadline <= clock.Now || hosted.WakeAtUs == long.MaxValue)
            {
                Step(hosted, clock);
            }
        }

        TickQuiet(clock);
        StartSync();
    }

    private void Step(HostedReplica hosted, ClockReading clock)
    {
        var replica = hosted.Replica;
        BeforeStep(hosted);
        var inbox = hosted.TakeInbox();
        foreach (var input in inbox)
        {
            input(replica, clock);
        }

        if (replica.NextDeadline <= clock.Now)
        {
            replica.Tick(clock);
        }

        var output = replica.Flush(clock);
        foreach (var effect in output.Effects)
        {
            CarryOut(hosted, effect);
        }

        CarryRegisters(hosted, output);
        Records.CarryOut(hosted, output);
        foreach (var invariant in _world.Invariants)
        {
            invariant.Stepped(hosted);
        }

        TellOfMoves(hosted, output);
        var busy = output.Checkpoint is not null
            || output.RegisterPersist is not null
            || inbox.Count + output.Effects.Count + output.Replies.Count + output.Pages.Count + output.RegisterSends.Count > 0;
        foreach (var (id, result) in output.Replies)
        {
            if (!hosted.Requests.Remove(id.Value, out var answer))
            {
                throw new SimulationException($"{hosted.Name} answers request {id.Value} that it does not owe an answer");
            }

            answer(result);
        }

        foreach (var (id, page) in output.Pages)
        {
            if (!hosted.Scans.Remove(id.Value, out var answer))
            {
                throw new SimulationException($"{hosted.Name} answers scan {id.Value} that it does not owe an answer");
            }

            answer(page);
        }

        hosted.IdleSteps = busy || replica.NextDeadline > clock.Now ? 0 : hosted.IdleSteps + 1;
        if (hosted.IdleSteps > MaxIdleSteps)
        {
            throw new SimulationException(
                $"{hosted.Name} asks to be woken at {replica.NextDeadline.Microseconds}, which is past, and does nothing then");
        }

        AfterStep(hosted, clock.Now);
        Wake(hosted);
    }

    private void Wake(HostedReplica hosted)
    {
        var at = Math.Max(Clock.TrueTimeOf(hosted.Replica.NextDeadline), _world.Scheduler.NowUs + 20);
        if (at >= hosted.WakeAtUs && hosted.WakeAtUs > _world.Scheduler.NowUs)
        {
            return; // An earlier wake-up is scheduled, and will check again.
        }

        hosted.WakeAtUs = at;
        var boot = Boot;
        _world.Scheduler.At(at, () =>
        {
            if (Up && boot == Boot && hosted.WakeAtUs == at)
            {
                hosted.WakeAtUs = long.MaxValue;
                ScheduleRun();
            }
        });
    }

    private void CarryOut(HostedReplica hosted, Effect effect)
    {
        switch (effect)
        {
            case Effect.Persist persist:
                hosted.Emitted(persist, _world.Scheduler.NowUs);
                _toPersist.Add((hosted, persist));
                if (_world.Transcript.On)
                {
                    _world.Say(hosted, Transcript.Describe(persist));
                }

                foreach (var invariant in _world.Invariants)
                {
                    invariant.Persisting(hosted, persist);
                }

                break;
            case Effect.Send send when send.After.Value <= hosted.DurableSequence.Value:
                Send(hosted, send);
                break;
            case Effect.Send send:
                hosted.WaitingSends.Add(send);
                break;
            case Effect.Fetch fetch:
                Fetch(hosted, fetch);
                break;
            case Effect.DropEntries release:
                _toRelease.Add((hosted, release.Through));
                break;
            case Effect.ReadStream or Effect.CloseStream or Effect.ImportChunk or Effect.EndImport:
                Records.Streams.CarryOut(hosted, effect);
                break;
            case Effect.ConfigurationChanged changed:
                _world.Say(hosted, $"goes by {changed.Configuration}");
                _world.Reconfigured?.Invoke(hosted, changed.Configuration);
                break;
            case Effect.RoleChanged change:
                _world.Say(hosted, $"{change.Role} {change.Term} leader {change.Leader}");
                if (change.Role == Role.Leader)
                {
                    _world.LeaderElected?.Invoke(hosted);
                }

                break;
            default:
                throw new SimulationException($"{hosted.Name}: nobody knows how to carry out {effect}");
        }
    }

    private void Send(HostedReplica hosted, Effect.Send send)
    {
        foreach (var invariant in _world.Invariants)
        {
            invariant.Sending(hosted, send.To, send.Message);
        }

        _world.Send(hosted, send.To, send.Message);
    }

    private void Fetch(HostedReplica hosted, Effect.Fetch fetch)
    {
        _world.Count("fetch");
        var boot = Boot;
        _world.Scheduler.After(Timing.ReadUs(), () =>
        {
            if (Up && boot == Boot)
            {
                var entries = new List<Entry>();
                _wal!.TryRead(hosted.Genesis.Group, fetch.From, fetch.Through, fetch.MaxBytes, entries);
                Post(hosted, (replica, clock) => replica.EntriesFetched(fetch.To, entries, clock));
            }
        });
    }
}
