using System.Text;
using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Notifications;
using Flotilla.Topology;

namespace Flotilla.Redis;

/// <summary>
/// The interpreter of Redis commands. It runs one command at a time, and is that command's context: it provides the arguments, the records,
/// and a buffer for the reply.
/// <para>A command's work is limited, so that it cannot stall its replica. Work is counted in steps instead of time, so that all replicas
/// stop a command at the same point. "Part of the format" marks a constant that all replicas must agree on for the same reason.</para>
/// </summary>
/// <remarks>
/// A <c>Try</c> method that returns false has written the error reply. The <c>Fail</c> methods write an error and always return false,
/// so <c>condition || Fail(error)</c> checks a condition.
/// </remarks>
internal sealed class DataRun
{
    /// <summary>The usual <see cref="CommandLimits.Steps"/>. Part of the format.</summary>
    public const int MaxSteps = 1 << 20;

    /// <summary>The usual <see cref="CommandLimits.Bytes"/>. Part of the format.</summary>
    public const int MaxBytes = 16 << 20;

    /// <summary>The longest value of a record, whatever a node's settings are. Part of the format.</summary>
    public const int LongestValueBytes = 4 << 20;

    /// <summary>The most bytes of all replies of a batch. Part of the format.</summary>
    public const int MaxReplyBytes = 2 * LongestValueBytes;

    /// <summary>See <see cref="NeedsMuch"/>.</summary>
    public const int MuchBytes = 64 << 10;

    // LimitRefusals looks for "; nothing was written" in this text: keep it (PinnedPhraseTests).
    private const string WorkLimitError =
        "ERR a command may handle 16 MiB of elements, pass a million, or look up 130000; nothing was written. Work on a part at a time";

    private const string TooLongError = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
    private const int MaxOptionBytes = 16;
    private const int LongestStringOfRedis = 512 << 20;

    private readonly OpenCollections _opened;
    private long _writtenBytes;
    private DataCommand _command = null!;
    private ArraySegment<ReadOnlyMemory<byte>> _arguments;

    public DataRun(IDataRecords records)
    {
        _opened = new OpenCollections(this);
        Records = records;
        Writable = (records as IWritableRecords)!;
    }

    public ReplyWriter Reply { get; } = new();

    public IDataRecords Records { get; }

    /// <summary>The records, for a command that writes or lists them. Null if they can only be read.</summary>
    public IWritableRecords Writable { get; }

    /// <summary>The allocator for the B+tree pages that commands change. If it is null, each page gets a new array.</summary>
    public PageMemory? PageMemory { get; init; }

    /// <summary>The pages that the present command edits in place. Null if the records can only be read.</summary>
    public PageEdits? PageEdits { get; init; }

    /// <summary>Whether the next command may edit pages in place. Its changes must then be committed or undone at once.</summary>
    public bool EditsInPlace { get; set; }

    /// <summary>The number of arguments, with the command's name.</summary>
    public int Count => _arguments.Count;

    /// <summary>An argument. The name is argument 0.</summary>
    public ReadOnlyMemory<byte> this[int at] => _arguments[at];

    /// <summary>The limits of the present command.</summary>
    public CommandLimits Limits { get; private set; }

    /// <summary>The error text if the last command has exceeded a limit that Redis does not have; otherwise null.</summary>
    public string? Exceeded { get; private set; }

    /// <summary>The last command has trimmed a stream. Its reply may not say so, but <see cref="CommandEvents"/> do.</summary>
    public bool HasTrimmed { get; set; }

    /// <summary>Whether all writes of the last <c>BITFIELD</c> failed with an overflow. It may still have padded the string.</summary>
    public bool HasOnlyPadded { get; set; }

    /// <summary>Whether the last command has written a value whose expiry time had passed, which removes the key instead.</summary>
    public bool HasPutExpired { get; private set; }

    /// <summary>The notification for what the last of the <see cref="Hashes.FieldCommands"/> has done to fields; null for none.</summary>
    public string? FieldEvent { get; set; }

    /// <summary>The keys of the streams in which the last command has created a consumer; null for none.</summary>
    public List<ReadOnlyMemory<byte>>? NewConsumersIn { get; set; }

    /// <summary>The last command.</summary>
    public DataCommand Command => _command;

    /// <summary>The arguments of the last command, with its name.</summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> Arguments => _arguments;

    /// <summary>The steps of the last command.</summary>
    public long Steps { get; private set; }

    /// <summary>The bytes of the pages that the last command has read.</summary>
    public long ReadBytes { get; private set; }

    /// <summary>A hash of the edits that the last command has made in the leaves of collections. Part of the format.</summary>
    public ulong EditsHash { get; private set; }

    /// <summary>The bytes of the pages that the last command has tried to prefetch. This differs between replicas.</summary>
    public long WantedBytes { get; set; }

    /// <summary>Whether the command pins so much memory while it waits for the disk that such commands must take turns.</summary>
    public bool NeedsMuch => ReadBytes + WantedBytes > MuchBytes;

    /// <summary>Releases the arguments and replies of a batch, so that the next batch can reuse this interpreter.</summary>
    public void EndBatch()
    {
        _arguments = default;
        NewConsumersIn = null;
        Exceeded = null;
        ReadBytes = 0;
        WantedBytes = 0;
        Reply.Restart();
    }

    /// <summary>Bytes with any content, for a page, a root or a page's key. They stay valid until the changes are committed.</summary>
    public Memory<byte> Allocate(int length) => PageMemory?.Take(length) ?? new byte[length];

    /// <summary>Runs a command.</summary>
    public RunOutcome Run(DataCommand command, ArraySegment<ReadOnlyMemory<byte>> arguments, int maxReplyBytes)
    {
        _command = command;
        _arguments = arguments;
        Steps = 0;
        ReadBytes = 0;
        WantedBytes = 0;
        _writtenBytes = 0;
        EditsHash = 0;
        Limits = Records.Limits;
        Exceeded = null;
        HasTrimmed = false;
        HasOnlyPadded = false;
        HasPutExpired = false;
        FieldEvent = null;
        NewConsumersIn = null;
        Reply.Begin(maxReplyBytes);
        try
        {
            command.Run(this);
            _opened.Save();
        }
        catch (CommandInterruptedException interrupted)
        {
            Writable?.Undo();
            EditsHash = 0;
            Reply.Begin(maxReplyBytes);
            if (interrupted.Error is null)
            {
                return RunOutcome.NotFetched; // A page is on disk. The caller runs the command again when the page is cached.
            }

            _ = FailAtLimit(interrupted.Error);
        }
        finally
        {
            _opened.Close();
        }

        return Reply.IsTooLong ? RunOutcome.TooLong : RunOutcome.Done;
    }

    /// <summary>Counts work, at about 100 ns a step. Beyond its limit the command ends with an error and no effect.</summary>
    public void Spend(long steps)
    {
        Steps += Math.Min(steps, Limits.Steps + 1L); // The cap prevents an overflow.
        RequireWithinLimit(Steps <= Limits.Steps);
    }

    public void SpendRead(int bytes)
    {
        ReadBytes += bytes;
        RequireWithinLimit(ReadBytes <= Limits.Bytes);
    }

    public void SpendWritten(int bytes)
    {
        _writtenBytes += bytes;
        RequireWithinLimit(_writtenBytes <= Limits.Bytes);
    }

    /// <summary>Adds an edit to <see cref="EditsHash"/>: the cells that replace some bytes of a leaf, from an offset on.</summary>
    public void NoteEdit(long pageNumber, int offset, ReadOnlySpan<byte> cells) =>
        EditsHash = StableHash.Mix(EditsHash + (ulong)pageNumber) + (((ulong)offset << 32) | Crc32C.Compute(0, cells));

    /// <summary>Opens the collection under an argument; an empty one if there is none. Its changes are saved after the command.</summary>
    public bool TryOpen(int at, RecordType type, out Collection collection)
    {
        collection = Open(_arguments[at], type)!;
        return collection is not null || Fail(DataErrors.WrongType);
    }

    /// <summary>
    /// Opens the collection under any key, and writes no error. Null for another type, or for a hash stored as one value.
    /// </summary>
    public Collection? Open(ReadOnlyMemory<byte> key, RecordType type)
    {
        // A missing key that was opened as another type may be opened again as this one.
        if (_opened.Find(key) is { } opened && (opened.Existed || opened.Type == type))
        {
            return opened.Type == type ? opened : null;
        }

        var exists = Records.TryFind(key, out var record);
        var stored = exists ? Root.Read(record.Value) : new Root { Type = type };
        if (stored is not { } root || root.Type != type)
        {
            return null;
        }

        return _opened.Open(key, in root, exists ? record.ExpiresAtMs : 0, exists);
    }

    /// <summary>
    /// Replaces the record under an argument with an empty collection. If the command has already opened the old collection, it can still
    /// read that one, but changes to it are not saved.
    /// </summary>
    public Collection Create(int at, RecordType type, long expiresAtMs = 0)
    {
        Writable.Remove(_arguments[at]);
        return _opened.Open(_arguments[at], new Root { Type = type }, expiresAtMs, existed: false);
    }

    /// <summary>An argument as an option name in upper case. An argument that is longer than all options is truncated.</summary>
    public string Option(int at) =>
        Encoding.Latin1.GetString(_arguments[at].Span[..Math.Min(_arguments[at].Length, MaxOptionBytes)]).ToUpperInvariant();

    /// <summary>Fails with an error that Redis has too. A transaction or script goes on.</summary>
    public bool Fail(string error)
    {
        Reply.Error(error);
        return false;
    }

    /// <summary>Fails with an <c>ERR</c> that Redis does not have. That refuses the whole transaction or script.</summary>
    public bool FailAtLimit(string error)
    {
        Exceeded = error["ERR ".Length..].Replace("; nothing was written", "", StringComparison.Ordinal);
        return Fail(error);
    }

    /// <summary>The error of a command without enough arguments, or with some left over.</summary>
    public bool FailForCount() => Fail(DataErrors.WrongCount(_command.Name));

    public bool FailForExpiry() => Fail($"ERR invalid expire time in '{_command.Name}' command");

    /// <summary>Reads a number as Redis does: without spaces, a plus sign and leading zeros.</summary>
    public bool TryInteger(ReadOnlyMemory<byte> text, out long number, string otherwise = DataErrors.NotInteger) =>
        IntegerText.TryParse(text.Span, out number) || Fail(otherwise);

    /// <summary>Finds the record under an argument; null if there is none. It must be of a type.</summary>
    public bool TryFind(int at, RecordType type, out Record? record)
    {
        record = Records.TryFind(_arguments[at], out var found) ? found : null;
        return record is null || RecordTypes.Of(found.Value.Span) == type || Fail(DataErrors.WrongType);
    }

    /// <summary>Finds a string; null if there is none.</summary>
    public bool TryFindText(int at, out Record? text) => TryFind(at, RecordType.String, out text);

    /// <summary>
    /// Checks the size limit of a value. A longer value is still allowed if it is no longer than the value that it replaces.
    /// </summary>
    public bool TryFit(long bytes, long replaced = 0)
    {
        if (bytes <= Writable.MaxValueBytes || bytes <= replaced)
        {
            return true;
        }

        return bytes > LongestStringOfRedis ? Fail(TooLongError) : FailAtLimit(TooLongError);
    }

    /// <summary>Whether a string may be written. It must not look like a value of another type.</summary>
    public bool TryAccept(ReadOnlyMemory<byte> text, int replaced = 0) =>
        RecordTypes.Of(text.Span) == RecordType.String
            ? TryFit(text.Length, replaced)
            : FailAtLimit("ERR a string must not begin with the bytes that mark a hash");

    /// <summary>Writes a record. One whose time is over is removed instead.</summary>
    public void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs)
    {
        if (LogTime.IsExpired(expiresAtMs, Records.NowMs))
        {
            Writable.Remove(key);
            HasPutExpired = true;
        }
        else
        {
            Writable.Put(key, value, expiresAtMs);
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

    private static void RequireWithinLimit(bool isWithinLimit)
    {
        if (!isWithinLimit)
        {
            throw new CommandInterruptedException(WorkLimitError);
        }
    }
}
