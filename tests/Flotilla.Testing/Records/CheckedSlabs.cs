using System.Buffers;
using Flotilla.Data.Pages;

namespace Flotilla.Testing.Records;

/// <summary>
/// Slabs as arrays, which show what a real node would get wrong in silence. A record throws if it is used after its loan, and freed
/// pages are filled with rubbish. One thread at a time.
/// </summary>
public sealed class CheckedSlabs : SlabPool
{
    private const byte Rubbish = 0xDB;
    private const int MaxSpareSlabs = 8;

    private readonly HashSet<Memory<byte>> _taken = [];
    private readonly Queue<Memory<byte>> _spare = new();

    /// <summary>How many slabs are not released.</summary>
    public int Taken => _taken.Count;

    /// <inheritdoc/>
    public override Memory<byte> Take()
    {
        var slab = _spare.TryDequeue(out var spare) ? spare : new byte[LeastSlabBytes];
        _taken.Add(slab);
        return slab;
    }

    /// <inheritdoc/>
    public override void Release(IReadOnlyList<Memory<byte>> slabs)
    {
        foreach (var slab in slabs)
        {
            if (!_taken.Remove(slab))
            {
                throw new InvalidOperationException("A slab was released twice.");
            }

            if (_spare.Count < MaxSpareSlabs)
            {
                _spare.Enqueue(slab);
            }
        }
    }

    /// <inheritdoc/>
    public override ReadOnlyMemory<byte> Lend(Memory<byte> page, ILender lender) => new Loan(page, lender).Memory;

    /// <inheritdoc/>
    public override void NoteFreed(Span<byte> page) => page.Fill(Rubbish);

    private sealed class Loan(Memory<byte> page, ILender lender) : MemoryManager<byte>
    {
        private readonly long _period = lender.LoanPeriod;

        public override Span<byte> GetSpan() => _period == lender.LoanPeriod
            ? page.Span
            : throw new InvalidOperationException("A record was used after its loan had ended. Copy it, or call KeepValue.");

        public override MemoryHandle Pin(int elementIndex = 0) => throw new InvalidOperationException("A loan can't be pinned.");

        public override void Unpin()
        {
            // Nothing is pinned.
        }

        protected override void Dispose(bool disposing)
        {
            // It owns nothing.
        }
    }
}
