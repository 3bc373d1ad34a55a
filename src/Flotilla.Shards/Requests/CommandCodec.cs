using System.Buffers.Binary;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests.Results;

namespace Flotilla.Shards.Requests;

/// <summary>
/// The payload of a command entry: a time stamp and a batch of commands. It is on disk and on the wire, so the format
/// is versioned and append-only. In the grammar, <c>once</c> stands for a command's <see cref="WriteIdentity"/>: the session or idempotency
/// key that makes a retried write take effect only once.
/// </summary>
/// <remarks>
/// <code>
/// payload  = format:u8 (1 to 6)  stamp:i64 little-endian, milliseconds since the Unix epoch, not negative
///            count:varint   count × command
/// command  = kind:u8 (CommandKind)   [once]   [key:bytes (not empty)]   then by kind
///   Put, PutIfAbsent     ttl:varint (ms, below 2^63; 0 = never)   value:bytes
///   Delete               -
///   CompareAndSwap       version   ttl:varint   value:bytes
///   Increment            delta:zigzag varint
///   CompareAndDelete     version
/// version  = slotEpoch:varint (below 2^32)  modeEpoch:varint (below 2^32)  counter:varint  sub:varint
/// bytes    = length:varint  length × u8
/// varint   = unsigned LEB128 of at most 64 bits, in its shortest form
///
/// Format 2 adds:
/// kind     : 0x80 set: in a session; 0x40: by key (not both); 0x20: a retry (in a session only)
/// once     = 0x80: session  mark:varint  ahead:varint (sequence − mark)
///          | 0x40: idempotencyKey:bytes (1 to 255)  life:varint (ms)  maxBytes:varint
///   OpenSession          no key   idle:varint (ms)  window:varint  maxSessions:varint  maxResults:varint   all 1 or more
///   CloseSession         no key   session
/// session  = index:varint  offset:varint (below 2^32)
///
/// Format 3 adds: 0x80 and 0x40 set together: in a session of another group; once then begins with that group:varint (1 or more)
///
/// Format 4 adds: 0x40 and 0x20 set together: by key, with until:varint (ms, 1 to 2^63 - 1) at the end of once
///
/// Format 5 adds:
///   LearnKeys            keys:bytes (items of a move's chunk, each an idempotency key of the key's slot)
///
/// Since format level 4:
///   Atomic               commands:bytes (1 or more commands, to the end: a write of the kinds 1 to 6 without once, or a Check)
///   Check                version (in an Atomic only)
///
/// Since format level 7:
///   RedisBatch           longestValue:varint (bytes, below 2^31)   Redis batch:bytes (RedisBatch)
///
/// Since format level 8:
///   Expire               ttl:varint
///   Transact             longestValue:varint   step:bytes (TransactionStep)
///   Settle               no key   settlement:bytes (Settlement)
///   kinds 17, 19 to 21   the kinds 1 and 3 to 5 with KeepsExpiry, also in an Atomic; such an Increment ends with ttl:varint
///
/// Format 6, since format level 9, adds between stamp and count:
///   limits               10 × varint (EntryLimits)
/// </code>
/// Nothing follows the last command. A count of 0 is a time entry, which only advances the log time. Plain commands
/// look the same in all formats. Each batch has exactly one encoding per format, and the decoder accepts nothing else.
/// Other bytes come from a broken or a newer program, and replicas that guess could diverge.
/// </remarks>
public static class CommandCodec
{
    /// <summary>The format of an entry without limits. All formats from 1 on are read, since logs on disk contain them.</summary>
    public const byte Format = 5;

    /// <summary>The format of an entry with <see cref="EntryLimits"/>.</summary>
    public const byte FormatWithLimits = 6;

    /// <summary>The longest header without limits in bytes: format, stamp and the largest count.</summary>
    public const int MaxHeaderBytes = 1 + sizeof(long) + 5;

    private const int StampAt = 1;
    private const int StampEnd = StampAt + sizeof(long);
    private const int MinCommandBytes = 3; // a delete with a key of one byte, or the closing of session 1.0

    // The bits of a command's first byte: flags that say how retries are recognized, and below them the kind.
    private const byte InSession = 0x80;
    private const byte ByKey = 0x40;
    private const byte Retry = 0x20;
    private const byte OfOtherGroup = 0x40; // Together with InSession, the bit of ByKey has this meaning.
    private const byte Until = 0x20; // Together with ByKey alone, the bit of Retry means that the key has an end time.
    private const byte KindBits = 0x1F;
    private const byte KeepsExpiryBit = 0x10;

    /// <summary>Encodes a batch into a new buffer. The buffer becomes an entry's payload, so it must never change.</summary>
    /// <param name="stampMs">The entry's stamp, not negative.</param>
    /// <param name="commands">The batch; empty for a time entry. Keys must not be empty, and times to live not negative.</param>
    /// <param name="limits">The limits for applying it; null for <see cref="EntryLimits.Unnamed"/>.</param>
    public static byte[] Encode(long stampMs, ReadOnlySpan<Command> commands, EntryLimits? limits = null)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(stampMs);
        var encodedLimits = limits is null ? [] : limits.Encode().Span;
        var size = StampEnd + encodedLimits.Length + Encoded.VarintSize((uint)commands.Length);
        foreach (ref readonly var command in commands)
        {
            size = checked(size + SizeOf(in command));
        }

        // Every byte is written below, so the buffer need not be cleared.
        var payload = GC.AllocateUninitializedArray<byte>(size);
        payload[0] = limits is null ? Format : FormatWithLimits;
        BinaryPrimitives.WriteInt64LittleEndian(payload.AsSpan(StampAt), stampMs);
        encodedLimits.CopyTo(payload.AsSpan(StampEnd));
        var at = Encoded.WriteVarint(payload, StampEnd + encodedLimits.Length, (uint)commands.Length);
        foreach (ref readonly var command in commands)
        {
            at = Write(payload, at, in command);
        }

        return at == size ? payload : throw new InvalidOperationException($"A batch took {at} bytes where {size} were reckoned.");
    }

    /// <summary>Encodes the commands of an atomic batch. It does not check them; <see cref="DecodeInner"/> refuses invalid ones.</summary>
    internal static byte[] EncodeInner(IReadOnlyList<Command> commands)
    {
        var size = 0;
        foreach (var command in commands)
        {
            size = checked(size + SizeUnchecked(in command));
        }

        var bytes = new byte[size];
        var at = 0;
        foreach (var command in commands)
        {
            at = Write(bytes, at, in command);
        }

        return bytes;
    }

    /// <summary>Reads what <see cref="EncodeInner"/> wrote.</summary>
    /// <param name="commands">The encoded commands of an atomic batch.</param>
    /// <param name="into">Receives the commands, as slices of <paramref name="commands"/>.</param>
    /// <exception cref="MalformedPayloadException">The bytes are not the commands of an atomic batch.</exception>
    internal static void DecodeInner(ReadOnlyMemory<byte> commands, List<Command> into)
    {
        var reader = new EncodedReader<MalformedPayloadException>(commands);
        do
        {
            into.Add(ReadCommand(ref reader, Format, isInner: true));
        }
        while (reader.Remaining > 0);
    }

    /// <summary>
    /// The size of a command in a batch, in bytes. Throws if the command is invalid: an empty key, a negative time to live, invalid terms.
    /// </summary>
    public static int SizeOf(in Command command)
    {
        if (CommandRules.Refusal(in command) is { } refusal)
        {
            throw new ArgumentOutOfRangeException(nameof(command), refusal);
        }

        return SizeUnchecked(in command);
    }

    /// <summary>The kind as it is encoded.</summary>
    internal static byte KindOf(in Command command) => (byte)((byte)command.Kind | (command.KeepsExpiry ? KeepsExpiryBit : 0));

    private static int SizeUnchecked(in Command command)
    {
        var size = checked(1 + SizeOf(command.WriteIdentity) + (command.NamesKey ? Encoded.BytesSize(command.Key.Length) : 0));
        return command.Kind switch
        {
            CommandKind.Put or CommandKind.PutIfAbsent =>
                checked(size + Encoded.VarintSize((ulong)command.TtlMs) + Encoded.BytesSize(command.Value.Length)),
            CommandKind.CompareAndSwap =>
                checked(size + VersionEncoding.SizeOf(command.Expected) + Encoded.VarintSize((ulong)command.TtlMs)
                    + Encoded.BytesSize(command.Value.Length)),
            CommandKind.Increment => size + Encoded.VarintSize(Encoded.ZigZag(command.Delta))
                + (command.KeepsExpiry ? Encoded.VarintSize((ulong)command.TtlMs) : 0),
            CommandKind.Expire => size + Encoded.VarintSize((ulong)command.TtlMs),
            CommandKind.CompareAndDelete or CommandKind.Check => size + VersionEncoding.SizeOf(command.Expected),
            CommandKind.LearnKeys or CommandKind.Atomic or CommandKind.Settle => checked(size + Encoded.BytesSize(command.Value.Length)),
            CommandKind.RedisBatch or CommandKind.Transact =>
                checked(size + Encoded.VarintSize((ulong)command.MaxValueBytes) + Encoded.BytesSize(command.Value.Length)),
            _ => size,
        };
    }

    /// <summary>Decodes a whole batch. Keys and values are slices of <paramref name="payload"/>, not copies.</summary>
    /// <param name="payload">An entry's payload.</param>
    /// <param name="into">Cleared, then filled.</param>
    /// <returns>The stamp, in milliseconds since the Unix epoch.</returns>
    /// <exception cref="MalformedPayloadException">The payload is not exactly one batch.</exception>
    public static long Decode(ReadOnlyMemory<byte> payload, List<Command> into) => Decode(payload, into, out _);

    /// <summary>Decodes a whole batch with the limits for applying it, and returns its stamp.</summary>
    internal static long Decode(ReadOnlyMemory<byte> payload, List<Command> into, out EntryLimits limits)
    {
        ArgumentNullException.ThrowIfNull(into);
        into.Clear();
        var parsed = new List<ParsedCommand>();
        var stampMs = Parse(payload, parsed, out limits);
        into.AddRange(parsed.Select(static one => one.Command));
        return stampMs;
    }

    /// <summary>Decodes and parses a whole batch with the limits for applying it, and returns its stamp.</summary>
    internal static long Parse(ReadOnlyMemory<byte> payload, List<ParsedCommand> into, out EntryLimits limits)
    {
        into.Clear();
        var reader = new EncodedReader<MalformedPayloadException>(payload);
        var format = reader.Byte();
        if (format is 0 or > FormatWithLimits)
        {
            throw new MalformedPayloadException($"the format is {format}, and this program knows 1 to {FormatWithLimits}", 0);
        }

        var stampMs = reader.Int64();
        limits = format >= FormatWithLimits ? EntryLimits.Read(ref reader) : EntryLimits.Unnamed;
        var count = reader.Varint(int.MaxValue);
        if (stampMs < 0 || count > (ulong)(reader.Remaining / MinCommandBytes))
        {
            throw new MalformedPayloadException($"stamp {stampMs} and {count} commands cannot be", reader.At);
        }

        into.EnsureCapacity((int)count);
        for (var i = 0; i < (int)count; i++)
        {
            into.Add(ParsedCommand.Of(ReadCommand(ref reader, format)));
        }

        reader.Require(reader.Remaining == 0, "bytes follow the last command");
        return stampMs;
    }

    private static int SizeOf(WriteIdentity? identity) => identity switch
    {
        null => 0,
        WriteIdentity.InSession s => (s.Origin == default ? 0 : Encoded.VarintSize(s.Origin.Value))
            + SizeOf(s.Session) + Encoded.VarintSize(s.Mark) + Encoded.VarintSize(s.Sequence - s.Mark),
        WriteIdentity.ByKey k => Encoded.BytesSize(k.Key.Length) + Encoded.VarintSize((ulong)k.Terms.LifeMs)
            + Encoded.VarintSize((ulong)k.Terms.MaxBytes)
            + (k.UntilMs == 0 ? 0 : Encoded.VarintSize((ulong)k.UntilMs)),
        WriteIdentity.Opening o => Encoded.VarintSize((ulong)o.Terms.IdleMs) + Encoded.VarintSize((uint)o.Terms.Window)
            + Encoded.VarintSize((uint)o.Terms.MaxSessions) + Encoded.VarintSize((uint)o.Terms.MaxResults),
        WriteIdentity.Closing c => SizeOf(c.Session),
        WriteIdentity.SameWrite or WriteIdentity.ByRegister or WriteIdentity.NameWanted =>
            throw new InvalidOperationException($"{identity.GetType().Name} is for registers, and never enters the log."),
    };

    private static int SizeOf(SessionId session) => Encoded.VarintSize(session.Index.Value) + Encoded.VarintSize(session.Offset);

    private static int Write(Span<byte> to, int at, in Command command)
    {
        to[at] = (byte)(KindOf(in command) | FlagsOf(command.WriteIdentity));
        at = Write(to, at + 1, command.WriteIdentity);
        if (command.NamesKey)
        {
            at = Encoded.WriteBytes(to, at, command.Key.Span);
        }

        switch (command.Kind)
        {
            case CommandKind.Put or CommandKind.PutIfAbsent:
                at = Encoded.WriteVarint(to, at, (ulong)command.TtlMs);
                return Encoded.WriteBytes(to, at, command.Value.Span);
            case CommandKind.CompareAndSwap:
                at = VersionEncoding.Write(to, at, command.Expected);
                at = Encoded.WriteVarint(to, at, (ulong)command.TtlMs);
                return Encoded.WriteBytes(to, at, command.Value.Span);
            case CommandKind.Increment:
                at = Encoded.WriteVarint(to, at, Encoded.ZigZag(command.Delta));
                return command.KeepsExpiry ? Encoded.WriteVarint(to, at, (ulong)command.TtlMs) : at;
            case CommandKind.Expire:
                return Encoded.WriteVarint(to, at, (ulong)command.TtlMs);
            case CommandKind.CompareAndDelete or CommandKind.Check:
                return VersionEncoding.Write(to, at, command.Expected);
            case CommandKind.LearnKeys or CommandKind.Atomic or CommandKind.Settle:
                return Encoded.WriteBytes(to, at, command.Value.Span);
            case CommandKind.RedisBatch or CommandKind.Transact:
                at = Encoded.WriteVarint(to, at, (ulong)command.MaxValueBytes);
                return Encoded.WriteBytes(to, at, command.Value.Span);
            default:
                return at;
        }
    }

    private static byte FlagsOf(WriteIdentity? identity) => identity switch
    {
        WriteIdentity.InSession s => (byte)(InSession | (s.IsRetry ? Retry : 0) | (s.Origin == default ? 0 : OfOtherGroup)),
        WriteIdentity.ByKey k => (byte)(ByKey | (k.UntilMs == 0 ? 0 : Until)),
        _ => 0,
    };

    private static int Write(Span<byte> to, int at, WriteIdentity? identity)
    {
        switch (identity)
        {
            case WriteIdentity.InSession s:
                at = s.Origin == default ? at : Encoded.WriteVarint(to, at, s.Origin.Value);
                at = Write(to, at, s.Session);
                at = Encoded.WriteVarint(to, at, s.Mark);
                return Encoded.WriteVarint(to, at, s.Sequence - s.Mark);
            case WriteIdentity.ByKey k:
                at = Encoded.WriteBytes(to, at, k.Key.Span);
                at = Encoded.WriteVarint(to, at, (ulong)k.Terms.LifeMs);
                at = Encoded.WriteVarint(to, at, (ulong)k.Terms.MaxBytes);
                return k.UntilMs == 0 ? at : Encoded.WriteVarint(to, at, (ulong)k.UntilMs);
            case WriteIdentity.Opening o:
                at = Encoded.WriteVarint(to, at, (ulong)o.Terms.IdleMs);
                at = Encoded.WriteVarint(to, at, (uint)o.Terms.Window);
                at = Encoded.WriteVarint(to, at, (uint)o.Terms.MaxSessions);
                return Encoded.WriteVarint(to, at, (uint)o.Terms.MaxResults);
            case WriteIdentity.Closing c:
                return Write(to, at, c.Session);
            default:
                return at;
        }
    }

    private static int Write(Span<byte> to, int at, SessionId session)
    {
        at = Encoded.WriteVarint(to, at, session.Index.Value);
        return Encoded.WriteVarint(to, at, session.Offset);
    }

    private static Command ReadCommand(ref EncodedReader<MalformedPayloadException> reader, byte format, bool isInner = false)
    {
        var at = reader.At;
        var firstByte = reader.Byte();
        var kind = (CommandKind)(format == 1 ? firstByte : firstByte & KindBits);

        // A kind that can keep a record's expiry has a second code for that variant: its own plus KeepsExpiryBit.
        var keepsExpiry = format >= 5 && CommandRules.CanKeepExpiry(kind - KeepsExpiryBit);
        kind = keepsExpiry ? kind - KeepsExpiryBit : kind;
        var isKnown = isInner ? IsAllowedInAtomicBatch(kind, firstByte) : IsAllowedInEntry(kind, firstByte, format);
        if (!isKnown)
        {
            throw new MalformedPayloadException($"there is no command kind {firstByte} in format {format}", at);
        }

        if (kind == CommandKind.Settle)
        {
            return Command.Settle(reader.Bytes());
        }

        var identity = kind switch
        {
            CommandKind.OpenSession => new WriteIdentity.Opening(ReadSessionTerms(ref reader)),
            CommandKind.CloseSession => new WriteIdentity.Closing(ReadSession(ref reader)),
            _ => ReadWriteIdentity(ref reader, firstByte, format),
        };
        if (kind is CommandKind.OpenSession or CommandKind.CloseSession)
        {
            reader.Require(firstByte == (byte)kind, "a session's own command carries flags");
            return new Command(kind, default, default, default, 0, 0, identity);
        }

        var key = reader.Bytes();
        reader.Require(!key.IsEmpty, "a key is empty");
        Data.Version expected = default;
        switch (kind)
        {
            case CommandKind.Delete:
                return new Command(kind, key, default, default, 0, 0, identity);
            case CommandKind.Increment:
                var delta = Encoded.UnZigZag(reader.Varint(ulong.MaxValue));
                var lifeMs = keepsExpiry ? (long)reader.Varint(long.MaxValue) : 0;
                return new Command(kind, key, default, default, lifeMs, delta, identity) { KeepsExpiry = keepsExpiry };
            case CommandKind.Expire:
                return new Command(kind, key, default, default, (long)reader.Varint(long.MaxValue), 0, identity);
            case CommandKind.CompareAndDelete or CommandKind.Check:
                return new Command(kind, key, default, reader.Version(), 0, 0, identity);
            case CommandKind.LearnKeys:
                var learning = new Command(kind, key, reader.Bytes(), default, 0, 0, identity);
                reader.Require(RestoredKeys.Refusal(in learning) is null, "what should be idempotency keys is not");
                return learning;
            case CommandKind.Atomic:
                return new Command(kind, key, reader.Bytes(), default, 0, 0, identity);
            case CommandKind.RedisBatch or CommandKind.Transact:
                var longestValue = (int)reader.Varint(int.MaxValue);
                return new Command(kind, key, reader.Bytes(), default, 0, 0, identity) { MaxValueBytes = longestValue };
            case CommandKind.CompareAndSwap:
                expected = reader.Version();
                break;
        }

        // Put, PutIfAbsent and CompareAndSwap all end with a time to live and a value.
        var ttlMs = (long)reader.Varint(long.MaxValue);
        return new Command(kind, key, reader.Bytes(), expected, ttlMs, 0, identity) { KeepsExpiry = keepsExpiry };
    }

    private static bool IsAllowedInAtomicBatch(CommandKind kind, byte firstByte)
    {
        var hasFlags = firstByte > KindBits;
        return !hasFlags && kind is (>= CommandKind.Put and <= CommandKind.CompareAndDelete) or CommandKind.Check;
    }

    private static bool IsAllowedInEntry(CommandKind kind, byte firstByte, byte format)
    {
        var lastKind = format switch
        {
            1 => CommandKind.CompareAndDelete,
            < 5 => CommandKind.CloseSession,
            _ => CommandKind.Expire,
        };
        var isOfTransaction = kind == CommandKind.Transact || firstByte == (byte)CommandKind.Settle; // A Settle has no flags.
        return (kind >= CommandKind.Put && kind <= lastKind && kind != CommandKind.Check) || (format >= 5 && isOfTransaction);
    }

    private static WriteIdentity? ReadWriteIdentity(ref EncodedReader<MalformedPayloadException> reader, byte firstByte, byte format)
    {
        switch (firstByte & ~KindBits)
        {
            case 0:
                return null;
            case InSession or (InSession | Retry):
            case (InSession | OfOtherGroup) or (InSession | OfOtherGroup | Retry) when format >= 3:
                return ReadInSession(ref reader, firstByte);
            case ByKey:
            case ByKey | Until when format >= 4:
                return ReadByKey(ref reader, hasEndTime: (firstByte & Until) != 0);
            default:
                reader.Require(false, $"flags {firstByte:X2} do not go together");
                return null;
        }
    }

    private static WriteIdentity.InSession ReadInSession(ref EncodedReader<MalformedPayloadException> reader, byte firstByte)
    {
        var isOfOtherGroup = (firstByte & OfOtherGroup) != 0;
        var origin = new GroupId(isOfOtherGroup ? reader.Varint(ulong.MaxValue) : 0);
        reader.Require(!isOfOtherGroup || origin != default, "a session is of no group");
        var session = ReadSession(ref reader);
        var mark = reader.Varint(ulong.MaxValue);
        var ahead = reader.Varint(ulong.MaxValue);
        reader.Require(ahead <= ulong.MaxValue - mark, "a sequence is beyond 64 bits");
        return new WriteIdentity.InSession(session, Sequence: mark + ahead, mark, IsRetry: (firstByte & Retry) != 0, origin);
    }

    private static WriteIdentity.ByKey ReadByKey(ref EncodedReader<MalformedPayloadException> reader, bool hasEndTime)
    {
        var key = reader.Bytes();
        reader.Require(key.Length is > 0 and <= WriteIdentity.ByKey.MaxKeyBytes, "an idempotency key is empty or too long");
        var terms = new KeyTerms((long)reader.Varint(long.MaxValue), (long)reader.Varint(long.MaxValue));
        reader.Require(terms.IsValid, "the terms of an idempotency key cannot be");
        var untilMs = hasEndTime ? (long)reader.Varint(long.MaxValue) : 0;
        reader.Require(!hasEndTime || untilMs > 0, "an idempotency key ends before it begins");
        return new WriteIdentity.ByKey(key, terms, untilMs);
    }

    private static SessionId ReadSession(ref EncodedReader<MalformedPayloadException> reader) =>
        new(new LogIndex(reader.Varint(ulong.MaxValue)), (uint)reader.Varint(uint.MaxValue));

    /// <summary>Reads the terms of a session. Entries, images and moves encode them alike.</summary>
    internal static SessionTerms ReadSessionTerms<T>(ref EncodedReader<T> reader)
        where T : IMalformed
    {
        var terms = new SessionTerms(
            (long)reader.Varint(long.MaxValue),
            (int)reader.Varint(int.MaxValue),
            (int)reader.Varint(int.MaxValue),
            (int)reader.Varint(int.MaxValue));
        reader.Require(terms.IsValid, "the terms of a session cannot be");
        return terms;
    }
}
