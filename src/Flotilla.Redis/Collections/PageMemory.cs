using System.Buffers;

namespace Flotilla.Redis.Collections;

/// <summary>
/// A bump allocator for the B+tree pages that the commands of one log entry write. Its blocks are pooled, so these pages cause no work for
/// the garbage collector. A command never changes memory that an earlier command took, so a failed command needs no undo here. Not
/// thread-safe.
/// </summary>
internal sealed class PageMemory
{
    private const int BlockBytes = 32 << 10;
    private const int MaxBlocks = 16;

    private readonly List<byte[]> _blocks = [];
    private Memory<byte> _free;

    /// <summary>Bytes with any content, valid until <see cref="Release"/>. A long page gets an array of its own.</summary>
    public Memory<byte> Take(int length)
    {
        if (length > 2 * Page.FullBytes || (length > _free.Length && _blocks.Count == MaxBlocks))
        {
            return new byte[length];
        }

        if (length > _free.Length)
        {
            _blocks.Add(ArrayPool<byte>.Shared.Rent(BlockBytes));
            _free = _blocks[^1];
        }

        var taken = _free[..length];
        _free = _free[length..];
        return taken;
    }

    /// <summary>Releases all memory that was taken. The store must have copied the pages, and no command may be running.</summary>
    public void Release()
    {
        foreach (var block in _blocks)
        {
            ArrayPool<byte>.Shared.Return(block);
        }

        _blocks.Clear();
        _free = default;
    }
}
