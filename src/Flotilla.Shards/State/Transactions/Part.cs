using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Redis.Notifications;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Records;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Transactions;

/// <summary>
/// The prepared writes of one shard in a two-phase commit (docs/internals/transactions.md). The shard has run its <em>share</em> of the
/// transaction, which is the commands for its own keys, but has not applied the changes. The keys stay locked until the shard learns the
/// decision of the <em>anchor</em>, the shard that commits or aborts the transaction. Immutable.
/// </summary>
/// <remarks>
/// <code>
/// part   = attempt  index:varint  logTime:varint  version  due:varint  isPin:u8  source:u8  list of key:bytes  list of change
///          [list of overwritten:bytes  subStep:varint]     only if source is 2
/// source = 0 for an atomic batch, 1 for Redis, 2 for Redis with overwritten values
/// change = key:bytes  wasWritten:u8  isNew:u8  (0 | 1  value:bytes  expiresAt:varint | 2  value:bytes  expiresAt:varint  sub:varint)
///          2: a write of a pipeline, with the last number of its own version; since FormatLevel.OrderedPipelines
/// </code>
/// </remarks>
/// <param name="Attempt">The attempt that the part belongs to.</param>
/// <param name="Index">The entry that prepared the part.</param>
/// <param name="LogTimeMs">
/// The log time of the Prepare. The share has run at this time, and a commit applies its changes as of this time. So the records of the
/// locked keys are not removed meanwhile, even if their expiry time passes.
/// </param>
public sealed record Part(TransactionAttempt Attempt, LogIndex Index, long LogTimeMs)
{
    private const int BytesBesideKey = 128;
    private const int BytesBesideValue = 40;

    // The values of the byte "source" in the encoding.
    private const byte FromAtomicBatch = 0;
    private const byte FromRedis = 1;
    private const byte FromRedisWithOverwritten = 2;

    // The values of the byte that says what follows in the encoding of a change.
    private const byte NoRecord = 0;
    private const byte PlainRecord = 1;
    private const byte JournaledRecord = 2;

    /// <summary>The version that the part's writes get, each with the epoch of its own slot.</summary>
    internal Version Version { get; init; }

    /// <summary>
    /// The earliest expiry time of the locked keys' records that were alive at the Prepare; <see cref="long.MaxValue"/> if none expires.
    /// </summary>
    internal long DueMs { get; init; }

    /// <summary>
    /// Whether the part only blocks writers while its keys are read, and is never committed (<see cref="StepKind.Pin"/>).
    /// </summary>
    internal bool IsPin { get; init; }

    /// <summary>Whether the share is a Redis transaction rather than an atomic batch.</summary>
    internal bool IsOfRedis { get; init; }

    /// <summary>The locked keys.</summary>
    internal ReadOnlyMemory<byte>[] Keys { get; init; } = [];

    /// <summary>The changes that are applied if the transaction commits.</summary>
    internal ChangeSet.Change[] Changes { get; init; } = [];

    /// <summary>The keyspace notifications of the part's Redis commands. Not part of the state, so a restart loses them.</summary>
    internal KeyEvent[] Events { get; init; } = [];

    /// <summary>
    /// The values of the MSETs that were coalesced into this transaction, oldest first; usually empty. When several MSETs of the same keys
    /// are queued at the node that coordinates them, they share one two-phase commit, and only the last MSET's values are stored. Watchers
    /// must still see every write, so the commit sends them these earlier values too (<see cref="TransactionStep.Overwritten"/>).
    /// </summary>
    internal ReadOnlyMemory<byte>[] Overwritten { get; init; } = [];

    /// <summary>
    /// The difference in <c>Sub</c>, the last number of a version, between two consecutive writes of the Prepare's log entry. The commit
    /// computes the versions of the <see cref="Overwritten"/> values by counting back from <see cref="Version"/> in steps of this size.
    /// <para>The step is 1 at first. It becomes 65,536 with the shard's first restore or forced recovery, because from then on the low 16
    /// bits of <c>Sub</c> identify that event (<see cref="Renewal"/>). A recovery may happen between the Prepare and the commit, so the
    /// part stores the step that applied at the Prepare.</para>
    /// </summary>
    internal ulong SubStep { get; init; }

    /// <summary>The approximate memory that the part takes.</summary>
    internal long Bytes =>
        Keys.Sum(static key => (long)key.Length + BytesBesideKey)
        + Overwritten.Sum(static value => (long)value.Length + BytesBesideValue)
        + Changes.Sum(static change => (long)change.Key.Length + change.Value.Length + BytesBesideKey);

    internal static Part Read<T>(ref EncodedReader<T> reader)
        where T : IMalformed
    {
        var part = new Part(reader.Attempt(), reader.Index(), reader.Ms())
        {
            Version = reader.Version(),
            DueMs = reader.Ms(),
            IsPin = ReadFlag(ref reader),
        };
        var source = reader.Int32(0, FromRedisWithOverwritten);
        return part with
        {
            IsOfRedis = source != FromAtomicBatch,
            Keys = reader.List(static (ref from) => from.Bytes()),
            Changes = reader.List(static (ref from) =>
            {
                var key = from.Bytes();
                var wasWritten = ReadFlag(ref from);
                var isNew = ReadFlag(ref from);
                var content = from.Int32(NoRecord, JournaledRecord);
                Record? record = content == NoRecord ? null : new Record(key, from.Bytes(), default, from.Ms());
                if (content == JournaledRecord)
                {
                    record = record!.Value with { Version = Version.None with { Sub = from.Varint(ulong.MaxValue) } };
                }

                return new ChangeSet.Change(key, record, wasWritten, isNew) { IsJournaled = content == JournaledRecord };
            }),
            Overwritten = source == FromRedisWithOverwritten ? reader.List(static (ref from) => from.Bytes()) : [],
            SubStep = source == FromRedisWithOverwritten ? reader.Varint(ulong.MaxValue) : 0,
        };
    }

    internal void Write(EncodedWriter writer)
    {
        writer.Attempt(Attempt);
        writer.Varint(Index.Value);
        writer.Varint((ulong)LogTimeMs);
        writer.Version(Version);
        writer.Varint((ulong)DueMs);
        writer.Append([Convert.ToByte(IsPin), SourceByte()]);
        writer.List(Keys, static (to, key) => to.Bytes(key.Span));
        writer.List(Changes, static (to, change) =>
        {
            to.Bytes(change.Key.Span);
            to.Append([Convert.ToByte(change.WasWritten), Convert.ToByte(change.IsNew), ContentOf(in change)]);
            if (change.Record is { } record)
            {
                to.Bytes(record.Value.Span);
                to.Varint((ulong)record.ExpiresAtMs);
                if (change.IsJournaled)
                {
                    to.Varint(record.Version.Sub);
                }
            }
        });
        if (Overwritten.Length > 0)
        {
            writer.List(Overwritten, static (to, value) => to.Bytes(value.Span));
            writer.Varint(SubStep);
        }
    }

    /// <summary>
    /// Whether a read of one of the part's keys must wait for the transaction's outcome. <paramref name="firstBlockedAt"/> is the last
    /// applied entry at the time when the read first had to wait.
    /// <para>A read does not wait for a part that was prepared after that entry. It is ordered just before such a part, so that a series of
    /// transactions cannot starve it.</para>
    /// <para>That order becomes impossible once the log time reaches <see cref="DueMs"/>, so the read then waits after all. The lock keeps
    /// an expired record stored, but a read judges expiry by the current log time, and would report the key as missing. The transaction
    /// has seen the same record alive, so it cannot come after that read.</para>
    /// </summary>
    internal bool HoldsUp(LogIndex firstBlockedAt, long logTimeMs) => !IsPin && (Index <= firstBlockedAt || DueMs <= logTimeMs);

    private byte SourceByte()
    {
        if (Overwritten.Length > 0)
        {
            return FromRedisWithOverwritten;
        }

        return IsOfRedis ? FromRedis : FromAtomicBatch;
    }

    private static byte ContentOf(in ChangeSet.Change change) => change switch
    {
        { IsRemoval: true } => NoRecord,
        { IsJournaled: true } => JournaledRecord,
        _ => PlainRecord,
    };

    private static bool ReadFlag<T>(ref EncodedReader<T> reader)
        where T : IMalformed => reader.Int32(0, 1) == 1;
}
