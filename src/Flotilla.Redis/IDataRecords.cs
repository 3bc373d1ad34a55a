using Flotilla.Data;
using Flotilla.Primitives;

namespace Flotilla.Redis;

/// <summary>
/// The records and the clock that a Redis command sees, under the keys that its client uses. "In a log" means that the command is applied
/// from a shard's Raft log. Every replica then runs it, and all must get the same result.
/// </summary>
internal interface IDataRecords
{
    /// <summary>The time that the expiry times of the records are compared with, in milliseconds. In a log it is the log time.</summary>
    long NowMs { get; }

    /// <summary>The hash fields that have expired by this time count as missing.</summary>
    long LogTimeMs => NowMs;

    /// <summary>Converts between <see cref="NowMs"/> and the times that clients give and see.</summary>
    ShardTime Time => default;

    /// <summary><see cref="NowMs"/> as clients see it, in milliseconds since the Unix epoch. Streams store this time.</summary>
    long WallMs => Time.ToWall(NowMs);

    /// <summary>Whether the records belong to a <see cref="RedisDatabase"/>.</summary>
    bool IsDatabase => false;

    /// <summary>The format level of the log. A release may change a command's reply or effect only from a new level on.</summary>
    int Level => FormatLevel.Newest;

    /// <summary>The limits of a command. In a log they are those of its entry.</summary>
    CommandLimits Limits => new(DataRun.MaxSteps, DataRun.MaxBytes);

    /// <summary>The format level allows collections.</summary>
    bool HasCollections => Level >= ReplayRule.Collections;

    /// <summary>Whether all records are in memory. Replicas differ in this, so no result may depend on it.</summary>
    bool IsInMemory => true;

    /// <summary>The milliseconds since an earlier <see cref="WallMs"/>.</summary>
    long ElapsedSince(long wallMs) => Time.ElapsedSince(wallMs, NowMs);

    /// <summary>Whether a command may use a key that is not among its arguments: it is valid, and of the same slot.</summary>
    bool MayUse(ReadOnlyMemory<byte> key) => false;

    /// <summary>A seed for commands that pick random members. In a log it is the same at all replicas.</summary>
    ulong NextChance() => 0;

    /// <summary>Requests records from the disk. Their sizes are unknown, so they may be evicted before they are used.</summary>
    void Prefetch(IEnumerable<byte[]> keys)
    {
    }

    /// <summary>Reads a page by its whole key. False if it must come from the disk.</summary>
    bool TryFetchPage(ReadOnlyMemory<byte> key, out ReadOnlyMemory<byte> page) => throw new CommandInterruptedException(
        "ERR this hash is too large for one reply, and in mode quorum or async for any: use HSCAN in another mode");

    /// <summary>Finds a <see cref="Hashes.FieldTimer"/> by its whole key, even if it is due. Interrupts the command for the disk.</summary>
    bool TryFindTimer(byte[] key, out Record timer) => throw new CommandInterruptedException(
        "ERR this hash has fields with a TTL, so it can't be read in mode quorum or async: run flotilla mode raft");

    /// <summary>
    /// Notes that the command's result depends on whether a field with this expiry time has expired. A read may then have to wait for the
    /// log time, and a script's writes are valid only until that time.
    /// </summary>
    void DependOn(long expiresAtMs)
    {
    }

    /// <summary>Finds a record that has not expired. Its memory is valid until the command ends.</summary>
    bool TryFind(ReadOnlyMemory<byte> key, out Record record);
}
