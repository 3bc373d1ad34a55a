using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Registers.Epochs;
using Flotilla.Shards;
using Flotilla.Shards.Apply;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Epochs;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.Invariants;

/// <summary>A condition over the committed logs of all shards, checked after each entry about slots.</summary>
public abstract class MeaningInvariant
{
    /// <summary>Called when a step was committed and applied; <paramref name="took"/> says whether it had an effect.</summary>
    public abstract void Applied(LogMeaning meaning, ShardGenesis shard, ShardLogEntry step, bool took);

    /// <summary>Creates the exception that ends the run.</summary>
    protected SimulationException Broken(string what) => new($"{GetType().Name}: {what}");
}

/// <summary>
/// The state to which the committed logs lead. There is one state machine per shard, which applies each entry as soon as any
/// replica knows that it is committed. So invariants can compare two shards entry by entry, whatever single replicas have
/// applied.
/// </summary>
public sealed class LogMeaning : Invariant
{
    private readonly CommittedLog _committed;
    private readonly IReadOnlyList<MeaningInvariant> _watchers;
    private readonly SortedDictionary<ShardId, Shard> _shards = [];

    /// <summary>Begins with the first shards of the cluster.</summary>
    public LogMeaning(CommittedLog committed, IEnumerable<ShardGenesis> shards, IReadOnlyList<MeaningInvariant> watchers)
    {
        _committed = committed;
        _watchers = watchers;
        foreach (var shard in shards)
        {
            Create(shard);
        }
    }

    /// <summary>Called after each committed step, with whether it had an effect.</summary>
    public Action<ShardGenesis, ShardLogEntry, bool>? Stepping { get; set; }

    /// <summary>Called after each committed step of a register epoch, with the state before it.</summary>
    public Action<ShardGenesis, EpochState, StateMachine>? EpochApplied { get; set; }

    /// <summary>Called after each entry that changed a shard's mode.</summary>
    public Action<ShardId, LogIndex, ShardMode>? ModeChanged { get; set; }

    /// <summary>Slots in moves that are undecided, or whose result the source does not know yet.</summary>
    public SlotSet Moving { get; private set; } = SlotSet.Empty;

    /// <summary>The state of each shard.</summary>
    public IEnumerable<(ShardId Shard, StateMachine Machine)> Machines => _shards.Select(s => (s.Key, s.Value.Machine));

    /// <summary>The state of a shard.</summary>
    public StateMachine Of(ShardId shard) => _shards[shard].Machine;

    /// <summary>The state of a group; null if the group is unknown.</summary>
    public StateMachine? Of(GroupId group) => _shards.Values.FirstOrDefault(s => s.Genesis.Group == group)?.Machine;

    /// <summary>Adds a shard.</summary>
    public void Create(ShardGenesis shard) => _shards.Add(shard.Shard, new Shard(shard));

    /// <inheritdoc/>
    public override void Persisting(HostedReplica hosted, Effect.Persist persist)
    {
        var shard = _shards[hosted.Genesis.Shard];
        foreach (var entry in persist.Entries)
        {
            if (entry.Index > shard.Machine.LastApplied)
            {
                shard.Candidates[(entry.Index, entry.Term)] = entry;
            }
        }
    }

    /// <inheritdoc/>
    public override void Stepped(HostedReplica hosted)
    {
        var shard = _shards[hosted.Genesis.Shard];
        var count = new LogIndex((ulong)_committed.Count(hosted.Genesis.Shard));
        if (shard.Machine.LastApplied >= count)
        {
            return;
        }

        while (shard.Machine.LastApplied < count)
        {
            var index = shard.Machine.LastApplied.Next;
            var mode = shard.Machine.Ownership.Mode;
            Apply(shard, shard.Candidates[(index, _committed.At(hosted.Genesis.Shard, index).Term)]);
            if (shard.Machine.Ownership.Mode != mode)
            {
                ModeChanged?.Invoke(hosted.Genesis.Shard, index, shard.Machine.Ownership.Mode);
            }
        }

        foreach (var old in shard.Candidates.Keys.Where(k => k.Index <= count).ToList())
        {
            shard.Candidates.Remove(old);
        }
    }

    private void Apply(Shard shard, in Entry entry)
    {
        var machine = shard.Machine;
        if (entry.Kind == EntryKind.Command && EpochStepCodec.IsStep(entry.Payload.Span))
        {
            var epochs = machine.Epochs.State;
            new EntryRun(machine).Begin(in entry, null);
            EpochApplied?.Invoke(shard.Genesis, epochs, machine);
            return;
        }

        if (entry.Kind != EntryKind.Command || !ShardLogCodec.IsStep(entry.Payload.Span))
        {
            new EntryRun(machine).Begin(in entry, null);
            return;
        }

        var step = ShardLogCodec.Decode(entry.Payload).Step;
        var before = shard.Sign();
        new EntryRun(machine).Begin(in entry, null);
        var took = shard.Sign() != before;
        foreach (var watcher in _watchers)
        {
            watcher.Applied(this, shard.Genesis, step, took);
        }

        Moving = _shards.Values.Aggregate(SlotSet.Empty, (all, one) => all.Union(one.Machine.Ownership.Leaving));
        Stepping?.Invoke(shard.Genesis, step, took);
    }

    private sealed class Shard(ShardGenesis genesis)
    {
        public ShardGenesis Genesis => genesis;

        public StateMachine Machine { get; } = new(new BTree(), genesis.Slots, genesis.Mode, genesis.Ring, genesis.Level);

        public SortedDictionary<(LogIndex Index, Term Term), Entry> Candidates { get; } = [];

        // Every effective step changes one of these.
        public (int State, int Outgoing, int Incoming, int Slots, ulong Access, int ToPurge) Sign()
        {
            var ownership = Machine.Ownership;
            var outgoing = 0;
            foreach (var move in ownership.Outgoing)
            {
                outgoing = (outgoing * 31) + (int)move.Begin.Value + ((int)move.Phase * 7);
            }

            var incoming = 0;
            foreach (var move in ownership.Incoming)
            {
                incoming = (incoming * 31)
                    + (int)move.Id.Begin.Value
                    + ((int)move.Phase * 7)
                    + ((int)move.Chunks * 1009)
                    + ((int)move.Attempt.Term.Value * 10_007)
                    + ((int)move.Attempt.Number * 100_003);
            }

            return (
                (int)ownership.State, outgoing, incoming, ownership.Slots.Count, ownership.AccessVersion,
                ownership.ToPurge.Count);
        }
    }
}
