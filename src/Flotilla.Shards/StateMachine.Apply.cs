using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Epochs;
using Flotilla.Shards.Moves;
using Flotilla.Shards.Redis;
using Flotilla.Shards.Transactions;
using Flotilla.Shards.Watching;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards;

/// <content>
/// <para>Applies an entry, at once or with pauses: between its commands, and wherever it needs a record from the disk.</para>
/// <list type="number">
/// <item><b>Pauses change no result.</b> Nothing but <see cref="Resume"/> changes a paused machine. So replicas may pause at different
/// places, and have the same state at the end of the entry.</item>
/// <item><b>Reads may see a paused machine.</b> It shows the effects of some whole commands of the entry, and nothing of a transaction that
/// has not ended. The entry is committed, so every later linearizable read waits for all of it. A step that pauses has changed only
/// records that no linearizable read shows meanwhile: expired, staged, purged, merged or renamed ones.</item>
/// <item><b>Whatever stands for a log index waits for the end of the entry:</b> <see cref="LastApplied"/>, images, digests, and the
/// events that watchers may read.</item>
/// </list>
/// </content>
public sealed partial class StateMachine
{
    private readonly List<Command> _batch = [];
    private readonly EntryBudget _budget;
    private List<CommandResult>? _results;
    private IEnumerator<Pause>? _beginning; // all that the entry does before its commands
    private int _next; // in _batch
    private int _prefetched; // likewise
    private long _pauseAt; // in terms of EntryWork

    /// <summary>The entry after <see cref="LastApplied"/> has begun, and <see cref="Resume"/> must continue it.</summary>
    public bool IsPaused => Pause != Pause.None;

    /// <summary>Why it is paused.</summary>
    internal Pause Pause { get; private set; }

    /// <summary>It waits for the records of a command. Unlike a paused step, that leaves slots and moves as they are.</summary>
    internal bool IsFetchingForCommand => Pause == Pause.ForRecords && _beginning is null;

    /// <summary>The paused entry.</summary>
    internal Entry Entry { get; private set; }

    /// <summary>The <see cref="Work"/> so far for the paused entry, or else for the last one.</summary>
    internal long EntryWork { get; private set; }

    /// <summary>Applies the entry after <see cref="LastApplied"/>.</summary>
    /// <param name="entry">A committed entry.</param>
    /// <param name="results">Cleared, then filled with the result of each command, in order; null if nobody waits for them.</param>
    /// <param name="work">The machine pauses once commands have taken this much <see cref="Work"/>, but runs one at least.</param>
    /// <exception cref="MalformedPayloadException">The payload is malformed; nothing was applied.</exception>
    public void Apply(in Entry entry, List<CommandResult>? results, int? work = null)
    {
        if (entry.Index != LastApplied.Next || IsPaused)
        {
            throw new InvalidOperationException($"Entry {entry} cannot be applied after {LastApplied}{(IsPaused ? " in a pause" : "")}.");
        }

        if (LastEpochChange == EpochChange.Ended)
        {
            Epochs.Forget();
        }

        results?.Clear();
        Events?.Begin(entry.Index);
        LastEpochChange = EpochChange.None;
        _batch.Clear();
        _beginning = Begin(in entry).GetEnumerator();
        (Entry, _results, _next, _prefetched, EntryWork) = (entry, results, 0, 0, entry.Cost);
        Continue(work);
    }

    /// <summary>Continues the paused entry, and adds to its results.</summary>
    /// <param name="work">When to pause again; null for never.</param>
    public void Resume(int? work = null)
    {
        if (!IsPaused)
        {
            throw new InvalidOperationException($"No entry is paused after {LastApplied}.");
        }

        Continue(work);
    }

    /// <summary>Requests the records of a later entry, so that a backlog of short entries does not wait for one read each.</summary>
    internal void Prefetch(Entry entry)
    {
        if (entry.Kind == EntryKind.Command && !EpochStepCodec.IsStep(entry.Payload.Span) && !ShardLogCodec.IsStep(entry.Payload.Span))
        {
            var commands = new List<Command>();
            _ = CommandCodec.Decode(entry.Payload, commands);
            _store.Prefetch(commands.SelectMany(KeysOf).Take(ChecksummedStore.FetchedTogether));
        }
    }

    /// <summary>The keys whose records a command needs. Some may come twice.</summary>
    internal static IEnumerable<ReadOnlyMemory<byte>> KeysOf(Command command) => command.Kind switch
    {
        CommandKind.Atomic => [command.Key, .. AtomicBatch.CommandsOf(in command).Select(static inner => inner.Key)],
        CommandKind.RedisBatch when RedisBatch.Decode(in command) is var batch =>
            [command.Key, .. batch.Watched.Select(static one => one.Key), .. batch.Keys().Select(static one => one.Key)],
        CommandKind.Transact => KeysOf(TransactionStep.Of(in command).Share),
        _ => [command.Key],
    };

    /// <summary>The slots of a command's keys. Only the step of a transaction has several.</summary>
    internal static Slot[] SlotsOf(in Command command) => command.Kind == CommandKind.Transact
        ? [.. KeysOf(command).Select(static key => Slot.Of(key.Span)).Distinct()]
        : [Slot.Of(command.Key.Span)];

    private IEnumerable<Pause> Begin(in Entry entry)
    {
        switch (entry.Kind)
        {
            case EntryKind.Configuration:
                return Adopt(in entry);
            case EntryKind.Command when EpochStepCodec.IsStep(entry.Payload.Span):
                return Apply(EpochStepCodec.Decode(entry.Payload), entry.Index);
            case EntryKind.Command when ShardLogCodec.IsStep(entry.Payload.Span):
                return Apply(ShardLogCodec.Decode(entry.Payload), entry.Index);
            case EntryKind.Command:
                // A leader stamps entries with max(last stamp, its clock). The maximum here also covers a new leader that did
                // not know the last stamp.
                var stampMs = CommandCodec.Decode(entry.Payload, _batch, out var limits);
                _budget.BeginEntry(limits);
                return Epochs.State.IsRunning ? [] : Advance(stampMs, _batch.Count);
            default:
                return [];
        }
    }

    private void Continue(int? work)
    {
        var records = _store.Count;
        _beginning = _beginning?.MoveNext() == true ? _beginning : null;
        EntryWork += Math.Max(0, records - _store.Count) * Work.OfRemoval;
        Pause = _beginning?.Current ?? RunCommands(work);
        _store.WriteDeferred();
        if (!IsPaused)
        {
            EndEntry();
        }
    }

    // A command runs only with all its records in memory. While it waits, those of the next ones are read too.
    private bool FetchNext()
    {
        if (_store.Cache is not { IsWhole: false }
            || (_batch[_next] is { Kind: not (CommandKind.Atomic or CommandKind.RedisBatch or CommandKind.Transact) } one
            ? one.Key.IsEmpty || _store.Fetch(one.Key.Span)
            : _store.Fetch(_redisBatch?.Resume() ?? _budget.Keys ?? KeysOf(_batch[_next]))))
        {
            return true;
        }

        PrefetchLater();
        return false;
    }

    private void PrefetchLater()
    {
        var (from, end) = (Math.Max(_prefetched, _next + 1), _next + ChecksummedStore.FetchedTogether);
        _store.Prefetch(_batch.Take(from..end).SelectMany(KeysOf));
        _prefetched = end;
    }

    private Pause RunCommands(int? work)
    {
        _pauseAt = EntryWork + work ?? long.MaxValue;
        var (index, isFrozen) = (Entry.Index, Epochs.State.IsRunning);
        while (_next < _batch.Count)
        {
            switch (isFrozen ? BudgetVerdict.Runs : _budget.Admit(_batch[_next]))
            {
                case BudgetVerdict.WaitsForDisk:
                    PrefetchLater();
                    return Pause.ForRecords;
                case BudgetVerdict.Postponed:
                    _results?.Add(Busy.Of(BusyCause.Postponed));
                    EndCommand();
                    continue;
            }

            if (!isFrozen && !(FetchRange(_batch[_next]) && FetchNext()))
            {
                return Pause.ForRecords;
            }

            var (command, digested) = (_batch[_next], _store.DigestedBytes);
            var ended = command.Kind == CommandKind.Settle ? Settle(Settlement.Decode(command.Value))
                : isFrozen ? WhileEpochRuns(in command)
                : Execute(in command, index, (uint)_next, _results is not null);
            if (ended is not { } result)
            {
                return Pause.ForRecords;
            }

            if (_redisBatch is null)
            {
                _results?.Add(isFrozen || result.Version.Counter == index.Value ? result : Renamed(in result, in command));
                EntryWork += Work.OfCommand + Work.OfRecords(_store.DigestedBytes - digested, arguments: 1);
                EndCommand();
            }

            if (_redisBatch is { IsFetching: true })
            {
                _store.Cache!.Keep(_redisBatch.Needed);
                return Pause.ForRecords;
            }

            if (EntryWork >= _pauseAt && _next < _batch.Count)
            {
                return Pause.ForOthers;
            }
        }

        return Pause.None;
    }

    private void EndCommand()
    {
        _next++;
        _rangeFits = null;
        _budget.EndCommand();
    }

    private void EndEntry()
    {
        _store.EndEntry(Entry, LogTimeMs, counts: Level >= FormatLevel.Checksums);
        LastApplied = Entry.Index;
        LastTerm = Entry.Term;

        // Releases the payload.
        (Pause, Entry, _beginning, _results, _furtherVersions) = (Pause.None, default, null, null, 0);
        _batch.Clear();
    }

    private IEnumerable<Pause> Apply((long StampMs, ShardLogEntry Step) entry, LogIndex index)
    {
        LastStepTook = false;
        if (entry.Step is ShardLogEntry.SetAccess access)
        {
            // Also while an epoch runs (StateMachine.Epochs.cs).
            LastStepTook = Ownership.SetAccess(access.Version, access.Document);
            yield break;
        }

        if (Epochs.State.IsRunning)
        {
            yield break;
        }

        foreach (var pause in Advance(entry.StampMs, commands: 0))
        {
            yield return pause;
        }

        var (logTimeMs, mode) = (LogTimeMs, Ownership.Mode);
        LastStepTook = entry.Step is ShardLogEntry.Renew renew
            ? Renew(renew.Above, renew.Id, index)
            : _moves.Apply(entry.Step, index, ref logTimeMs);
        LogTimeMs = logTimeMs;
        if (LastStepTook && entry.Step is ShardLogEntry.Accept accept)
        {
            Adopt(accept.Renewal);
        }

        if (Ownership.Mode != mode && KindOf(mode) is null)
        {
            Epochs.ForgetLost(); // A switch from a register mode still needs the names, since it ended the epoch.
        }

        if (LastStepTook && Events is { } events)
        {
            NoteMove(events, entry.Step);
        }

        foreach (var pause in _moves.TakeRest())
        {
            yield return pause;
        }
    }

    // Records that arrive with a move are no events: watchers saw their writes at the source shard.
    private void NoteMove(EventLog events, ShardLogEntry step)
    {
        switch (step)
        {
            case ShardLogEntry.Freeze freeze:
                events.AddFrozen(freeze.Move);
                break;
            case ShardLogEntry.Accept accept:
                events.AddCame(Ownership.IncomingById[accept.Id].SourceShard, accept.Id);
                break;
            case ShardLogEntry.SetState { State: ShardState.Retired }:
                events.AddEnded(Ownership.HasGiven);
                break;
            default:
                break;
        }
    }
}
