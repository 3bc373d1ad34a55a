using System.Buffers;

namespace Flotilla.Wire.Resp;

/// <summary>
/// Bytes that are added at the end and removed at the front, in one pooled array. An empty queue holds no array. All operations
/// together take time linear in the bytes added. A mutable struct: keep it in a field, and don't copy it.
/// </summary>
internal struct ByteQueue
{
    private const int SmallBytes = 1024;
    private const int MaxSharedBytes = 128 << 10;

    // Long arrays have a pool of their own. The shared pool would keep dozens of each size, which is more memory than a small node has.
    private static readonly ArrayPool<byte> LongArrays = ArrayPool<byte>.Create(maxArrayLength: 2 << 20, maxArraysPerBucket: 2);

    private byte[]? _array;
    private int _start;
    private int _end;

    /// <summary>The number of bytes in the queue.</summary>
    public readonly int Length => _end - _start;

    /// <summary>The bytes, valid until the next change.</summary>
    public readonly Span<byte> Bytes => _array.AsSpan(_start, _end - _start);

    /// <summary>The queued bytes as memory, valid until the next change.</summary>
    public readonly ReadOnlyMemory<byte> Memory => _array.AsMemory(_start, _end - _start);

    /// <summary>The free space after the queued bytes, valid until the next change. <see cref="Reserve"/> enlarges it.</summary>
    public readonly Span<byte> FreeSpace => _array.AsSpan(_end);

    /// <summary>The free space after the queued bytes as memory, valid until the next change.</summary>
    public readonly Memory<byte> FreeMemory => _array.AsMemory(_end);

    /// <summary>Ensures that there are at least this many bytes of free space.</summary>
    public void Reserve(int bytes)
    {
        if (_array is null || _array.Length - _end < bytes)
        {
            ShiftOrGrow(bytes);
        }
    }

    /// <summary>Appends the bytes that the caller has written to the start of the free space.</summary>
    public void Add(int bytes)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan((uint)bytes, (uint)FreeSpace.Length, nameof(bytes));
        _end += bytes;
    }

    /// <summary>Removes bytes at the front.</summary>
    public void Remove(int bytes)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan((uint)bytes, (uint)Length, nameof(bytes));
        _start += bytes;
    }

    /// <summary>Returns the array to its pool if the queue is empty, and replaces an array that is mostly unused.</summary>
    public void Trim()
    {
        if (Length == 0)
        {
            Clear();
        }
        else if (_array!.Length > SmallBytes && Length <= _array.Length / 8)
        {
            MoveTo(PoolOf(Length).Rent(Length));
        }
    }

    /// <summary>Removes everything.</summary>
    public void Clear()
    {
        if (_array is not null)
        {
            PoolOf(_array.Length).Return(_array);
        }

        this = default;
    }

    private void ShiftOrGrow(int bytes)
    {
        var length = Length;
        // Shift the bytes to the front only if at least as many were removed as remain, which keeps the amortized cost linear.
        // Otherwise they move to an array of at least twice their length.
        if (_array is not null && _start >= length && _array.Length - length >= bytes)
        {
            Bytes.CopyTo(_array);
            _start = 0;
            _end = length;
            return;
        }

        var requiredSize = checked(length + bytes);
        var doubledSize = (int)Math.Min(2L * length, Array.MaxLength);
        var size = Math.Max(requiredSize, doubledSize);
        MoveTo(PoolOf(size).Rent(size));
    }

    private static ArrayPool<byte> PoolOf(int bytes) => bytes <= MaxSharedBytes ? ArrayPool<byte>.Shared : LongArrays;

    private void MoveTo(byte[] array)
    {
        var length = Length;
        Bytes.CopyTo(array);
        Clear();
        _array = array;
        _end = length;
    }
}
