using System.Text;
using Flotilla.Data;

namespace Flotilla.Shards.Redis;

/// <summary>The interpreter. It runs one command at a time, and gives it its arguments, the records, and room for its reply.</summary>
/// <remarks>Every other method that begins with <c>Try</c> has written the error as the reply if it returns false.</remarks>
internal sealed class DataRun(IDataRecords records)
{
    private const string TooLong = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
    private const int LongestWord = 16;

    private DataCommand _command = null!;
    private ArraySegment<ReadOnlyMemory<byte>> _arguments;

    public ReplyWriter Reply { get; } = new();

    public IDataRecords Records => records;

    /// <summary>The number of arguments, with the command's name.</summary>
    public int Count => _arguments.Count;

    /// <summary>An argument. The name is argument 0.</summary>
    public ReadOnlyMemory<byte> this[int at] => _arguments[at];

    /// <summary>Runs a command. False if its reply would be longer than allowed.</summary>
    public bool TryRun(DataCommand command, ArraySegment<ReadOnlyMemory<byte>> arguments, int maxReplyBytes)
    {
        (_command, _arguments) = (command, arguments);
        Reply.Begin(maxReplyBytes);
        command.Run(this);
        return !Reply.IsTooLong;
    }

    /// <summary>An argument as an option in capital letters. Longer ones than all options are cut.</summary>
    public string Option(int at) =>
        Encoding.Latin1.GetString(_arguments[at].Span[..Math.Min(_arguments[at].Length, LongestWord)]).ToUpperInvariant();

    public bool Fail(string error)
    {
        Reply.Error(error);
        return false;
    }

    /// <summary>The error of a command without enough arguments, or with some left over.</summary>
    public bool FailForCount() => Fail(DataErrors.WrongCount(_command.Name));

    public bool FailForExpiry() => Fail($"ERR invalid expire time in '{_command.Name}' command");

    /// <summary>Reads a number as Redis does: without spaces, a plus sign and leading zeros.</summary>
    public bool TryInteger(ReadOnlyMemory<byte> text, out long number, string otherwise = DataErrors.NotInteger) =>
        StateMachine.TryParseInteger(text.Span, out number) || Fail(otherwise);

    /// <summary>Finds the record under an argument; null if there is none. It must be of a type.</summary>
    public bool TryFind(int at, RecordType type, out Record? record)
    {
        record = records.TryFind(_arguments[at], out var found) ? found : null;
        return record is null || RecordTypes.Of(found.Value.Span) == type || Fail(DataErrors.WrongType);
    }

    /// <summary>Finds a string; null if there is none.</summary>
    public bool TryFindText(int at, out Record? text) => TryFind(at, RecordType.String, out text);

    /// <summary>Whether a value of this length may replace one of another length.</summary>
    public bool TryFit(long bytes, long replaced = 0) => bytes <= records.MaxValueBytes || bytes <= replaced || Fail(TooLong);

    /// <summary>Whether a string may be written. It must not look like a value of another type.</summary>
    public bool TryAccept(ReadOnlyMemory<byte> text, int replaced = 0) =>
        RecordTypes.Of(text.Span) == RecordType.String
            ? TryFit(text.Length, replaced)
            : Fail("ERR a string must not begin with the bytes that mark a hash");

    /// <summary>Writes a record. One whose time is over is removed instead.</summary>
    public void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs)
    {
        if (StateMachine.IsExpired(expiresAtMs, records.NowMs))
        {
            records.Remove(key);
        }
        else
        {
            records.Put(key, value, expiresAtMs);
        }
    }

    /// <summary>Writes a string if that is allowed.</summary>
    public bool TryPut(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> text, long expiresAtMs, int replaced = 0)
    {
        if (!TryAccept(text, replaced))
        {
            return false;
        }

        Put(key, text, expiresAtMs);
        return true;
    }
}
