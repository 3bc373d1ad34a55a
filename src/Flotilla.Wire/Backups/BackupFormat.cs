using System.Buffers;
using System.Buffers.Binary;
using Flotilla.Topology;

namespace Flotilla.Wire.Backups;

/// <summary>
/// The format of a backup file (docs/internals/backups.md): a magic, followed by <i>frames</i>, each with a kind, a content and a checksum.
/// The records below are the contents of these frames. Formats are only ever added, because backups are kept for years.
/// </summary>
public static class BackupFormat
{
    /// <summary>
    /// Format 2. An <i>image</i> is a snapshot of one shard. Format 1 had one image of each shard, so slots that moved during the
    /// backup could be missing or duplicated. Format 2 may have several images of one shard, and together they cover every slot. Format
    /// 3 is format 2 with collections.
    /// </summary>
    public const ushort AllSlots = 2;

    /// <summary>The format that is written: compressed sections, and a table of contents.</summary>
    public const ushort Compressed = 4;

    /// <summary>Bytes of a frame without its content: kind, length and checksum.</summary>
    public const int FrameOverheadBytes = 1 + sizeof(uint) + sizeof(uint);

    /// <summary>The longest content of a frame, in bytes.</summary>
    public const int MaxContentBytes = 256 << 10;

    /// <summary>The first bytes of every backup.</summary>
    public static ReadOnlySpan<byte> Magic => "FLBACKUP"u8;
}

/// <summary>The kind of a frame.</summary>
public enum BackupFrameKind : byte
{
    /// <summary>A <see cref="BackupHead"/>: the first frame of a file.</summary>
    Head = 1,

    /// <summary>A <see cref="BackupShard"/>: the blocks of a shard follow.</summary>
    Shard = 2,

    /// <summary>A block of a shard's state image.</summary>
    Block = 3,

    /// <summary>A <see cref="BackupShardEnd"/>: the shard is complete.</summary>
    ShardEnd = 4,

    /// <summary>A <see cref="BackupFoot"/>: a file of the formats 1 to 3 is complete.</summary>
    Foot = 5,

    /// <summary>A chunk of a section, compressed with Brotli.</summary>
    Chunk = 6,

    /// <summary>A <see cref="BackupEnd"/>: the file is complete.</summary>
    End = 7,
}

/// <summary>Where a backup came from.</summary>
/// <param name="ClusterId">The cluster.</param>
/// <param name="BegunAtMs">When the backup was begun, in milliseconds since the Unix epoch, by the writer's clock.</param>
/// <param name="Shards">How many shards the cluster had at that time. In format 1 as many images follow.</param>
public readonly record struct BackupHead(ulong ClusterId, long BegunAtMs, int Shards)
{
    /// <summary>The format of the file.</summary>
    public ushort Format { get; init; } = BackupFormat.Compressed;

    /// <summary>Encodes the content, little-endian: format, cluster, time, shards.</summary>
    public byte[] Encode()
    {
        var to = new byte[22];
        BinaryPrimitives.WriteUInt16LittleEndian(to, Format);
        BinaryPrimitives.WriteUInt64LittleEndian(to.AsSpan(2), ClusterId);
        BinaryPrimitives.WriteInt64LittleEndian(to.AsSpan(10), BegunAtMs);
        BinaryPrimitives.WriteInt32LittleEndian(to.AsSpan(18), Shards);
        return to;
    }

    /// <summary>The magic and the frame with which a file begins.</summary>
    public byte[] EncodeStart()
    {
        var frame = new ArrayBufferWriter<byte>();
        new BackupFrameWriter(Crc32C.Compute(0, BackupFormat.Magic)).Write(frame, BackupFrameKind.Head, Encode());
        return [.. BackupFormat.Magic, .. frame.WrittenSpan];
    }

    /// <summary>
    /// The checksums of frames are chained, and this is the value from which the frame after the head continues. For formats above 2 it is
    /// computed as if the format were 2, so the checksums of the later frames don't depend on the format number.
    /// </summary>
    public uint ChecksumBehind()
    {
        var normalized = this with { Format = Math.Min(Format, BackupFormat.AllSlots) };
        var withoutChecksum = normalized.EncodeStart().AsSpan(..^sizeof(uint));
        return Crc32C.Compute(0, withoutChecksum);
    }

    /// <summary>Reads what <see cref="Encode"/> wrote.</summary>
    /// <exception cref="BackupDamagedException">The frame has no valid head, or the format is unknown.</exception>
    public static BackupHead Decode(in BackupFrame frame)
    {
        var content = frame.Content.Span;
        frame.Require(content.Length >= 2, "the header has no format");
        var format = BinaryPrimitives.ReadUInt16LittleEndian(content);
        frame.Require(
            format is > 0 and <= BackupFormat.Compressed,
            $"the format is {format}, and this program knows 1 to {BackupFormat.Compressed}: use a newer one");
        frame.Require(content.Length == 22, "the header has the wrong length");
        var head = new BackupHead(
            BinaryPrimitives.ReadUInt64LittleEndian(content[2..]),
            BinaryPrimitives.ReadInt64LittleEndian(content[10..]),
            BinaryPrimitives.ReadInt32LittleEndian(content[18..]))
        { Format = format };
        frame.Require(head.Shards > 0 && head.BegunAtMs >= 0, "the header is invalid");
        return head;
    }
}

/// <summary>Begins an image of a shard: its blocks follow.</summary>
/// <param name="ClusterId">The cluster.</param>
/// <param name="Shard">The shard's number.</param>
public readonly record struct BackupShard(ulong ClusterId, int Shard)
{
    /// <summary>Encodes the content, little-endian: cluster, shard.</summary>
    public byte[] Encode()
    {
        var to = new byte[12];
        BinaryPrimitives.WriteUInt64LittleEndian(to, ClusterId);
        BinaryPrimitives.WriteInt32LittleEndian(to.AsSpan(8), Shard);
        return to;
    }

    /// <summary>Reads what <see cref="Encode"/> wrote.</summary>
    /// <exception cref="BackupDamagedException">The frame is malformed.</exception>
    public static BackupShard Decode(in BackupFrame frame)
    {
        var content = frame.Content.Span;
        frame.Require(content.Length == 12, "the header of a shard has the wrong length");
        return new BackupShard(BinaryPrimitives.ReadUInt64LittleEndian(content), BinaryPrimitives.ReadInt32LittleEndian(content[8..]));
    }
}

/// <summary>Ends an image of a shard.</summary>
/// <param name="Blocks">How many blocks there were.</param>
/// <param name="Records">How many records are in them.</param>
public readonly record struct BackupShardEnd(long Blocks, long Records)
{
    /// <summary>Encodes the content, little-endian: blocks, records.</summary>
    public byte[] Encode()
    {
        var to = new byte[16];
        BinaryPrimitives.WriteInt64LittleEndian(to, Blocks);
        BinaryPrimitives.WriteInt64LittleEndian(to.AsSpan(8), Records);
        return to;
    }

    /// <summary>Reads what <see cref="Encode"/> wrote.</summary>
    /// <exception cref="BackupDamagedException">The frame is malformed.</exception>
    public static BackupShardEnd Decode(in BackupFrame frame)
    {
        var content = frame.Content.Span;
        frame.Require(content.Length == 16, "the end of a shard has the wrong length");
        return new BackupShardEnd(BinaryPrimitives.ReadInt64LittleEndian(content), BinaryPrimitives.ReadInt64LittleEndian(content[8..]));
    }
}

/// <summary>Ends a backup.</summary>
/// <param name="Id">A random number that tells it from all other backups.</param>
/// <param name="Contents">Where its table of contents begins.</param>
public readonly record struct BackupEnd(ulong Id, long Contents)
{
    /// <summary>The length of its frame.</summary>
    public const int FrameBytes = 16 + BackupFormat.FrameOverheadBytes;

    /// <summary>Encodes the content, little-endian: id, contents.</summary>
    public byte[] Encode()
    {
        var to = new byte[16];
        BinaryPrimitives.WriteUInt64LittleEndian(to, Id);
        BinaryPrimitives.WriteInt64LittleEndian(to.AsSpan(8), Contents);
        return to;
    }

    /// <summary>Reads what <see cref="Encode"/> wrote.</summary>
    /// <exception cref="BackupDamagedException">The frame is malformed.</exception>
    public static BackupEnd Decode(in BackupFrame frame)
    {
        var content = frame.Content.Span;
        frame.Require(frame.Kind == BackupFrameKind.End && content.Length == 16, "its end is missing");
        return new BackupEnd(BinaryPrimitives.ReadUInt64LittleEndian(content), BinaryPrimitives.ReadInt64LittleEndian(content[8..]));
    }
}

/// <summary>Ends a backup of the formats 1 to 3.</summary>
/// <param name="Shards">How many images of shards there are.</param>
/// <param name="Blocks">How many blocks all images have together.</param>
/// <param name="Records">How many records there are, including duplicates in slots that several images contain.</param>
/// <param name="Bytes">How many bytes of the file are before this frame.</param>
public readonly record struct BackupFoot(int Shards, long Blocks, long Records, long Bytes)
{
    /// <summary>Encodes the content, little-endian: shards, blocks, records, bytes.</summary>
    public byte[] Encode()
    {
        var to = new byte[28];
        BinaryPrimitives.WriteInt32LittleEndian(to, Shards);
        BinaryPrimitives.WriteInt64LittleEndian(to.AsSpan(4), Blocks);
        BinaryPrimitives.WriteInt64LittleEndian(to.AsSpan(12), Records);
        BinaryPrimitives.WriteInt64LittleEndian(to.AsSpan(20), Bytes);
        return to;
    }

    /// <summary>Reads what <see cref="Encode"/> wrote.</summary>
    /// <exception cref="BackupDamagedException">The frame is malformed.</exception>
    public static BackupFoot Decode(in BackupFrame frame)
    {
        var content = frame.Content.Span;
        frame.Require(content.Length == 28, "the footer has the wrong length");
        return new BackupFoot(
            BinaryPrimitives.ReadInt32LittleEndian(content), BinaryPrimitives.ReadInt64LittleEndian(content[4..]),
            BinaryPrimitives.ReadInt64LittleEndian(content[12..]), BinaryPrimitives.ReadInt64LittleEndian(content[20..]));
    }
}
