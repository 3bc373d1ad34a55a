using Flotilla.Raft.Identity;
using Flotilla.Raft.Quiet;

namespace Flotilla.Raft.Tests.Scenarios;

/// <summary>One node of a scenario: a Raft replica, its clock, and a disk that loses unsynced writes at a crash.</summary>
internal sealed class Host(NodeId id, IReadOnlyList<NodeId> voters, ScenarioWorld world)
{
    /// <summary>The length of every stream.</summary>
    private const long StateBytes = 100;

    private readonly List<Effect.Persist> _unsynced = [];
    private readonly List<Effect.Send> _waiting = [];
    private readonly Dictionary<ulong, (SnapshotMeta Snapshot, long Offset)> _streams = [];
    private ulong _synced;

    public NodeId Id { get; } = id;

    public Incarnation Incarnation { get; set; }

    public RaftOptions Options { get; set; } = new();

    public Raft? Raft { get; private set; }

    public Instant Now { get; private set; } = new(1_000_000);

    /// <summary>Whether node heartbeats replace those of quiet groups.</summary>
    public bool HasNodeHeartbeats { get; set; }

    public ulong Boot { get; private set; }

    public bool DiskHeld { get; set; }

    public bool DiskUnreadable { get; set; }

    public HardState HardState { get; set; }

    public IdentityState Identity { get; set; } = IdentityState.Empty;

    public List<Entry> Disk { get; } = [];

    public LogBase DiskBase { get; private set; }

    /// <summary>The newest checkpoint on the disk.</summary>
    public SnapshotMeta? Snapshot { get; private set; }

    /// <summary>Whether the next chunk of a stream can't be imported.</summary>
    public bool FailsImport { get; set; }

    public List<string> Applied { get; } = [];

    public LogIndex AppliedIndex { get; private set; }

    /// <summary>Whether it takes part although its disk was rolled back.</summary>
    public bool AcceptsRollback { get; set; }

    /// <summary>The disk's content when its image was made.</summary>
    private (
        HardState HardState, IdentityState Identity, Entry[] Entries, LogBase Base, SnapshotMeta? Snapshot,
        IReadOnlyList<KnownPromise> Promises, Incarnation Incarnation) _image;

    private IReadOnlyList<KnownPromise> _promises = [];

    /// <summary>Makes an image of the disk.</summary>
    public void TakeImage() => _image = (HardState, Identity, [.. Disk], DiskBase, Snapshot, Raft?.Promises ?? _promises, Incarnation);

    /// <summary>Restores the image. The node must be down.</summary>
    public void RestoreImage()
    {
        Disk.Clear();
        Disk.AddRange(_image.Entries);
        (HardState, Identity, _, DiskBase, Snapshot, _promises, Incarnation) = _image;
    }

    public void Start(ulong seed)
    {
        var runs = new List<(LogIndex, Term)>();
        foreach (var entry in Disk)
        {
            if (runs.Count == 0 || runs[^1].Item2 != entry.Term)
            {
                runs.Add((entry.Index, entry.Term));
            }
        }

        _synced = 0;
        AppliedIndex = default;
        Applied.Clear();
        if (Snapshot is { } snapshot)
        {
            Load(snapshot);
        }

        var uncommitted = Disk.Where(entry => entry.Index > HardState.Commit).Sum(entry => (long)entry.Cost);
        var recovery = new RaftRecovery(HardState, Identity, Disk.Count == 0 ? DiskBase.Index : Disk[^1].Index, runs, DiskBase, uncommitted,
            [.. Disk.Where(entry => entry.Kind == EntryKind.Configuration)],
            Snapshot,
            Snapshot is null ? null : world.ConfigurationOf(Snapshot))
        {
            Promises = _promises,
            AcceptsRollback = AcceptsRollback,
        };
        // A restarted replica does not vote while a lease of its last run might hold. Only the stories of leases show that wait.
        var startedAt = world.HasLeases || (Boot == 0 && Disk.Count == 0) ? Now : Now.PlusMs(-Raft.GrantMs);
        Raft = new Raft(Id, Incarnation, voters, Options, recovery, seed, startedAt);
        Boot++;
        Raft.Pulse = HasNodeHeartbeats ? new Pulse(Incarnation, Boot, 0) : default;
    }

    /// <summary>Stops the process. Unsynced writes are lost.</summary>
    public void Crash()
    {
        _promises = Raft?.Promises ?? _promises;
        Raft = null;
        _unsynced.Clear();
        _waiting.Clear();
        _streams.Clear();
        DiskHeld = false;
    }

    /// <summary>Takes a checkpoint of the applied state, which is durable at once.</summary>
    public void TakeCheckpoint()
    {
        RememberState();
        Snapshot = new SnapshotMeta(AppliedIndex, Raft!.Log.TermAt(AppliedIndex)!.Value);
        Raft.CheckpointTaken(AppliedIndex, Now);
    }

    public void Wipe(Incarnation incarnation)
    {
        Disk.Clear();
        DiskBase = default;
        Snapshot = null;
        HardState = default;
        Identity = IdentityState.Empty;
        _promises = [];
        Incarnation = incarnation;
    }

    public void Advance(double ms)
    {
        Now = Now.PlusMs(ms);
        Raft?.Tick(Now);
    }

    /// <summary>Advances the clock in steps of 50 ms, and carries out the effects of each.</summary>
    public void Wait(double ms)
    {
        for (; ms > 0; ms -= 50)
        {
            Advance(Math.Min(ms, 50));
            Pump();
        }
    }

    /// <summary>Carries out all effects. Syncs at once unless the disk is held.</summary>
    public void Pump()
    {
        while (TakeEffects() is { Count: > 0 } effects)
        {
            foreach (var effect in effects.ToArray())
            {
                Carry(effect);
            }

            if (!DiskHeld)
            {
                Sync(ulong.MaxValue);
            }
        }
    }

    /// <summary>Completes the disk's writes up to <paramref name="sequence"/>, and sends the messages that waited for them.</summary>
    public void Sync(ulong sequence)
    {
        var done = _synced;
        while (_unsynced.Count > 0 && _unsynced[0].Sequence.Value <= sequence)
        {
            Store(_unsynced[0]);
            done = _unsynced[0].Sequence.Value;
            _unsynced.RemoveAt(0);
        }

        if (done == _synced)
        {
            return;
        }

        _synced = done;
        foreach (var send in _waiting.Where(send => send.After.Value <= done).ToArray())
        {
            _waiting.Remove(send);
            world.Post(this, send);
        }

        Raft!.Persisted(new PersistSequence(done), Now);
    }

    private IReadOnlyList<Effect>? TakeEffects()
    {
        if (Raft is { Role: Role.Leader }
            && Raft.StreamSender.TryBegin(AppliedIndex, Raft.Log.TermAt(AppliedIndex) ?? default, StateBytes, Now) is { } stream)
        {
            world.Say($"{Id} opens a stream of {stream}");
            RememberState();
            _streams.Add(stream.Id, (stream, 0));
            ReadChunk(stream.Id);
        }

        return Raft?.TakeEffects();
    }

    private void RememberState() => world.AddState(AppliedIndex, Applied, Raft!.ConfigurationAt(AppliedIndex));

    private void ReadChunk(ulong id)
    {
        var (snapshot, offset) = _streams[id];
        var length = (int)Math.Min(Options.SnapshotChunkBytes, snapshot.Bytes - offset);
        _streams[id] = (snapshot, offset + length);
        Raft!.StreamSender.ChunkRead(id, new byte[length], crc: 0);
    }

    private void Carry(Effect effect)
    {
        switch (effect)
        {
            case Effect.Persist persist:
                world.Say($"{Id} {Text.Of(persist)}");
                _unsynced.Add(persist);
                break;
            case Effect.Send send when send.After.Value > _synced:
                _waiting.Add(send);
                break;
            case Effect.Send send:
                world.Post(this, send);
                break;
            case Effect.Commit commit:
                Apply(commit.Index);
                break;
            case Effect.ReadReady ready:
                world.Say($"{Id} read {ready.Id} ready at {ready.Index}");
                break;
            case Effect.ReadFailed failed:
                world.Say($"{Id} read {failed.Id} failed");
                break;
            case Effect.RoleChanged role:
                world.Say($"{Id} is {role.Role} in {role.Term}, leader {role.Leader}");
                break;
            case Effect.DropEntries release:
                world.Say($"{Id} releases its log up to {release.Through}");
                Disk.RemoveAll(e => e.Index <= release.Through);
                DiskBase = new LogBase(release.Through, Raft!.Log.TermAt(release.Through)!.Value);
                break;
            case Effect.ReadStream read:
                ReadChunk(read.Id);
                break;
            case Effect.CloseStream close:
                world.Say($"{Id} closes its stream of {_streams[close.Id].Snapshot}");
                _streams.Remove(close.Id);
                break;
            case Effect.ImportChunk chunk:
                Import(chunk);
                break;
            case Effect.ConfigurationChanged changed:
                world.Say($"{Id} goes by {{{changed.Configuration}}}");
                break;
            case Effect.Fetch fetch:
                world.Say($"{Id} fetches {fetch.From}..{fetch.Through} for {fetch.To}");
                Raft!.EntriesFetched(
                    fetch.To, Disk.Where(e => !DiskUnreadable && e.Index >= fetch.From && e.Index <= fetch.Through).ToArray(), Now);
                break;
        }
    }

    private void Import(Effect.ImportChunk chunk)
    {
        var snapshot = chunk.Snapshot;
        if (FailsImport)
        {
            FailsImport = false;
            world.Say($"{Id} can't import snapshot {snapshot}");
            Raft!.StreamReceiver.Failed(chunk.Stream);
            return;
        }

        var storedBytes = chunk.Offset + chunk.Data.Length;
        Raft!.StreamReceiver.Stored(chunk.Stream, storedBytes);
        if (storedBytes == snapshot.Bytes && Raft.StreamReceiver.TryBeginInstall(chunk.Stream))
        {
            Snapshot = new SnapshotMeta(snapshot.Index, snapshot.Term);
            Load(snapshot);
            world.Say($"{Id} installs snapshot {snapshot}");
            Raft.SnapshotInstalled(snapshot, world.ConfigurationOf(snapshot), Now);
        }
    }

    private void Load(SnapshotMeta snapshot)
    {
        Applied.Clear();
        Applied.AddRange(world.StateOf(snapshot));
        AppliedIndex = snapshot.Index;
    }

    private void Apply(LogIndex commit)
    {
        var entries = new List<Entry>();
        for (var index = AppliedIndex.Next; index <= commit; index = index.Next)
        {
            entries.Clear();
            var entry = Raft!.Log.TryRead(index, index, 1, entries) ? entries[0] : Disk.Single(e => e.Index == index);
            Applied.Add(Text.Of(entry));
            world.CheckApplied(Id, entry);
        }

        AppliedIndex = commit;
        Raft!.Applied(commit);
        world.Say($"{Id} commits {commit}");
    }

    private void Store(Effect.Persist persist)
    {
        HardState = persist.HardState ?? HardState;
        Identity = persist.Identity ?? Identity;
        if (persist.ResetTo is { } reset)
        {
            Disk.Clear();
            DiskBase = reset;
        }

        if (persist.Entries.Count > 0)
        {
            Disk.RemoveAll(entry => entry.Index >= persist.Entries[0].Index);
            Disk.AddRange(persist.Entries);
        }
    }
}
