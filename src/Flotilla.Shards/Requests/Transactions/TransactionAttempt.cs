using Flotilla.Raft;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>A shard that takes part in a transaction. Two groups may have had the same shard number, so the group is included.</summary>
public readonly record struct Party(ShardId Shard, GroupId Group);

/// <summary>Names a part by its shard, and the entry that has prepared it.</summary>
public readonly record struct PartName(Party Party, LogIndex Index);

/// <summary>One attempt of a gateway to run a transaction (docs/internals/transactions.md).</summary>
/// <param name="Id">The unique ID of the attempt.</param>
/// <param name="Anchor">The only shard that can decide the attempt.</param>
/// <param name="Number">The attempt can be decided only while the anchor's floor is not above this number.</param>
/// <param name="AgeMs">How long the transaction had been running before this attempt.</param>
/// <param name="TimeoutMs">After this time, the shards end the attempt without its gateway.</param>
public sealed record TransactionAttempt(UInt128 Id, Party Anchor, ulong Number, long AgeMs, int TimeoutMs)
{
    /// <summary>The timeout of a transaction's first attempt.</summary>
    public const int FirstTimeoutMs = 1000;

    /// <summary>The longest timeout of an attempt.</summary>
    public const int MaxTimeoutMs = 8000;

    private const int SimilarMs = 250;

    /// <summary>
    /// The version that identifies this attempt in its commit result, since a stored result may come from another attempt.
    /// </summary>
    public Version Mark => new(0, 0, (ulong)(Id >> 64), (ulong)Id);

    /// <summary>The gateway's wall clock at the transaction's first attempt; 0 after <see cref="AsInOrder"/>.</summary>
    public long BornMs { get; init; }

    /// <summary>
    /// The priority in conflicts: lower for older transactions. If only the age counted, two transactions would take turns defeating each
    /// other with their newest attempts. If only the start time counted, a gateway with a slow clock would always win. So the start time
    /// decides between similar ages. Ordered attempts come before all others.
    /// </summary>
    internal (bool, long, long, UInt128) Rank => (BornMs > 0, -AgeMs / SimilarMs, BornMs, Id);

    /// <summary>
    /// Returns this attempt as an ordered one, which locks its shards by shard number. No out-of-order step waits for it.
    /// </summary>
    public TransactionAttempt AsInOrder() => this with { BornMs = 0 };
}
