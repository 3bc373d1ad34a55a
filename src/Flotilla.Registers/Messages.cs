using Flotilla.Registers.Overlays;

namespace Flotilla.Registers;

/// <summary>
/// A message between two voters of a shard in a leaderless mode. A closed union. The transport adds the group, the sender and its
/// incarnation. A replica answers only in the epoch that it has open, and ignores other messages; the sender retries. Messages may be lost,
/// late, repeated and reordered.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's
/// state is frozen, and each replica stores new writes in its own <i>overlay</i> on top of that state. A <i>stamp</i> is the version of a
/// write, plus a flag that says whether the value has expired. An <i>item</i> is a key with its stamp and its value or tombstone.</para>
/// </summary>
/// <param name="Epoch">The epoch of the sender.</param>
public closed record RegisterMessage(RegisterEpoch Epoch);

/// <summary>
/// Asks for the receiver's stamp of a key. This is the first phase of quorum reads and writes (the ABD algorithm: Attiya, Bar-Noy and Dolev
/// 1995; Lynch and Shvartsman 1997 for several writers).
/// </summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">Identifies the request.</param>
/// <param name="Key">The key.</param>
/// <param name="WantsItem">For a read: the reply contains the item if it is newer than <paramref name="Above"/>.</param>
/// <param name="Above">The stamp that the sender has itself.</param>
public sealed record Query(
    RegisterEpoch Epoch,
    QuestionId Question,
    ReadOnlyMemory<byte> Key,
    bool WantsItem,
    Stamp Above) : RegisterMessage(Epoch);

/// <summary>Answers <see cref="Query"/>, once its content is durable.</summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">The request.</param>
/// <param name="Stamp">The newest stamp on the sender's disk, in the overlay or in the state below it.</param>
/// <param name="Item">The item, if it was requested and is newer than the receiver's; otherwise null.</param>
/// <param name="NoSpace">The sender's disk is full, so it would not store a write.</param>
public sealed record QueryReply(
    RegisterEpoch Epoch,
    QuestionId Question,
    Stamp Stamp,
    Item? Item,
    bool NoSpace = false) : RegisterMessage(Epoch);

/// <summary>Asks for a range of the receiver's overlay. A scan sends it to every voter.</summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">Identifies the request.</param>
/// <param name="From">The first key of the range (inclusive).</param>
/// <param name="Prefix">Only keys with this prefix; empty for all.</param>
/// <param name="Limit">The number of items that the scan can use, from 1 on.</param>
public sealed record RangeQuery(
    RegisterEpoch Epoch,
    QuestionId Question,
    ReadOnlyMemory<byte> From,
    ReadOnlyMemory<byte> Prefix,
    int Limit) : RegisterMessage(Epoch);

/// <summary>
/// Answers <see cref="RangeQuery"/>, once its content is durable. It covers every key from the start of the range to the last
/// item. Keys without an item are as new as in the state below the overlay.
/// </summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">The request.</param>
/// <param name="Items">The items of the overlay, in the order of keys, including tombstones.</param>
/// <param name="IsLast">The reply also covers all keys after the last item.</param>
public sealed record RangeReply(RegisterEpoch Epoch, QuestionId Question, IReadOnlyList<Item> Items, bool IsLast) : RegisterMessage(Epoch);

/// <summary>Asks the receiver to store an item, unless it has a newer one. The second phase of writes and reads.</summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">Identifies the request.</param>
/// <param name="Item">The item.</param>
/// <param name="ForRead">The item is the write-back of a read. A replica with a full disk still stores such items, up to a small
/// limit.</param>
public sealed record Store(RegisterEpoch Epoch, QuestionId Question, Item Item, bool ForRead = false) : RegisterMessage(Epoch);

/// <summary>Answers <see cref="Store"/>: the item or a newer one is on the sender's disk.</summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">The request.</param>
public sealed record Stored(RegisterEpoch Epoch, QuestionId Question) : RegisterMessage(Epoch);

/// <summary>Sends writes to another voter in mode async. The receiver stores each item, unless it has a newer one.</summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">Identifies the batch.</param>
/// <param name="Items">The items, with unique keys.</param>
public sealed record Spread(RegisterEpoch Epoch, QuestionId Question, IReadOnlyList<Item> Items) : RegisterMessage(Epoch);

/// <summary>Answers <see cref="Spread"/>: all items, or newer ones, are on the sender's disk.</summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">The batch.</param>
public sealed record SpreadReply(RegisterEpoch Epoch, QuestionId Question) : RegisterMessage(Epoch);

/// <summary>Starts a comparison of two overlays (anti-entropy; Dynamo 2007, section 4.7).</summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">Identifies the comparison.</param>
/// <param name="Groups">The sum of the digests of each group of slots, in order.</param>
public sealed record Compare(RegisterEpoch Epoch, QuestionId Question, IReadOnlyList<ulong> Groups) : RegisterMessage(Epoch);

/// <summary>Answers <see cref="Compare"/>.</summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">The comparison.</param>
/// <param name="Groups">Some of the groups with different sums; empty if all are equal.</param>
/// <param name="Slots">The digests of the non-empty slots in these groups. Those of other slots are 0.</param>
public sealed record CompareReply(
    RegisterEpoch Epoch,
    QuestionId Question,
    IReadOnlyList<int> Groups,
    IReadOnlyList<SlotDigest> Slots) : RegisterMessage(Epoch);

/// <summary>The sender's keys in a slot with different digests, one range at a time.</summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">Identifies the page.</param>
/// <param name="Slot">The slot.</param>
/// <param name="After">The range starts after this key; empty for the first key.</param>
/// <param name="Keys">All keys of the sender in the range, in order. The range ends with the last of them.</param>
/// <param name="IsLast">The range extends to the end of the slot, and not only to the last listed key.</param>
public sealed record Page(
    RegisterEpoch Epoch,
    QuestionId Question,
    ushort Slot,
    ReadOnlyMemory<byte> After,
    IReadOnlyList<KeyStamp> Keys,
    bool IsLast) : RegisterMessage(Epoch);

/// <summary>Answers <see cref="Page"/>, once its content is durable.</summary>
/// <param name="Epoch">The epoch.</param>
/// <param name="Question">The page.</param>
/// <param name="Newer">Items that are newer at the sender, or exist only there.</param>
/// <param name="Wanted">Keys that are newer at the receiver, or exist only there.</param>
/// <param name="Through">The last compared key. The next page continues after it.</param>
/// <param name="IsLast">The slot is complete.</param>
public sealed record PageReply(
    RegisterEpoch Epoch,
    QuestionId Question,
    IReadOnlyList<Item> Newer,
    IReadOnlyList<ReadOnlyMemory<byte>> Wanted,
    ReadOnlyMemory<byte> Through,
    bool IsLast) : RegisterMessage(Epoch);

/// <summary>
/// Reads a range of an overlay for the leader that ends an epoch: all items, or only those that differ from the leader's.
/// </summary>
/// <param name="Epoch">The epoch that ends.</param>
/// <param name="Question">Identifies the request.</param>
/// <param name="After">The range starts after this key; empty for the first key.</param>
/// <param name="Known">The end of the range, and digests of the leader's items in it. Null: all items after
/// <paramref name="After"/>.</param>
public sealed record MergeQuery(
    RegisterEpoch Epoch,
    QuestionId Question,
    ReadOnlyMemory<byte> After,
    StretchDigests? Known = null) : RegisterMessage(Epoch);

/// <summary>
/// Answers <see cref="MergeQuery"/>. A replica sends it only after it has applied the Seal entry and recorded that on its disk, so the
/// overlay no longer changes.
/// </summary>
/// <param name="Epoch">The epoch that ends.</param>
/// <param name="Question">The request.</param>
/// <param name="Items">
/// Items of the overlay, in the order of keys, including tombstones. They include everything that the leader lacks.
/// </param>
/// <param name="IsLast">The range has no items after the last one.</param>
public sealed record MergeReply(RegisterEpoch Epoch, QuestionId Question, IReadOnlyList<Item> Items, bool IsLast) : RegisterMessage(Epoch);

/// <summary>The digest of one slot of an overlay.</summary>
public readonly record struct SlotDigest(ushort Slot, ulong Digest);
