using Flotilla.Raft;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;

namespace Flotilla.Shards.Hosting.Moves;

/// <summary>
/// A message between the leaders of two shards, while the <em>source</em> moves slots to the <em>target</em>. The source offers the slots,
/// sends their records in chunks, gets the target's promise, freezes the slots, and asks the target to accept them. The target
/// <em>stages</em> the chunks: it stores them, but does not serve them yet.
/// <para>The nested records are all cases, and each says who sends it. Messages may be lost, late, repeated or out of order, and may come
/// from replaced leaders. That can only delay a move.</para>
/// </summary>
/// <param name="Id">The move.</param>
/// <param name="From">The shard that sends the message, and gets the answers.</param>
public closed record MoveMessage(MoveId Id, ShardId From)
{
    /// <summary>Source: start to receive these slots, or start again with this attempt.</summary>
    public sealed record Offer(MoveId Id, ShardId From, MoveAttempt Attempt, SlotEpochs Slots, IReadOnlyList<SlotSet> Lineages)
        : MoveMessage(Id, From);

    /// <summary>Source: a chunk to stage.</summary>
    public sealed record Data(MoveId Id, ShardId From, MoveAttempt Attempt, uint Number, ReadOnlyMemory<byte> Items)
        : MoveMessage(Id, From)
    {
        /// <summary>
        /// The source's leader is on another node, so this node's throttle has not counted the chunk yet. Not on the wire.
        /// </summary>
        public bool IsFromOtherNode { get; init; }
    }

    /// <summary>Source: nearly all data was sent; promise to accept.</summary>
    public sealed record Ready(MoveId Id, ShardId From, MoveAttempt Attempt) : MoveMessage(Id, From);

    /// <summary>Source: the slots are frozen and all data was sent; accept.</summary>
    public sealed record Decide(MoveId Id, ShardId From, MoveAttempt Attempt, uint Chunks, UInt128 Digest, long LogTimeMs)
        : MoveMessage(Id, From)
    {
        /// <summary>See <see cref="ShardLogEntry.Accept.Renewal"/>.</summary>
        public Renewal Renewal { get; init; }

        /// <summary>See <see cref="ShardLogEntry.Accept.ReachedWallMs"/>.</summary>
        public long ReachedWallMs { get; init; }
    }

    /// <summary>Source: the move takes too long; abort it, unless it is accepted already.</summary>
    public sealed record GiveUp(MoveId Id, ShardId From) : MoveMessage(Id, From);

    /// <summary>Source: this move is over, and so are all moves from here to this target that began at or before log index Floor.</summary>
    public sealed record Over(MoveId Id, ShardId From, LogIndex Floor) : MoveMessage(Id, From);

    /// <summary>Target: the state of the move, as applied there.</summary>
    /// <param name="Id">The move.</param>
    /// <param name="From">The target.</param>
    /// <param name="State">The state.</param>
    /// <param name="Attempt">The attempt whose data the target takes.</param>
    /// <param name="Chunks">The number of staged chunks of this attempt.</param>
    /// <param name="Digests">The digests of the staged slots, in order. Only in the answer to an offer, before the first chunk.</param>
    public sealed record Answer(
        MoveId Id, ShardId From, TargetState State, MoveAttempt Attempt, uint Chunks, IReadOnlyList<UInt128>? Digests)
        : MoveMessage(Id, From)
    {
        /// <summary>Chunks exceed the rate limit of the target's node. Until the next answer, send only what can't wait.</summary>
        public bool RequestsPause { get; init; }

        /// <summary>The time of the target. Only with <see cref="Digests"/>, and from format level 10 on.</summary>
        public ShardClock? Clock { get; init; }
    }
}

/// <summary>The state of a move at its target. It is on the wire, so it is explicit and append-only.</summary>
public enum TargetState : byte
{
    /// <summary>The target does not know the move.</summary>
    Unknown = 0,

    /// <summary>The target takes chunks.</summary>
    Staging = 1,

    /// <summary>The target takes chunks, and has promised to accept.</summary>
    Prepared = 2,

    /// <summary>The target owns the slots.</summary>
    Accepted = 3,

    /// <summary>The target will never accept the move.</summary>
    Aborted = 4,

    /// <summary>The target knows that the move is over.</summary>
    Over = 5,

    /// <summary>Not now: the target's ring does not assign it the slots.</summary>
    NotDesired = 6,

    /// <summary>Not now: the target is leaving, has the slots in another move, or must still purge them.</summary>
    Busy = 7,
}
