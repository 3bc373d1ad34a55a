using System.Text;
using Flotilla.Data;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Redis;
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
    private const string RepliesTooMuch = "its replies would have more than 8 MiB";
    private const string ListsTooMuch = "it needs the whole database, which has more than 10000 keys or 8 MiB";

    private RunningBatch? _redisBatch; // Set from a batch's first command to its last, so also in a pause between them.
    private uint _furtherVersions; // Those that the pieces of this entry have used.
    private bool? _rangeFits; // That of the present command, if it has one.

    /// <summary>The keys of databases that were removed lately.</summary>
    internal MissingKeys MissingKeys { get; }

    private static CommandResult Exceeded(string limit) => new(ResultCode.BadRequest, default, Encoding.ASCII.GetBytes(limit));

    // False if a transaction needs its whole database, and a part must come from the disk.
    private bool FetchRange(in Command command) =>
        _rangeFits == false
        || RedisBatch.FormOf(in command) != BatchForm.Transaction
        || (_redisBatch?.Batch ?? RedisBatch.Decode(in command)) is not { HasRange: true } batch
        || (_rangeFits = _changes.FetchRange(batch.Head.Prefix.Span)) is not null;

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

            _redisBatch = new RunningBatch(this, batch, version, command.MaxValueBytes, room);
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
        while (EntryWork < _pauseAt);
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

    private sealed class RunningBatch(StateMachine machine, DecodedBatch batch, Version first, int maxValueBytes, int room) : IDataRecords
    {
        private DataRun? _call;
        private Version _version = first;
        private int _next;
        private long _writtenBytes; // by all commands, also if a later one has replaced them
        private long _touchedBytes; // by the present command
        private int _found; // likewise

        public DecodedBatch Batch => batch;

        /// <summary>The bytes of the result up to the reply of the last change.</summary>
        public int StoredBytes { get; private set; }

        public long NowMs => machine.LogTimeMs;

        public int MaxValueBytes => maxValueBytes;

        public bool IsDatabase => !batch.Head.Prefix.IsEmpty;

        /// <summary>Runs one command. Returns the result if the batch has ended.</summary>
        public CommandResult? RunNext()
        {
            var (isPiece, isWhole) = (batch.Head.Form == BatchForm.Piece, machine.Level >= FormatLevel.WholeTransactions);
            if (isWhole && machine._changes.Bytes > RedisBatch.MaxWrittenBytes)
            {
                return Exceeded(WritesTooMuch);
            }

            var reply = Execute(isCut: !isWhole && _writtenBytes > RedisBatch.MaxWrittenBytes);
            var hasChanged = machine._changes.Count > 0;
            if (isWhole && (reply.IsTooLong || (hasChanged && reply.KeptBytes + reply.Length > room)))
            {
                return reply.IsTooLong && batch.Head.ReplyBytes == RedisBatch.MaxReplyBytes && (!isPiece || _next == 0)
                    ? Exceeded(RepliesTooMuch)
                    : new CommandResult(ResultCode.Ok, _version, isPiece ? reply.Kept : default);
            }

            reply.Keep(isPiece ? _found : null);
            StoredBytes = hasChanged ? reply.Kept.Length : StoredBytes;
            if (++_next == batch.Commands.Count || (isPiece && _writtenBytes > RedisBatch.MaxBytes))
            {
                machine.Decide(_version);
                return new CommandResult(ResultCode.Ok, _version, reply.Kept);
            }

            if (isPiece)
            {
                machine.Decide(_version);
                _version = _version with { Sub = machine.Renewal.SubOf((uint)machine._next + ++machine._furtherVersions) };
            }

            return null;
        }

        public bool TryFind(ReadOnlyMemory<byte> key, out Record record)
        {
            var isThere = machine.TryFind(KeyOf(key), out record);
            (_found, _touchedBytes) = isThere ? (_found + 1, _touchedBytes + record.Value.Length) : (_found, _touchedBytes);
            return isThere;
        }

        public List<ReadOnlyMemory<byte>> AllKeys()
        {
            var keys = machine._changes.KeysOf(batch.Head.Prefix, NowMs);
            machine.EntryWork += (machine._changes.Count + keys.Sum(static key => (long)key.Length)) * Work.OfCommand;
            return keys.ConvertAll(key => key[batch.Head.Prefix.Length..]);
        }

        public void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs)
        {
            (_writtenBytes, _touchedBytes, key) = (_writtenBytes + value.Length, _touchedBytes + value.Length, KeyOf(key));
            machine._changes.Set(key, new Record(key, value, _version, expiresAtMs));
        }

        public void Remove(ReadOnlyMemory<byte> key) => machine._changes.Set(KeyOf(key), null);

        private ReadOnlyMemory<byte> KeyOf(ReadOnlyMemory<byte> key) => RedisDatabase.KeyOf(batch.Head.Prefix, key);

        private ReplyWriter Execute(bool isCut)
        {
            var (command, arguments) = batch.Commands[_next];
            var call = _call ??= new DataRun(this);
            (_found, _touchedBytes) = (0, 0);
            if (isCut)
            {
                // As earlier releases do. Leaders of this one propose no such batch (RedisBatchCost.MayBeCut).
                call.Reply.Begin(batch.Head.ReplyBytes - call.Reply.KeptBytes);
                call.Reply.Error("ERR the transaction has written too much, so this command was not executed");
            }
            else
            {
                _ = call.TryRun(command, arguments, batch.Head.ReplyBytes - call.Reply.KeptBytes);
            }

            machine.EntryWork += Work.OfCommand + Work.OfRecords(_touchedBytes, arguments.Length);
            return call.Reply;
        }
    }
}
