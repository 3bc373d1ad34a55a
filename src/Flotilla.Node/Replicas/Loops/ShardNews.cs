using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Raft.Quorum;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Detects the changes of a local replica that the rest of the cluster must learn: its shard's members, slots, mode and leader. Gossip
/// spreads them as the shard's descriptor. The class also tracks until when the shard had a leader, to report how long a failover took.
/// Only for the thread of the replica's loop, except where a member says otherwise.
/// </summary>
/// <param name="genesis">The shard as it began.</param>
/// <param name="replica">The replica.</param>
internal sealed class ShardNews(ShardGenesis genesis, Replica replica)
{
    /// <summary>How often a leader records until when it has heard from a majority.</summary>
    private const double HeardEveryMs = 50;

    private static readonly Instant LongAgo = new(long.MinValue / 2);

    private readonly MoveBook _moves = new();
    private volatile ShardState _state = replica.Ownership.State;
    private volatile bool _needsAllowance;
    private ulong _homeRingDigest; // The digest of the ring under which no slots have to move; 0 for none. One writer.
    private LogIndex _reportedCommitted;
    private Announcement? _reported;
    private LogIndex? _republishAfter; // Publish again once a later entry than this is applied; null if nobody has asked for that.
    private bool _isRepublishUrgent;
    private Instant _ledUntil = LongAgo; // The last time at which the shard is known to have had a leader with a majority.
    private Instant _ledNotedAt = LongAgo;

    /// <summary>The moves, for users.</summary>
    public IReadOnlyList<MoveSummary> Moves => MoveSummary.Of(_moves.Outgoing(replica), _moves.Incoming(replica));

    /// <summary>The progress of what this replica sends as the leader.</summary>
    public TransferMeter Meter { get; } = new();

    /// <summary>The shard's recent state as applied here. Any thread.</summary>
    public ShardState State => _state;

    /// <summary>
    /// Whether this replica leads, and has work for a move or a purge that is subject to the node's throttle. Any thread.
    /// </summary>
    public bool NeedsAllowance => _needsAllowance;

    /// <summary>
    /// Whether the shard needs no slot moves under this ring (the intended owners of all slots), and nothing has changed since that was
    /// checked. Any thread.
    /// </summary>
    public bool IsAtHome(Ring ring) => Volatile.Read(ref _homeRingDigest) == ring.Digest && ring.Shards.Count > 0;

    /// <summary>Stores whether no slots have to move under this ring, for <c>IsAtHome</c>. On the loop's thread.</summary>
    public void NoteHome(Ring ring, bool isHome) => Volatile.Write(ref _homeRingDigest, isHome ? ring.Digest : 0);

    /// <summary>Whether a new configuration is in force and the node has not been notified yet.</summary>
    public bool Reconfigured { get; set; }

    /// <summary>True once for every configuration that comes into force, and once more when it is committed.</summary>
    public bool TakeReconfigured()
    {
        var committed = replica.Raft.CommittedConfiguration.Index;
        var hasChanged = Reconfigured || committed != _reportedCommitted;
        Reconfigured = false;
        _reportedCommitted = committed;
        return hasChanged;
    }

    /// <summary>Returns the shard's applied state if it has changed since the last call, or must be published again; else null.</summary>
    public AppliedShard? Take(Instant now)
    {
        var raft = replica.Raft;
        var ownership = replica.Ownership;

        // A new leader counts only once it has applied an entry of its own term, because its state may be old until then.
        var leads = raft.Role == Role.Leader && replica.LastTerm == raft.Term;
        _needsAllowance = replica.Moves.NeedsAllowance;
        _moves.Note(replica, leads, now);
        Meter.Note(replica, now);

        // Read this before NoteLeading, which would count the time of this leader too.
        var previousLeaderUntil = _ledUntil >= raft.LastLeaderContact ? _ledUntil : raft.LastLeaderContact;
        NoteLeading(leads, now);
        var current = CurrentAnnouncement(leads);
        var mustRepublish = leads && _republishAfter is { } index && replica.LastApplied > index;
        if (current == _reported && !mustRepublish)
        {
            return null;
        }

        var isUrgent = current != _reported || _isRepublishUrgent;
        var hasTakenOver = leads && _reported?.Term != current.Term;
        _reported = current;
        _republishAfter = null;
        _isRepublishUrgent = false;
        Volatile.Write(ref _homeRingDigest, 0);
        _state = ownership.State;
        TakenOver? takenOver = null;
        if (hasTakenOver)
        {
            // In the modes quorum and async, writes need no leader, so the change of leader was no pause.
            var hasNoKnownPause = previousLeaderUntil <= LongAgo || replica.Registers.ServesByRegisters;
            takenOver = new TakenOver(hasNoKnownPause ? null : now.MsSince(previousLeaderUntil));
        }

        return Applied() with { IsUrgent = isUrgent, TakenOver = takenOver };
    }

    private Announcement CurrentAnnouncement(bool leads)
    {
        var ownership = replica.Ownership;
        return new Announcement(
            Leads: leads,
            Term: leads ? replica.Raft.Term : default,
            Configuration: _reportedCommitted,
            State: ownership.State,
            Slots: ownership.Slots,
            Moves: MoveBook.FingerprintOf(ownership),
            Mode: ownership.Mode,
            OutOfSync: ownership.OutOfSync.Count == 0 ? "" : string.Join(',', ownership.OutOfSync),
            EpochVoters: replica.Registers.EpochVoters,
            Ring: (ownership.RingVersion, ownership.IsPaused),
            Access: ownership.AccessVersion,
            Transfers: Meter.Transfers.Length,
            IsRecovering: ownership.IsRecovering);
    }

    /// <summary>Records that at this time the shard had a leader in contact with a majority.</summary>
    public void WasLedAt(Instant at) => _ledUntil = at >= _ledUntil ? at : _ledUntil;

    /// <summary>
    /// Records until when this leader has heard from a majority. If it loses its majority and is then elected again, that time tells how
    /// long the shard had no leader.
    /// </summary>
    private void NoteLeading(bool leads, Instant now)
    {
        var raft = replica.Raft;
        if (leads && (raft.IsQuiet || now.MsSince(_ledNotedAt) >= HeardEveryMs))
        {
            _ledNotedAt = now;
            WasLedAt(raft.IsQuiet ? now : Majority.Reached<Instant>([.. raft.Configuration.Voters.Select(raft.LastHeardOf)]));
        }
    }

    /// <summary>The shard's applied state.</summary>
    public AppliedShard Applied()
    {
        var raft = replica.Raft;
        var ownership = replica.Ownership;
        var (index, configuration) = raft.CommittedConfiguration;
        return new AppliedShard(
            new ShardKey(genesis.Shard, genesis.Group.Value),
            new DescriptorVersion(replica.LastTerm.Value, replica.LastApplied.Value),
            raft.Role == Role.Leader && replica.LastTerm == raft.Term,
            ownership.State,
            index,
            configuration,
            ownership.Slots,
            _moves.Outgoing(replica),
            _moves.Incoming(replica))
        {
            Mode = ownership.Mode,
            Transfers = Meter.Transfers,
            RingVersion = ownership.RingVersion,
            IsPaused = ownership.IsPaused,
            IsRecovering = ownership.IsRecovering,
            Revivals = ownership.Revivals,
            Access = ownership.Access,
            InSync = ownership.Mode is ShardMode.Sync or ShardMode.Chain ? replica.Modes.InSync : null,
            EpochVoters = [.. replica.Registers.EpochVoters.Select(static voter => voter.Value)],
        };
    }

    /// <summary>
    /// Republishes the shard's descriptor with a version above the given one, if the replica still leads in that term. A descriptor has the
    /// version of a log entry, so this needs another entry.
    /// </summary>
    public void TellBeyond(DescriptorVersion version, bool isUrgent, ClockReading clock)
    {
        if (replica.Raft.Role != Role.Leader || replica.Raft.Term.Value != version.Term)
        {
            return;
        }

        _republishAfter = new LogIndex(version.Index);
        _isRepublishUrgent |= isUrgent;
        if (replica.Raft.Log.LastIndex.Value <= version.Index)
        {
            replica.ProposeTime(clock); // An entry that only carries the time is enough.
        }
    }

    /// <summary>
    /// The state that is compared to decide about a new descriptor. The slots and the voters of an epoch (a period in mode quorum or
    /// async) are compared by reference, because unchanged ones are the same object.
    /// </summary>
    private readonly record struct Announcement(
        bool Leads, Term Term, LogIndex Configuration, ShardState State, SlotEpochs Slots, ulong Moves,
        ShardMode Mode, string OutOfSync, IReadOnlyList<NodeId> EpochVoters, (int Version, bool IsPaused) Ring,
        ulong Access, int Transfers, bool IsRecovering)
    {
        public bool Equals(Announcement other) =>
            Leads == other.Leads && Term == other.Term && Configuration == other.Configuration && State == other.State
            && Moves == other.Moves && Mode == other.Mode && OutOfSync == other.OutOfSync && Ring == other.Ring
            && Access == other.Access && Transfers == other.Transfers && IsRecovering == other.IsRecovering
            && ReferenceEquals(Slots, other.Slots) && ReferenceEquals(EpochVoters, other.EpochVoters);

        public override int GetHashCode() => Configuration.GetHashCode();
    }
}
