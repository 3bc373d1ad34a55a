using Flotilla.Primitives;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.Requests.Transactions;

namespace Flotilla.Shards.Requests;

/// <summary>What a command does. The values are on disk and on the wire, so they are explicit and append-only.</summary>
public enum CommandKind : byte
{
    /// <summary>Reads the record. Only in batches from clients; a log holds no reads.</summary>
    Get = 0,

    /// <summary>Writes the value unconditionally.</summary>
    Put = 1,

    /// <summary>Removes the record.</summary>
    Delete = 2,

    /// <summary>Writes the value if the record's version is <see cref="Command.Expected"/>.</summary>
    CompareAndSwap = 3,

    /// <summary>Writes the value if there is no record.</summary>
    PutIfAbsent = 4,

    /// <summary>Adds <see cref="Command.Delta"/> to a decimal integer (absent counts as 0) and keeps the record's expiry.</summary>
    Increment = 5,

    /// <summary>Removes the record if its version is <see cref="Command.Expected"/>.</summary>
    CompareAndDelete = 6,

    /// <summary>
    /// Opens a session (<see cref="WriteIdentity.Opening"/>). It has no key; the result's version contains the <see cref="SessionId"/>.
    /// </summary>
    OpenSession = 7,

    /// <summary>Deletes a session and its results (<see cref="WriteIdentity.Closing"/>). It has no key.</summary>
    CloseSession = 8,

    /// <summary>
    /// Adds stored idempotency keys from a backup to those of the key's slot (<see cref="RestoredKeys"/>).
    /// The record does not change.
    /// </summary>
    LearnKeys = 9,

    /// <summary>Executes several commands for keys of one slot, all or none (<see cref="AtomicBatch"/>).</summary>
    Atomic = 10,

    /// <summary>
    /// Fails unless the record's version is <see cref="Command.Expected"/>; with no version, unless there is no record.
    /// Writes nothing. Only in atomic batches.
    /// </summary>
    Check = 11,

    /// <summary>Runs Redis commands (<see cref="RedisBatch"/>).</summary>
    RedisBatch = 12,

    /// <summary>
    /// Gives the record a new version, and <see cref="Command.TtlMs"/> as its time to live. Not in atomic batches, whose work it would
    /// make unbounded.
    /// </summary>
    Expire = 13,

    /// <summary>A <see cref="RedisBatch"/> that only reads (<c>RedisRead</c>). A log holds none.</summary>
    RedisRead = 14,

    /// <summary>A blocked Redis client asks for its turn (<see cref="WaitMessage"/>). A log holds none.</summary>
    RedisWait = 15,

    /// <summary>A <see cref="TransactionStep"/>.</summary>
    Transact = 16,

    /// <summary>A <see cref="Settlement"/>. It has no key. Logs use 17 and 19 to 21 for other kinds.</summary>
    Settle = 18,
}

/// <summary>
/// A write to one key, an atomic batch, or the opening or closing of a session. It is one tagged struct for speed.
/// Fields that the kind does not use have their default.
/// </summary>
/// <param name="Kind">What to do.</param>
/// <param name="Key">The key, 1 byte to 4 KiB by default.</param>
/// <param name="Value">The new value, up to 1 MiB by default.</param>
/// <param name="Expected">The version that the record must have (compare-and-…, check).</param>
/// <param name="TtlMs">The time to live, in milliseconds of log time; 0 for ever.</param>
/// <param name="Delta">The number to add (<see cref="CommandKind.Increment"/>), or the ticket of a blocked Redis client.</param>
/// <param name="WriteIdentity">How the command takes effect once although it may be proposed repeatedly; null for a plain command.</param>
public readonly record struct Command(
    CommandKind Kind,
    ReadOnlyMemory<byte> Key,
    ReadOnlyMemory<byte> Value,
    Data.Version Expected,
    long TtlMs,
    long Delta,
    WriteIdentity? WriteIdentity = null)
{
    /// <summary>The longest value that a <see cref="CommandKind.RedisBatch"/> may write. The leader sets it.</summary>
    public int MaxValueBytes { get; init; }

    /// <summary>
    /// For puts and increments: a record that has an expiry keeps it, and <see cref="TtlMs"/> counts only for other records.
    /// </summary>
    public bool KeepsExpiry { get; init; }

    /// <summary>For a get: eviction does not count it as a use of the record.</summary>
    public bool IsNoTouch { get; init; }

    /// <summary>Whether the command only reads, and so stays out of the log.</summary>
    public bool IsRead => Kind is CommandKind.Get or CommandKind.RedisRead or CommandKind.RedisWait;

    /// <summary>Whether the command names a key. Settlements, and the opening and the closing of a session, do not.</summary>
    public bool NamesKey => Kind is not (CommandKind.OpenSession or CommandKind.CloseSession or CommandKind.Settle);

    /// <summary>
    /// Whether the leaderless modes (quorum and async) support the command: a put or a delete that does not depend on the record.
    /// </summary>
    public bool FitsRegisters => Kind is CommandKind.Put or CommandKind.Delete && !KeepsExpiry;

    /// <summary>The format level that a shard needs for the command. Replicas of all levels refuse a malformed one.</summary>
    public int Level
    {
        get
        {
            _ = ParsedCommand.TryParse(in this, out var parsed);
            return parsed.Level;
        }
    }

    /// <summary>
    /// A digest of the command without its <see cref="WriteIdentity"/>. It is equal for all attempts, and for other commands only
    /// by chance.
    /// </summary>
    public UInt128 Digest() => Digest128.Of(in this);

    /// <summary>Reads a record.</summary>
    public static Command Get(ReadOnlyMemory<byte> key) => new(CommandKind.Get, key, default, default, 0, 0);

    /// <summary>Writes a value.</summary>
    public static Command Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long ttlMs = 0) =>
        new(CommandKind.Put, key, value, default, ttlMs, 0);

    /// <summary>Removes a record.</summary>
    public static Command Delete(ReadOnlyMemory<byte> key) => new(CommandKind.Delete, key, default, default, 0, 0);

    /// <summary>Writes a value only if the record has the expected version.</summary>
    public static Command CompareAndSwap(ReadOnlyMemory<byte> key, Data.Version expected, ReadOnlyMemory<byte> value, long ttlMs = 0) =>
        new(CommandKind.CompareAndSwap, key, value, expected, ttlMs, 0);

    /// <summary>Writes a value where there is none.</summary>
    public static Command PutIfAbsent(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long ttlMs = 0) =>
        new(CommandKind.PutIfAbsent, key, value, default, ttlMs, 0);

    /// <summary>Adds to a counter. A counter without an expiry gets <paramref name="ttlMs"/> as its time to live.</summary>
    public static Command Increment(ReadOnlyMemory<byte> key, long delta, long ttlMs = 0) =>
        new(CommandKind.Increment, key, default, default, ttlMs, delta) { KeepsExpiry = ttlMs != 0 };

    /// <summary>Sets a record's time to live, or for 0 removes its expiry.</summary>
    public static Command Expire(ReadOnlyMemory<byte> key, long ttlMs) => new(CommandKind.Expire, key, default, default, ttlMs, 0);

    /// <summary>Removes a record only if it has the expected version.</summary>
    public static Command CompareAndDelete(ReadOnlyMemory<byte> key, Data.Version expected) =>
        new(CommandKind.CompareAndDelete, key, default, expected, 0, 0);

    /// <summary>Adds recorded idempotency keys.</summary>
    /// <param name="key">Any key of the slot that they belong to.</param>
    /// <param name="keys">1 to <see cref="RestoredKeys.MaxPerCommand"/> keys, each as
    /// <see cref="RestoredKey.Encoded"/>.</param>
    public static Command LearnKeys(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> keys) =>
        new(CommandKind.LearnKeys, key, keys, default, 0, 0);

    /// <summary>Executes several commands as one: all take effect, or none does. <see cref="AtomicBatch"/> reads the result.</summary>
    /// <param name="commands">
    /// 1 to <see cref="AtomicBatch.MaxCommands"/> puts, deletes, increments and checks, without a
    /// <see cref="WriteIdentity"/> of their own. They are copied. The replica refuses other batches with
    /// <see cref="ResultCode.BadRequest"/> or <see cref="ResultCode.TooLarge"/>. A gateway makes a transaction of several slots.
    /// </param>
    public static Command Atomic(IReadOnlyList<Command> commands)
    {
        ArgumentNullException.ThrowIfNull(commands);
        return new(CommandKind.Atomic, commands.Count == 0 ? default : commands[0].Key, CommandCodec.EncodeInner(commands), default, 0, 0);
    }

    /// <summary>
    /// Fails an atomic batch unless the record has this version; with <see cref="Data.Version.None"/>, unless there is no record.
    /// </summary>
    public static Command Check(ReadOnlyMemory<byte> key, Data.Version expected) => new(CommandKind.Check, key, default, expected, 0, 0);

    /// <summary>Carries an encoded <see cref="Settlement"/>.</summary>
    public static Command Settle(ReadOnlyMemory<byte> settlement) => new(CommandKind.Settle, default, settlement, default, 0, 0);

    /// <summary>Opens a session, under the terms of the replica that proposes it.</summary>
    public static Command OpenSession() => new(CommandKind.OpenSession, default, default, default, 0, 0, new WriteIdentity.Opening());

    /// <summary>Closes a session.</summary>
    public static Command CloseSession(SessionId session) =>
        new(CommandKind.CloseSession, default, default, default, 0, 0, new WriteIdentity.Closing(session));
}
