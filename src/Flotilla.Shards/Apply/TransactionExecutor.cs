using Flotilla.Raft;
using Flotilla.Scripts;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.State.Transactions;
using Flotilla.Topology;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Applies the log entries of a transaction over several slots, which is a two-phase commit (docs/internals/transactions.md).
/// <para>A <em>share</em> is the portion of the transaction's commands that belongs to this shard. A <em>step</em> runs a share like any
/// other batch. In a Prepare step the changes are not written, but kept with their keys locked: this prepared write is called a
/// <em>part</em>. The Decide step runs at the shard that stores the outcome, and is the commit point. A <em>settlement</em> cleans up
/// afterwards: it applies or discards parts (Finish), aborts an undecided attempt (Abort), or deletes a stored outcome (Forget).</para>
/// </summary>
internal sealed class TransactionExecutor(StateMachine machine, EntryContext entry, AtomicExecutor atomic, RedisExecutor redis)
{
    private Destination? _destinationOfPausedStep;

    private TransactionTable Table => machine.Transactions;

    /// <summary>Whether a part holds a key of a command.</summary>
    public bool MeetsLock(in ParsedCommand command)
    {
        if (command.Step is not null)
        {
            // A step is not refused here, because it may be a retry with a stored result. If it is not, Execute gives it a conflict.
            return false;
        }

        return command.Redis is { ReadsByPattern: true }
            ? Table.PartsIn(SlotSet.Of([command.Slot])).Any()
            : command.Keys().Any(key => Table.HolderOf(key) is not null);
    }

    /// <summary>Begins or continues a step. Returns its result; null if it has paused.</summary>
    public CommandResult? Execute(in ParsedCommand parsed, TransactionStep step, CommandTerms terms)
    {
        if (_destinationOfPausedStep is null && !MayBegin(in parsed, step))
        {
            return CommandResult.Of(new Reason.Conflict(Table.Floor));
        }

        if (_destinationOfPausedStep is null && step.Overwritten.Count > 0)
        {
            terms = terms with { Version = VersionAfterOverwritten(in parsed, step, terms.Version) };
        }

        var destination = _destinationOfPausedStep ?? DestinationOf(in parsed, step, terms);
        var resultOrPause = parsed.Atomic is { } commands
            ? atomic.Execute(commands, in terms, destination)
            : redis.Execute(in parsed, in terms, destination);
        if (resultOrPause is not { } result)
        {
            _destinationOfPausedStep = destination;
            return null;
        }

        _destinationOfPausedStep = null;
        if (result.ReasonOfBatch is Reason.NotRun notRun && !NeedsMoreSpace(parsed.Redis!, notRun))
        {
            return CommandResult.Of(new Reason.Conflict(Table.Floor)); // The session has no space for the replies now.
        }

        if (destination is Destination.Prepared prepared)
        {
            Table.Add(prepared.Part);
            return TransactionStep.Prepared(terms.Version, in result);
        }

        return Decide(step, in result);
    }

    /// <summary>
    /// Returns the result of a settlement; null if it has requested records from the disk. The settlement then starts over, and finds that
    /// some of its parts are already gone.
    /// </summary>
    public CommandResult? Settle(Settlement settlement)
    {
        switch (settlement)
        {
            case Settlement.Finish finish:
                var hasFinishedAll = finish.Attempts.All(attempt => TryFinish(attempt.Id, attempt.Committed));
                return hasFinishedAll ? CommandResult.Of(ResultCode.Ok) : null;
            case Settlement.Abort abort:
                return new CommandResult(ResultCode.Ok, default, Table.Abort(abort, entry.Index).ToCommand().Value);
            case Settlement.Forget forget:
                Table.Forget(forget);
                break;
        }

        return CommandResult.Of(ResultCode.Ok);
    }

    // The gateway has allowed less than the maximum size for replies, so another attempt with the same limit would not help.
    private static bool NeedsMoreSpace(DecodedBatch share, Reason.NotRun notRun) =>
        notRun.Cause == NotRunCause.NoSpaceForReply && share.Head.ReplyBytes < RedisBatch.MaxReplyBytes;

    private static ReadOnlyMemory<byte>[] CopiesOf(ReadOnlySpan<ReadOnlyMemory<byte>> slices)
    {
        ReadOnlyMemory<byte>[] copies = [.. slices];
        foreach (ref var copy in copies.AsSpan())
        {
            copy = copy.ToArray();
        }

        return copies;
    }

    // A step may combine several writes to the same keys, of which only the last is stored. Each overwritten write uses up a version.
    private Data.Version VersionAfterOverwritten(in ParsedCommand parsed, TransactionStep step, Data.Version version)
    {
        var keysPerWrite = parsed.KeysOfStep.Length;
        var overwrittenWrites = step.Overwritten.Count / keysPerWrite;
        for (var i = 0; i < overwrittenWrites; i++)
        {
            version = entry.TakeVersionAfter(version);
        }

        return version;
    }

    private bool MayBegin(in ParsedCommand parsed, TransactionStep step) =>
        Table.Admits(step, entry.Budget.Limits)
        && parsed.Keys().All(key => machine.SlotRefusal(Slot.Of(key.Span), stale: false) is null && Table.HolderOf(key) is null);

    private Destination DestinationOf(in ParsedCommand parsed, TransactionStep step, CommandTerms terms)
    {
        var isRedis = parsed.Redis is not null;
        if (!step.MakesPart)
        {
            return new Destination.Records(entry, new WriteOrigin(terms.NowMs, isRedis), spansSlots: true)
            {
                Step = step,
                OverwrittenKeys = step.Overwritten.Count > 0 ? [.. parsed.KeysOfStep] : [],
            };
        }

        // The expiry times are read now, because after a pause the step's records may no longer be in memory.
        var dueMs = long.MaxValue;
        foreach (var key in parsed.Keys())
        {
            var expiryMs = machine.Writer.ExpiryOf(key);
            dueMs = expiryMs > terms.NowMs ? Math.Min(dueMs, expiryMs) : dueMs;
        }

        var part = new Part(step.Attempt, entry.Index, terms.NowMs)
        {
            Version = terms.Version,
            DueMs = dueMs,
            IsPin = step.Kind == StepKind.Pin,
            IsOfRedis = isRedis,
            Keys = CopiesOf(parsed.KeysOfStep),
            Overwritten = CopiesOf([.. step.Overwritten]),
            SubStep = machine.Renewal.SubStep,
        };
        return new Destination.Prepared(part) { Step = step };
    }

    private CommandResult Decide(TransactionStep step, in CommandResult result)
    {
        var commits = result.Code == ResultCode.Ok && result.ReasonOfBatch is not Reason.NotRun;

        // The outcome is stored only if other shards have parts, and so may ask for it.
        if (step.Parts.Count > 0)
        {
            Table.Add(new Decision(step.Attempt, entry.Index, commits ? step.Parts : []));
            Table.Commits += commits ? 1 : 0;
        }

        return commits ? result with { Version = step.Attempt.Mark } : result;
    }

    private bool TryFinish(UInt128 attempt, LogIndex committed)
    {
        if (Table.PartOf(attempt) is not { } part)
        {
            return true;
        }

        // The Finish names the log entry whose part has committed. Any other part is discarded.
        var isCommitted = part.Index == committed;
        var changes = isCommitted ? part.Changes : [];
        if (!machine.Store.Fetch(changes.Where(static change => !change.IsNew).Select(static change => change.Key)))
        {
            return false;
        }

        // The changes replace the records as they were at the time of the Prepare.
        var records = new Destination.Records(entry, new WriteOrigin(part.LogTimeMs, part.IsOfRedis), spansSlots: true);
        records.ShowOverwritten(part.Keys, changes.Length > 0 ? part.Overwritten : [], part.Version, part.SubStep);
        foreach (var change in changes)
        {
            // A shard normally keeps a slot while it has parts there. Only after a recovery from a lost majority may the slot be gone.
            var ownsSlot = machine.Ownership.EpochOf(Slot.Of(change.Key.Span)) != 0;
            if (ownsSlot)
            {
                records.Write(change, part.Version);
                entry.WorkDone += Work.OfCommand + Work.OfRecords(change.Bytes, arguments: 1);
            }
        }

        machine.KeyEvents?.Committed.AddRange(isCommitted ? part.Events : []);
        Table.Remove(part);
        machine.Expiry.Unlocked();
        return true;
    }
}
