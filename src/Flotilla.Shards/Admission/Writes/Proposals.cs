using System.Runtime.InteropServices;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Admission.Writes;

/// <summary>
/// The writes that have passed the <see cref="WritePath"/>. They are gathered, then proposed many to an entry, then wait for
/// that entry. Every write is answered exactly once, even if the leader steps down, so that no client waits for ever. The answer is
/// definite unless the write's deadline has passed.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A write that was not proposed is in no log.</item>
/// <item>A proposed write is in entry (index, term). By Raft's Log Matching, this pair names one entry for ever. So if
/// the entry applied at that index has that term, its results are the write's.</item>
/// <item>The write certainly did not and will not happen if another entry is applied at that index, or an entry of a
/// higher term at a lower index. Then no log that holds (index, term) can commit it: in the first case by State Machine
/// Safety, in the second because terms never fall along a log.</item>
/// <item>Until then the outcome is open, even after this replica lost leadership, since the new leader may hold the
/// entry and commit it. So only the deadline ends the wait, with "indeterminate".</item>
/// <item>Every wait ends. A gathered write is proposed or refused in the next flush at which the leader waits for no
/// disk write and is not behind, or refused at its deadline. A proposed write ends when its index is applied, or at its
/// deadline. The replica limits deadlines, and its own next deadline is never after the earliest of them.</item>
/// <item>A write that its entry has postponed (<see cref="EntryBudget"/>) has had no effect, so it counts as not proposed again.
/// Likewise a script whose guard has failed.</item>
/// <item>The number of writes is bounded. The replica admits no more than its limit, and forgets entries that nobody waits for.</item>
/// </list>
/// </remarks>
internal sealed class Proposals(ReplicaOptions options)
{
    // Limits the decoded batch, which every replica keeps for reuse.
    private const int MaxCommandsPerEntry = 4096;

    private const int MaxPooledEntries = 64;

    // The writes that are not proposed yet. Both lists have the same order, with one element for each write.
    private readonly List<Command> _commands = [];
    private readonly List<Waiter> _gathered = [];
    private readonly Queue<ProposedEntry> _proposed = new(); // Entries that are not applied yet, ordered by term and then by index.
    private readonly Stack<ProposedEntry> _pool = new();
    private readonly Queue<ProposedEntry> _held = new(); // Applied entries whose results wait for the in-sync members, ordered by index.
    private bool _endsEntry;
    private long _gatheredBytes;
    private int _unansweredInLog; // The waiters in _proposed and _held that have no answer yet.

    /// <summary>Writes without an answer.</summary>
    public int Count => _gathered.Count + _unansweredInLog + Postponed.Count;

    /// <summary>Writes without an answer that are in the log.</summary>
    public int ProposedCount => _unansweredInLog;

    /// <summary>The writes that their entries have postponed, in their order. The next flush must admit them again.</summary>
    public Queue<PendingWrite> Postponed { get; } = new();

    /// <summary>The limits for the next entries.</summary>
    public EntryLimits Limits { get; set; } = EntryLimits.Default;

    /// <summary>A lower bound for the earliest deadline of the waiting writes.</summary>
    public Instant EarliestDeadline { get; private set; } = Instant.Never;

    /// <summary>Whether writes wait to be proposed.</summary>
    public bool HasGathered => _gathered.Count > 0;

    /// <summary>
    /// Whether committed entries wait to be applied. Then no Redis batches are proposed, since their work may be far above any estimate,
    /// and the backlog could grow without bound.
    /// </summary>
    public bool IsBehind { get; set; }

    /// <summary>Why nothing is proposed: too many changes wait for a checkpoint, or for a move. Null if writes go on.</summary>
    public BusyCause? HeldBy { get; set; }

    /// <summary>Why the log did not take all writes of the last <see cref="Propose"/>; null if it refused none.</summary>
    public CommandResult? Refusal { get; private set; }

    /// <summary>Adds a write. Its key and value are read at the next <see cref="Propose"/>.</summary>
    public void Gather(RequestId id, in Command command, Instant deadline, ScriptRequest? script = null)
    {
        var bytes = CommandCodec.SizeOf(in command);
        _commands.Add(command);
        _gathered.Add(new Waiter(id, deadline, Answered: false, BeginsEntry: _endsEntry, bytes, script));
        _endsEntry = false;
        _gatheredBytes += bytes;
        EarliestDeadline = Instant.Min(EarliestDeadline, deadline);
    }

    /// <summary>Makes the next gathered write begin a new entry.</summary>
    public void EndEntry() => _endsEntry = true;

    /// <summary>Answers the gathered writes for which <paramref name="refusal"/> returns a result.</summary>
    public void Refuse(Func<Command, Instant, CommandResult?> refusal, ReplicaOutput output)
    {
        var kept = 0;
        _gatheredBytes = 0;
        for (var i = 0; i < _gathered.Count; i++)
        {
            if (refusal(_commands[i], _gathered[i].Deadline) is { } refused)
            {
                output.Replies.Add((_gathered[i].Id, refused));
                continue;
            }

            _gatheredBytes += _gathered[i].Bytes;
            _gathered[kept] = _gathered[i];
            _commands[kept++] = _commands[i];
        }

        _gathered.RemoveRange(kept, _gathered.Count - kept);
        _commands.RemoveRange(kept, _commands.Count - kept);
    }

    /// <summary>Proposes or refuses all gathered writes, unless the disk is still busy with the previous entry.</summary>
    /// <returns>The last accepted entry; index 0 if there is none.</returns>
    public LogIndex Propose(Raft.Raft raft, long stampMs, Instant now, ReplicaOutput output)
    {
        Refusal = null;
        var lastAccepted = LogIndex.Zero;
        if (_gathered.Count == 0)
        {
            return lastAccepted;
        }

        if (now >= EarliestDeadline)
        {
            RefuseLate(now, output);
        }

        if (raft.Role == Role.Leader && MustKeepGathering(raft))
        {
            return lastAccepted;
        }

        // Don't encode what this replica can't propose.
        var outcome = raft.Role == Role.Leader ? ProposeOutcome.Accepted : ProposeOutcome.NotLeader;
        var commands = CollectionsMarshal.AsSpan(_commands);
        var waiters = CollectionsMarshal.AsSpan(_gathered);
        while (!commands.IsEmpty && outcome == ProposeOutcome.Accepted)
        {
            var count = CountFittingInOneEntry(commands, waiters);
            var payload = CommandCodec.Encode(stampMs, commands[..count], LimitsFor(commands[..count]));
            outcome = raft.Propose(EntryKind.Command, payload, now, out var index);
            if (outcome == ProposeOutcome.Accepted)
            {
                AddProposedEntry(index, raft.Term, waiters[..count], commands[..count], payload);
                lastAccepted = index;
                commands = commands[count..];
                waiters = waiters[count..];
            }
        }

        // The remaining writes are certainly not in the log. All writes after a refused entry are refused too. Otherwise a later write
        // could be executed before the retry of an earlier one.
        var refusal = outcome switch
        {
            ProposeOutcome.Overloaded => CommandResult.Of(BusyCause.Queue),
            ProposeOutcome.NoSpace => CommandResult.Of(new Reason.NoSpaceHere()),
            _ => CommandResult.Of(ResultCode.NotLeader),
        };
        foreach (ref readonly var waiter in waiters)
        {
            output.Replies.Add((waiter.Id, refusal));
            Refusal = refusal;
        }

        _commands.Clear();
        _gathered.Clear();
        _gatheredBytes = 0;
        return lastAccepted;
    }

    /// <summary>
    /// Entry (index, term) will be applied next: answers the writes that are thereby lost. True if the entry's own
    /// writes wait for <see cref="Resolve"/>. Call it again at the end of a pause, in which they may have reached their deadlines.
    /// </summary>
    public bool Applying(LogIndex index, Term term, ReplicaOutput output)
    {
        // Only the head of the queue must be examined. If the entry being applied is one of ours, it becomes the head in this loop,
        // since all entries before it have a lower term or a lower index. A lost entry behind a head that is still undecided is answered
        // a little later, when an entry of a higher term is applied, or at its deadline.
        while (_proposed.TryPeek(out var head) && head.Term <= term)
        {
            if (head.Index < index)
            {
                // The replica passed this index without seeing its entry.
                AnswerAllWith(_proposed.Dequeue(), ResultCode.Indeterminate, output);
            }
            else if (head.Term < term)
            {
                AnswerAllWith(_proposed.Dequeue(), ResultCode.NotLeader, output);
            }
            else
            {
                return head.Index == index;
            }
        }

        if (_proposed.TryPeek(out var overwritten) && overwritten.Index == index)
        {
            // An entry from an older leader took this place (Raft paper, figure 8, in the safe order).
            AnswerAllWith(_proposed.Dequeue(), ResultCode.NotLeader, output);
        }

        return false;
    }

    /// <summary>Answers the writes of the entry for which <see cref="Applying"/> returned true.</summary>
    public void Resolve(List<CommandResult> results, ReplicaOutput output) => Answer(_proposed.Dequeue(), results, output);

    /// <summary>
    /// Answers the writes of the entry for which <see cref="Applying"/> returned true as indeterminate, because a recovery follows that
    /// changes the versions in their results (<see cref="Renewal"/>, 7). A client that retries gets the new versions.
    /// </summary>
    public void Doubt(ReplicaOutput output) => AnswerAllWith(_proposed.Dequeue(), ResultCode.Indeterminate, output);

    /// <summary>
    /// Keeps the results of the entry for which <see cref="Applying"/> returned true until <see cref="Release"/>, because
    /// more than a majority must hold it first. Its deadline remains. Openings and closings of sessions are answered at once.
    /// </summary>
    public void Hold(List<CommandResult> results, ReplicaOutput output)
    {
        if (!_proposed.Peek().HasWrites)
        {
            Resolve(results, output);
            return;
        }

        var entry = _proposed.Dequeue();
        entry.Results.AddRange(results);
        _held.Enqueue(entry);
    }

    /// <summary>Whether results are held.</summary>
    public bool HasHeld => _held.Count > 0;

    /// <summary>Answers the held writes of entries up to this one.</summary>
    public void Release(LogIndex upTo, ReplicaOutput output)
    {
        while (_held.TryPeek(out var head) && head.Index <= upTo)
        {
            Answer(_held.Dequeue(), head.Results, output);
        }
    }

    /// <summary>Answers all held writes as indeterminate, because this replica no longer learns which members hold them.</summary>
    public void GiveUpHeld(ReplicaOutput output)
    {
        while (_held.TryDequeue(out var entry))
        {
            AnswerAllWith(entry, ResultCode.Indeterminate, output);
        }
    }

    /// <summary>Answers proposed writes whose deadline has passed, and drops entries that nobody waits for.</summary>
    public void Expire(Instant now, ReplicaOutput output)
    {
        if (now < EarliestDeadline)
        {
            return;
        }

        // Walks over all waiting writes, at most once per deadline reached. Under load this is rare: most writes are
        // answered long before, and the walk moves EarliestDeadline to that of a write that still waits.
        EarliestDeadline = Instant.Never;
        foreach (var waiter in _gathered)
        {
            EarliestDeadline = Instant.Min(EarliestDeadline, waiter.Deadline);
        }

        Expire(_proposed, now, output);
        Expire(_held, now, output);
    }

    private bool MustKeepGathering(Raft.Raft raft)
    {
        // While the disk is busy, it could not start on a new entry anyway. So new writes are gathered until they fill an entry.
        var waitsForDisk = raft.PersistsUnderWay > 0 && _gatheredBytes < options.MaxEntryBytes;
        if (HeldBy is not null || waitsForDisk)
        {
            return true;
        }

        // While applying lags, commands whose work is hard to estimate wait, and all other gathered writes with them (see IsBehind).
        return IsBehind
            && _commands.Exists(static command => command.Kind is CommandKind.RedisBatch or CommandKind.Expire or CommandKind.Transact);
    }

    private void RefuseLate(Instant now, ReplicaOutput output)
    {
        var cause = HeldBy ?? (IsBehind ? BusyCause.LargeWrites : null);
        var refusal = cause is null ? CommandResult.Of(ResultCode.NoQuorum) : CommandResult.Of(cause.Value);
        Refuse((_, deadline) => deadline <= now ? refusal : null, output);
    }

    private void Expire(Queue<ProposedEntry> entries, Instant now, ReplicaOutput output)
    {
        for (var n = entries.Count; n > 0; n--)
        {
            var entry = entries.Dequeue();
            var hasUnanswered = false;
            foreach (ref var waiter in CollectionsMarshal.AsSpan(entry.Waiters))
            {
                if (!waiter.Answered && waiter.Deadline <= now)
                {
                    waiter = waiter with { Answered = true };
                    _unansweredInLog--;
                    output.Replies.Add((waiter.Id, CommandResult.Of(ResultCode.Indeterminate)));
                }
                else if (!waiter.Answered)
                {
                    hasUnanswered = true;
                    EarliestDeadline = Instant.Min(EarliestDeadline, waiter.Deadline);
                }
            }

            if (hasUnanswered)
            {
                entries.Enqueue(entry);
            }
            else
            {
                Recycle(entry);
            }
        }
    }

    private void Answer(ProposedEntry entry, List<CommandResult> results, ReplicaOutput output)
    {
        var waiters = CollectionsMarshal.AsSpan(entry.Waiters);
        if (waiters.Length != results.Count)
        {
            throw new InvalidOperationException(
                $"Entry {entry.Index} was proposed with {waiters.Length} commands and applied with {results.Count}.");
        }

        List<ParsedCommand>? commands = null;
        for (var i = 0; i < waiters.Length; i++)
        {
            if (waiters[i].Answered)
            {
                continue;
            }

            _unansweredInLog--;
            var id = waiters[i].Id;
            var deadline = waiters[i].Deadline;
            var script = waiters[i].Script;

            // Two results are not final: a postponed write is admitted again as it is, and a script whose guard has failed runs again.
            var cause = (results[i].Reason as Reason.Busy)?.Cause;
            if (cause == BusyCause.Postponed)
            {
                commands ??= entry.ReadCommands();
                Postponed.Enqueue(new PendingWrite(id, commands[i], deadline) { Script = script });
            }
            else if (cause is BusyCause.OutdatedScript or BusyCause.OverdueScript && script is not null)
            {
                script.NeedsHold = cause == BusyCause.OverdueScript;
                Postponed.Enqueue(new PendingWrite(id, ParsedCommand.Of(script.Command), deadline) { Script = script });
            }
            else
            {
                output.Replies.Add((id, results[i]));
            }
        }

        Recycle(entry);
    }

    // An entry carries limits only if they apply to one of its commands.
    private EntryLimits? LimitsFor(ReadOnlySpan<Command> commands)
    {
        foreach (ref readonly var command in commands)
        {
            if (EntryLimits.ApplyTo(in command))
            {
                return Limits;
            }
        }

        return null;
    }

    private int CountFittingInOneEntry(ReadOnlySpan<Command> commands, ReadOnlySpan<Waiter> waiters)
    {
        var bytes = (long)CommandCodec.MaxHeaderBytes + waiters[0].Bytes;
        var count = 1;
        while (count < commands.Length && count < MaxCommandsPerEntry && !IsLong(in commands[count - 1]) && !IsLong(in commands[count]))
        {
            bytes += waiters[count].Bytes;
            if (bytes > options.MaxEntryBytes || waiters[count].BeginsEntry)
            {
                break;
            }

            count++;
        }

        return count;
    }

    // Long values have their own entry, so replicas need not copy them out of it (RecordWriter.Detached).
    private static bool IsLong(in Command command) => command.Value.Length >= Data.Record.LongBytes;

    private void AddProposedEntry(LogIndex index, Term term, ReadOnlySpan<Waiter> waiters, ReadOnlySpan<Command> commands, byte[] payload)
    {
        var entry = _pool.TryPop(out var pooled) ? pooled : new ProposedEntry();
        entry.Index = index;
        entry.Term = term;
        entry.Payload = payload;
        entry.Waiters.AddRange(waiters);
        entry.HasWrites = false;
        foreach (ref readonly var command in commands)
        {
            entry.HasWrites |= command.NamesKey || command.Kind == CommandKind.Settle;
        }

        _proposed.Enqueue(entry);
        _unansweredInLog += waiters.Length;
    }

    private void AnswerAllWith(ProposedEntry entry, ResultCode code, ReplicaOutput output)
    {
        foreach (ref readonly var waiter in CollectionsMarshal.AsSpan(entry.Waiters))
        {
            if (!waiter.Answered)
            {
                output.Replies.Add((waiter.Id, CommandResult.Of(code)));
                _unansweredInLog--;
            }
        }

        Recycle(entry);
    }

    private void Recycle(ProposedEntry entry)
    {
        entry.Waiters.Clear();
        entry.Results.Clear();
        entry.Payload = [];
        if (_pool.Count < MaxPooledEntries)
        {
            _pool.Push(entry);
        }
    }

    private readonly record struct Waiter(
        RequestId Id, Instant Deadline, bool Answered, bool BeginsEntry, int Bytes, ScriptRequest? Script);

    private sealed class ProposedEntry
    {
        public LogIndex Index { get; set; }

        public Term Term { get; set; }

        public byte[] Payload { get; set; } = [];

        public bool HasWrites { get; set; }

        public List<Waiter> Waiters { get; } = [];

        /// <summary>The results of the commands, while the entry is held.</summary>
        public List<CommandResult> Results { get; } = [];

        public List<ParsedCommand> ReadCommands()
        {
            var commands = new List<ParsedCommand>();
            _ = CommandCodec.Parse(Payload, commands, out _);
            return commands;
        }
    }
}
