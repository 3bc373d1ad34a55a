using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Epochs;
using Flotilla.Shards.Moves;
using Flotilla.Shards.Watching;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards;

/// <content>
/// <para>Applies an entry, at once or with pauses between its commands.</para>
/// <list type="number">
/// <item><b>Pauses change no result.</b> Nothing but <see cref="Resume"/> changes a paused machine. So replicas may pause at different
/// places, and have the same state at the end of the entry.</item>
/// <item><b>Reads may see a paused machine.</b> It shows the effects of some whole commands of the entry, and nothing of a Redis batch that
/// has not ended. The entry is committed, so every later linearizable read waits for all of it.</item>
/// <item><b>Whatever stands for a log index waits for the end of the entry:</b> <see cref="LastApplied"/>, images, digests, and the
/// events that watchers may read.</item>
/// </list>
/// </content>
public sealed partial class StateMachine
{
    private readonly List<Command> _batch = [];
    private List<CommandResult>? _results;
    private int _next; // in _batch
    private long _pauseAt; // in terms of EntryWork

    /// <summary>The entry after <see cref="LastApplied"/> has begun, and <see cref="Resume"/> must continue it.</summary>
    public bool IsPaused { get; private set; }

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
        var records = _store.Count;
        if (entry.Kind == EntryKind.Configuration)
        {
            Adopt(in entry);
        }
        else if (entry.Kind == EntryKind.Command && EpochStepCodec.IsStep(entry.Payload.Span))
        {
            Apply(EpochStepCodec.Decode(entry.Payload), entry.Index);
        }
        else if (entry.Kind == EntryKind.Command && ShardLogCodec.IsStep(entry.Payload.Span))
        {
            Apply(ShardLogCodec.Decode(entry.Payload), entry.Index);
        }
        else if (entry.Kind == EntryKind.Command)
        {
            var stampMs = CommandCodec.Decode(entry.Payload, _batch);
            if (!Epochs.State.IsRunning)
            {
                // A leader stamps entries with max(last stamp, its clock). The maximum here also covers a new leader that did
                // not know the last stamp.
                Advance(stampMs, _batch.Count);
            }
        }

        (Entry, _results, _next) = (entry, results, 0);
        EntryWork = entry.Cost + (Math.Max(0, records - _store.Count) * Work.OfRemoval);
        RunCommands(work);
    }

    /// <summary>Continues the paused entry, and adds to its results.</summary>
    /// <param name="work">When to pause again; null for never.</param>
    public void Resume(int? work = null)
    {
        if (!IsPaused)
        {
            throw new InvalidOperationException($"No entry is paused after {LastApplied}.");
        }

        RunCommands(work);
    }

    private void RunCommands(int? work)
    {
        _pauseAt = EntryWork + work ?? long.MaxValue;
        var (index, isFrozen) = (Entry.Index, Epochs.State.IsRunning);
        while (_next < _batch.Count)
        {
            var command = _batch[_next];
            var result = isFrozen ? WhileEpochRuns(in command) : Execute(in command, index, (uint)_next, _results is not null);
            if (_redisBatch is null)
            {
                _results?.Add(isFrozen || result.Version.Counter == index.Value ? result : Renamed(in result, in command));
                EntryWork += Work.OfCommand;
                _next++;
            }

            if (EntryWork >= _pauseAt && _next < _batch.Count)
            {
                IsPaused = true;
                return;
            }
        }

        EndEntry();
    }

    private void EndEntry()
    {
        _store.EndEntry(Entry, LogTimeMs, counts: Level >= FormatLevel.Checksums);
        LastApplied = Entry.Index;
        LastTerm = Entry.Term;
        DropEntry();
    }

    // Releases the payload.
    private void DropEntry()
    {
        (IsPaused, Entry, _results, _redisBatch, _undecided) = (false, default, null, null, null);
        _batch.Clear();
    }

    private void Apply((long StampMs, ShardLogEntry Step) entry, LogIndex index)
    {
        LastStepTook = false;
        if (entry.Step is ShardLogEntry.SetAccess access)
        {
            // Also while an epoch runs (StateMachine.Epochs.cs).
            LastStepTook = Ownership.SetAccess(access.Version, access.Document);
            return;
        }

        if (Epochs.State.IsRunning)
        {
            return;
        }

        Advance(entry.StampMs, commands: 0);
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
