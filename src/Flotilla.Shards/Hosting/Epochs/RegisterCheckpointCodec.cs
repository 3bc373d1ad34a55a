using Flotilla.Primitives;
using Flotilla.Registers;
using Flotilla.Registers.Overlays;
using Flotilla.Shards.State.Epochs;

namespace Flotilla.Shards.Hosting.Epochs;

/// <summary>
/// The format of a register checkpoint: a copy of all that a replica holds in the leaderless modes quorum and async. The first page has the
/// <em>milestones</em>, which say which period in such a mode was last opened, sealed and ended. The other pages have the <em>items</em>:
/// the keys that were written in the running period, with their values. The format is versioned and append-only.
/// </summary>
/// <remarks>
/// <code>
/// block = last:u8 (0: more of this page follows in the next block, 1)  chunk of a page
/// page  = 1:u8  format:u8 (1)  opened:varint  sealed:varint  ended:varint  through:varint  keys:varint      the first page
///       | 2:u8  items                                                                                    all others, in the order of keys
/// </code>
/// Items are as in <c>RegisterEncoding</c>. Pages are split into blocks, since a value may be longer than a block.
/// </remarks>
internal static class RegisterCheckpointFormat
{
    internal const byte Format = 1;
    internal const byte HeadPage = 1;
    internal const byte ItemPage = 2;
}

/// <summary>
/// Encodes a checkpoint, one block per call, so that the writer can do other work in between. Any thread may call it,
/// but only one at a time, since the checkpoint never changes.
/// </summary>
/// <param name="checkpoint">The checkpoint.</param>
/// <param name="maxBlockBytes">The longest block in bytes; at least 2.</param>
public sealed class RegisterCheckpointWriter(RegisterCheckpoint checkpoint, int maxBlockBytes = 256 << 10)
{
    private const int MaxItems = 1024;

    private readonly EncodedWriter _page = new(4 << 10);
    private readonly byte[] _block = new byte[maxBlockBytes];
    private readonly List<Item> _items = [];
    private ReadOnlyMemory<byte> _lastKey;
    private int _pageOffset;
    private bool _hasWrittenHead;
    private bool _hasReadAllItems;

    /// <summary>Encodes the next block, which is valid until the next call. False if there is none.</summary>
    public bool TryWrite(out ReadOnlyMemory<byte> block)
    {
        block = default;
        if (_pageOffset == _page.Length && !NextPage())
        {
            return false;
        }

        // The first byte of a block says whether the block ends its page. The page's bytes follow.
        var length = Math.Min(_page.Length - _pageOffset, _block.Length - 1);
        _page.Written.Span.Slice(_pageOffset, length).CopyTo(_block.AsSpan(1));
        _pageOffset += length;
        var endsPage = _pageOffset == _page.Length;
        _block[0] = endsPage ? (byte)1 : (byte)0;
        block = _block.AsMemory(0, length + 1);
        return true;
    }

    private bool NextPage()
    {
        _page.Clear();
        _pageOffset = 0;
        if (!_hasWrittenHead)
        {
            _hasWrittenHead = true;
            var milestones = checkpoint.Milestones;
            _page.Byte(RegisterCheckpointFormat.HeadPage);
            _page.Byte(RegisterCheckpointFormat.Format);
            _page.Epoch(milestones.Opened);
            _page.Epoch(milestones.Sealed);
            _page.Epoch(milestones.Ended);
            _page.Varint(milestones.Through);
            _page.Varint((ulong)checkpoint.Items.Count);
            return true;
        }

        if (_hasReadAllItems)
        {
            return false;
        }

        _items.Clear();
        _hasReadAllItems = Overlay.Read(checkpoint.Items, _lastKey.Span, MaxItems, _block.Length, _items);
        if (_items.Count == 0)
        {
            return false;
        }

        _lastKey = _items[^1].Key;
        _page.Byte(RegisterCheckpointFormat.ItemPage);
        _page.Items(_items);
        return true;
    }
}

/// <summary>Decodes the blocks of a checkpoint, in order, into a replica's register state.</summary>
public sealed class RegisterCheckpointReader
{
    private readonly EncodedWriter _page = new(4 << 10);
    private RegisterRecovery? _recovery;
    private ulong _expectedKeys;

    /// <summary>Reads the next block.</summary>
    /// <exception cref="MalformedPayloadException">The block is malformed.</exception>
    public void Read(ReadOnlySpan<byte> block)
    {
        if (block.Length < 2 || block[0] > 1)
        {
            throw Malformed("a block of a checkpoint is not part of a page");
        }

        _page.Append(block[1..]);
        var endsPage = block[0] == 1;
        if (endsPage)
        {
            var reader = new EncodedReader<MalformedPayloadException>(_page.Written);
            ReadPage(ref reader);
            _page.Clear();
        }
    }

    /// <summary>The decoded state, after all blocks were read.</summary>
    /// <exception cref="MalformedPayloadException">Blocks are missing.</exception>
    public RegisterRecovery Complete() =>
        _recovery is { } recovery && _page.Length == 0 && (ulong)recovery.Overlay.Count == _expectedKeys
            ? recovery
            : throw Malformed("a checkpoint is cut short");

    private void ReadPage(ref EncodedReader<MalformedPayloadException> reader)
    {
        var kind = reader.Byte();
        if (_recovery is null)
        {
            reader.Require(kind == RegisterCheckpointFormat.HeadPage, "a checkpoint does not begin with its milestones");
            var format = reader.Byte();
            reader.Require(
                format == RegisterCheckpointFormat.Format,
                $"the format of a checkpoint is {format}, and this program knows {RegisterCheckpointFormat.Format}");
            _recovery = new RegisterRecovery(
                new EpochMilestones(reader.Epoch(), reader.Epoch(), reader.Epoch(), reader.Varint(ulong.MaxValue)));
            _expectedKeys = reader.Varint(long.MaxValue);
        }
        else
        {
            reader.Require(kind == RegisterCheckpointFormat.ItemPage, "there is no such page in a checkpoint");
            foreach (var item in reader.Items())
            {
                // The item is copied into the overlay, because the page's buffer is reused.
                reader.Require(_recovery.Overlay.Put(item, 0), "a key comes twice");
            }
        }

        reader.Require(reader.Remaining == 0, "bytes follow a page of a checkpoint");
    }

    private static MalformedPayloadException Malformed(string what) => new(what, 0);
}
