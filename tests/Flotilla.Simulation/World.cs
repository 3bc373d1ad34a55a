using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Simulation.Invariants;
using Flotilla.Simulation.Moves;
using Flotilla.Simulation.Network;
using Flotilla.Simulation.Nodes;
using Flotilla.Simulation.Workload;
using Flotilla.Storage;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation;

/// <summary>A cluster with its clocks, network and nodes, and the invariants that must hold at each step.</summary>
public sealed class World
{
    private readonly Dictionary<NodeId, SimulatedNode> _byId = [];
    private readonly ShardId[] _ownerOfSlot = new ShardId[Slot.Count];

    /// <summary>Creates the cluster; nothing runs yet.</summary>
    /// <param name="seed">Seeds all random choices.</param>
    /// <param name="options">The settings.</param>
    /// <param name="transcript">Gets the events; may be null.</param>
    /// <param name="history">What clients hold from an earlier cluster, whose data this one gets.</param>
    public World(ulong seed, SimulationOptions options, TextWriter? transcript, OneHistory? history = null)
    {
        Options = options;
        Chance = new Chance(seed);
        Transcript = new Transcript(transcript, Scheduler);
        Network = new SimulatedNetwork(Scheduler, Chance.Fork(), options.Nodes + 1); // One more for a second process of a node.
        var members = Enumerable.Range(1, options.Nodes)
            .Select(i => new ClusterMember(new NodeId($"n{i}"), $"127.0.0.1:{50050 + i}"))
            .ToList();
        Genesis = Genesis.Compute(
            members, options.Shards, options.Replicas, mode: options.FirstMode, ring: options.FirstRing, level: options.FirstLevel);
        Shards = [.. Genesis.Shards];
        Nodes = [.. members.Select((m, i) => new SimulatedNode(this, i, m.Node, Genesis.Shards, Chance.Fork()))];
        foreach (var node in Nodes)
        {
            _byId.Add(node.Id, node);
        }

        foreach (var shard in Genesis.Shards)
        {
            foreach (var slot in shard.Slots)
            {
                _ownerOfSlot[slot.Value] = shard.Shard;
            }
        }

        Elections = new ElectionSafety();
        Committed = new CommittedLog();
        States = new SameState();
        Reads = new ReadsAreConfirmed(Scheduler);
        History = history ?? new OneHistory(isOneLog: !options.Moves && !options.Modes && !options.Registers && !options.Transfers);
        Invariants =
        [
            Elections,
            new LeaderAppendOnly(),
            new LeaderGrantsNoPreVote(),
            new LogMatching(),
            Committed,
            States,
            Reads,
            new OneVoteATerm(),
            new NothingUnsyncedIsReported(),
            new DiskKeepsItsWord(),
            new StalledDiskDoesNotLead(Scheduler, options.Replica.Raft, options.Nodes),
            new UncommittedIsBounded(options.Replica.Raft.MaxUncommittedBytes),
            new FullMemoryIsSpared(),
            new NobodyIsAccused(),
            History,
        ];

        if (options.MixedReleases)
        {
            Releases = new Faults.Releases(this, new Chance(seed ^ 0x4E1EA5E5));
            Network.AreApart = Releases.AreApart;
            Invariants = [.. Invariants, Releases];
        }

        if (options.Leases)
        {
            Invariants = [.. Invariants, new LeasesAreKept(this)];
        }

        if (options.Transfers)
        {
            Ledgers = Ledger.Find(this);
            Invariants = [.. Invariants, new SumsStay(this)];
        }

        if (options.Modes)
        {
            Held = new HeldEverywhere(this);
            Invariants = [.. Invariants, Held, new PassedOn(this)];
        }

        if (options.Moves || options.Registers)
        {
            Users = new AccessChanges(this, new Chance(seed ^ 0x05E25EED));
            Meaning = new LogMeaning(
                Committed, Genesis.Shards,
                options.Moves ? [new OneOwner(), new OneLine(), new WholeMoves(this), new OneListOfUsers()] : [new OneListOfUsers()]);
            Invariants = [.. Invariants, Meaning];
            Moves = new LogsDecideMoves(Meaning);
        }

        if (options.Registers)
        {
            Merged = new AcknowledgedIsMerged(this);
            Meaning!.EpochApplied = Merged.Applied;
            Meaning.ModeChanged = Held is { } held ? held.ModeChanged : null;
            Invariants = [.. Invariants, new RegistersKeepTheirWord(), new OneValueAVersion(), new SealedIsSilent()];
        }
    }

    /// <summary>Chooses the release of each node; null if all run the same one.</summary>
    public Faults.Releases? Releases { get; }

    /// <summary>Changes users and permissions; null in runs without moves, quorum and async.</summary>
    public AccessChanges? Users { get; }

    /// <summary>The settings of the run.</summary>
    public SimulationOptions Options { get; }

    /// <summary>Virtual time.</summary>
    public Scheduler Scheduler { get; } = new();

    /// <summary>The random number generator. Each part forks its own from it.</summary>
    public Chance Chance { get; }

    /// <summary>Records the events.</summary>
    public Transcript Transcript { get; }

    /// <summary>The links between the nodes.</summary>
    public SimulatedNetwork Network { get; }

    /// <summary>The first state of the cluster.</summary>
    public Genesis Genesis { get; }

    /// <summary>All shards by number, including retired ones: first those of <see cref="Genesis"/>, then the added ones.</summary>
    public List<ShardGenesis> Shards { get; }

    /// <summary>The state to which the committed logs lead; null in runs without moves, quorum and async.</summary>
    public LogMeaning? Meaning { get; }

    /// <summary>Checks replicas against the committed steps of moves; null like <see cref="Meaning"/>.</summary>
    public LogsDecideMoves? Moves { get; }

    /// <summary>Checks acknowledged writes in sync and chain; null if no mode ever changes.</summary>
    public HeldEverywhere? Held { get; }

    /// <summary>Checks acknowledged writes in quorum and async; null in runs without these modes.</summary>
    public AcknowledgedIsMerged? Merged { get; }

    /// <summary>The keys that clients use.</summary>
    public IReadOnlyList<string> KeysOfWorkload { get; set; } = [];

    /// <summary>Ledgers with transfers between their accounts; may be empty.</summary>
    public IReadOnlyList<Ledger> Ledgers { get; } = [];

    /// <summary>What clients may hold.</summary>
    public OneHistory History { get; }

    /// <summary>Acknowledged writes in async may be lost, because a switch was forced or a disk was lost.</summary>
    public bool MayLose { get; set; }

    /// <summary>The nodes, ordered by id.</summary>
    public IReadOnlyList<SimulatedNode> Nodes { get; }

    /// <summary>Two processes with copies of one data directory; null if there are none.</summary>
    public Twins? Twins { get; set; }

    /// <summary>Checks that reads wait for the other replicas.</summary>
    public ReadsAreConfirmed Reads { get; }

    /// <summary>The invariants.</summary>
    public IReadOnlyList<Invariant> Invariants { get; }

    /// <summary>Checks that each term has one leader.</summary>
    public ElectionSafety Elections { get; }

    /// <summary>The committed logs.</summary>
    public CommittedLog Committed { get; }

    /// <summary>Compares the states of replicas.</summary>
    public SameState States { get; }

    /// <summary>Called when a replica says that it has become leader.</summary>
    public Action<HostedReplica>? LeaderElected { get; set; }

    /// <summary>Called when a follower has imported a chunk of a stream, with whether that was the last one.</summary>
    public Action<HostedReplica, bool>? Streamed { get; set; }

    /// <summary>Returns a message as it arrives.</summary>
    public Func<Message, Message> Tamper { get; set; } = static message => message;

    /// <summary>Called when a replica begins to use another configuration.</summary>
    public Action<HostedReplica, Configuration>? Reconfigured { get; set; }

    /// <summary>Called when a coordinator sends an item to another replica to store it.</summary>
    public Action<HostedReplica, ReadOnlyMemory<byte>>? Storing { get; set; }

    /// <summary>The last <see cref="TimeoutNow"/> that was sent; null before the first.</summary>
    public (HostedReplica From, NodeId To, Message Message)? LastTimeoutNow { get; private set; }

    /// <summary>How often a clock was set ahead, for whatever reason.</summary>
    public int Leaps { get; set; }

    /// <summary>Answers to clients are lost as often as messages between nodes.</summary>
    public bool AnswersGetLost { get; set; } = true;

    /// <summary>The time of faults is over.</summary>
    public bool IsHealing => Scheduler.NowUs >= Options.Seconds * 1_000_000L;

    /// <summary>How often each event occurred, by name.</summary>
    public SortedDictionary<string, int> Counts { get; } = new(StringComparer.Ordinal);

    /// <summary>The fault that the seed's number prescribes; null if there is none.</summary>
    public string? PrescribedFault { get; set; }

    /// <summary>Counts an event.</summary>
    public void Count(string what) => Counts[what] = Counts.GetValueOrDefault(what) + 1;

    /// <summary>A node by its id.</summary>
    public SimulatedNode NodeOf(NodeId id) => _byId[id];

    /// <summary>Adds a shard. Each node hosts a replica of it, which begins with the first voters or when it is added.</summary>
    public void Create(ShardGenesis shard)
    {
        Shards.Add(shard);
        Meaning!.Create(shard);
        foreach (var node in Nodes)
        {
            node.Host(shard);
        }
    }

    /// <summary>The first owner of a key.</summary>
    public ShardId OwnerOf(ReadOnlySpan<byte> key) => _ownerOfSlot[Slot.Of(key).Value];

    /// <summary>Whether the shard is retired, according to its committed log.</summary>
    public bool IsRetired(ShardId shard) => Meaning?.Of(shard).Ownership.State == ShardState.Retired;

    /// <summary>A node's replica of a shard; null if it was removed.</summary>
    public static HostedReplica? ReplicaOn(SimulatedNode node, ShardId shard) =>
        node.Replicas.FirstOrDefault(r => r.Genesis.Shard == shard);

    /// <summary>The leader of a shard in the newest term; null if no running replica leads.</summary>
    public HostedReplica? LeaderOf(ShardId shard) =>
        Nodes.Where(n => n.Up)
            .Select(n => ReplicaOn(n, shard))
            .OfType<HostedReplica>()
            .Where(r => r.Replica.Raft.Role == Role.Leader)
            .MaxBy(r => r.Replica.Raft.Term.Value);

    /// <summary>
    /// The highest term of a shard at any running node. This includes nodes that are partitioned, whose term would depose the leader later.
    /// </summary>
    public Term NewestTerm(ShardId shard) => Nodes.Where(n => n.Up).Select(n => ReplicaOn(n, shard)!.Replica.Raft.Term).Max();

    /// <summary>Starts a node, unless it runs.</summary>
    public void StartIfDown(SimulatedNode node)
    {
        if (!node.Up)
        {
            Count("start");
            Releases?.Choose(node);
            try
            {
                node.Start();
            }
            catch (WalCorruptException e) when (node is { Up: false, Restore: { } restore })
            {
                Say(node, $"does not start: {e.Message}");
                Count("damage refused");
                node.Restore = null;
                restore();
                Scheduler.After(Chance.Between(10_000, 500_000), () => StartIfDown(node));
            }
        }
    }

    /// <summary>Sends a message over the network.</summary>
    public void Send(HostedReplica from, NodeId to, Message message)
    {
        var sender = from.Node;
        var incarnation = sender.Incarnation;
        var shard = from.Genesis.Shard;
        var receiver = Twins?.ReceiverOf(sender, _byId[to]) ?? _byId[to];
        if (Transcript.On)
        {
            Say(from, $"-> {to} {Transcript.Describe(message)}");
        }

        LastTimeoutNow = message is TimeoutNow ? (from, to, message) : LastTimeoutNow;
        var sentUs = Scheduler.NowUs;
        Network.Send(sender.Number, receiver.Number, () =>
        {
            if (receiver.Up && Twins?.LetsIn(receiver, sender) != false && ReplicaOn(receiver, shard) is { } hosted)
            {
                Reads.Heard(hosted, sender.Id, message, sentUs);
                if (Transcript.On)
                {
                    Say(hosted, $"<- {sender.Id} {Transcript.Describe(message)}");
                }

                receiver.Post(hosted, (replica, clock) => replica.Receive(sender.Id, incarnation, Tamper(message), clock));
            }
        });
    }

    /// <summary>Sends a message of a replica's registers to the right data directory.</summary>
    public void Send(HostedReplica from, RegisterSend send)
    {
        foreach (var invariant in Invariants)
        {
            invariant.Sending(from, send);
        }

        if (send.Message is Registers.Store store)
        {
            Storing?.Invoke(from, store.Item.Key);
        }

        if (Transcript.On)
        {
            Say(from, $"-> {send.To} {Transcript.Describe(send.Message)}");
        }

        var sender = from.Node;
        var incarnation = sender.Incarnation;
        var shard = from.Genesis.Shard;
        var receiver = _byId[send.To];
        var bytes = RegisterMessageCodec.Encode(send.Message);
        Count($"sent {send.Message.GetType().Name}");
        Network.Send(sender.Number, receiver.Number, () =>
        {
            if (receiver.Up && receiver.Incarnation == send.ToIncarnation && ReplicaOn(receiver, shard) is { } hosted)
            {
                var message = RegisterMessageCodec.Decode(bytes);
                if (Transcript.On)
                {
                    Say(hosted, $"<- {sender.Id} {Transcript.Describe(message)}");
                }

                receiver.Post(hosted, (replica, clock) => replica.Registers.Receive(sender.Id, incarnation, message, clock));
            }
        });
    }

    /// <summary>Sends a message about a move to the other shard's leader, as far as the sender's node knows it.</summary>
    public void Send(HostedReplica from, ShardId shard, GroupId group, MoveMessage message)
    {
        Moves?.Sending(from, message);
        var to = from.Node.Topology!.LeaderOf(shard, group);
        if (to.IsNone || Shards.Find(s => s.Group == group) is null)
        {
            return;
        }

        if (Transcript.On)
        {
            Say(from, $"-> {to}/s{shard} {Transcript.Describe(message)}");
        }

        var receiver = _byId[to];
        var bytes = MoveMessageCodec.Encode(message);
        Network.Send(from.Node.Number, receiver.Number, () =>
        {
            if (receiver.Up && ReplicaOn(receiver, shard) is { } hosted)
            {
                var reported = MoveMessageCodec.Decode(bytes);
                receiver.Post(hosted, (replica, _) => replica.Moves.Receive(reported));
            }
        });
    }

    /// <summary>Writes a line about a node to the transcript.</summary>
    public void Say(SimulatedNode node, string text)
    {
        if (Transcript.On)
        {
            Transcript.Line($"{node.Id} {text}");
        }
    }

    /// <summary>Writes a line about a replica to the transcript.</summary>
    public void Say(HostedReplica hosted, string text)
    {
        if (Transcript.On)
        {
            Transcript.Line($"{hosted.Name} {text}");
        }
    }
}
