using Flotilla.Raft;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>A shard that takes part in a transaction. Two groups may have had the same shard number, so the group is included.</summary>
public readonly record struct Party(ShardId Shard, GroupId Group);

/// <summary>
/// Identifies the prepared writes of one shard (its <em>part</em>): by the shard, and the log index of the Prepare entry.
/// </summary>
public readonly record struct PartName(Party Party, LogIndex Index);

/// <summary>
/// One run of the two-phase commit for a transaction (docs/internals/transactions.md). After a conflict or a timeout, the gateway that
/// drives the transaction starts a new attempt.
/// </summary>
/// <param name="Id">The unique ID of the attempt.</param>
/// <param name="Anchor">The shard that decides whether the attempt commits, and stores that decision.</param>
/// <param name="Number">
/// Protects against late messages. When the anchor deletes a decision, it stops accepting attempts with that number or a lower one.
/// </param>
/// <param name="AgeMs">How long the transaction had been running before this attempt.</param>
/// <param name="TimeoutMs">After this time, the shards end the attempt without its gateway.</param>
public sealed record TransactionAttempt(UInt128 Id, Party Anchor, ulong Number, long AgeMs, int TimeoutMs)
{
    /// <summary>The timeout of a transaction's first attempt.</summary>
    public const int FirstTimeoutMs = 1000;

    /// <summary>The longest timeout of an attempt.</summary>
    public const int MaxTimeoutMs = 8000;

    private const int SimilarAgeMs = 250;

    /// <summary>
    /// The attempt's <see cref="Id"/>, packed into a version. A commit result carries it, because a stored result may come from
    /// another attempt.
    /// </summary>
    public Version Mark => new(0, 0, (ulong)(Id >> 64), (ulong)Id);

    /// <summary>The gateway's wall clock at the transaction's first attempt; 0 after <see cref="AsInOrder"/>.</summary>
    public long BornMs { get; init; }

    /// <summary>
    /// The priority in a conflict; the lower rank wins. Ordered attempts (<see cref="AsInOrder"/>) come first. Then the older transaction
    /// wins, by its age in steps of 250 ms, and between similar ages by its start time. With exact ages alone, two transactions would take
    /// turns defeating each other with their newest attempts. With start times alone, a gateway with a slow clock would always win.
    /// </summary>
    internal (bool IsUnordered, long NegatedAge, long BornMs, UInt128 Id) Rank => (BornMs > 0, -AgeMs / SimilarAgeMs, BornMs, Id);

    /// <summary>
    /// Returns this attempt as an <em>ordered</em> one, which locks its shards one at a time, by shard number. To prevent deadlocks, steps
    /// that lock out of this order never wait for an ordered attempt.
    /// </summary>
    public TransactionAttempt AsInOrder() => this with { BornMs = 0 };
}
