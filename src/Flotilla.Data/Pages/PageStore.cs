namespace Flotilla.Data.Pages;

/// <summary>The number of a page in its <see cref="PageStore"/>. It stays the same when the page moves.</summary>
internal readonly record struct PageId(int Number)
{
    public static PageId None => default;
}

/// <summary>
/// The memory of one tree: a page for each node, and for each value that is too long for a leaf. A cache has an <see cref="Arena"/>, and
/// other trees have <see cref="HeapPages"/>. None of these methods moves another page. Not thread-safe.
/// </summary>
internal abstract class PageStore
{
    /// <summary>The number of pages.</summary>
    public int Count { get; protected set; }

    /// <summary>A new page of this length, with arbitrary content.</summary>
    public abstract PageId Allocate(int bytes);

    /// <summary>Makes a page of an immutable value, without a copy.</summary>
    /// <param name="key">The key of its record.</param>
    /// <param name="value">The value, of <see cref="Record.LongBytes"/> or more.</param>
    public abstract PageId Share(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value);

    public abstract void Free(PageId page);

    /// <summary>Frees all pages, without visiting them.</summary>
    public abstract void Clear();

    /// <summary>The bytes of a page, which the caller must not change.</summary>
    public abstract Span<byte> Read(PageId page);

    /// <summary>The bytes of a page, to change them. Spans from <see cref="Read"/> may not show the changes.</summary>
    public abstract Span<byte> Edit(PageId page);

    /// <summary>
    /// The bytes of a page, for a <see cref="Record"/>. They are borrowed: valid only until the store next changes or moves a page.
    /// </summary>
    public abstract ReadOnlyMemory<byte> Lend(PageId page);

    /// <summary>The longest page that takes no more memory than one of this length.</summary>
    public virtual int RoundUp(int bytes) => bytes;
}
