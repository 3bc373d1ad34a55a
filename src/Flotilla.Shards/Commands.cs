using Flotilla.Data;
using Flotilla.Topology;

namespace Flotilla.Shards;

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
    /// Adds stored idempotency keys from a backup to those of the key's slot (<see cref="ExactlyOnce.RestoredKeys"/>).
    /// The record does not change.
    /// </summary>
    LearnKeys = 9,

    /// <summary>
    /// Executes several commands for keys of one slot, all or none (<see cref="AtomicBatch"/>). Logs may contain it
    /// since format level <see cref="Raft.Membership.FormatLevel.Batches"/>.
    /// </summary>
    Atomic = 10,

    /// <summary>
    /// Fails unless the record's version is <see cref="Command.Expected"/>; with no version, unless there is no record.
    /// Writes nothing. Only in atomic batches.
    /// </summary>
    Check = 11,

    /// <summary>
    /// Runs Redis commands (<see cref="Redis.RedisBatch"/>). Logs may contain it since format level
    /// <see cref="Raft.Membership.FormatLevel.RedisCommands"/>.
    /// </summary>
    RedisBatch = 12,

    /// <summary>
    /// Gives the record a new version, and <see cref="Command.TtlMs"/> as its time to live. Logs may contain it since format level
    /// <see cref="Raft.Membership.FormatLevel.Expiries"/>. Not in atomic batches, whose work it would make unbounded.
    /// </summary>
    Expire = 13,

    /// <summary>A <see cref="RedisBatch"/> that only reads (<see cref="Redis.RedisRead"/>). A log holds none.</summary>
    RedisRead = 14,

    /// <summary>A blocked Redis client asks for its turn (<see cref="Redis.Blocking.WaitMessage"/>). A log holds none.</summary>
    RedisWait = 15,

    /// <summary>
    /// A <see cref="Transactions.TransactionStep"/>. Logs may contain it, and the next kind, since format level
    /// <see cref="Raft.Membership.FormatLevel.Transactions"/>.
    /// </summary>
    Transact = 16,

    /// <summary>A <see cref="Transactions.Settlement"/>. It has no key. Logs use 17 and 19 to 21 for other kinds.</summary>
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

    /// <summary>Whether the command only reads, and so stays out of the log.</summary>
    public bool IsRead => Kind is CommandKind.Get or CommandKind.RedisRead or CommandKind.RedisWait;

    /// <summary>Whether the command names a key. Settlements, and the opening and the closing of a session, do not.</summary>
    public bool NamesKey => Kind is not (CommandKind.OpenSession or CommandKind.CloseSession or CommandKind.Settle);

    /// <summary>Whether the register modes support the command: a put or a delete that does not depend on the record.</summary>
    public bool FitsRegisters => Kind is CommandKind.Put or CommandKind.Delete && !KeepsExpiry;

    /// <summary>The lowest format level at which logs and messages between nodes may contain the command.</summary>
    public int Level => CommandRules.LevelOf(in this);

    /// <summary>
    /// A digest of the command without its <see cref="WriteIdentity"/>. It is equal for all attempts, and for other commands only
    /// by chance.
    /// </summary>
    public UInt128 Digest() => ExactlyOnce.Digest128.Of(in this);

    /// <summary>Reads a record.</summary>
    public static Command Get(ReadOnlyMemory<byte> key) => new(CommandKind.Get, key, default, default, 0, 0);

    /// <summary>Writes a value.</summary>
    public static Command Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long ttlMs = 0) =>
        new(CommandKind.Put, key, value, default, ttlMs, 0);

    /// <summary>Removes a record.</summary>
    public static Command Delete(ReadOnlyMemory<byte> key) => new(CommandKind.Delete, key, default, default, 0, 0);

    /// <summary>Writes a value over exactly one version.</summary>
    public static Command CompareAndSwap(ReadOnlyMemory<byte> key, Data.Version expected, ReadOnlyMemory<byte> value, long ttlMs = 0) =>
        new(CommandKind.CompareAndSwap, key, value, expected, ttlMs, 0);

    /// <summary>Writes a value where there is none.</summary>
    public static Command PutIfAbsent(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long ttlMs = 0) =>
        new(CommandKind.PutIfAbsent, key, value, default, ttlMs, 0);

    /// <summary>Adds to a counter. One without an expiry gets <paramref name="ttlMs"/>.</summary>
    public static Command Increment(ReadOnlyMemory<byte> key, long delta, long ttlMs = 0) =>
        new(CommandKind.Increment, key, default, default, ttlMs, delta) { KeepsExpiry = ttlMs != 0 };

    /// <summary>Sets a record's time to live, or for 0 removes its expiry.</summary>
    public static Command Expire(ReadOnlyMemory<byte> key, long ttlMs) => new(CommandKind.Expire, key, default, default, ttlMs, 0);

    /// <summary>Removes exactly one version.</summary>
    public static Command CompareAndDelete(ReadOnlyMemory<byte> key, Data.Version expected) =>
        new(CommandKind.CompareAndDelete, key, default, expected, 0, 0);

    /// <summary>Adds recorded idempotency keys.</summary>
    /// <param name="key">Any key of the slot that they belong to.</param>
    /// <param name="keys">1 to <see cref="ExactlyOnce.RestoredKeys.MaxPerCommand"/> keys, each as
    /// <see cref="ExactlyOnce.RestoredKey.Encoded"/>.</param>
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

    /// <summary>Carries an encoded <see cref="Transactions.Settlement"/>.</summary>
    public static Command Settle(ReadOnlyMemory<byte> settlement) => new(CommandKind.Settle, default, settlement, default, 0, 0);

    /// <summary>Opens a session, under the terms of the replica that proposes it.</summary>
    public static Command OpenSession() => new(CommandKind.OpenSession, default, default, default, 0, 0, new WriteIdentity.Opening());

    /// <summary>Closes a session.</summary>
    public static Command CloseSession(SessionId session) =>
        new(CommandKind.CloseSession, default, default, default, 0, 0, new WriteIdentity.Closing(session));
}

/// <summary>
/// How a command or a read ended. Append-only, because the values are on the wire. Every code except
/// <see cref="Indeterminate"/> is definite for the attempt that it answers.
/// </summary>
public enum ResultCode : byte
{
    /// <summary>The command was applied, or the record read.</summary>
    Ok = 0,

    /// <summary>No such record, for a read, a delete or a change of its expiry.</summary>
    NotFound = 1,

    /// <summary>
    /// A condition did not hold; nothing was written. <see cref="CommandResult.Version"/> is the record's version, or
    /// none if there is no record.
    /// </summary>
    VersionMismatch = 2,

    /// <summary>The command is not valid for the record, for example an increment of text. Nothing was written.</summary>
    BadRequest = 3,

    /// <summary>This replica does not lead the shard; nothing was written.</summary>
    NotLeader = 4,

    /// <summary>
    /// This shard does not own the key's slot; nothing was written. If the shard owned it before, the result names the
    /// new owner (<see cref="Moves.MovedHint"/>).
    /// </summary>
    NotOwner = 5,

    /// <summary>Too many requests wait; nothing was written. Retry later.</summary>
    Overloaded = 6,

    /// <summary>No leader was found in time; nothing was written.</summary>
    NoQuorum = 7,

    /// <summary>The write may be in a log: it may have taken effect, or may still do so.</summary>
    Indeterminate = 8,

    /// <summary>
    /// The slot is frozen because it moves to another shard, usually for milliseconds. Nothing was written or read; wait and retry.
    /// </summary>
    SlotMoving = 9,

    /// <summary>A key or value over the limit; nothing was written.</summary>
    TooLarge = 10,

    /// <summary>
    /// The shard does not keep the session, or the sequence in it (any more), or the register epoch of a retried write
    /// is over. <em>This</em> attempt was not executed, but an earlier one may have been. So the code is definite for a
    /// first attempt; for a retry it means <see cref="Indeterminate"/>.
    /// </summary>
    SessionExpired = 11,

    /// <summary>The idempotency key is stored for another command; nothing was written. This result is not stored.</summary>
    KeyReused = 12,

    /// <para>The log time has reached the end time of the idempotency key, or that end is further ahead than a key
    /// lives. This attempt was not executed, but an earlier one may have been, as for <see cref="SessionExpired"/>. The
    /// log time is the counter of <see cref="CommandResult.Version"/>.</para>
    /// <para>Without a counter, the key belongs to a stretch of the shard's log that is over (<c>LogKeys</c>). No attempt was
    /// executed or will be. The version's epochs then name the current stretch; they are none while a register epoch runs.</para>
    KeyExpired = 13,

    /// <summary>
    /// A replica that must hold every write does not answer (<see cref="ReplicaOptions.SyncSilenceMs"/>); nothing was
    /// written. <see cref="CommandResult.Value"/> is its node's id. Without a value: the replicas differ (<c>Raft.Checksums.cs</c>).
    /// </summary>
    ReplicaUnavailable = 14,

    /// <summary>
    /// The keys of a batch belong to several slots, and it is no part of a transaction. Nothing was read or written.
    /// </summary>
    CrossShard = 15,

    /// <summary>
    /// The shard takes such requests another way now: by its log instead of its registers, or the reverse
    /// (docs/internals/registers.md). Nothing was done. The gateway looks up the way and retries; clients never see this code.
    /// </summary>
    InOtherMode = 16,

    /// <summary>
    /// The shard's mode does not support the request: a condition, an increment or an idempotency key in a register
    /// mode. Nothing was written.
    /// </summary>
    UnsupportedInMode = 17,

    /// <summary>
    /// In a register mode: the disks that should store the write are full, on the nodes that
    /// <see cref="CommandResult.Value"/> names, or this node has no memory for it. Nothing was written. Another voter
    /// may have room. Once every voter has said this, the gateway returns <see cref="Overloaded"/> to the client.
    /// </summary>
    NoRoom = 18,

    /// <summary>
    /// The shard's log can't contain the command until the upgrade of the cluster is finished (<c>flotilla upgrade
    /// finish</c>). Nothing was written.
    /// </summary>
    NeedsUpgrade = 19,

    /// <summary>
    /// The caller has no right to do this; nothing was read or written. Only the process that the client asks decides that, so no
    /// message between nodes has this code.
    /// </summary>
    Forbidden = 20,

    /// <summary>
    /// The process that the client asks met a defect, and nothing was written. No message between nodes has this code either.
    /// </summary>
    Internal = 21,

    /// <summary>An open transaction holds a key; nothing was written or read. The gateway retries; clients never see this code.</summary>
    Locked = 22,
}

/// <summary>The answer to one <see cref="Command"/> or one get.</summary>
/// <param name="Code">The result code.</param>
/// <param name="Version">After a write or a get, the record's version; after a mismatch, the version found instead.</param>
/// <param name="Value">The value of a get, or the new number of an increment in decimal; otherwise empty.</param>
public readonly record struct CommandResult(ResultCode Code, Data.Version Version, ReadOnlyMemory<byte> Value)
{
    /// <summary>For a get: when the record expires, in milliseconds since the Unix epoch; 0 for never.</summary>
    public long ExpiresAtMs { get; init; }

    /// <summary>A result that is only a code.</summary>
    public static CommandResult Of(ResultCode code) => new(code, default, default);
}

/// <summary>Bounds of one page of an ordered scan of one shard, or the keys to read together.</summary>
/// <param name="From">The first key (inclusive); empty for the beginning.</param>
/// <param name="Prefix">Only keys with this prefix; empty for all.</param>
/// <param name="Limit">The most records, 1 to 10,000.</param>
/// <param name="MaxBytes">The page ends after about this many bytes of keys and values. It has at least one record.</param>
public readonly record struct ScanRequest(ReadOnlyMemory<byte> From, ReadOnlyMemory<byte> Prefix, int Limit, int MaxBytes)
{
    /// <summary>The most <see cref="Keys"/>.</summary>
    public const int MaxKeys = 1000;

    /// <summary>
    /// Reads only these 1 to <see cref="MaxKeys"/> keys, all from one state and in this order. Between nodes they are distinct and
    /// sorted. Missing records are left out. <c>From</c> and <c>Prefix</c> are then ignored. Null for a scan.
    /// </summary>
    public IReadOnlyList<ReadOnlyMemory<byte>>? Keys { get; init; }

    /// <summary>Also asks for <see cref="ScanPage.Count"/>. If <c>Prefix</c> is that of a Redis database, only its records count.</summary>
    public bool Counts { get; init; }

    /// <summary>The count leaves out the records of Redis databases.</summary>
    public bool CountsNoDatabases { get; init; }

    /// <summary>A range without keys.</summary>
    public static ScanRequest Nothing { get; } = new(From: new byte[] { 1 }, Prefix: new byte[] { 0 }, Limit: 1, MaxBytes: 1);
}

/// <summary>One page of a scan.</summary>
/// <param name="Code">The result code.</param>
/// <param name="Records">The records, in key order. The receiver owns their memory.</param>
/// <param name="More">There may be more records after the last one.</param>
public sealed record ScanPage(ResultCode Code, IReadOnlyList<Record> Records, bool More)
{
    /// <summary>
    /// The slots that the page covers: those that the shard owned in the state that was read. A slot may move between
    /// the pages of two shards. So pages of several shards are complete only if together they cover every slot.
    /// </summary>
    public SlotSet Slots { get; init; } = SlotSet.Empty;

    /// <summary>The number of all records in these slots, if it was asked for and is known without reading them.</summary>
    public long? Count { get; init; }

    /// <summary>
    /// For <see cref="ScanRequest.Keys"/>: if two pages have the same number, the missing keys were missing all the time between them.
    /// 0 below <see cref="Raft.Membership.FormatLevel.Transactions"/>.
    /// </summary>
    public ulong Absences { get; init; }
}
