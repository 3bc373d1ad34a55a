using System.Runtime.InteropServices;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Epochs;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Applies committed log entries to a <see cref="StateMachine"/>, one at a time. An entry holds either commands of clients, or a
/// <em>step</em> of the shard itself, such as a change of its slots or of its mode.
/// <para>Applying an entry may pause: for a record from the disk, or so that a long entry does not block other work. This class remembers
/// where the entry has paused, and <see cref="Resume"/> continues there. Not thread-safe.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>Pauses change no result.</b> Nothing but <see cref="Resume"/> changes a paused machine. So replicas may pause at different
/// places, and have the same state at the end of the entry.</item>
/// <item><b>Reads may see a paused machine.</b> It shows the effects of some whole commands of the entry, and nothing of a transaction that
/// has not ended (<see cref="PausingCommit"/>).
/// The entry is committed, so every later linearizable read waits for all of it. A step that pauses has changed only
/// records that no linearizable read shows meanwhile: expired, staged, purged, merged or renamed ones.</item>
/// <item><b>Whatever is labelled with a log index waits for the end of the entry:</b> <see cref="StateMachine.LastApplied"/>, images,
/// digests, and the events that watchers may read.</item>
/// </list>
/// </remarks>
public sealed class EntryRun
{
    private readonly List<ParsedCommand> _commands = [];
    private readonly EntryContext _context;
    private readonly RecordFetcher _fetcher;
    private readonly CommandExecutor _executor;
    private readonly ShardSteps _steps;
    private readonly Expiration _expiration;
    private List<CommandResult>? _results;

    // The work that precedes the commands: removing expired records, or the whole of a step. Null once that work is done.
    private IEnumerator<Pause>? _preamble;

    /// <summary>Prepares to apply the entries after a machine's last one.</summary>
    public EntryRun(StateMachine machine)
    {
        _context = new EntryContext(machine);
        _fetcher = new RecordFetcher(_context, _commands);
        _executor = new CommandExecutor(machine, _context);
        _expiration = new Expiration(machine, new FieldRemoval(machine, _context));
        _steps = new ShardSteps(machine, _expiration);
    }

    /// <summary>The state machine to which the entries are applied.</summary>
    public StateMachine Machine => _context.Machine;

    /// <summary>What <see cref="Begin"/> or <see cref="Resume"/> returned last.</summary>
    public Pause Pause { get; private set; }

    /// <summary>The paused entry.</summary>
    internal Entry Entry { get; private set; }

    /// <summary>
    /// Whether the entry is paused for the records of a command. Unlike a paused step, this leaves slots and moves intact.
    /// </summary>
    internal bool IsFetchingForCommand => Pause == Pause.ForRecords && _preamble is null;

    /// <summary>The <see cref="Work"/> so far for the paused entry, or else for the last one.</summary>
    internal long WorkDone => _context.WorkDone;

    /// <inheritdoc cref="EntryContext.Messages"/>
    internal List<(ReadOnlyMemory<byte> Channel, ReadOnlyMemory<byte> Payload, Data.Version ResultVersion)> Messages => _context.Messages;

    /// <summary>The memory for the changes and replies of a batch that has paused.</summary>
    internal long RunningBytes => _context.Changes.Bytes + (_executor.PausedBatch?.ReplyBytes ?? 0);

    /// <summary>Begins the entry after <see cref="StateMachine.LastApplied"/>, and applies as much of it as it can.</summary>
    /// <param name="entry">A committed entry.</param>
    /// <param name="results">Cleared, then filled with the result of each command, in order; null if nobody waits for them.</param>
    /// <param name="work">It pauses once commands have taken this much <see cref="Work"/>, but runs one at least.</param>
    /// <returns>Why it has paused; <see cref="Pause.None"/> if the entry is applied.</returns>
    /// <exception cref="MalformedPayloadException">The payload is malformed; nothing was applied.</exception>
    public Pause Begin(in Entry entry, List<CommandResult>? results, int? work = null)
    {
        Machine.BeginEntry(in entry);
        results?.Clear();
        _commands.Clear();
        _preamble = Decode(in entry).GetEnumerator();
        _results = results;
        Entry = entry;
        _context.BeginEntry(entry.Cost);
        _fetcher.BeginEntry();
        return Continue(work);
    }

    /// <summary>Continues the paused entry, and adds to its results.</summary>
    /// <param name="work">When to pause again; null for never.</param>
    /// <returns>Why it has paused; <see cref="Pause.None"/> if the entry is applied.</returns>
    public Pause Resume(int? work = null) =>
        Pause != Pause.None ? Continue(work) : throw new InvalidOperationException($"No entry is paused after {Machine.LastApplied}.");

    /// <summary>Whether an entry has commands of clients, and is no step of the shard itself.</summary>
    internal static bool HasCommands(Entry entry) =>
        entry.Kind == EntryKind.Command && !EpochStepCodec.IsStep(entry.Payload.Span) && !ShardLogCodec.IsStep(entry.Payload.Span);

    // Decodes the entry's commands, and returns the work that must be done before they run.
    private IEnumerable<Pause> Decode(in Entry entry)
    {
        if (!HasCommands(entry))
        {
            return _steps.Apply(in entry);
        }

        var stampMs = CommandCodec.Parse(entry.Payload, _commands, out var limits);
        _context.Budget.BeginEntry(limits);
        return Machine.Epochs.State.IsRunning ? [] : _expiration.AdvanceTo(stampMs, _commands.Count);
    }

    private Pause Continue(int? work)
    {
        Pause = ContinuePreamble();
        if (Pause == Pause.None)
        {
            _context.PauseAfter(work);
            Pause = RunCommands();
        }

        if (Pause != Pause.None)
        {
            Machine.PauseEntry();
            if (_context.Changes.Count == 0)
            {
                _context.PageMemory.Release();
            }

            return Pause;
        }

        Machine.EndEntry(Entry);
        _context.PageMemory.Release();

        // These references would keep the payload in memory.
        Entry = default;
        _results = null;
        _commands.Clear();
        return Pause.None;
    }

    private Pause ContinuePreamble()
    {
        // The preamble does not report its work. So the work is estimated from the records that it has removed, and from its pause.
        var recordsBefore = Machine.Store.Count;
        if (_preamble is not null && !_preamble.MoveNext())
        {
            _preamble = null;
        }

        var removedRecords = Math.Max(0, recordsBefore - Machine.Store.Count);
        _context.WorkDone += removedRecords * Work.OfRemoval;
        var pause = _preamble?.Current ?? Pause.None;
        if (pause == Pause.ForOthers)
        {
            _context.WorkDone += Work.OfRecoveryPass;
        }

        return pause;
    }

    private Pause RunCommands()
    {
        // In the modes quorum and async (a register epoch), commands in the log touch no records. So they need neither budget nor disk.
        var isEpochRunning = Machine.Epochs.State.IsRunning;
        while (_context.Position < _commands.Count)
        {
            ref readonly var command = ref CollectionsMarshal.AsSpan(_commands)[_context.Position];
            var verdict = isEpochRunning ? BudgetVerdict.Runs : _context.Budget.Admit(in command);
            switch (verdict)
            {
                case BudgetVerdict.WaitsForDisk:
                    _fetcher.PrefetchLaterCommands();
                    return Pause.ForRecords;
                case BudgetVerdict.Postponed:
                    EndCommand(CommandResult.Of(BusyCause.Postponed));
                    continue;
            }

            if (!isEpochRunning && !_fetcher.TryFetch(in command, _executor.PausedBatch))
            {
                return Pause.ForRecords;
            }

            var digestedBefore = Machine.Store.DigestedBytes;
            if (_executor.Execute(in command, _fetcher.Database, wantsResult: _results is not null) is not { } result)
            {
                return PauseWithinCommand();
            }

            // A running slot move reads the values that the command has replaced or removed. That counts as the command's work too.
            var digestedBytes = Machine.Store.DigestedBytes - digestedBefore;
            _context.WorkDone += Work.OfCommand + Work.OfRecords(digestedBytes, arguments: 1);
            EndCommand(in result);
            if (_context.MustPause && _context.Position < _commands.Count)
            {
                return Pause.ForOthers;
            }
        }

        return Pause.None;
    }

    private Pause PauseWithinCommand()
    {
        switch (_executor.PausedBatch)
        {
            case null:
                return Pause.ForRecords; // The commit of a prepared transaction needs its records from the disk.
            case { IsFetching: true } batch:
                Machine.Store.Cache!.Keep(batch.Needed);
                return Pause.ForRecords;
            default:
                return Pause.ForOthers;
        }
    }

    private void EndCommand(in CommandResult result)
    {
        _results?.Add(result);
        _context.EndCommand(result.Version);
        _fetcher.EndCommand();
    }
}
