using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Apply;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Hosting;

/// <summary>
/// What all components of one replica share: its Raft group, its applied state, its clocks, and the output of its next flush. A
/// <em>flush</em> is one pass in which the replica processes the inputs that have arrived. A <em>stamp</em> is the timestamp that a leader
/// writes into a log entry.
/// </summary>
internal sealed class ReplicaContext(ReplicaOptions options, NodeId self, GroupId group, Raft.Raft raft, StateMachine machine, Instant now)
{
    // The node reads the last output until the next flush. Answers made meanwhile go into a second output buffer.
    private ReplicaOutput _lastOutput = new();

    public ReplicaOptions Options => options;

    public NodeId Self => self;

    public GroupId Group => group;

    public Raft.Raft Raft => raft;

    /// <summary>The applied state. A snapshot replaces it, so no part may keep it.</summary>
    public StateMachine Machine { get; private set; } = machine;

    /// <summary>Applies entries to the <see cref="Machine"/>.</summary>
    public EntryRun Run { get; private set; } = new(machine);

    public ReplicaOutput Output { get; private set; } = new();

    /// <summary>The time of the present flush, or else of the last one.</summary>
    public Instant Now { get; set; } = now;

    public LogClock LogClock { get; } = new(now);

    /// <summary>The last entry with a stamp that this replica has proposed.</summary>
    public (LogIndex Index, Term Term, long StampMs) LastProposed { get; private set; }

    /// <summary>
    /// Whatever lacked a record tries again in this flush: records have come from the disk or with a snapshot, a wait for memory is over,
    /// or a transaction has unlocked its keys.
    /// </summary>
    public bool HasFetched { get; set; }

    /// <summary>Since when every flush has left committed entries unapplied; never if the last one has left none.</summary>
    public Instant BehindSince { get; set; } = Instant.Never;

    /// <summary>
    /// Whether an operator has recovered the shard from the loss of its majority, and this replica has not applied that recovery yet. The
    /// recovery changes the versions of records, so none may be reported meanwhile (<see cref="Renewal"/>, invariant 7).
    /// </summary>
    public bool AwaitsRecovery => Flotilla.Raft.Raft.RecoveredAtMs(Machine.LastTerm, raft.Term) is not null;

    /// <summary>
    /// Whether the applied state is still of a format level below <see cref="FormatLevel.Oldest"/>. The replica then takes part in Raft,
    /// but serves no request. As the leader it only ends a register epoch and raises the level (docs/internals/format-levels.md).
    /// </summary>
    public bool IsConverting => Machine.Level < FormatLevel.Oldest;

    /// <summary>Takes over the state of a snapshot from the leader.</summary>
    public void Install(StateMachine state, Instant at)
    {
        Machine = state;
        Run = new EntryRun(state);
        HasFetched = true;
        LogClock.Saw(state.LogTimeMs, at);
    }

    /// <summary>Proposes an entry whose payload has a stamp. Returns its index; null if Raft refuses it.</summary>
    public LogIndex? Propose(byte[] payload, long stampMs, Instant at)
    {
        if (raft.Propose(EntryKind.Command, payload, at, out var index) != ProposeOutcome.Accepted)
        {
            return null;
        }

        NoteProposed(index, stampMs, at);
        return index;
    }

    /// <summary>Raft has accepted an entry with this stamp.</summary>
    public void NoteProposed(LogIndex index, long stampMs, Instant at)
    {
        LastProposed = (index, raft.Term, stampMs);
        LogClock.Saw(stampMs, at);
    }

    /// <summary>The applied state with its configuration; see <see cref="StateMachine.TakeImage"/>.</summary>
    public StateImage TakeImage(bool forBackup = false)
    {
        var image = Machine.TakeImage(ConfigurationCodec.Encode(raft.ConfigurationAt(Machine.LastApplied)), forBackup);

        // A backup stores expiry times as wall times, so it takes the shard's offset out of them.
        image.ShiftMs = forBackup ? -Machine.Ownership.Time.OffsetMs : 0;
        return image;
    }

    /// <summary>Returns the output of the flush that ends, and begins an empty one.</summary>
    public ReplicaOutput TakeOutput()
    {
        var taken = Output;
        Output = _lastOutput;
        Output.Clear();
        _lastOutput = taken;
        return taken;
    }
}
