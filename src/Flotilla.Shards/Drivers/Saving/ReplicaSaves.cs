using Flotilla.Raft;
using Flotilla.Shards.Admission;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.Image;

namespace Flotilla.Shards.Drivers.Saving;

/// <summary>
/// Saves the applied state, as checkpoints, so that the log can be truncated (docs/internals/storage.md).
/// <para>A <em>checkpoint</em> writes the changed records to the replica's store on disk, together with a <em>head</em>: the rest of the
/// state, such as sessions. A <em>snapshot</em> is a full copy of the state. It is sent as a <em>stream</em> to a follower that lags too
/// far.</para>
/// </summary>
/// <remarks>
/// A follower stores a received stream in a new store. That store becomes valid with its first checkpoint, the <em>install</em>, whose
/// commit also drops the old store. Therefore:
/// <list type="number">
/// <item>The install begins after all checkpoints of the old state have ended, and only if the received state is newer.</item>
/// <item>No entry is applied during the install. Otherwise the old state could become the newer one, but lose its store.</item>
/// <item>The log is reset, and the leader is notified, only after the install has committed.</item>
/// <item>A failed install is repeated until it succeeds, because the old store can't be read even after a failed commit.</item>
/// </list>
/// </remarks>
public sealed class ReplicaSaves : ReplicaPart
{
    /// <summary>About the size of an idempotency key or a result in a head.</summary>
    private const int HeadBytesPerResult = 40;

    /// <summary>
    /// A restart replays the log, so entries that are slow to apply make the next save due earlier. This much work counts as one byte.
    /// </summary>
    private const int WorkPerLogByte = 8;

    /// <summary>The smallest possible node may be unable to apply an entry that adds or removes more bytes of records.</summary>
    private const long LargeEntryBytes = 64 << 20;

    private readonly CheckpointSchedule _checkpoints;
    private readonly RegisterHost _registers;
    private readonly CapacityRules _capacity;
    private ReceivedState? _received; // A received state that waits for a checkpoint of the old state to end.
    private ReceivedState? _installing; // A received state whose checkpoint is being written.

    internal ReplicaSaves(ReplicaContext context, RegisterHost registers, CapacityRules capacity)
        : base(context)
    {
        _registers = registers;
        _capacity = capacity;
        _checkpoints = new CheckpointSchedule(Options, Machine.Records.Bytes);
    }

    /// <summary>How far checkpoints are behind. The node sets this before a flush.</summary>
    public CheckpointLag Lag { get; set; }

    /// <summary>A checkpoint is being written.</summary>
    public bool WritesCheckpoint => _checkpoints.IsUnderWay;

    /// <summary>A checkpoint was requested, and can begin once the paused log entry is completely applied.</summary>
    public bool HasDeferredCheckpoint => _checkpoints.Requested && Machine.IsPaused;

    /// <summary>About how many bytes a checkpoint writes beside the changes, if all idempotency keys are new to the disk.</summary>
    public long HeadBytes => (Machine.IdempotencyKeyCount + Machine.RecordedResultCount) * HeadBytesPerResult;

    /// <summary>Whether applying must wait for a checkpoint. It never waits in a state in which no checkpoint can begin.</summary>
    internal bool AwaitsCheckpoint => _installing is not null || (Lag == CheckpointLag.HoldsEntries && Machine.MayTakeImage);

    /// <summary>Whether proposals must wait, because checkpoints or compactions lag.</summary>
    internal bool HoldsWrites => Lag is CheckpointLag.Throttled or >= CheckpointLag.HoldsWrites;

    internal Instant NextDeadline => MaySave || _installing is not null ? _checkpoints.NextAt : Instant.Never;

    // Benchmarks and tests may keep the records in a plain tree, which has no disk.
    private bool MaySave => Machine.Store.Cache is not null && Machine.MayTakeImage && LastApplied > LogIndex.Zero && _installing is null;

    /// <summary>Takes a checkpoint at the next flush, whatever the length of the log.</summary>
    public void RequestCheckpoint() => _checkpoints.Requested = true;

    /// <summary>
    /// Frees this replica's oldest entries, whose space the node's log needs. Takes a checkpoint, unless the last one suffices.
    /// </summary>
    /// <param name="through">Entries up to here must be removed.</param>
    /// <param name="older">Entries up to here are no longer kept for followers that lag. Not below <paramref name="through"/>.</param>
    /// <param name="clock">The time.</param>
    /// <returns>False if no checkpoint can hold all these entries yet, because some are not applied.</returns>
    public bool LetGo(LogIndex through, LogIndex older, ClockReading clock)
    {
        Raft.LetGo(older, clock.Now);
        var savedIndex = Raft.CheckpointIndex;
        if (savedIndex < through && savedIndex < Machine.LastApplied)
        {
            RequestCheckpoint();
        }

        return through <= LogIndex.Max(savedIndex, Machine.LastApplied);
    }

    /// <summary>The checkpoint for a graceful shutdown; null if the last one is enough, or if there can be none now.</summary>
    public StateCheckpoint? TakeLastCheckpoint() =>
        MaySave && LastApplied > Raft.CheckpointIndex ? TakeCheckpoint(withEvents: true) : null;

    /// <summary><see cref="ReplicaOutput.Checkpoint"/> is durable. Null if it has failed; the next one has its changes too.</summary>
    public void CheckpointTaken(StateCheckpoint? checkpoint, ClockReading clock)
    {
        _checkpoints.Ended(checkpoint is not null, clock.Now);
        if (checkpoint is null)
        {
            return;
        }

        checkpoint.Changes.Committed();
        if (_installing is { } received)
        {
            EndInstall(received, clock);
        }
        else
        {
            Raft.CheckpointTaken(checkpoint.Index, clock.Now);
        }
    }

    /// <summary>A stream has arrived whole. Its state replaces this replica's, unless the log has overtaken it.</summary>
    public void Receive(ReceivedState state) => _received = state;

    /// <summary>
    /// Accounts for an applied entry: its <see cref="Work"/>, and by how many bytes it has changed the size of the records.
    /// </summary>
    internal void NoteApplied(in Entry entry, long work, long grownBytes, ClockReading clock)
    {
        _checkpoints.Applied(Math.Max(entry.Cost, work / WorkPerLogByte));

        // Two kinds of entries are dropped from the log early, so that other replicas get a snapshot instead of replaying them. One ends a
        // divergence of the replicas: a replay could produce the data of the side that was discarded. The other is so large that a node
        // with less memory might be unable to apply it.
        var endsDivergence = entry.Kind == EntryKind.Configuration
            && Raft.ConfigurationAt(entry.Index.Previous).HasMarks && !Raft.ConfigurationAt(entry.Index).HasMarks;
        if (endsDivergence || Math.Abs(grownBytes) > LargeEntryBytes)
        {
            _ = LetGo(entry.Index, entry.Index, clock);
        }
    }

    /// <summary>Begins the stream and the checkpoint that are due.</summary>
    internal void Save()
    {
        BeginInstall();

        // The request must outlast a paused entry. By its end the other replicas have begun their checkpoints, so Lag is no longer Due.
        _checkpoints.Requested |= !WritesCheckpoint && Lag >= CheckpointLag.Due;
        if (!MaySave)
        {
            return;
        }

        BeginStream();
        if (_checkpoints.IsDue(Machine.Records.Bytes, HeadBytes, Now))
        {
            // On a nearly full disk the watch events are not saved, so that the space is left for compactions.
            var isDiskLow = _capacity.Memory.LowOnDisk.Contains(Context.Self);
            Output.Checkpoint = TakeCheckpoint(withEvents: _checkpoints.IsUnhurried(Now) && !isDiskLow);
            _checkpoints.Begun(Machine.Records.Bytes);
        }
    }

    private void BeginStream()
    {
        if (Leads && Raft.StreamSender.TryBegin(LastApplied, Machine.LastTerm, ImageWriter.SizeOf(Machine.Records), Now) is { } stream)
        {
            Output.Stream = new ImageStream(stream, Context.TakeImage(), Options.Raft.SnapshotChunkBytes);
        }
    }

    private void BeginInstall()
    {
        // NextAt is set only if the checkpoint of the received state has failed. It is then repeated.
        if (_installing is { } failed && Now >= _checkpoints.NextAt)
        {
            BeginInstallCheckpoint(failed);
        }
        else if (_installing is null && _received is { } received && !WritesCheckpoint)
        {
            _received = null;
            if (Raft.StreamReceiver.TryBeginInstall(received.Stream))
            {
                BeginInstallCheckpoint(received);
            }
        }
    }

    private void BeginInstallCheckpoint(ReceivedState received)
    {
        _installing = received;
        Output.Checkpoint = StateCheckpoint.OfImport(received.Machine, received.Configuration);
        _checkpoints.Begun(received.Machine.Records.Bytes);
    }

    private void EndInstall(ReceivedState received, ClockReading clock)
    {
        _installing = null;
        if (LastApplied > received.Snapshot.Index)
        {
            throw new InvalidOperationException($"The state after entry {LastApplied} has lost its store to stream {received.Snapshot}.");
        }

        Output.ReplacedStore = Machine.Store.Cache!.Store;
        var state = received.Machine;
        state.Level = Math.Max(Machine.Level, received.Configuration.Level);
        state.KeepEvents(Machine.Events!.MaxBytes);
        Output.ReplacedStore!.EvictAll();
        Context.Install(state, clock.Now);
        Raft.NoteChecksum(state.Checksum);
        Raft.SnapshotInstalled(received.Snapshot, received.Configuration, clock.Now);
        _registers.Restore(state, Raft, clock);
    }

    private StateCheckpoint TakeCheckpoint(bool withEvents)
    {
        var image = Context.TakeImage();
        var head = new Head(image, Machine, withEvents, Options.SavedEventBytes);
        return new StateCheckpoint(LastApplied, Machine.LastTerm, image.Changes!, head);
    }
}
