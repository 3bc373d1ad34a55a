using System.Buffers;
using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Epochs;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.State.Transactions;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Image;

/// <summary>
/// Builds a state machine from an <em>image</em>, a serialized snapshot of a shard (<see cref="ImageFormat"/>). The caller passes the
/// image's blocks in order. The reader validates everything that it can, so that damage which no checksum has found fails here, and does
/// not become a state that differs from the other replicas'. The expiry index is built anew. Not thread-safe.
/// </summary>
/// <remarks>Memory is not allocated for lengths and counts in advance. It grows with the bytes that arrive.</remarks>
public sealed class ImageReader
{
    private const byte FirstFormatWithOwnership = 3;
    private const byte FirstFormatWithEpochs = 5;

    private readonly SessionTable _sessions = new();
    private readonly RecordLoader _records;
    private readonly bool _passesToHandlers; // whether records and idempotency keys go to handlers instead of being kept
    private SlotEpochs _slots = SlotEpochs.Empty;
    private readonly ArrayBufferWriter<byte> _largeValue = new(); // of the current large record
    private readonly ArrayBufferWriter<byte> _ownershipBytes = new();
    private readonly ArrayBufferWriter<byte> _transactionBytes = new();
    private readonly ArrayBufferWriter<byte> _guardBytes = new();
    private Ownership? _ownership;
    private Header _header;
    private SessionBlocksReader? _sessionBlocks;
    private KeyBlocksReader? _keyBlocks;
    private readonly IdempotencyTable _keys = new();
    private (ReadOnlyMemory<byte> Key, Version Version, long ExpiresAtMs, int ValueBytes)? _largeRecord; // null unless fragments follow
    private BlockKind? _lastKind;
    private long _blockNumber;
    private bool _isBroken;
    private bool _isComplete;
    private StateMachine? _machine;
    private readonly ImageRecordHandler? _recordHandler;
    private readonly Action<RestoredKey>? _keyHandler;
    private readonly long _nowMs;

    /// <summary>Creates a reader at the first block.</summary>
    /// <param name="store">An empty store for the records, which the reader takes over. Null for a new B-tree in memory.</param>
    public ImageReader(IRecordStore? store = null)
    {
        _records = new RecordLoader(store ?? new BTree());
    }

    private ImageReader(ImageRecordHandler? handler, Action<RestoredKey>? keyHandler, long nowMs)
    {
        _passesToHandlers = true;
        _keyHandler = keyHandler;
        _nowMs = nowMs;
        _recordHandler = handler;
        _records = new RecordLoader(new BTree(), passes: true, handler is null ? null : PassRecordToHandler);
    }

    /// <summary>
    /// Creates a reader that checks an image of any size without keeping its records and idempotency keys. The reader has no
    /// <see cref="Machine"/>. During <see cref="Read(ReadOnlyMemory{byte})"/> it passes each record of an owned slot to
    /// <paramref name="handler"/>, and each idempotency key of an owned slot to <paramref name="keyHandler"/>. These are only valid if the
    /// image turns out to be complete. A key's remaining lifetime is counted from <paramref name="nowMs"/>, if that is later than the time
    /// of the image.
    /// </summary>
    public static ImageReader Passing(ImageRecordHandler? handler, Action<RestoredKey>? keyHandler = null, long nowMs = 0) =>
        new(handler, keyHandler, nowMs);

    /// <summary>Whether the last block was read.</summary>
    public bool IsComplete => _isComplete;

    /// <summary>Whether all blocks so far come before the records.</summary>
    public bool IsInHead => _lastKind is not (BlockKind.Records or BlockKind.LargeRecord or BlockKind.Fragment or BlockKind.End);

    /// <summary>The state machine from the image. Throws before <see cref="IsComplete"/>, and for <see cref="Passing"/>.</summary>
    public StateMachine Machine =>
        _machine ?? throw new InvalidOperationException(_passesToHandlers ? "The records were passed on." : "The image is not complete.");

    /// <summary>The number of records in the image, from its header. Known after the first block.</summary>
    public long RecordsAnnounced => _header.Records;

    /// <summary>
    /// The slots that the shard owned. Known after the second block. The image may also contain records of other slots,
    /// which must not be read.
    /// </summary>
    public SlotSet OwnedSlots => _slots.Slots;

    /// <summary><see cref="OwnedSlots"/> with their epochs.</summary>
    public SlotEpochs OwnedEpochs => _slots;

    /// <summary>
    /// Owned slots in a move past its Freeze, which another shard may already own. Known once <see cref="KnowsOwnership"/> is true.
    /// </summary>
    public SlotSet FrozenSlots => _ownership?.Frozen ?? SlotSet.Empty;

    /// <summary>The users and permissions in the shard's log. Known once <see cref="KnowsOwnership"/> is true.</summary>
    public AccessPages Access => _ownership?.Access ?? AccessPages.Empty;

    /// <summary>Whether all facts about slots are known. A caller that only needs these can stop reading.</summary>
    public bool KnowsOwnership => _ownership is not null;

    /// <summary>The configuration in the image. Known after the first block.</summary>
    public ReadOnlyMemory<byte> Configuration => _header.Configuration;

    /// <summary>Reads the next block. Its memory may be reused afterwards.</summary>
    /// <exception cref="MalformedImageException">The block is not the next one of an image. The reader can no longer be used.</exception>
    public void Read(ReadOnlyMemory<byte> block)
    {
        if (_isBroken || IsComplete)
        {
            throw new InvalidOperationException(_isBroken ? "An earlier block was malformed." : "The image was complete already.");
        }

        _isBroken = true; // Stays set if the block throws.
        try
        {
            var reader = new EncodedReader<MalformedImageException>(block);
            Read(ref reader);
        }
        catch (MalformedImageException e) when (e.Block < 0)
        {
            throw new MalformedImageException(e.What, _blockNumber, e.Offset);
        }

        _blockNumber++;
        _isBroken = false;
    }

    /// <summary>Declares that no more ownership blocks follow, for a caller that has only the blocks before the records.</summary>
    /// <exception cref="MalformedImageException">A block is missing.</exception>
    public void EndOwnership()
    {
        _ownership ??= _header.Format < FirstFormatWithOwnership
            ? new Ownership(_slots)
            : OwnershipCodec.Decode(_ownershipBytes.WrittenMemory, _slots, _header.Format);
        _records.Expect(_ownership);
    }

    /// <summary>Adds a block of idempotency keys that follows the complete image of a <see cref="Head"/>.</summary>
    internal void ReadLaterKeys(ref EncodedReader<MalformedImageException> reader)
    {
        reader.Require((BlockKind)reader.Byte() == BlockKind.Keys, "it is no block of idempotency keys");
        _keyBlocks!.Read(ref reader);
    }

    private void Read(ref EncodedReader<MalformedImageException> reader)
    {
        reader.Require(reader.Varint(long.MaxValue) == (ulong)_blockNumber, $"it is not block {_blockNumber}");
        var kind = (BlockKind)reader.Byte();
        reader.Require(MayFollow(kind), $"a block of kind {kind} cannot follow one of kind {_lastKind?.ToString() ?? "none"}");
        _lastKind = kind;
        if (_ownership is null && kind is not (BlockKind.Header or BlockKind.Slots or BlockKind.Ownership))
        {
            EndOwnership();
        }

        var contentStart = reader.At;
        switch (kind)
        {
            case BlockKind.Header:
                _header = Header.Read(ref reader);
                _sessionBlocks = new SessionBlocksReader(_sessions, _header.Format, _header.LastApplied, _header.LogTimeMs);
                _keyBlocks = new KeyBlocksReader(_passesToHandlers ? PassKeyToHandler : _keys.Add, _header.Format, _header.LogTimeMs);
                break;
            case BlockKind.Slots:
                ReadSlots(ref reader);
                break;
            case BlockKind.Ownership:
                _ownershipBytes.Write(reader.Take(reader.Remaining).Span);
                break;
            case BlockKind.Transactions:
                _transactionBytes.Write(reader.Take(reader.Remaining).Span);
                break;
            case BlockKind.Guards:
                _guardBytes.Write(reader.Take(reader.Remaining).Span);
                break;
            case BlockKind.Sessions:
                _sessionBlocks!.Read(ref reader);
                break;
            case BlockKind.Keys:
                _keyBlocks!.Read(ref reader);
                break;
            case BlockKind.Records:
                ReadRecords(ref reader);
                break;
            case BlockKind.LargeRecord:
                ReadLargeRecord(ref reader);
                break;
            case BlockKind.Fragment:
                ReadFragment(ref reader);
                break;
            default:
                Complete(ref reader);
                return;
        }

        reader.Require(reader.Remaining == 0, "bytes follow its content");
        reader.Require(reader.At > contentStart, "it has no content");
    }

    // The order is header, slots, ownership, transactions, guards, sessions, keys, records, end. The five before the end may be missing.
    // A record or session that was begun must be completed first.
    private bool MayFollow(BlockKind kind) => _lastKind switch
    {
        null => kind == BlockKind.Header,
        BlockKind.Header => kind == BlockKind.Slots,
        _ when _largeRecord is not null => kind == BlockKind.Fragment,
        BlockKind.Sessions when !_sessionBlocks!.IsComplete => kind == BlockKind.Sessions,
        BlockKind.Slots when _header.Format >= FirstFormatWithOwnership => kind == BlockKind.Ownership,

        // Images from before that format have no ownership, transactions or guards.
        BlockKind.Slots => RankOf(kind) >= RankOf(BlockKind.Sessions),
        BlockKind.Fragment => RankOf(kind) >= RankOf(BlockKind.Records),
        _ => RankOf(kind) >= RankOf(_lastKind.Value),
    };

    // The place of a kind in the order of the blocks after the slots. 0 for all other kinds, which only the special cases above allow.
    private static int RankOf(BlockKind kind) => kind switch
    {
        BlockKind.Ownership => 1,
        BlockKind.Transactions => 2,
        BlockKind.Guards => 3,
        BlockKind.Sessions => 4,
        BlockKind.Keys => 5,
        BlockKind.Records or BlockKind.LargeRecord => 6,
        BlockKind.End => 7,
        _ => 0,
    };

    private void PassRecordToHandler(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        if (OwnedSlots.Contains(Slot.Of(key)))
        {
            _recordHandler!(key, value, version, expiresAtMs);
        }
    }

    private void PassKeyToHandler(int lane, in KeyRecord key)
    {
        if (_keyHandler is not null && OwnedSlots.Contains(key.Slot))
        {
            _keyHandler(RestoredKeys.Of(in key, Math.Max(0, _nowMs - _header.LogTimeMs)));
        }
    }

    private void ReadSlots(ref EncodedReader<MalformedImageException> reader)
    {
        var runs = new List<(SlotEpoch Epoch, int Count)>();
        for (var slot = 0; slot < Slot.Count;)
        {
            var epoch = new SlotEpoch((uint)reader.Varint(uint.MaxValue));
            var run = reader.Int32(1, Slot.Count - slot);
            reader.Require(slot == 0 || runs[^1].Epoch != epoch, "two neighbouring runs of slots are one");
            runs.Add((epoch, run));
            slot += run;
        }

        _slots = SlotEpochs.OfRuns(runs);
    }

    private void ReadRecords(ref EncodedReader<MalformedImageException> reader)
    {
        while (reader.Remaining > 0)
        {
            var key = ReadKey(ref reader, _records);
            var version = reader.Version();
            var expiresAtMs = (long)reader.Varint(long.MaxValue);
            _records.Add(key.Span, reader.Bytes().Span, version, expiresAtMs);
        }
    }

    private void ReadLargeRecord(ref EncodedReader<MalformedImageException> reader)
    {
        var key = ReadKey(ref reader, _records).ToArray();
        var version = reader.Version();
        var expiresAtMs = (long)reader.Varint(long.MaxValue);
        var valueBytes = reader.Int32(1, int.MaxValue);
        _largeRecord = (key, version, expiresAtMs, valueBytes);
        _largeValue.ResetWrittenCount();
        ReadFragment(ref reader);
    }

    private void ReadFragment(ref EncodedReader<MalformedImageException> reader)
    {
        var (key, version, expiresAtMs, valueBytes) = _largeRecord!.Value;
        reader.Require(reader.Remaining <= valueBytes - _largeValue.WrittenCount, "a value is longer than announced");
        _largeValue.Write(reader.Take(reader.Remaining).Span);
        if (_largeValue.WrittenCount == valueBytes)
        {
            _records.Add(key.Span, _largeValue.WrittenSpan, version, expiresAtMs);
            _largeRecord = null;
        }
    }

    private static ReadOnlyMemory<byte> ReadKey(ref EncodedReader<MalformedImageException> reader, RecordLoader into)
    {
        var key = reader.Bytes();
        reader.Require(key.Length is > 0 and <= ExpiryIndex.MaxKeyBytes, "a key is empty or too long");
        reader.Require(into.IsNext(key.Span), "keys are out of order");
        return key;
    }

    private void Complete(ref EncodedReader<MalformedImageException> reader)
    {
        reader.Require(reader.Remaining == 0, "bytes follow the end");
        reader.Require(
            _sessions.Count == _header.Sessions && _sessions.ResultCount == _header.Results
                && _keyBlocks!.Count == _header.Keys && _records.Count == _header.Records,
            $"the header announced {_header}, "
                + $"and there came {_sessions.Count} sessions, {_sessions.ResultCount} results, "
                + $"{_keyBlocks!.Count} keys and {_records.Count} records");
        _isComplete = true;
        if (_passesToHandlers)
        {
            return;
        }

        _machine = new StateMachine(
            _records.Store, _records.Due, _records.Staged, _ownership!, _sessions, _keys,
            _header.LastApplied, _header.LastTerm, _header.LogTimeMs, _header.Epochs, _header.Renewal, _header.Checksum);
        _machine.Store.Counts = _records.Counts;
        _machine.Store.Quotas.Follow(_ownership!.Quotas, _ownership.Slots.Slots);
        _machine.Transactions.Restore(TransactionImage.Decode(_transactionBytes.WrittenMemory));
        _machine.Guards.Restore(_guardBytes.WrittenMemory);
    }

    private readonly record struct Header(
        byte Format, LogIndex LastApplied, Term LastTerm, long LogTimeMs,
        long Sessions, long Results, long Keys, long Records,
        ReadOnlyMemory<byte> Configuration)
    {
        public (EpochState State, LogIndex Configuration, bool IsJoint) Epochs { get; private init; }
            = (EpochState.None, LogIndex.Zero, false);

        public Renewal Renewal { get; private init; }

        public ulong Checksum { get; private init; }

        public static Header Read(ref EncodedReader<MalformedImageException> reader)
        {
            reader.Require(
                reader.Remaining > ImageFormat.Magic.Length
                    && reader.Take(ImageFormat.Magic.Length).Span.SequenceEqual(ImageFormat.Magic),
                "this is no state image");
            var header = ReadCounts(ref reader);
            header = header with { Configuration = reader.Bytes().ToArray() };
            reader.Require(header.Configuration.Length <= StateImage.MaxConfigurationBytes, "the configuration is too long");
            if (header.Format >= FirstFormatWithEpochs)
            {
                header = header with { Epochs = EpochStateCodec.Decode(reader.Bytes(), header.LastApplied, header.Format) };
            }

            if (header.Format > ImageFormat.WithoutChecksum)
            {
                header = header with { Checksum = reader.Varint(ulong.MaxValue) };
                reader.Require(header.Checksum != 0, "the checksum is 0");
            }

            if (reader.Remaining > 0)
            {
                var renewal = reader.Renewal();
                header = header with { Renewal = renewal with { EventsFrom = reader.Varint(ulong.MaxValue) } };
            }

            return header;
        }

        /// <summary>Reads the fields between magic and configuration.</summary>
        private static Header ReadCounts(ref EncodedReader<MalformedImageException> reader)
        {
            var format = reader.Byte();
            reader.Require(
                format is > 0 and <= ImageFormat.Version,
                $"the format is {format}, and this program knows 1 to {ImageFormat.Version}");
            return new Header(
                format,
                LastApplied: new LogIndex(reader.Varint(ulong.MaxValue)),
                LastTerm: new Term(reader.Varint(ulong.MaxValue)),
                LogTimeMs: (long)reader.Varint(long.MaxValue),
                Sessions: (long)reader.Varint(int.MaxValue),
                Results: (long)reader.Varint(long.MaxValue),
                Keys: (long)reader.Varint(long.MaxValue),
                Records: (long)reader.Varint(long.MaxValue),
                Configuration: default);
        }

        public override string ToString() => $"{Sessions} sessions, {Results} results, {Keys} keys and {Records} records";
    }
}
