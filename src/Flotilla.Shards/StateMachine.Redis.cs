using System.Text;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Redis;
using Flotilla.Shards.Scripting;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards;

/// <content>
/// Redis commands. They work on <see cref="_changes"/>, as an atomic batch does. These are decided at the end of a transaction, and after
/// each command of a piece. So watchers see every write of a pipeline, with a version of its own.
/// </content>
public sealed partial class StateMachine
{
    // Results are stored, so these texts are part of the format.
    private const string WritesTooMuch = "it would write more than 16 MiB";
    private const string WorksTooMuch = "its commands would take more than four million steps";
    private const string CopiesTooMuch = "it has over 1000 commands, and they would copy more than 1 GiB";
    private const string PreparesTooMuch = "it spans shards, and would write more at one of them than the smallest node has memory for";
    internal const string RepliesTooMuch = "its replies would have more than 8 MiB";
    private const string ListsTooMuch = "it needs the whole database, which has more than 10000 keys or 8 MiB";

    private RunningBatch? _redisBatch; // Set from a batch's first command to its last, so also in a pause between them.
    private uint _furtherVersions; // Those that the pieces of this entry have used.
    private bool? _rangeFits; // That of the present command, if it has one.

    /// <summary>The keys of databases that were removed lately.</summary>
    internal MissingKeys MissingKeys { get; }

    /// <summary>Counts the reads that pick at random, so that they differ. Not part of the state.</summary>
    internal ulong ReadPicks { get; set; }

    /// <summary>The changes and replies of a batch that has paused.</summary>
    internal long RunningBytes => _changes.Bytes + (_redisBatch?.ReplyBytes ?? 0);

    internal static CommandResult Exceeded(string limit) => new(ResultCode.BadRequest, default, Encoding.ASCII.GetBytes(limit));

    // False if a transaction needs its whole database, and a part must come from the disk.
    private bool FetchRange(in Command command) =>
        _rangeFits == false || _redisBatch is not null || RedisBatch.FormOf(in command) != BatchForm.Transaction
        || RedisBatch.Decode(in command) is not { HasRange: true } batch
        || (_rangeFits = _changes.FetchRange(batch.Head.Prefix.Span, _budget.Limits)) is not null;

    // Begins or continues a batch whose session has room for so many bytes of replies. The result means nothing if the batch pauses.
    // Only the replies up to the last change must be stored. A retry takes the other commands as not run, which is as good.
    private CommandResult Run(in Command command, Version version, int room, out int storedBytes)
    {
        storedBytes = int.MaxValue;
        if (_redisBatch is null)
        {
            var batch = RedisBatch.Decode(in command);
            if (RefusalOf(in batch) is { } refusal)
            {
                return refusal;
            }

            var records = new Workspace(_store, _changes)
            {
                Prefix = batch.Head.Prefix,
                Slot = Slot.Of(command.Key.Span),
                NowMs = ScriptTrace.TimeOf(in batch) ?? LogTimeMs,
                LogTimeMs = LogTimeMs,
                MaxValueBytes = command.MaxValueBytes,
                Version = version,
                Level = Level,
                Limits = _budget.Limits,
                StoredKeys = _rangeFits == true ? _changes.StoredKeysOf(batch.Head.Prefix.Span, _budget.Limits) : null,
                Reply = { IsResp2 = batch.Head.IsResp2 },
            };
            _redisBatch = new RunningBatch(this, batch, records, room);
        }

        do
        {
            if (_redisBatch.RunNext() is { } result)
            {
                (storedBytes, _redisBatch) = (result.Code == ResultCode.Ok ? _redisBatch.StoredBytes : storedBytes, null);
                _changes.Clear();
                return result;
            }
        }
        while (EntryWork < _pauseAt && !_redisBatch.IsFetching);
        return default;
    }

    private CommandResult? RefusalOf(in DecodedBatch batch)
    {
        foreach (var (key, expected) in batch.Watched)
        {
            var there = TryFind(key, out var record) ? record.Version : Version.None;
            if (there != (MissingKeys.IsMoment(batch.Head, expected) ? Version.None : expected))
            {
                return new CommandResult(ResultCode.VersionMismatch, there, default);
            }
        }

        return batch.Head.Form == BatchForm.Spoilt ? CommandResult.Of(ResultCode.VersionMismatch)
            : _rangeFits == false ? Exceeded(ListsTooMuch)
            : null;
    }

    private sealed class RunningBatch(StateMachine machine, DecodedBatch batch, Workspace records, int room)
    {
        private int _next;
        private ScriptReplay? _replay; // of the next command
        private string? _exceeded; // The limit that the last command has met.
        private bool _hasPaused; // So the records that it has changed may be evicted.

        /// <summary>The next command lacks records.</summary>
        public bool IsFetching { get; private set; }

        /// <summary>What must be in memory when it continues. To keep all at each pause would take quadratic time.</summary>
        public IEnumerable<ReadOnlyMemory<byte>> Needed => NeedsAll ? records.Needed : records.Lacking;

        public int ReplyBytes => records.Reply.KeptBytes;

        /// <summary>The bytes of the result up to the reply of the last change.</summary>
        public int StoredBytes { get; private set; }

        private int ReplyRoom => Math.Min(batch.Head.ReplyBytes, records.Limits.ReplyBytes) - records.Reply.KeptBytes;

        // The next command may list the database, or its changes are decided after it.
        private bool NeedsAll => _replay is not { HasEnded: false }
            && (records.StoredKeys is not null || batch.Head.Form == BatchForm.Piece || _next == batch.Commands.Count - 1);

        /// <summary>A pause is over. Returns what is <see cref="Needed"/>.</summary>
        public IEnumerable<ReadOnlyMemory<byte>> Resume()
        {
            _hasPaused = true;
            return Needed;
        }

        /// <summary>Runs one command. Returns the result if the batch has ended.</summary>
        public CommandResult? RunNext()
        {
            var (isPiece, isWhole) = (batch.Head.Form == BatchForm.Piece, machine.Level >= FormatLevel.WholeTransactions);
            var limit = machine._changes.Bytes > records.Limits.BatchBytes ? WritesTooMuch
                : _replay is null && records.Steps > (isPiece ? records.Limits.CommandSteps : records.Limits.BatchSteps) ? WorksTooMuch
                : _next >= RedisBatch.MaxCommands && records.WrittenBytes > RedisBatch.MaxCopiedBytes ? CopiesTooMuch
                : null;
            if (isWhole && limit is not null)
            {
                // A refusal would say that the earlier commands of a piece have not run either.
                return isPiece && _next > 0 ? new(ResultCode.Ok, records.Version, records.Reply.Kept) : Exceeded(limit);
            }

            _replay ??= ScriptTrace.Of(batch.Commands[_next]) is { } trace ? new ScriptReplay(trace) : null;
            if (_replay is { HasEnded: false })
            {
                IsFetching = !_replay.TryRunNext(records, machine._changes);
                machine.EntryWork += records.LastWork;
                return null;
            }

            if (_replay is { IsConfirmed: false } || batch.Commands[_next].Command.IsScript)
            {
                return EndBefore(NotRunCause.Script);
            }

            if (_replay is { Trace.IsStopped: true } && !isPiece)
            {
                return Exceeded(Encoding.ASCII.GetString(_replay.Trace.Reply.Span["-ERR ".Length..]).TrimEnd());
            }

            if (_hasPaused && NeedsAll && (IsFetching = _hasPaused = !machine._store.Fetch(Needed)))
            {
                return null;
            }

            var reply = Execute(isCut: !isWhole && records.WrittenBytes > records.Limits.BatchBytes);
            if (IsFetching)
            {
                return null;
            }

            // The other commands may rely on this one, which Redis would have run.
            if (!isPiece && machine.Level >= FormatLevel.EntryLimits && _exceeded is not null)
            {
                return Exceeded(_exceeded);
            }

            // One value always fits.
            if (machine._step is { MakesPart: true, Share: var share }
                && machine._changes.Bytes - share.Value.Length > Math.Max(records.Limits.PartBytes, records.MaxValueBytes))
            {
                return Exceeded(PreparesTooMuch);
            }

            var hasChanged = machine._changes.Count > 0 || machine._step is not null;
            if (isWhole && (reply.IsTooLong || (hasChanged && reply.KeptBytes + reply.Length > room)))
            {
                return reply.IsTooLong && batch.Head.ReplyBytes >= records.Limits.ReplyBytes && (!isPiece || _next == 0)
                    ? Exceeded(RepliesTooMuch)
                    : EndBefore(NotRunCause.NoRoomForReply);
            }

            machine._budget.SpendOnReply(reply.Length);
            reply.Keep(isPiece ? records.Found : null);
            StoredBytes = hasChanged ? reply.Kept.Length : StoredBytes;
            if (++_next == batch.Commands.Count || (isPiece && (records.WrittenBytes > RedisBatch.MaxBytes || machine._budget.IsSpent)))
            {
                machine.Decide(records.Version);
                return new CommandResult(ResultCode.Ok, records.Version, reply.Kept);
            }

            records.BeginCommand(_next);
            if (isPiece)
            {
                machine.Decide(records.Version);
                records.Version = records.Version with { Sub = machine.Renewal.SubOf((uint)machine._next + ++machine._furtherVersions) };
            }

            return null;
        }

        // A piece keeps the commands that have run. A transaction has not run at all.
        private CommandResult EndBefore(NotRunCause cause)
        {
            var replies = batch.Head.Form == BatchForm.Piece ? records.Reply.Kept : default;
            return replies.IsEmpty && machine.Level >= FormatLevel.EntryLimits
                ? NotRun.Of(cause)
                : new CommandResult(ResultCode.Ok, records.Version, replies);
        }

        private ReplyWriter Execute(bool isCut)
        {
            var (command, arguments) = batch.Commands[_next];
            if (isCut)
            {
                // As earlier releases do. Leaders of this one propose no such batch (RedisBatchCost.MayBeCut).
                records.Reply.Begin(ReplyRoom);
                records.Reply.Error("ERR the transaction has written too much, so this command was not executed");
            }
            else if (_replay is not null)
            {
                records.Reply.Begin(ReplyRoom);
                records.Reply.Whole(_replay.Trace.Reply.Span);
                _replay = null;
            }
            else
            {
                IsFetching = records.Run(command, arguments, ReplyRoom) == RunOutcome.NotFetched;
                machine.EntryWork += records.LastWork;
                machine._changes.ForgetUndo();
                _exceeded = records.Exceeded;
            }

            return records.Reply;
        }
    }
}
