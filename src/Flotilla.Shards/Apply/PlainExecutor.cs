using System.Buffers.Text;
using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Executes the commands for a single key while a log entry is applied: puts, deletes and increments, with their conditions. The changes go
/// to an <see cref="IWriteTarget"/>: the stored records, or the uncommitted changes of a batch.
/// </summary>
internal sealed class PlainExecutor(StateMachine machine, EntryContext entry)
{
    private readonly byte[] _number = new byte[20]; // "-9223372036854775808"

    public CommandResult Execute(in Command command, in CommandTerms terms, IWriteTarget target)
    {
        // An unconditional put need not read the record.
        if (command is { Kind: CommandKind.Put, KeepsExpiry: false })
        {
            var record = new Record(command.Key, command.Value, terms.Version, ExpiryOf(command.TtlMs, terms.NowMs));
            return Put(in record, machine.Writer.ExpiryOf(command.Key), target);
        }

        return ExecuteWithLookup(in command, in terms, target);
    }

    private CommandResult ExecuteWithLookup(in Command command, in CommandTerms terms, IWriteTarget target)
    {
        if (command.Kind == CommandKind.LearnKeys)
        {
            machine.IdempotencyKeys.LearnRestored(in command, terms.NowMs, machine.Ownership.Time);
            return new CommandResult(ResultCode.Ok, terms.Version, default);
        }

        if (command.Kind == CommandKind.Expire)
        {
            entry.WorkDone += Work.OfExpire(machine.Store, command.Key);
        }

        // An expired record has no version, since readers do not see it either.
        var exists = target.TryFind(command.Key, terms.NowMs, out var old);
        var presentVersion = exists ? old.Version : Version.None;
        if (exists && command.Kind == CommandKind.PutIfAbsent && machine.Store.Reads is { IsKept: true } reads)
        {
            reads.Note(command.Key.Span); // As in Redis, a SETNX that fails is a use of the record.
        }

        return IsConditionMet(in command, exists, presentVersion)
            ? Change(in command, exists, in old, in terms, target)
            : new CommandResult(ResultCode.VersionMismatch, presentVersion, default);
    }

    // Whether the condition of the command is met. A command without a condition always passes.
    private static bool IsConditionMet(in Command command, bool exists, Version presentVersion) => command.Kind switch
    {
        CommandKind.PutIfAbsent => !exists,
        CommandKind.CompareAndSwap or CommandKind.CompareAndDelete => exists && presentVersion == command.Expected,
        CommandKind.Check => presentVersion == command.Expected,
        _ => true,
    };

    private CommandResult Change(in Command command, bool exists, in Record old, in CommandTerms terms, IWriteTarget target)
    {
        var keepsExpiry = exists && old.ExpiresAtMs != 0 && (command.KeepsExpiry || command.Kind == CommandKind.Increment);
        var expiryMs = keepsExpiry ? old.ExpiresAtMs : ExpiryOf(command.TtlMs, terms.NowMs);
        var newRecord = new Record(command.Key, command.Value, terms.Version, expiryMs);
        switch (command.Kind)
        {
            case CommandKind.Put or CommandKind.PutIfAbsent or CommandKind.CompareAndSwap:
                return Put(in newRecord, old.ExpiresAtMs, target);
            case CommandKind.Delete or CommandKind.Expire when !exists:
                return CommandResult.Of(ResultCode.NotFound);
            case CommandKind.Delete or CommandKind.CompareAndDelete:
                target.Remove(command.Key, in old);
                return CommandResult.Of(ResultCode.Ok);
            case CommandKind.Expire:
                return Put(newRecord with { Value = old.KeepValue() }, old.ExpiresAtMs, target);
            case CommandKind.Increment:
                if (SumOf(exists ? old.Value.Span : "0"u8, command.Delta) is not { } sum)
                {
                    return CommandResult.Of(ResultCode.BadRequest);
                }

                var text = TextOf(sum, mustLast: terms.WantsResult);
                var result = Put(newRecord with { Value = text }, old.ExpiresAtMs, target);
                return result with { Value = terms.WantsResult ? text : default };
            case CommandKind.Check:
                return CommandResult.Of(ResultCode.Ok);
            default:
                throw new InvalidOperationException($"The codec let command kind {command.Kind} through.");
        }
    }

    private static CommandResult Put(in Record record, long oldExpiryMs, IWriteTarget target)
    {
        target.Put(in record, oldExpiryMs);
        return new CommandResult(ResultCode.Ok, record.Version, default);
    }

    // Returns null if the text is not an integer, or if the sum overflows. An overflowed sum has another sign than both addends.
    private static long? SumOf(ReadOnlySpan<byte> text, long delta)
    {
        if (!IntegerText.TryParse(text, out var number))
        {
            return null;
        }

        var sum = unchecked(number + delta);
        var hasOverflowed = ((number ^ sum) & (delta ^ sum)) < 0;
        return hasOverflowed ? null : sum;
    }

    // Formats a number. Unless the text must last, it points into a reused buffer, and is valid only until the next increment.
    private ReadOnlyMemory<byte> TextOf(long number, bool mustLast)
    {
        Utf8Formatter.TryFormat(number, _number, out var length);
        return mustLast ? _number.AsSpan(0, length).ToArray() : _number.AsMemory(0, length);
    }

    // Converts a time to live into an expiry time; 0 means none for both. It counts from the log time, which is the entry's stamp or later.
    // So a leader with a slow clock never shortens a time to live. The sum is capped, so that it can't overflow.
    private static long ExpiryOf(long ttlMs, long nowMs) => ttlMs == 0 ? 0 : nowMs + Math.Min(ttlMs, long.MaxValue - nowMs);
}
