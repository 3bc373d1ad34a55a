using System.Runtime.CompilerServices;
using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Progress;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards;
using Flotilla.Shards.Admission;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// One replica on this node, with the state that the node keeps beside it: waiting requests, a status for other threads, and gauges. Only
/// the thread of its event loop may use it, except where a member says otherwise. In each pass, the loop gives the replica its inputs, and
/// then flushes it: collects the messages, writes and answers that result.
/// </summary>
internal sealed partial class HostedReplica : ILocalReplica
{
    private const double PublishEveryMs = 50;

    private readonly TransactionMeter _transactions = new();
    private readonly NodeId _self;
    private readonly Queue<Action<Replica>> _afterEntry = new();
    private Instant _publishedAt;
    private long _skewMs;
    private ulong _lastApplied;
    private long _keys;
    private long _expiring;
    private long _keysOfDatabases;
    private volatile bool _hasTransactions;
    private volatile IReadOnlyList<DatabaseSize> _databases = [];
    private ShardMode _modeAtLastFlush = ShardMode.Raft;
    private volatile ReplicaStatus _status;
    private volatile TrackedVoter? _trackedVoter;
    private volatile StrongBox<(Configuration, bool)> _configuration;
    private volatile Configuration _members;
    private Refusing? _currentRefusal;
    private RefusedWrites? _finishedRefusal;

    /// <summary>Creates the hosted replica. It needs its loop from the start, because other threads may use it at once.</summary>
    public HostedReplica(ShardLoop loop, ShardGenesis genesis, NodeId self, Replica replica)
    {
        _self = self;
        Loop = loop;
        Genesis = genesis;
        Replica = replica;
        Cache.Note(replica, NodeClock.Now);
        News = new ShardNews(genesis, replica);
        Feed = new WatchFeed(replica.Events, replica.LastApplied);
        ShowEvents();
        Progress = new ReplicaProgress(Genesis.Shard);
        _status = MakeStatus();
        _configuration = MakeConfiguration();
        _members = MakeMembers();
    }

    /// <summary>Publishes applied events to watches. On the loop, after a flush.</summary>
    private void ShowEvents()
    {
        if (!Replica.AwaitsRecovery)
        {
            var isQuorumOrAsync = StateMachine.KindOf(Replica.Ownership.Mode) is not null;
            Feed.Show(Replica.Events, Replica.LastApplied, inRegisters: isQuorumOrAsync);
        }
    }

    /// <summary>The shard as it began: its number, its Raft group and its first voters.</summary>
    public ShardGenesis Genesis { get; }

    /// <summary>The replica.</summary>
    public Replica Replica { get; }

    /// <summary>The loop that owns this replica.</summary>
    public ShardLoop Loop { get; }

    /// <summary>The events for watches. Any thread.</summary>
    public WatchFeed Feed { get; }

    /// <summary>Requests without an answer.</summary>
    public CallTable Calls { get; } = new();

    /// <summary>
    /// The replication mode for the answers of a pass. If the mode changed from or to async during the pass, it is async, because some
    /// answers may have been produced in that mode.
    /// </summary>
    public ShardMode AnswersIn { get; private set; } = ShardMode.Raft;

    /// <summary>The effects of the last flush; valid until the next one.</summary>
    public ReplicaOutput Output { get; private set; } = new();

    /// <summary>Flushes the replica at the end of a pass, and returns the new <see cref="Output"/>.</summary>
    public ReplicaOutput Flush(ClockReading clock)
    {
        TryChangeLife(Life.Touched, Life.Idle);
        Output = Replica.Flush(clock);
        while (!Replica.IsPaused && _afterEntry.TryDequeue(out var action))
        {
            action(Replica);
        }

        // The replica may ask how many subscribers a pub/sub channel has. The answer comes back as a later input.
        foreach (var question in Output.Counts)
        {
            Replica.Options.Channels!.Count(question.Channel, count => Tell((replica, _) => replica.SubscribersCounted(question, count)));
        }

        ShowEvents();
        Feed.ShowDueTime(Replica.TimeEntryDueAt(clock));
        var mode = Replica.Ownership.Mode;
        AnswersIn = _modeAtLastFlush == ShardMode.Async ? ShardMode.Async : mode;
        _modeAtLastFlush = mode;
        Cache.Note(Replica, clock.Now);
        Progress.Note(Replica);
        _hasTransactions = !Replica.Transactions.IsEmpty;
        Volatile.Write(ref _skewMs, Replica.Clocks.SkewMs);
        Volatile.Write(ref _lastApplied, Replica.LastApplied.Value);
        return Output;
    }

    /// <summary>The start for reads that begin now: the last entry that the replica had applied at its last flush. Any thread.</summary>
    public ReadStart ReadStart => new(Genesis.Group, new LogIndex(Volatile.Read(ref _lastApplied)));

    /// <summary>See <see cref="Shards.Drivers.ReplicaClocks.SkewMs"/>. Any thread.</summary>
    public long SkewMs => Volatile.Read(ref _skewMs);

    /// <summary>Whether the replica held prepared writes or decisions of two-phase commits after its last flush. Any thread.</summary>
    public bool HasTransactions => _hasTransactions;

    /// <summary>
    /// Runs an action on the loop at a time when no log entry is half applied. A long entry is applied over several passes, and is paused
    /// between them, so the action may have to wait for its end. False if the loop has ended. Any thread.
    /// </summary>
    public bool PostBetweenEntries(Action<Replica> action) => Loop.Inbox.Post(LoopInput.ForAct(this, (replica, _) =>
    {
        if (replica.IsPaused)
        {
            _afterEntry.Enqueue(action);
        }
        else
        {
            action(replica);
        }
    }));

    /// <summary>The size and the limit of the replica's cache. Any thread.</summary>
    public CacheGauge Cache { get; } = new();

    /// <summary>Tracks the work that may stall this replica. Any thread.</summary>
    public ReplicaProgress Progress { get; }

    /// <summary>Which writes of the replica have reached the disk. Only for the log's writer.</summary>
    public ReplicaOnDisk OnDisk { get; } = new();

    /// <summary>What this node reports to other nodes about the replica's shard.</summary>
    public ShardNews News { get; }

    /// <summary>
    /// Whether the replica has learned that another data directory is the member, or that its own was rolled back, and <c>Status</c> does
    /// not show that yet.
    /// </summary>
    public bool LostItsMembership =>
        (Replica.Raft.MembershipIsTaken && !_status.MembershipIsTaken) || (Replica.Raft.IsRolledBack && !_status.IsRolledBack);

    /// <summary>
    /// Whether <c>Status</c> lacks a change that must be published now, instead of at the next regular update.
    /// </summary>
    public bool IsStatusBehind
    {
        get
        {
            // A replica that is quiet (idle, without timers), or waits for the witnesses of its rollback check, may not be stepped again
            // for a long time.
            var raft = Replica.Raft;
            if (raft.IsQuiet != _status.IsQuiet || raft.IsListening != (_status.AwaitedWitnesses.Count > 0))
            {
                return true;
            }

            // Operators should see these changes at once.
            var hasNewSnapshot = raft.CheckpointIndex != _status.SnapshotIndex;
            var hasNewQuotas = Replica.Ownership.Quotas.Version != _status.QuotaVersion;
            var hasCaughtUp = _status.IsCatchingUp && raft.InitialCatchUp.IsDone;
            return hasNewSnapshot || hasNewQuotas || hasCaughtUp;
        }
    }

    /// <summary>A recent copy of the configuration in force here, and whether it was known to be committed. Any thread.</summary>
    public (Configuration Configuration, bool IsCommitted) Configuration => _configuration.Value;

    /// <summary>The members with their data directories, also those that are known without a log entry. Any thread.</summary>
    public Configuration Members => _members;

    /// <summary>A recent status of this replica. Any thread.</summary>
    public ReplicaStatus Status => _status;

    /// <summary>
    /// The replica's record counts after the last pass: the records outside Redis databases, those of them with an expiry, and the sizes of
    /// the databases. Any thread.
    /// </summary>
    public (long Keys, long Expiring, IReadOnlyList<DatabaseSize> Databases) Counts =>
        (Volatile.Read(ref _keys) + (_status.Epoch?.Keys ?? 0), Volatile.Read(ref _expiring), _databases);

    /// <summary>
    /// How many entries another voter lacked recently, if this replica leads. Only one voter is tracked at a time. A call for another voter
    /// starts to track that one, and returns <c>ulong.MaxValue</c>. Any thread, but one at a time.
    /// </summary>
    public ulong LagOf(NodeId voter)
    {
        if (_trackedVoter is { } known && known.Node == voter)
        {
            return Volatile.Read(ref known.Lag);
        }

        Loop.Inbox.Post(LoopInput.ForAct(this, (_, _) => _trackedVoter = new TrackedVoter(voter) { Lag = LagNow(voter) }));
        return ulong.MaxValue;
    }

    /// <summary>Gives the replica an input on its loop, unless it is gone by then. Any thread.</summary>
    public void Tell(Action<Replica, ClockReading> input) => Loop.Inbox.Post(LoopInput.ForAct(this, input));

    /// <summary>
    /// Runs a function on the replica's loop. Returns <paramref name="otherwise"/> if the loop ends or takes too long; the function may
    /// then still run later. Any thread.
    /// </summary>
    public async Task<T> RunOnLoopAsync<T>(Func<Replica, ClockReading, T> function, T otherwise, TimeSpan timeout)
    {
        var result = new TaskCompletionSource<T>(TaskCreationOptions.RunContinuationsAsynchronously);
        if (Loop.Inbox.Post(LoopInput.ForAct(this, (replica, clock) => result.TrySetResult(function(replica, clock)))))
        {
            await ((Task)result.Task).Within(timeout).Quietly();
        }

        return result.Task.IsCompletedSuccessfully ? await result.Task : otherwise;
    }

    /// <inheritdoc/>
    public void TellBeyond(DescriptorVersion version, bool isUrgent) =>
        Loop.Inbox.Post(LoopInput.ForAct(this, (_, clock) => News.TellBeyond(version, isUrgent, clock)));

    /// <summary>
    /// In the modes sync and chain: the last finished period in which this leader refused writes. Returned only once. Any thread.
    /// </summary>
    public RefusedWrites? TakeRefused() => Interlocked.Exchange(ref _finishedRefusal, null);

    /// <summary>Tracks the periods in which writes are refused because a member that must store them does not answer.</summary>
    private void NoteRefusals(Instant now)
    {
        var silent = Replica.Modes.HeldUpBy(now);
        if (!silent.IsNone)
        {
            _currentRefusal ??= new Refusing(now);
            _currentRefusal.Note(silent, now);
        }
        else if (_currentRefusal is { } refusing && !Replica.Modes.IsInDoubt(now))
        {
            _currentRefusal = null;
            var ended = refusing.End(now);

            // TakeRefused is called only once a second. Keep the longest period since then, so that a brief one does not hide it.
            if (ended.Ms >= (Volatile.Read(ref _finishedRefusal)?.Ms ?? 0))
            {
                Volatile.Write(ref _finishedRefusal, ended);
            }
        }
    }

    /// <summary>Publishes a new <see cref="Status"/>, at most every 50 ms unless something important changed.</summary>
    public void Publish(Instant now, bool important)
    {
        Volatile.Write(ref _keys, Replica.Keys - Replica.InDatabases.Keys);
        Volatile.Write(ref _expiring, Replica.ExpiringKeys - Replica.InDatabases.Expiring);
        if (_keysOfDatabases != Replica.InDatabases.Keys)
        {
            _keysOfDatabases = Replica.InDatabases.Keys;
            _databases = Replica.Databases();
        }

        // The status may still show waiting requests that have ended. A quiet replica may get no later chance to correct that.
        var hasStaleWaitCounts = _status.Waiting is not null && Replica.Raft.IsQuiet && Replica.Admission.Count == 0;
        if (important || hasStaleWaitCounts || now.MsSince(_publishedAt) >= PublishEveryMs)
        {
            _publishedAt = now;
            NoteRefusals(now);
            _status = MakeStatus();
            _databases = _status.Databases;
            if (important)
            {
                _configuration = MakeConfiguration();
                _members = MakeMembers();
            }

            if (_trackedVoter is { } tracked)
            {
                Volatile.Write(ref tracked.Lag, LagNow(tracked.Node));
            }
        }
    }

    private ulong LagNow(NodeId voter) => Replica.Raft.Log.LastIndex.Value - Replica.Raft.MatchOf(voter).Value;

    private StrongBox<(Configuration, bool)> MakeConfiguration() =>
        new((Replica.Raft.Configuration, Replica.Raft.ConfigurationIndex <= Replica.Raft.CommitIndex));

    private Configuration MakeMembers() => Replica.Raft.Configuration.WithIncarnations(Replica.Raft.IncarnationOf);

    private ReplicaStatus MakeStatus()
    {
        var raft = Replica.Raft;
        var (_, configuration) = raft.CommittedConfiguration;
        var standing = StandingOf(raft);
        return new ReplicaStatus(
            Genesis.Shard,
            standing == Standing.Learner && raft.Role == Role.Follower ? Role.Learner : raft.Role,
            raft.Term,
            raft.Leader,
            raft.CommitIndex,
            Replica.LastApplied,
            raft.Log.LastIndex,
            raft.CheckpointIndex,
            configuration.Voters,
            configuration.Learners,
            raft.Admitted,
            Replica.Keys,
            Replica.Records.Bytes,
            raft.MembershipIsTaken,
            raft.Log.Base.Index,
            raft.Awaited,
            standing,
            Replica.Ownership.Slots.Count,
            raft.Role == Role.Leader ? News.Moves : null)
        {
            IsQuiet = raft.IsQuiet,
            WatchHistory = Feed.Measure(Replica.Events),
            IsJoint = raft.Configuration.IsJoint || configuration.IsJoint,
            IsRolledBack = raft.IsRolledBack,
            Rollback = raft.Rollback,
            IsCatchingUp = !raft.InitialCatchUp.IsDone,
            CatchUpTarget = raft.InitialCatchUp.Target,
            IsDiskFull = raft.HasNoSpace,
            IsChecked = raft.IsChecked,
            AwaitedWitnesses = raft.AwaitedWitnesses,
            Divergence = raft.Divergence,
            DatabaseKeys = Replica.InDatabases.Keys,
            Databases = Replica.Databases(),
            Quotas = Replica.Quotas.Report(),
            QuotaVersion = Replica.Ownership.Quotas.Version,
            IsEvictionStuck = Replica.Quotas.IsStuck,
            Transactions = _transactions.Measure(Replica, _publishedAt),
            Waiting = Replica.Admission.Count == 0
                ? null
                : Enum.GetValues<WaitReason>().ToDictionary(static reason => reason, Replica.Admission.CountOf),
            RunsTransfer = Replica.Moves.HasCostlyScan || raft.SendsSnapshot,
            Epoch = Replica.Registers.Epoch is { Phase: not EpochPhase.Closed } epoch ? epoch : null,
        };
    }

    private Standing StandingOf(Raft.Raft raft) => raft.Configuration.Find(_self) switch
    {
        // A replica that never took part can't have been removed: its directory is new, or was wiped.
        _ when raft.IsRemoved && raft.Admitted => Standing.Removed,

        // A replica that was deleted here and added again first replays old configurations, which say nothing about its present role.
        _ when raft.LacksItsPast => Standing.Learner,
        { Suffrage: not Suffrage.Learner } => Standing.Voter,
        { } => Standing.Learner,

        // The replica has no configuration yet. It was created because a leader has added it.
        null => raft.ConfigurationIndex == LogIndex.Zero ? Standing.Learner : Standing.Removed,
    };

    /// <summary>The voter whose lag <see cref="LagOf"/> reports, because it should lead the shard instead of this replica.</summary>
    private sealed class TrackedVoter(NodeId node)
    {
        public ulong Lag;

        public NodeId Node => node;
    }
}
