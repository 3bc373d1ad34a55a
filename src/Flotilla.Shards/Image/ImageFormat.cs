using Flotilla.Shards.Requests;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Image;

/// <summary>
/// The format of <em>images</em>: serialized snapshots of a shard's whole state, which backups and lagging followers receive.
/// docs/internals/storage.md has an overview. Images are on disk and on the wire, so the format is explicit and append-only.
/// </summary>
/// <remarks>
/// Numbers and versions are encoded as in log entries (<see cref="CommandCodec"/>): <c>varint</c> is unsigned LEB128 in
/// its shortest form, <c>bytes</c> a varint length and that many bytes, <c>version</c> four varints.
/// <code>
/// block       = number:varint (0, 1, 2 …)  kind:u8  content by kind; the blocks come in this order:
/// header      = "FLSI"  format:u8  lastApplied:varint  lastTerm:varint  logTime:varint (ms)
///               sessions:varint  results:varint  keys:varint  records:varint   (how many of each follow)
///               configuration:bytes (up to 128 KiB)  epochs:bytes (EpochStateCodec; since format 5)
///               in format 7: checksum:varint (not 0; ChecksummedStore)
///               if versions were renewed: modeEpoch:varint  id:varint (not 0)  eventsFrom:varint (only since format level 6)
/// slots       = runs of (epoch:varint  count:varint), 16384 slots in all; epoch 0: not owned
/// ownership   = OwnershipCodec, in one or more blocks
/// transactions = TransactionImage, in any number of blocks
/// guards      = ScriptGuards, in any number of blocks
/// sessions    = SessionBlocks
/// keys        = KeyBlocks
/// records     = RecordBlocks; a large record and its fragments are stored among the others, in key order
/// end         = nothing
/// </code>
/// The meaning of images in earlier formats:
/// <list type="bullet">
/// <item>Format 1 contains idempotency keys in clear text: slot:u16 (big-endian) and key; digest:16 × u8, code:u8 and
/// the answer's value.</item>
/// <item>Formats 1 and 2 have no ownership, and sessions have no lineage or origin: the shard never took part in a
/// move. It is active if it owns a slot, and joining otherwise.</item>
/// <item>Formats 1 to 3 have no mode: the shard is in mode raft.</item>
/// <item>Formats 1 to 4 have no epochs: the shard was never in mode quorum or async, and no entry has changed its
/// members. If members did change, replicas that start from such an image would decide differently whether an epoch
/// starts. So a cluster that was created by a program with format 4 must stay in the modes raft, sync and chain.</item>
/// <item>Formats 1 to 5 do not name voters that were skipped when async ended by force: there were none.</item>
/// </list>
/// </remarks>
internal static class ImageFormat
{
    /// <summary>The newest format. All formats from 1 on can be read; the remarks of the class list their differences.</summary>
    public const byte Version = StateImage.Format;

    /// <summary>The format of images without a checksum: backups, and snapshots below the format level that brings it.</summary>
    public const byte WithoutChecksum = 6;

    /// <summary>The first bytes of every image, after the number and kind of its first block.</summary>
    public static ReadOnlySpan<byte> Magic => "FLSI"u8;
}

/// <summary>The content of a block.</summary>
internal enum BlockKind : byte
{
    /// <summary>Magic, format, position in the log, counts of the other blocks' items, and configuration. The first block.</summary>
    Header = 1,

    /// <summary>The slot epochs as runs. The second block.</summary>
    Slots = 2,

    /// <summary>Sessions and their results. A session may continue in the next block.</summary>
    Sessions = 3,

    /// <summary>Idempotency keys.</summary>
    Keys = 4,

    /// <summary>Records.</summary>
    Records = 5,

    /// <summary>A record that does not fit into one block, without the end of its value.</summary>
    LargeRecord = 6,

    /// <summary>More of a large record's value.</summary>
    Fragment = 7,

    /// <summary>No content: the image is complete.</summary>
    End = 8,

    /// <summary>
    /// The shard's state, its moves and what it remembers of past moves, in one or more blocks after the slots. Since format 3.
    /// </summary>
    Ownership = 9,

    /// <summary>Prepared writes and commit decisions, in any number of blocks after the ownership. Since format level 8.</summary>
    Transactions = 10,

    /// <summary>
    /// The slot marks and holds that guard scripts, in any number of blocks after the transactions. Since format level 9.
    /// </summary>
    Guards = 11,
}
