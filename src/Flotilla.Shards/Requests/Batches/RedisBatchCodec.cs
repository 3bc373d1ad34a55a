using System.Buffers.Binary;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Scripting;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Batches;

/// <summary>
/// Encodes and decodes a <see cref="RedisBatch"/>. The remarks of that class describe the format. A batch of the form
/// <see cref="BatchForm.Earlier"/> is from an old format level, and has no head (the header with its settings).
/// </summary>
internal static class RedisBatchCodec
{
    private const int MinWatchedBytes = 1 + 1 + 4; // a key of one byte, and four numbers
    private const int FormAt = 2; // A head begins with two zero bytes, which no batch without a head does.
    private const int UsualPipelineCommands = 8;
    private const int Resp2Flag = 1;
    private const int ScriptsFlag = 2;
    private const int GuardFlag = 4;
    private const int KeysFlag = 8;
    private const int NoTouchFlag = 16;
    private const int StartFlag = 32;

    /// <summary>Reads the form of a batch without decoding the rest.</summary>
    public static BatchForm FormOf(ReadOnlySpan<byte> batch) => batch is [0, 0, var form, ..] ? (BatchForm)form : BatchForm.Earlier;

    /// <summary>Reads the head of a valid batch without decoding the rest.</summary>
    public static BatchHead HeadOf(ReadOnlyMemory<byte> batch)
    {
        var reader = new EncodedReader<MalformedPayloadException>(batch);
        return ReadHead(ref reader, FormOf(batch.Span));
    }

    /// <summary>A copy of a transaction, as <see cref="BatchForm.Aborted"/>.</summary>
    public static byte[] MarkAborted(ReadOnlySpan<byte> batch) => [.. batch[..FormAt], (byte)BatchForm.Aborted, .. batch[(FormAt + 1)..]];

    /// <summary>Encodes a batch. It does not check it; <see cref="Decode"/> refuses an invalid one.</summary>
    public static byte[] Encode(
        BatchHead head,
        IReadOnlyList<IReadOnlyList<ReadOnlyMemory<byte>>> commands, IReadOnlyList<(ReadOnlyMemory<byte> Key, Version Version)> watched)
    {
        var size = Encoded.VarintSize((uint)watched.Count) + SizeOf(in head);
        foreach (var (key, version) in watched)
        {
            size = checked(size + Encoded.BytesSize(key.Length) + VersionEncoding.SizeOf(version));
        }

        foreach (var arguments in commands)
        {
            size = checked(size + Encoded.VarintSize((uint)arguments.Count));
            for (var i = 0; i < arguments.Count; i++)
            {
                size = checked(size + Encoded.BytesSize(arguments[i].Length));
            }
        }

        var bytes = new byte[size];
        var at = WriteHead(bytes, in head);
        at = Encoded.WriteVarint(bytes, at, (uint)watched.Count);
        foreach (var (key, version) in watched)
        {
            at = Encoded.WriteBytes(bytes, at, key.Span);
            at = VersionEncoding.Write(bytes, at, version);
        }

        foreach (var arguments in commands)
        {
            at = Encoded.WriteVarint(bytes, at, (uint)arguments.Count);
            for (var i = 0; i < arguments.Count; i++)
            {
                at = Encoded.WriteBytes(bytes, at, arguments[i].Span);
            }
        }

        return bytes;
    }

    /// <summary>Reads a batch. Its parts are slices of <paramref name="batch"/>.</summary>
    /// <exception cref="MalformedPayloadException">The bytes are no batch, or name a command that this release does not know.</exception>
    public static DecodedBatch Decode(ReadOnlyMemory<byte> batch)
    {
        var reader = new EncodedReader<MalformedPayloadException>(batch);
        var head = ReadHead(ref reader, FormOf(batch.Span));
        var commands = new List<(DataCommand, ReadOnlyMemory<byte>[])>(head.Form == BatchForm.Pipeline ? UsualPipelineCommands : 1);
        var watchedCount = reader.Int32(0, reader.Remaining / MinWatchedBytes);
        (ReadOnlyMemory<byte>, Version)[] watched = watchedCount == 0 ? [] : new (ReadOnlyMemory<byte>, Version)[watchedCount];
        for (var i = 0; i < watchedCount; i++)
        {
            var key = reader.Bytes();
            reader.Require(!key.IsEmpty && key.Span.StartsWith(head.Prefix.Span), "a watched key is empty, or of another database");
            var version = reader.Version();
            watched[i] = (key, version);
        }

        var maxCommands = head.Form is BatchForm.Transaction or BatchForm.Aborted ? LargeBatch.MaxCommands : RedisBatch.MaxCommands;
        var maxArguments = head.Form == BatchForm.Earlier ? RedisBatch.MaxArguments : LargeBatch.MaxArguments;
        var allArguments = 0;
        var messageCount = 0;
        var messageBytes = 0;
        do
        {
            reader.Require(commands.Count < maxCommands, "there are too many commands");
            var start = reader.At;
            var argumentCount = reader.Int32(1, Math.Min(maxArguments - allArguments, reader.Remaining));
            var arguments = new ReadOnlyMemory<byte>[argumentCount];
            allArguments += arguments.Length;
            var command = ReadCommand(ref reader, in head, arguments);
            commands.Add((command, arguments));
            if (ReferenceEquals(command, DataCommand.Publish))
            {
                messageCount++;
                messageBytes += reader.At - start;
            }
        }
        while (reader.Remaining > 0);

        // Messages need no records, so they do not make a batch large. Transactions over several slots can therefore carry more of them.
        return new DecodedBatch(head, watched, commands)
        {
            IsLarge = commands.Count - messageCount > RedisBatch.MaxTransactionCommands
                || allArguments - (messageCount * DataCommand.Publish.Arity) > RedisBatch.MaxArguments
                || batch.Length - messageBytes > RedisBatch.MaxBytes,
            Publishes = messageCount > 0,
        };
    }

    private static int SizeOf(in BatchHead head)
    {
        if (head.Form == BatchForm.Earlier)
        {
            return 0;
        }

        var throughFormBytes = FormAt + 1;
        var settingsBytes = Encoded.BytesSize(head.Prefix.Length) + Encoded.VarintSize((uint)head.ReplyBytes) + sizeof(byte);
        var permissionsBytes = head.HasScripts ? Encoded.BytesSize(head.Permissions.Length) : 0;
        var guardBytes = head.Guard is null ? 0 : (2 * sizeof(ulong)) + Encoded.VarintSize((ulong)head.Guard.DueMs);
        var startBytes = head.Start is { } start ? Encoded.VarintSize(start.Group.Value) + Encoded.VarintSize(start.Index.Value) : 0;
        return throughFormBytes + settingsBytes + permissionsBytes + startBytes + guardBytes;
    }

    // Returns the position after the head. The buffer is cleared, so the two leading zero bytes need not be written.
    private static int WriteHead(byte[] bytes, in BatchHead head)
    {
        if (head.Form == BatchForm.Earlier)
        {
            return 0;
        }

        bytes[FormAt] = (byte)head.Form;
        var at = Encoded.WriteBytes(bytes, FormAt + 1, head.Prefix.Span);
        at = Encoded.WriteVarint(bytes, at, (uint)head.ReplyBytes);
        var flags = (head.IsResp2 ? Resp2Flag : 0) | (head.HasScripts ? ScriptsFlag : 0) | (head.Guard is null ? 0 : GuardFlag)
            | (head.ReportsKeys ? KeysFlag : 0) | (head.IsNoTouch ? NoTouchFlag : 0) | (head.Start is null ? 0 : StartFlag);
        bytes[at++] = (byte)flags;
        if (head.HasScripts)
        {
            at = Encoded.WriteBytes(bytes, at, head.Permissions.Span);
        }

        if (head.Start is { } start)
        {
            at = Encoded.WriteVarint(bytes, at, start.Group.Value);
            at = Encoded.WriteVarint(bytes, at, start.Index.Value);
        }

        return head.Guard is { } guard ? WriteGuard(bytes, at, guard) : at;
    }

    private static int WriteGuard(Span<byte> to, int at, ScriptGuard guard)
    {
        BinaryPrimitives.WriteUInt64LittleEndian(to[at..], guard.Mark);
        BinaryPrimitives.WriteUInt64LittleEndian(to[(at + sizeof(ulong))..], guard.Next);
        return Encoded.WriteVarint(to, at + (2 * sizeof(ulong)), (ulong)guard.DueMs);
    }

    private static BatchHead ReadHead(ref EncodedReader<MalformedPayloadException> reader, BatchForm form)
    {
        if (form == BatchForm.Earlier)
        {
            return new BatchHead(form, default);
        }

        _ = reader.Take(FormAt + 1);
        var prefix = reader.Bytes();
        var replyBytes = reader.Int32(1, RedisBatch.MaxReplyBytes);
        var flags = reader.Int32(0, Resp2Flag | ScriptsFlag | GuardFlag | KeysFlag | NoTouchFlag | StartFlag);
        reader.Require(form <= BatchForm.Pipeline, "there is no such form of a Redis batch");
        reader.Require(RedisDatabase.PrefixLength(prefix.Span) == prefix.Length, "there is no such Redis database");
        var hasScripts = (flags & ScriptsFlag) != 0;
        var permissions = hasScripts ? reader.Bytes() : default;
        ReadStart? start = (flags & StartFlag) != 0
            ? new ReadStart(new GroupId(reader.Varint(ulong.MaxValue)), new LogIndex(reader.Varint(ulong.MaxValue)))
            : null;
        var guard = (flags & GuardFlag) != 0 ? new ScriptGuard(reader.UInt64(), reader.UInt64(), (long)reader.Varint(long.MaxValue)) : null;
        return new BatchHead(form, prefix, replyBytes, IsResp2: (flags & Resp2Flag) != 0)
        {
            HasScripts = hasScripts,
            Permissions = permissions,
            Guard = guard,
            Start = start,
            ReportsKeys = (flags & KeysFlag) != 0,
            IsNoTouch = (flags & NoTouchFlag) != 0,
        };
    }

    private static DataCommand ReadCommand(
        ref EncodedReader<MalformedPayloadException> reader, in BatchHead head, ReadOnlyMemory<byte>[] into)
    {
        var count = into.Length;
        var name = reader.Bytes();
        var command = DataCommand.Find(name.Span);
        reader.Require(command is not null, "there is no such Redis command");
        reader.Require(command!.Accepts(count), "a Redis command has a wrong number of arguments");
        var allowsDatabaseCommands = head is { Prefix.IsEmpty: false, Form: not BatchForm.SubBatch };
        reader.Require(!command.IsOfDatabase || allowsDatabaseCommands, "a command has no keys");

        // A key may be empty only in a database with a prefix. Keys at fixed positions are checked in the loop. Keys whose positions depend
        // on the other arguments are checked after it.
        into[0] = name;
        for (var at = 1; at < count; at++)
        {
            var argument = reader.Bytes();
            var isEmptyKey = argument.IsEmpty && head.Prefix.IsEmpty && command.KeysAmong(count).Contains(at);
            reader.Require(!isEmptyKey, "a key is empty");
            into[at] = argument;
        }

        var hasEmptyKey = command.FindKeys is not null && head.Prefix.IsEmpty && command.KeysOf(into).Any(static key => key.IsEmpty);
        reader.Require(!hasEmptyKey, "a key is empty");
        return command;
    }
}
