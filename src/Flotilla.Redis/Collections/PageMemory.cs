using System.Buffers;

namespace Flotilla.Redis.Collections;

/// <summary>
/// A bump allocator for the copies of B+tree pages that commands change, until the changes are committed. Its blocks are pooled, so these
/// copies cause no work for the garbage collector. A command never changes memory that an earlier command took, so a failed command needs
/// no undo here. Not thread-safe.
/// </summary>
internal sealed class PageMemory
{
    private const int BlockBytes = 32 << 10;
    private const int MaxBlocks = 16;

    private readonly List<byte[]> _blocks = [];
    private int _usedBytes = BlockBytes; // The used part of the last block. Without a block, nothing is free.

    /// <summary>Bytes with any content, valid until <see cref="Release"/>. A long page gets an array of its own.</summary>
    public Memory<byte> Take(int length)
    {
        var needsBlock = length >= BlockBytes - _usedBytes;
        if (length > 2 * Page.FullBytes || (needsBlock && _blocks.Count == MaxBlocks))
        {
            return new byte[length];
        }

        if (needsBlock)
        {
            _blocks.Add(ArrayPool<byte>.Shared.Rent(BlockBytes));
            _usedBytes = 0;
        }

        var taken = _blocks[^1].AsMemory(_usedBytes, length);
        _usedBytes += length;
        return taken;
    }

    /// <summary>As <see cref="Release"/>, but keeps a single block, so that the next command gets memory in the CPU's cache.</summary>
    public void Rewind()
    {
        if (_blocks.Count == 1)
        {
            _usedBytes = 0;
        }
        else
        {
            Release();
        }
    }

    /// <summary>Releases all memory that was taken. The store must have copied the pages, and no command may be running.</summary>
    public void Release()
    {
        foreach (var block in _blocks)
        {
            ArrayPool<byte>.Shared.Return(block);
        }

        _blocks.Clear();
        _usedBytes = BlockBytes;
    }
}
