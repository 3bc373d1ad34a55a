namespace Flotilla.Redis.HyperLogLogs;

/// <summary>The string in which Redis stores the registers of a <see cref="HyperLogLog"/>.</summary>
/// <remarks>
/// <code>
/// value  = "HYLL"  isSparse:u8  3 zeros  count:u64   dense | sparse    the count's highest bit says that it is out of date
/// dense  = 6 bits for each register, the lowest bit first
/// sparse = run …                                                       their lengths add up to all registers
/// run    = 00nnnnnn | 01nnnnnn nnnnnnnn | 1rrrrrnn                     n + 1 registers that are empty, or have the rank r + 1
/// </code>
/// </remarks>
internal static class HyperLogLogFormat
{
    private const int HeadBytes = 16;
    private const int SparseAt = 4;
    private const int DenseBytes = HeadBytes + (HyperLogLog.Size / 4 * 3);

    /// <summary>The default of Redis's <c>hll-sparse-max-bytes</c>.</summary>
    private const int MaxSparseBytes = 3000;

    private const int RankMask = 0b111111;
    private const byte CountIsStale = 0x80;

    /// <summary>Whether a string has a valid header, and, if it is dense, the right length.</summary>
    public static bool Has(ReadOnlySpan<byte> value)
    {
        if (value.Length < HeadBytes || !value.StartsWith("HYLL"u8))
        {
            return false;
        }

        return IsDense(value) ? value.Length == DenseBytes : value[SparseAt] == 1;
    }

    public static bool IsDense(ReadOnlySpan<byte> value) => value[SparseAt] == 0;

    /// <summary>Raises each register to its counterpart in a stored value, if that is higher. False if the value is corrupt.</summary>
    public static bool TryMerge(ReadOnlySpan<byte> value, Span<byte> registers)
    {
        if (!IsDense(value))
        {
            return TryMergeSparse(value[HeadBytes..], registers);
        }

        // Three bytes hold four registers of 6 bits.
        for (int at = HeadBytes, index = 0; at < value.Length; at += 3)
        {
            var fourRegisters = FourRegistersAt(value, at);
            for (var shift = 0; shift < 24; shift += 6, index++)
            {
                registers[index] = Math.Max(registers[index], (byte)((fourRegisters >> shift) & RankMask));
            }
        }

        return true;
    }

    /// <summary>The value for some registers. It is sparse if that is allowed, and short enough.</summary>
    public static byte[] Write(ReadOnlySpan<byte> registers, bool mustBeDense)
    {
        var sparse = mustBeDense ? null : WriteSparse(registers);
        return sparse ?? WriteDense(registers);
    }

    /// <summary>
    /// Raises some registers of a sparse value, in one pass over its runs. The result is the same as with <see cref="TryMerge"/> and
    /// <see cref="Write"/>. False if the value is corrupt, or if the result needs the dense form.
    /// </summary>
    /// <param name="value">The value; empty for a new one.</param>
    /// <param name="places">The registers with their new ranks, in ascending order.</param>
    /// <param name="changed">The new value; null if the value exists, and no register has risen.</param>
    public static bool TryRaiseSparse(ReadOnlySpan<byte> value, ReadOnlySpan<(int Index, int Rank)> places, out byte[]? changed)
    {
        changed = null;
        var hasChanged = value.IsEmpty;
        var runs = value.IsEmpty ? SparseRuns.Empty : value[HeadBytes..];
        var writer = new SparseRuns.Writer(stackalloc byte[MaxSparseBytes - HeadBytes]);
        var next = 0; // The first register that is not written yet.
        while (!runs.IsEmpty)
        {
            var (rank, length) = SparseRuns.Take(ref runs);
            if (length > HyperLogLog.Size - next)
            {
                return false;
            }

            var end = next + length;
            for (; !places.IsEmpty && places[0].Index < end; places = places[1..])
            {
                var place = places[0];
                var isHighestOfRegister = places.Length == 1 || places[1].Index != place.Index;
                if (isHighestOfRegister && place.Rank > rank)
                {
                    writer.Add(rank, place.Index - next);
                    writer.Add(place.Rank, length: 1);
                    next = place.Index + 1;
                    hasChanged = true;
                }
            }

            writer.Add(rank, end - next);
            next = end;
        }

        if (next < HyperLogLog.Size || !writer.TryFinish(out var newRuns))
        {
            return false;
        }

        changed = hasChanged ? SparseValueOf(newRuns) : null;
        return true;
    }

    /// <summary>Reads one register of a dense value.</summary>
    public static int RankIn(ReadOnlySpan<byte> dense, int index)
    {
        var (at, shift) = PositionOf(index);
        return (FourRegistersAt(dense, at) >> shift) & RankMask;
    }

    /// <summary>Overwrites one register of a dense value.</summary>
    public static void SetRank(Span<byte> dense, int index, int rank)
    {
        var (at, shift) = PositionOf(index);
        var otherRegisters = FourRegistersAt(dense, at) & ~(RankMask << shift);
        WriteFourRegisters(dense, at, otherRegisters | (rank << shift));
    }

    /// <summary>A copy of a dense value that is about to change. It has the header that <see cref="Write"/> gives a value.</summary>
    public static byte[] CopyDense(ReadOnlySpan<byte> dense)
    {
        var copy = dense.ToArray();
        copy.AsSpan(0, HeadBytes).Clear();
        WriteHead(copy);
        return copy;
    }

    private static void WriteHead(Span<byte> value)
    {
        "HYLL"u8.CopyTo(value);
        value[HeadBytes - 1] = CountIsStale;
    }

    // Three bytes hold four registers of 6 bits. Returns the offset of a register's three bytes, and its lowest bit in them.
    private static (int At, int Shift) PositionOf(int index) => (HeadBytes + (index / 4 * 3), index % 4 * 6);

    private static int FourRegistersAt(ReadOnlySpan<byte> dense, int at) => dense[at] | (dense[at + 1] << 8) | (dense[at + 2] << 16);

    private static void WriteFourRegisters(Span<byte> dense, int at, int fourRegisters)
    {
        dense[at] = (byte)fourRegisters;
        dense[at + 1] = (byte)(fourRegisters >> 8);
        dense[at + 2] = (byte)(fourRegisters >> 16);
    }

    private static bool TryMergeSparse(ReadOnlySpan<byte> runs, Span<byte> registers)
    {
        while (!runs.IsEmpty)
        {
            var (rank, length) = SparseRuns.Take(ref runs);
            if (length > registers.Length)
            {
                return false;
            }

            if (rank > 0)
            {
                foreach (ref var register in registers[..length])
                {
                    register = Math.Max(register, (byte)rank);
                }
            }

            registers = registers[length..];
        }

        return registers.IsEmpty;
    }

    // Null if the registers need the dense form.
    private static byte[]? WriteSparse(ReadOnlySpan<byte> registers)
    {
        var writer = new SparseRuns.Writer(stackalloc byte[MaxSparseBytes - HeadBytes]);
        while (!registers.IsEmpty)
        {
            var equalCount = registers.IndexOfAnyExcept(registers[0]) is >= 0 and var other ? other : registers.Length;
            writer.Add(registers[0], equalCount);
            registers = registers[equalCount..];
        }

        return writer.TryFinish(out var runs) ? SparseValueOf(runs) : null;
    }

    private static byte[] SparseValueOf(ReadOnlySpan<byte> runs)
    {
        var value = new byte[HeadBytes + runs.Length];
        WriteHead(value);
        value[SparseAt] = 1;
        runs.CopyTo(value.AsSpan(HeadBytes));
        return value;
    }

    private static byte[] WriteDense(ReadOnlySpan<byte> registers)
    {
        var value = new byte[DenseBytes];
        WriteHead(value);
        for (var at = HeadBytes; !registers.IsEmpty; at += 3, registers = registers[4..])
        {
            WriteFourRegisters(value, at, registers[0] | (registers[1] << 6) | (registers[2] << 12) | (registers[3] << 18));
        }

        return value;
    }
}
