namespace Flotilla.Data.Pages;

/// <summary>
/// Provides the memory of caches, in large slabs. On a real machine the slabs lie outside the managed heap, and take RAM only as far as
/// they were written. The simulator's pool also checks how they are used. The caches of all threads share one pool.
/// </summary>
public abstract class SlabPool
{
    /// <summary>The least length of a slab. The longest page fits into it: an inner node with four of the longest keys.</summary>
    public const int LeastSlabBytes = 80 << 10;

    /// <summary>A slab with arbitrary content. The pool has no limit: the caches have one, and evict after they have passed it.</summary>
    public abstract Memory<byte> Take();

    /// <summary>Takes slabs back. It returns quickly, however many they are.</summary>
    public abstract void Release(IReadOnlyList<Memory<byte>> slabs);

    /// <summary>Returns the memory through which a borrower reads a page. The simulator's throws once the loan has ended.</summary>
    public virtual ReadOnlyMemory<byte> Lend(Memory<byte> page, ILender lender) => page;

    /// <summary>Tells the CPU to load bytes into its cache, without waiting for them.</summary>
    public virtual void LoadIntoCpuCache(ReadOnlySpan<byte> bytes)
    {
    }

    /// <summary>A page was freed, or has moved away. The simulator overwrites its bytes, so that a late reader notices.</summary>
    public virtual void NoteFreed(Span<byte> page)
    {
    }
}

/// <summary>
/// The owner of pages whose bytes callers borrow without a copy. Such a loan ends when the owner changes or moves a page.
/// </summary>
public interface ILender
{
    /// <summary>A loan is valid until this number changes.</summary>
    long LoanPeriod { get; }
}
