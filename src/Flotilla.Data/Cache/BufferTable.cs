using System.Numerics;
using System.Runtime.CompilerServices;

namespace Flotilla.Data.Cache;

/// <summary>A record of <see cref="RewrittenRecords"/>. The default value is a free slot of the <see cref="BufferTable"/>.</summary>
/// <param name="Cell">The record in the encoding of <see cref="Tree.Cell"/>, which begins with the key, and then spare capacity.</param>
/// <param name="KeyBytes">The length of the key.</param>
/// <param name="ValueAt">The offset of the value.</param>
/// <param name="ValueBytes">The length of the value.</param>
/// <param name="Period">The period between two checkpoints in which the buffer may be overwritten.</param>
/// <param name="IsTreeOutdated">Whether the cache's tree may have an older record.</param>
internal record struct RecordBuffer(byte[] Cell, ushort KeyBytes, ushort ValueAt, ushort ValueBytes, int Period, bool IsTreeOutdated)
{
    /// <summary>The hash of the key. The table sets it.</summary>
    public int Hash { get; init; }
}

/// <summary>
/// Finds a <see cref="RecordBuffer"/> by its key: a hash table with linear probing. The pages of a large collection are seldom in the CPU's
/// cache, so a lookup costs mainly its reads from memory. This table needs one, where a <c>Dictionary</c> needs two in a row.
/// </summary>
internal sealed class BufferTable
{
    private const int LeastSlots = 16;

    private RecordBuffer[] _slots = new RecordBuffer[LeastSlots]; // A power of two, of which at most half are used.

    public int Count { get; private set; }

    /// <summary>The buffer of a key, or a null reference. The reference is valid until a buffer is added or removed.</summary>
    public ref RecordBuffer Find(ReadOnlySpan<byte> key)
    {
        if (Count == 0)
        {
            return ref Unsafe.NullRef<RecordBuffer>();
        }

        ref var slot = ref _slots[SlotOf(key, SameBytes.Instance.GetHashCode(key))];
        return ref slot.Cell is null ? ref Unsafe.NullRef<RecordBuffer>() : ref slot;
    }

    /// <summary>The slot of a buffer that is in the table. This neither hashes nor compares its key.</summary>
    public ref RecordBuffer Find(in ValueBuffer buffer)
    {
        var slots = _slots;
        var mask = slots.Length - 1;
        for (var at = buffer.Hash & mask; slots[at].Cell is { } cell; at = (at + 1) & mask)
        {
            if (cell == buffer.Cell)
            {
                return ref slots[at];
            }
        }

        throw new InvalidOperationException("A record has changed while its buffer was edited.");
    }

    /// <summary>Adds a buffer, or replaces the one with the same key.</summary>
    public void Set(in RecordBuffer buffer)
    {
        if (Count >= _slots.Length / 2)
        {
            Resize(2 * _slots.Length);
        }

        var key = buffer.Cell.AsSpan(0, buffer.KeyBytes);
        var hash = SameBytes.Instance.GetHashCode(key);
        ref var slot = ref _slots[SlotOf(key, hash)];
        Count += slot.Cell is null ? 1 : 0;
        slot = buffer with { Hash = hash };
    }

    /// <summary>Removes the buffer of a key. False if there is none.</summary>
    public bool Remove(ReadOnlySpan<byte> key, out RecordBuffer removed)
    {
        var free = SlotOf(key, SameBytes.Instance.GetHashCode(key));
        removed = _slots[free];
        if (removed.Cell is null)
        {
            return false;
        }

        // A search ends at a free slot. So each later buffer whose search passes the free slot must move there (Knuth, algorithm 6.4R).
        var mask = _slots.Length - 1;
        for (var at = (free + 1) & mask; _slots[at].Cell is not null; at = (at + 1) & mask)
        {
            var stepsOfSearch = (at - _slots[at].Hash) & mask;
            if (stepsOfSearch >= ((at - free) & mask))
            {
                _slots[free] = _slots[at];
                free = at;
            }
        }

        _slots[free] = default;
        Count--;
        return true;
    }

    /// <summary>Releases the memory of slots that are not needed.</summary>
    public void TrimExcess() => Resize((int)BitOperations.RoundUpToPowerOf2((uint)Math.Max(LeastSlots, 2 * Count)));

    // The slot that has the key, or else the free slot at which the search ends.
    private int SlotOf(ReadOnlySpan<byte> key, int hash)
    {
        var slots = _slots;
        var mask = slots.Length - 1;
        for (var at = hash & mask; ; at = (at + 1) & mask)
        {
            ref var slot = ref slots[at];
            if (slot.Cell is null || (slot.Hash == hash && key.SequenceEqual(slot.Cell.AsSpan(0, slot.KeyBytes))))
            {
                return at;
            }
        }
    }

    private void Resize(int slotCount)
    {
        var slots = new RecordBuffer[slotCount];
        var mask = slotCount - 1;
        foreach (ref readonly var buffer in _slots.AsSpan())
        {
            if (buffer.Cell is not null)
            {
                var at = buffer.Hash & mask;
                while (slots[at].Cell is not null)
                {
                    at = (at + 1) & mask;
                }

                slots[at] = buffer;
            }
        }

        _slots = slots;
    }
}
