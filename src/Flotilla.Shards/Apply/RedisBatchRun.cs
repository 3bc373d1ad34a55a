using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Runs a batch of Redis commands from a log entry, one command per call, so that the replica can pause in between.
/// <para>A batch is either a transaction, whose changes are committed together at its end, or a <em>sub-batch</em>: commands of a client's
/// pipeline, whose changes are committed after each command. So watchers see every write of a pipeline, with a version of its own. A script
/// appears in the batch as its <em>trace</em>, the commands that it has called at the leader.</para>
/// </summary>
/// <param name="entry">The entry being applied.</param>
/// <param name="batch">The commands.</param>
/// <param name="records">The records that the commands work on.</param>
/// <param name="destination">Where their changes go.</param>
/// <param name="sessionSpace">The bytes of replies that the batch's session can store.</param>
internal sealed class RedisBatchRun(EntryContext entry, DecodedBatch batch, Workspace records, Destination destination, int sessionSpace)
{
    private readonly Data.Version _firstVersion = records.Version;
    private int _next;

    // Set while the next command is the trace of a script.
    private ScriptReplay? _replay;

    // Set while changes are written, in a batch whose commit may pause.
    private PausingCommit? _commit;

    // No further command runs.
    private bool _hasEnded;

    // The limit that the last command has met.
    private string? _exceeded;

    // During a pause the cache may evict the records that this batch has changed, so they must be fetched again before its commit.
    private bool _mayLackRecords;

    /// <summary>The next command lacks records.</summary>
    public bool IsFetching { get; private set; }

    /// <summary>The records that must be in memory when the batch continues. Pinning all at each pause would take quadratic time.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> Needed => _commit?.Needed ?? (NeedsAllRecords ? records.Needed : records.Lacking);

    public int ReplyBytes => records.Reply.KeptBytes;

    /// <summary>The bytes of the result up to the reply of the last change.</summary>
    public int BytesUpToLastChange { get; private set; }

    /// <summary>All commands have run.</summary>
    public bool HasRunWhole => _next == batch.Commands.Count;

    private bool IsSubBatch => batch.Head.Form == BatchForm.SubBatch;

    // A transaction whose commands each have a version and watch events of their own.
    private bool IsPipeline => batch.Head.Form == BatchForm.Pipeline;

    // Whether a batch that exceeds a limit is refused. Below this format level it loses its later commands or its long replies instead.
    private bool RefusesAtLimit => records.Level >= ReplayRule.WholeTransactions;

    // A message counts as a change, so that a retry gets the stored reply and does not publish the message again.
    private bool HasChanges => entry.Changes.Count > 0 || entry.Changes.Messages.Count > 0 || destination.Step is not null;

    private int ReplySpace => Math.Min(batch.Head.ReplyBytes, records.Limits.ReplyBytes) - records.Reply.KeptBytes;

    // Whether all records of the batch must be in memory for the next command, and not only its own. That is so if the command may list the
    // database, or if the changes are committed in one go after it. It is never so in the middle of a script.
    private bool NeedsAllRecords => !IsInScript && (records.StoredKeys is not null || CommitsAtOnceAfterNextCommand);

    private bool IsInScript => _replay is { HasEnded: false };

    // A batch that fetches as it runs has a PausingCommit instead, which needs only a few records at a time.
    private bool CommitsAtOnceAfterNextCommand => !batch.FetchesAsItRuns && (IsSubBatch || _next == batch.Commands.Count - 1);

    // Whether a command is committed or refused in the call of RunNext that has run it. Only such a command may edit pages in place.
    private bool CommitsEachCommandAtOnce => IsSubBatch && !batch.FetchesAsItRuns && destination is Destination.Records;

    /// <summary>The batch has paused, and the cache may have evicted its records meanwhile.</summary>
    public void NoteEviction() => _mayLackRecords = true;

    /// <summary>Runs one command, or one call of a script. Returns the result if the batch has ended.</summary>
    public CommandResult? RunNext()
    {
        if (_commit is not null)
        {
            return Commit();
        }

        if (RefusesAtLimit && LimitOfBatch() is { } limit)
        {
            // A refusal would imply that the earlier commands of a sub-batch have not run either.
            return IsSubBatch && _next > 0 ? Replies() : ExceededLimit.Refusal(limit);
        }

        // If the next command is a trace, its calls are replayed first, one for each call of this method. Execute then adds its reply.
        if (_replay is null && ScriptTrace.Of(batch.Commands[_next]) is { } trace)
        {
            _replay = new ScriptReplay(trace, isGuarded: batch.Head.Guard is not null);
        }

        if (_replay is { HasEnded: false })
        {
            IsFetching = !_replay.TryRunNext(records);
            entry.WorkDone += records.LastWork;
            return null;
        }

        if (RefusalOfScript() is { } refusal)
        {
            return refusal;
        }

        if (!TryFetchEvicted())
        {
            return null;
        }

        Execute();
        if (IsFetching)
        {
            return null;
        }

        return RefusalAfterCommand() ?? EndCommand();
    }

    private string? LimitOfBatch()
    {
        // The journal of a pipeline keeps all values in memory, also those that a later command replaces.
        var hasLongJournal = IsPipeline && records.WrittenBytes > RedisBatch.MaxBytes;
        if (entry.Changes.Bytes > records.Limits.BatchBytes || hasLongJournal)
        {
            return ExceededLimit.WritesTooMuch(records.Limits);
        }

        if (_replay is null && records.Steps > (IsSubBatch ? records.Limits.CommandSteps : records.Limits.BatchSteps))
        {
            return ExceededLimit.WorksTooMuch(records.Limits);
        }

        var isLongBatch = _next >= RedisBatch.MaxCommands;
        return isLongBatch && records.WrittenBytes > RedisBatch.MaxCopiedBytes ? ExceededLimit.CopiesTooMuch : null;
    }

    // A script is accepted only as a trace whose calls had the same effect here as at the leader.
    private CommandResult? RefusalOfScript()
    {
        if (_replay is { IsConfirmed: false } || batch.Commands[_next].Command.IsScript)
        {
            return EndWithoutNextCommand(NotRunCause.Script);
        }

        if (_replay is { Trace.IsStopped: true } && !IsSubBatch)
        {
            // The leader has stopped the script at a limit. The script's error reply names that limit.
            var limit = Encoding.ASCII.GetString(_replay.Trace.Reply.Span["-ERR ".Length..]).TrimEnd();
            return ExceededLimit.Refusal(limit);
        }

        return null;
    }

    private bool TryFetchEvicted()
    {
        if (!_mayLackRecords || !NeedsAllRecords)
        {
            return true;
        }

        _mayLackRecords = !entry.Machine.Store.Fetch(Needed);
        IsFetching = _mayLackRecords;
        return !IsFetching;
    }

    private void Execute()
    {
        if (!RefusesAtLimit && records.WrittenBytes > records.Limits.BatchBytes)
        {
            // Only in old entries.
            records.Reply.Begin(ReplySpace);
            records.Reply.Error("ERR the transaction has written too much, so this command was not executed");
        }
        else if (_replay is not null)
        {
            records.Reply.Begin(ReplySpace);
            records.Reply.Whole(_replay.Trace.Reply.Span);
            _replay = null;
        }
        else
        {
            var (command, arguments) = batch.Commands[_next];
            IsFetching = records.Run(command, arguments, ReplySpace, endsAtOnce: CommitsEachCommandAtOnce) == RunOutcome.NotFetched;
            entry.WorkDone += records.LastWork;
            if (IsPipeline)
            {
                entry.Changes.EndJournaledCommand();
            }

            entry.Changes.ForgetUndo();
            _exceeded = records.Exceeded;
        }
    }

    private CommandResult? RefusalAfterCommand()
    {
        // Redis has no such limit, so the other commands of a transaction may rely on this one. The whole transaction is therefore refused.
        if (!IsSubBatch && records.Level >= ReplayRule.EntryLimits && _exceeded is not null)
        {
            return ExceededLimit.Refusal(_exceeded);
        }

        // A prepared transaction stays in memory, so its changes may exceed its commands only by a limited size. One value always fits.
        if (destination.Step is { MakesPart: true, Share: var share }
            && entry.Changes.Bytes - share.Value.Length > Math.Max(records.Limits.PartBytes, records.MaxValueBytes))
        {
            return ExceededLimit.Refusal(ExceededLimit.PreparesTooMuch);
        }

        var reply = records.Reply;
        var overflowsSession = HasChanges && reply.KeptBytes + reply.Length > sessionSpace;
        if (RefusesAtLimit && (reply.IsTooLong || overflowsSession))
        {
            // A retry may help if the client has allowed less than the maximum, or if earlier replies of a pipeline have used the space.
            var retryMayHaveMoreSpace = batch.Head.ReplyBytes < records.Limits.ReplyBytes || (IsSubBatch && _next > 0);
            var canNeverFit = reply.IsTooLong && !retryMayHaveMoreSpace;
            return canNeverFit ? ExceededLimit.Refusal(ExceededLimit.RepliesTooMuch) : EndWithoutNextCommand(NotRunCause.NoSpaceForReply);
        }

        return null;
    }

    // Keeps the command's reply. Returns the result if the batch ends with it.
    private CommandResult? EndCommand()
    {
        entry.Budget.SpendOnReply(records.Reply.Length);
        records.Reply.Keep(IsSubBatch || IsPipeline ? records.Found : null);
        if (HasChanges)
        {
            BytesUpToLastChange = records.Reply.Kept.Length;
        }

        _next++;
        var endsEarly = IsSubBatch && (records.WrittenBytes > RedisBatch.MaxBytes || entry.Budget.IsSpent);
        _hasEnded = HasRunWhole || endsEarly;
        records.BeginCommand(_next);
        if (IsPipeline && !_hasEnded)
        {
            records.Version = entry.TakeVersionAfter(records.Version);
        }

        return _hasEnded || IsSubBatch ? Commit() : null;
    }

    // Begins or continues to commit the changes. Returns the result if the batch has ended.
    private CommandResult? Commit()
    {
        if (records.Level >= ReplayRule.EditChecksums)
        {
            entry.Machine.Store.NoteEdits(records.TakeEditsHash());
        }

        if (batch.FetchesAsItRuns && destination is Destination.Records direct)
        {
            _commit ??= new PausingCommit(entry, direct, records.Slot, records.Version);
            var isDone = _commit.TryFinish();
            IsFetching = _commit.IsFetching;
            if (!isDone)
            {
                return null;
            }

            _commit = null;
        }
        else
        {
            // In a pipeline, only the pages of collections get this version. It must not be above the version of their root.
            destination.Commit(entry.Changes, IsPipeline ? _firstVersion : records.Version);
        }

        if (_hasEnded)
        {
            return Replies();
        }

        records.Version = entry.TakeVersionAfter(records.Version);
        return null;
    }

    private CommandResult Replies() => new(ResultCode.Ok, records.Version, records.Reply.Kept);

    // A sub-batch keeps the commands that have run. A transaction counts as not run at all.
    private CommandResult EndWithoutNextCommand(NotRunCause cause)
    {
        var replies = IsSubBatch ? records.Reply.Kept : default;
        return replies.IsEmpty && records.Level >= ReplayRule.EntryLimits
            ? CommandResult.Of(new Reason.NotRun(cause))
            : new CommandResult(ResultCode.Ok, records.Version, replies);
    }
}
