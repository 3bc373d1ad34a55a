using System.Buffers;
using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Shards.State;
using Flotilla.Shards.State.ExactlyOnce;

namespace Flotilla.Shards.Image;

/// <summary>Returns a hash of a record, which differs if the record differs.</summary>
public delegate ulong RecordFingerprint(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs);

/// <summary>
/// Serializes a snapshot of a shard's state (an <em>image</em>, see <see cref="ImageFormat"/>), one block per call, so that the caller can
/// do other work in between. Equal states give equal blocks. A block takes well under a millisecond. The image is immutable, so any thread
/// may use the writer, but only one at a time.
/// </summary>
public sealed class ImageWriter
{
    /// <summary>The longest block in bytes. Only the first blocks, and the last one of each kind, are much shorter.</summary>
    public const int MaxBlockBytes = 256 << 10;

    /// <summary>About how many bytes a record takes in an image besides key and value, for lengths and version.</summary>
    public const int BytesBesideRecord = 12;

    private static readonly BlockKind[] Order =
    [
        BlockKind.Header, BlockKind.Slots, BlockKind.Ownership, BlockKind.Transactions, BlockKind.Guards, BlockKind.Sessions,
        BlockKind.Keys, BlockKind.Records, BlockKind.End,
    ];

    private readonly StateImage _image;
    private readonly SessionBlocks _sessions;
    private readonly KeyBlocks _keys;
    private readonly RecordBlocks _records;
    private readonly long _recordCount;
    private readonly long _keyCount;
    private int _kindIndex; // in Order
    private ReadOnlyMemory<byte> _unwrittenOwnership;
    private ReadOnlyMemory<byte> _unwrittenTransactions;
    private ReadOnlyMemory<byte> _unwrittenGuards;
    private long _blockNumber;

    /// <summary>Creates a writer at the first block.</summary>
    public ImageWriter(StateImage image)
        : this(image ?? throw new ArgumentNullException(nameof(image)), image.Records, image.Keys)
    {
    }

    /// <summary>Creates a writer of an image with other records and idempotency keys.</summary>
    internal ImageWriter(StateImage image, IRecordView records, KeyImage keys)
    {
        _image = image;
        _recordCount = records.Count;
        _unwrittenOwnership = image.Ownership;
        _unwrittenTransactions = image.Transactions.Encode();
        _unwrittenGuards = image.Guards;
        _sessions = new SessionBlocks(image.Sessions, image.ShiftMs);
        _keys = new KeyBlocks(keys, image.ShiftMs);
        _keyCount = keys.Count;
        _records = new RecordBlocks(records, image.ShiftMs);
    }

    /// <summary>If set, each record is written with the 8 bytes of its fingerprint instead of its value.</summary>
    public RecordFingerprint? Fingerprint { get => _records.Fingerprint; init => _records.Fingerprint = value; }

    /// <summary>The original size in bytes of the keys and values in the last block of records.</summary>
    public int ScannedBytes => _records.ScannedBytes;

    /// <summary>No more records are added to a block once its keys and values have this original size in bytes.</summary>
    internal int RecordBlockBytes { get => _records.EnoughBytes; init => _records.EnoughBytes = value; }

    /// <summary>About how many bytes these records take in an image.</summary>
    public static long SizeOf(IRecordView records)
    {
        ArgumentNullException.ThrowIfNull(records);
        return records.Bytes + (records.Count * BytesBesideRecord);
    }

    /// <summary>Writes exactly the next block to <paramref name="to"/>. False if there is none.</summary>
    public bool TryWrite(IBufferWriter<byte> to)
    {
        ArgumentNullException.ThrowIfNull(to);
        var block = to.GetMemory(MaxBlockBytes)[..MaxBlockBytes];
        var at = Encoded.WriteVarint(block.Span, 0, (ulong)_blockNumber);
        for (; _kindIndex < Order.Length; _kindIndex++)
        {
            // Each writer returns the end position of its block, or 0 if it has no further block.
            var end = Order[_kindIndex] switch
            {
                BlockKind.Header => WriteHeader(block.Span, at),
                BlockKind.Slots => WriteSlots(block.Span, at),
                BlockKind.Ownership => WriteNextBytes(block.Span, at, ref _unwrittenOwnership),
                BlockKind.Transactions => WriteNextBytes(block.Span, at, ref _unwrittenTransactions),
                BlockKind.Guards => WriteNextBytes(block.Span, at, ref _unwrittenGuards),
                BlockKind.Sessions => _sessions.Write(block.Span, at),
                BlockKind.Keys => _keys.Write(block.Span, at),
                BlockKind.Records => _records.Write(block, at),
                BlockKind.End => WriteEnd(block.Span, at),
                _ => 0, // Large records and their fragments are written with the records.
            };
            if (end > 0)
            {
                if (Order[_kindIndex] is BlockKind.Header or BlockKind.Slots or BlockKind.End)
                {
                    _kindIndex++; // There is only one block of these kinds.
                }

                _blockNumber++;
                to.Advance(end);
                return true;
            }
        }

        return false;
    }

    // header = magic:4 × u8  format:u8  lastApplied:varint  lastTerm:varint  logTime:varint (ms)
    //          sessions:varint  results:varint  keys:varint  records:varint   configuration:bytes  epochs:bytes  checksum  renewal
    private int WriteHeader(Span<byte> to, int at)
    {
        to[at++] = (byte)BlockKind.Header;
        ImageFormat.Magic.CopyTo(to[at..]);
        at += ImageFormat.Magic.Length;
        to[at++] = _image.Checksum == 0 ? ImageFormat.WithoutChecksum : ImageFormat.Version;
        at = Encoded.WriteVarint(to, at, _image.LastApplied.Value);
        at = Encoded.WriteVarint(to, at, _image.LastTerm.Value);
        at = Encoded.WriteVarint(to, at, (ulong)ShardTime.Shift(_image.LogTimeMs, _image.ShiftMs));
        at = Encoded.WriteVarint(to, at, (uint)_image.Sessions.Length);
        at = Encoded.WriteVarint(to, at, (ulong)_image.ResultCount);
        at = Encoded.WriteVarint(to, at, (ulong)_keyCount);
        at = Encoded.WriteVarint(to, at, (ulong)_recordCount);
        at = Encoded.WriteBytes(to, at, _image.Configuration.Span);
        at = Encoded.WriteBytes(to, at, _image.Epochs);
        if (_image.Checksum != 0)
        {
            at = Encoded.WriteVarint(to, at, _image.Checksum);
        }

        if (_image.Renewal is { IsNone: false } renewal)
        {
            at = Encoded.WriteVarint(to, at, renewal.ModeEpoch);
            at = Encoded.WriteVarint(to, at, renewal.Id);
            at = Encoded.WriteVarint(to, at, renewal.EventsFrom);
        }

        return at;
    }

    // slots = runs of (epoch:varint  count:varint), neighbours with different epochs, 16384 slots in all
    private int WriteSlots(Span<byte> to, int at)
    {
        to[at++] = (byte)BlockKind.Slots;
        foreach (var (epoch, count) in _image.Slots.Runs())
        {
            at = Encoded.WriteVarint(to, at, epoch.Value);
            at = Encoded.WriteVarint(to, at, (uint)count);
        }

        return at;
    }

    // Fills a block of the current kind with the next bytes of an encoding that may span several blocks.
    private int WriteNextBytes(Span<byte> to, int at, ref ReadOnlyMemory<byte> unwritten)
    {
        if (unwritten.IsEmpty)
        {
            return 0;
        }

        to[at++] = (byte)Order[_kindIndex];
        var chunk = unwritten.Span[..Math.Min(unwritten.Length, to.Length - at)];
        chunk.CopyTo(to[at..]);
        unwritten = unwritten[chunk.Length..];
        return at + chunk.Length;
    }

    private static int WriteEnd(Span<byte> to, int at)
    {
        to[at] = (byte)BlockKind.End;
        return at + 1;
    }
}
