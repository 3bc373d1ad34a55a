using System.Buffers;
using System.Buffers.Binary;
using Flotilla.Machines.Disk;

namespace Flotilla.Storage.Blocks;

/// <summary>Reads the blocks of a file in order and verifies every byte. Holds one block in memory. Not thread-safe.</summary>
/// <param name="file">The file, which the caller closes.</param>
/// <param name="headerBytes">The length of the header.</param>
/// <param name="headerChecksum">The checksum of the header.</param>
/// <param name="damaged">Creates the exception for damage at an offset.</param>
internal sealed class BlockReader(
    IDiskFile file,
    int headerBytes,
    uint headerChecksum,
    Func<long, string, IOException> damaged) : IDisposable
{
    private byte[] _buffer = [];
    private ulong _blocksRead;
    private uint _checksum = headerChecksum;
    private bool _ended;

    /// <summary>The number of bytes read and verified so far.</summary>
    public long Offset { get; private set; } = headerBytes;

    /// <summary>
    /// Reads the next block, which is valid until the next call. Returns false at the end. Only then is the whole file verified.
    /// </summary>
    public bool TryRead(out ReadOnlySpan<byte> block)
    {
        block = default;
        if (_ended)
        {
            return false;
        }

        Span<byte> head = stackalloc byte[BlockFormat.BlockHeadBytes];
        if (file.Read(Offset, head) < head.Length)
        {
            throw damaged(Offset, "the file ends here, where a block or the footer should be");
        }

        var length = BinaryPrimitives.ReadUInt32LittleEndian(head);
        if (length == 0)
        {
            ReadFooter();
            return false;
        }

        if (length > BlockFormat.MaxBlockBytes || Offset + BlockFormat.BlockHeadBytes + length > file.Length)
        {
            throw damaged(Offset, $"a block of {length} bytes can't be here");
        }

        var bytes = BufferOfLength((int)length);
        var bytesRead = file.Read(Offset + BlockFormat.BlockHeadBytes, bytes);
        var checksum = BlockFormat.BlockChecksum(head, bytes, _checksum);
        var storedChecksum = BinaryPrimitives.ReadUInt32LittleEndian(head[sizeof(uint)..]);
        if (bytesRead < bytes.Length || checksum != storedChecksum)
        {
            throw damaged(Offset, $"the block of {length} bytes here does not match its checksum");
        }

        _checksum = checksum;
        _blocksRead++;
        Offset += BlockFormat.BlockHeadBytes + length;
        block = bytes;
        return true;
    }

    /// <summary>Returns the buffer to the pool.</summary>
    public void Dispose()
    {
        if (_buffer.Length > 0)
        {
            ArrayPool<byte>.Shared.Return(_buffer);
            _buffer = [];
        }
    }

    private void ReadFooter()
    {
        Span<byte> footer = stackalloc byte[BlockFormat.FooterBytes];
        footer = footer[..file.Read(Offset, footer)];
        var isFooterValid = BlockFormat.TryReadFooter(footer, file.Length, out var blockCount, out var lastChecksum);
        if (!isFooterValid || lastChecksum != _checksum || blockCount != _blocksRead)
        {
            throw damaged(Offset, "its footer is damaged");
        }

        Offset += BlockFormat.FooterBytes;
        if (Offset != file.Length)
        {
            throw damaged(Offset, "there is data after its footer");
        }

        _ended = true;
    }

    private Span<byte> BufferOfLength(int bytes)
    {
        if (_buffer.Length < bytes)
        {
            if (_buffer.Length > 0)
            {
                ArrayPool<byte>.Shared.Return(_buffer);
            }

            _buffer = ArrayPool<byte>.Shared.Rent(bytes);
        }

        return _buffer.AsSpan(0, bytes);
    }
}
