using System.Buffers.Text;
using System.Runtime.InteropServices;
using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Collections;
using Flotilla.Shards.ExactlyOnce;
using Flotilla.Shards.Redis;
using Flotilla.Shards.Transactions;
using Flotilla.Shards.Watching;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards;

/// <content>The effects of each command.</content>
public sealed partial class StateMachine
{
    // The order matters. A command for a slot that is not owned has no effect, and leaves its session unchanged. Then a
    // command that was executed before gets its stored result, and is not executed again. A Redis batch that pauses has no
    // result yet. Its command comes here again, and is admitted again, since nothing has changed.
    private CommandResult Execute(in Command command, LogIndex index, uint offset, bool wanted)
    {
        switch (command.WriteIdentity)
        {
            case WriteIdentity.Opening opening:
                return _sessions.Open(new SessionId(index, (uint)Renewal.SubOf(offset)), opening.Terms, LogTimeMs);
            case WriteIdentity.Closing closing:
                return _sessions.Close(closing.Session, LogTimeMs);
        }

        var slot = Slot.Of(command.Key.Span);
        if (SlotRefusal(slot, stale: false) is { } refusal)
        {
            return refusal;
        }

        if (Transactions.HasParts && _redisBatch is null && MeetsLock(in command))
        {
            return CommandResult.Of(ResultCode.Locked);
        }

        var version = new Version(Ownership.EpochOf(slot), Epochs.State.ModeEpoch, index.Value, Renewal.SubOf(offset + _furtherVersions));
        switch (command.WriteIdentity)
        {
            case WriteIdentity.InSession once:
                if (_moves.SessionKeyOf(once, slot) is not { } key)
                {
                    return CommandResult.Of(ResultCode.SessionExpired);
                }

                if (_sessions.Admits(key, once, slot, LogTimeMs, out var answer))
                {
                    var (isWhole, bytes) = (RedisBatch.FormOf(in command) > BatchForm.Earlier, 0);
                    answer = isWhole ? Run(in command, version, _sessions.RoomOf(key), out bytes)
                        : command.Kind == CommandKind.Transact ? Transact(in command, version, _sessions.RoomOf(key))
                        : Execute(command, version, wanted: true);
                    if (_redisBatch is null)
                    {
                        var stored = isWhole ? answer.Value[..Math.Min(bytes, answer.Value.Length)] : Kept(in command, in answer);
                        _sessions.Record(key, once, slot, answer with { Value = stored });
                    }
                }

                return answer;
            case WriteIdentity.ByKey once:
                if (_keys.Admits(once, in command, slot, LogTimeMs, out var identity, out answer))
                {
                    if (LogKeys.TryRead(once.Key.Span, out var stretch) && stretch.CompareTo(StretchOf(slot)) < 0)
                    {
                        return new CommandResult(ResultCode.KeyExpired, StretchOf(slot), default);
                    }

                    answer = Execute(in command, version, wanted: true);
                    if (_redisBatch is null && !Conflict.Is(in answer)) // The next attempt has the same key.
                    {
                        _keys.Record(once, identity, slot, answer with { Value = Kept(in command, in answer) }, LogTimeMs);
                    }
                }

                return answer;
            default:
                return Execute(in command, version, wanted);
        }
    }

    private static ReadOnlyMemory<byte> Kept(in Command command, in CommandResult result) =>
        command.Kind == CommandKind.RedisBatch ? RedisBatch.Kept(in result) : result.Value;

    private CommandResult Execute(in Command command, Version version, bool wanted)
    {
        switch (command.Kind)
        {
            case CommandKind.Put:
                return Write(command.Key, command.Value, version, ExpiryThere(command.Key), ExpiryAfter(in command));
            case CommandKind.PutIfAbsent:
                return TryFind(command.Key, out var there)
                    ? new CommandResult(ResultCode.VersionMismatch, there.Version, default)
                    : Write(command.Key, command.Value, version, there.ExpiresAtMs, ExpiryAfter(in command));
            case CommandKind.CompareAndSwap:
                return Matches(in command, out var replaced)
                    ? Write(command.Key, command.Value, version, replaced.ExpiresAtMs, ExpiryAfter(in command))
                    : new CommandResult(ResultCode.VersionMismatch, replaced.Version, default);
            case CommandKind.Delete:
                return TryFind(command.Key, out var deleted) ? Remove(command.Key, in deleted) : CommandResult.Of(ResultCode.NotFound);
            case CommandKind.CompareAndDelete:
                return Matches(in command, out var removed)
                    ? Remove(command.Key, in removed)
                    : new CommandResult(ResultCode.VersionMismatch, removed.Version, default);
            case CommandKind.Increment:
                return Increment(in command, version, wanted);
            case CommandKind.Expire:
                EntryWork += Work.OfExpire(_store, command.Key);
                return TryFind(command.Key, out var kept)
                    ? Write(command.Key, kept.KeepValue(), version, kept.ExpiresAtMs, ExpiryOf(command.TtlMs))
                    : CommandResult.Of(ResultCode.NotFound);
            case CommandKind.LearnKeys:
                RestoredKeys.Learn(_keys, in command, LogTimeMs);
                return new CommandResult(ResultCode.Ok, version, default);
            case CommandKind.Atomic:
                return ExecuteAll(in command, version);
            case CommandKind.RedisBatch:
                return Run(in command, version, RedisBatch.MaxReplyBytes, out _);
            case CommandKind.Transact:
                return Transact(in command, version, RedisBatch.MaxReplyBytes);
            case CommandKind.Check:
                return Matches(in command, out var found) || found.Version == command.Expected // no version, and no record
                    ? CommandResult.Of(ResultCode.Ok)
                    : new CommandResult(ResultCode.VersionMismatch, found.Version, default);
            default:
                throw new InvalidOperationException($"The codec let command kind {command.Kind} through.");
        }
    }

    private CommandResult Increment(in Command command, Version version, bool wanted)
    {
        var found = TryFind(command.Key, out var record);
        long number = 0;
        if (found && !TryParseInteger(record.Value.Span, out number))
        {
            return CommandResult.Of(ResultCode.BadRequest);
        }

        var sum = unchecked(number + command.Delta);
        if (((number ^ sum) & (command.Delta ^ sum)) < 0)
        {
            return CommandResult.Of(ResultCode.BadRequest); // Overflow: the sum's sign differs from that of both addends.
        }

        Utf8Formatter.TryFormat(sum, _number, out var length);
        ReadOnlyMemory<byte> text = wanted ? _number.AsSpan(0, length).ToArray() : _number.AsMemory(0, length);
        var expiryMs = found && record.ExpiresAtMs != 0 ? record.ExpiresAtMs : ExpiryOf(command.TtlMs);
        var answer = Write(command.Key, text, version, record.ExpiresAtMs, expiryMs);
        return wanted ? answer with { Value = text } : answer;
    }

    private CommandResult Write(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, Version version, long oldExpiryMs, long expiryMs)
    {
        if (_isUndecided)
        {
            _changes.Set(key, new Record(key, value, version, expiryMs));
            return new CommandResult(ResultCode.Ok, version, default);
        }

        KeepEnd(key.Span);
        DropPages(key.Span, value.Span);
        if (WritesForRedis && Level >= FormatLevel.Collections && Root.Read(value) is { } root)
        {
            _store.PutDeferred(new Record(key, value, version, expiryMs));
            Events?.Add(ShardEventKind.Put, key.Span, value.Span[..^root.Top.Length], version); // Watchers get only type and size.
        }
        else if (value.Length < Data.Record.LongBytes)
        {
            _store.Put(key.Span, value.Span, version, expiryMs);
            Events?.Add(ShardEventKind.Put, key.Span, value.Span, version);
        }
        else
        {
            value = Detached(value);
            _store.PutKept(key.Span, value, version, expiryMs);
            Events?.AddPut(key.Span, value, version);
        }

        _expiry.Change(key.Span, oldExpiryMs, expiryMs);
        return new CommandResult(ResultCode.Ok, version, default);
    }

    // The value is a slice of a payload or an item, which never change. A long value that is most of it is kept as it
    // is. Other values are copied, so that they don't keep their neighbours in memory.
    private static ReadOnlyMemory<byte> Detached(ReadOnlyMemory<byte> value) =>
        MemoryMarshal.TryGetArray(value, out var within) && within.Array!.Length - value.Length <= value.Length / 8
            ? value : value.ToArray();

    private CommandResult Remove(ReadOnlyMemory<byte> key, in Record record)
    {
        if (_isUndecided)
        {
            _changes.Set(key, null);
            return CommandResult.Of(ResultCode.Ok);
        }

        // The store may reuse the record's memory.
        var (version, expiresAtMs) = (record.Version, record.ExpiresAtMs);
        KeepEnd(key.Span);
        DropPages(key.Span, []);
        _store.Remove(key.Span);
        _removals.Note(key.Span, Epochs.State.ModeEpoch);
        _removalMarks.Note(key.Span, Entry.Index);
        MissingKeys.Note(key.Span, version, Entry.Index);
        _expiry.Change(key.Span, expiresAtMs, 0);
        Events?.Add(ShardEventKind.Delete, key.Span, [], version);
        return CommandResult.Of(ResultCode.Ok);
    }

    // If false, the record has no version, even if it exists but has expired: readers see no record either.
    private bool Matches(in Command command, out Record record)
    {
        var found = TryFind(command.Key, out record);
        if (!found)
        {
            record = record with { Version = Version.None };
        }

        return found && record.Version == command.Expected;
    }

    // An expired record is not found. Its expiry time is returned nevertheless, because a write must remove it from the index.
    private bool TryFind(ReadOnlyMemory<byte> key, out Record record) => _changes.TryFind(key, LogTimeMs, out record);

    private long ExpiryAfter(in Command put) =>
        put.KeepsExpiry && TryFind(put.Key, out var there) && there.ExpiresAtMs != 0 ? there.ExpiresAtMs : ExpiryOf(put.TtlMs);

    // The expiry time of any record that a write replaces, for the expiry index.
    private long ExpiryThere(ReadOnlyMemory<byte> key) =>
        _expiry.Count > 0 && _store.TryGet(key.Span, out var there) ? there.ExpiresAtMs : 0;

    // Counts from the log time. That is the entry's stamp, or higher if a leader with a slower clock wrote a lower
    // stamp, so a time to live is never shortened. An expiry beyond the largest time never comes.
    private long ExpiryOf(long ttlMs) => ttlMs == 0 ? 0 : ttlMs > long.MaxValue - LogTimeMs ? long.MaxValue : LogTimeMs + ttlMs;

    // Accepts only what Increment writes: no plus sign, leading zeros, spaces or "-0". So each number has one text, and
    // other texts are never taken for counters.
    internal static bool TryParseInteger(ReadOnlySpan<byte> text, out long number)
    {
        number = 0;
        var digits = text.StartsWith("-"u8) ? text[1..] : text;
        var canonical = digits.Length > 0 && (digits[0] is >= (byte)'1' and <= (byte)'9' || text.SequenceEqual("0"u8));
        return canonical && Utf8Parser.TryParse(text, out number, out var consumed) && consumed == text.Length;
    }
}
