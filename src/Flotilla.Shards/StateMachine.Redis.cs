using System.Text;
using Flotilla.Data;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Redis;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards;

/// <content>Redis commands. Their writes go into <see cref="_undecided"/> as those of an atomic batch do. So a batch writes each
/// record once, under one version, and it can pause or fail without a trace.</content>
public sealed partial class StateMachine
{
    private RunningBatch? _redisBatch; // Set from a batch's first command to its last, so also in a pause between them.

    // Begins or continues a batch. The result means nothing if the batch pauses.
    private CommandResult Run(in Command command, Version version, bool wanted)
    {
        if (_redisBatch is null)
        {
            var (watched, commands) = RedisBatchCodec.Decode(command.Value);
            foreach (var (key, expected) in watched)
            {
                var there = TryFind(key, out var record) ? record.Version : Version.None;
                if (there != expected)
                {
                    return new CommandResult(ResultCode.VersionMismatch, there, default);
                }
            }

            _undecided = new SortedDictionary<ReadOnlyMemory<byte>, Record?>(ByKey);
            _redisBatch = new RunningBatch(this, commands, version, command.MaxValueBytes, wanted);
        }

        var batch = _redisBatch;
        do
        {
            if (batch.RunNext() is { } excess)
            {
                (_redisBatch, _undecided) = (null, null);
                return new CommandResult(ResultCode.BadRequest, default, Encoding.ASCII.GetBytes(excess));
            }
        }
        while (!batch.IsDone && EntryWork < _pauseAt);

        if (!batch.IsDone)
        {
            return default;
        }

        _redisBatch = null;
        Decide(version);
        return new CommandResult(ResultCode.Ok, version, batch.Replies);
    }

    private sealed class RunningBatch(
        StateMachine machine, IReadOnlyList<(DataCommand Command, IReadOnlyList<ReadOnlyMemory<byte>> Arguments)> commands,
        Version version, int maxValueBytes, bool wanted) : IDataRecords
    {
        // Results are stored, so these texts are part of the format.
        private const string WritesTooMuch = "it would write more than 16 MiB";
        private const string RepliesTooMuch = "its replies would have more than 8 MiB";

        private readonly EncodedWriter _replies = new(wanted ? 64 : 1);
        private int _next;
        private int _replyBytes;
        private long _writtenBytes;
        private long _touchedBytes; // by the present command

        public bool IsDone => _next == commands.Count;

        /// <summary>Empty if nobody waits for them.</summary>
        public byte[] Replies => _replies.ToArray();

        public long NowMs => machine.LogTimeMs;

        public int MaxValueBytes => maxValueBytes;

        /// <summary>Runs one command. Returns the limit that the batch has exceeded, if it must fail as a whole.</summary>
        public string? RunNext()
        {
            var isWhole = machine.Level >= FormatLevel.WholeTransactions;
            if (isWhole && _writtenBytes > RedisBatch.MaxWrittenBytes)
            {
                // Only the last value of each record takes memory.
                _writtenBytes = machine._undecided!.Values.Sum(static record => (long)(record?.Value.Length ?? 0));
                machine.EntryWork += machine._undecided.Count;
                if (_writtenBytes > RedisBatch.MaxWrittenBytes)
                {
                    return WritesTooMuch;
                }
            }

            var (command, arguments) = commands[_next++];
            var reply = new ReplyWriter(RedisBatch.MaxReplyBytes - _replyBytes, onlyCounts: !wanted);
            var call = new DataRun(command, arguments, this, reply);
            _touchedBytes = 0;
            if (_writtenBytes <= RedisBatch.MaxWrittenBytes)
            {
                command.Run(call);
            }
            else
            {
                // As earlier releases do. Leaders of this one propose no such batch (RedisBatchCost.MayBeCut).
                call.Fail("ERR the transaction has written too much, so this command was not executed");
            }

            machine.EntryWork += Work.OfCommand + Work.OfRecords(_touchedBytes, arguments.Count);
            _replyBytes += reply.IsTooLong ? 0 : reply.Length;
            if (wanted)
            {
                _replies.Bytes(reply.IsTooLong ? [] : reply.Written.Span);
            }

            return isWhole && reply.IsTooLong ? RepliesTooMuch : null;
        }

        public bool TryFind(ReadOnlyMemory<byte> key, out Record record)
        {
            var isThere = machine.TryFind(key, out record);
            _touchedBytes += isThere ? record.Value.Length : 0;
            return isThere;
        }

        public void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs)
        {
            _writtenBytes += value.Length;
            _touchedBytes += value.Length;
            machine.Write(key, value, version, 0, expiresAtMs);
        }

        public void Remove(ReadOnlyMemory<byte> key) => machine._undecided![key] = null;
    }
}
