using Flotilla.Raft;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>A shard that takes part in a transaction. Two groups may have had its number, so the group is named too.</summary>
public readonly record struct Party(ShardId Shard, GroupId Group);

/// <summary>Names a part by its shard, and the entry that has prepared it.</summary>
public readonly record struct PartName(Party Party, LogIndex Index);

/// <summary>One try of a gateway at a transaction (docs/internals/transactions.md).</summary>
/// <param name="Id">No other attempt has it.</param>
/// <param name="Anchor">The only shard that can decide it.</param>
/// <param name="Number">It is decided only while the anchor's floor is not above this.</param>
/// <param name="AgeMs">How long its transaction has tried before.</param>
/// <param name="TimeoutMs">After this time the shards end it without its gateway.</param>
public sealed record TransactionAttempt(UInt128 Id, Party Anchor, ulong Number, long AgeMs, int TimeoutMs)
{
    /// <summary>The patience of a first attempt.</summary>
    public const int FirstTimeoutMs = 1000;

    /// <summary>The longest patience.</summary>
    public const int MaxTimeoutMs = 8000;

    private const int SimilarMs = 250;

    /// <summary>The version in the result of its commit. A stored result may be that of another attempt.</summary>
    public Version Mark => new(0, 0, (ulong)(Id >> 64), (ulong)Id);

    /// <summary>The gateway's wall clock at the transaction's first attempt; 0 after <see cref="AsInOrder"/>.</summary>
    public long BornMs { get; init; }

    /// <summary>
    /// Lower for older transactions. By age alone, two would beat each other in turn with their newest attempts. By birth alone, a slow
    /// clock would always win. So the birth decides between similar ages. Attempts in order come before all others.
    /// </summary>
    internal (bool, long, long, UInt128) Rank => (BornMs > 0, -AgeMs / SimilarMs, BornMs, Id);

    /// <summary>This attempt, as one that waits at its shards in the order of their numbers. No step out of order waits for it.</summary>
    public TransactionAttempt AsInOrder() => this with { BornMs = 0 };
}
