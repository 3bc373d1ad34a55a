using System.Numerics;

namespace Flotilla.Data.Tree;

/// <summary>
/// Allocates pages, and keeps some that became too small, for other leaves that need this size. Pages grow in steps of an eighth,
/// so a leaf wastes a sixteenth of a page on average. A page that is too small for one leaf is often the next size for another.
/// So random inserts cause almost no allocation and garbage collection. Only pages that no snapshot uses may be returned here.
/// </summary>
internal sealed class PagePool
{
    private const int Steps = 8;
    private const int KeptPerSize = 16;

    private readonly byte[][][] _kept;
    private readonly int[] _keptCount;
    private readonly int _stepShift;

    /// <summary>A pool for pages of at most <paramref name="pageBytes"/>, a power of two. Larger pages are allocated, but not
    /// kept.</summary>
    public PagePool(int pageBytes)
    {
        if (!BitOperations.IsPow2(pageBytes) || pageBytes < Steps * Steps)
        {
            throw new ArgumentOutOfRangeException(nameof(pageBytes), pageBytes, "A page's size must be a power of two of 64 or more.");
        }

        _stepShift = BitOperations.Log2((uint)(pageBytes / Steps));
        _kept = new byte[Steps + 1][][];
        _keptCount = new int[Steps + 1];
        for (var size = 1; size <= Steps; size++)
        {
            _kept[size] = new byte[KeptPerSize][];
        }
    }

    /// <summary>The size of the largest page that is kept.</summary>
    public int PageBytes => Steps << _stepShift;

    /// <summary>The difference between two page sizes, in bytes.</summary>
    public int StepBytes => 1 << _stepShift;

    /// <summary>The size of the smallest page with room for <paramref name="bytes"/>.</summary>
    public int Fit(int bytes) => (bytes + StepBytes - 1) & -StepBytes;

    /// <summary>A page of size <see cref="Fit"/>(<paramref name="bytes"/>). Its content is arbitrary.</summary>
    public byte[] Take(int bytes)
    {
        var length = Fit(bytes);
        var size = length >> _stepShift;
        if (size == 0)
        {
            return [];
        }

        return size <= Steps && _keptCount[size] > 0
            ? _kept[size][--_keptCount[size]]
            : GC.AllocateUninitializedArray<byte>(length);
    }

    /// <summary>Frees the pages that it keeps.</summary>
    public void Clear()
    {
        Array.Clear(_keptCount);
        for (var size = 1; size <= Steps; size++)
        {
            Array.Clear(_kept[size]);
        }
    }

    /// <summary>Returns a page that is not used any more.</summary>
    public void Return(byte[] page)
    {
        var size = page.Length >> _stepShift;
        if (size is > 0 and <= Steps && _keptCount[size] < KeptPerSize)
        {
            _kept[size][_keptCount[size]++] = page;
        }
    }
}
