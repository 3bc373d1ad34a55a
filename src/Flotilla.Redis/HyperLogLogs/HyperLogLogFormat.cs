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
    private const int MaxSparseRank = 32;
    private const int MaxRankRun = 4;
    private const int MaxShortRun = 64;
    private const byte LongRun = 0x40;
    private const byte RankRun = 0x80;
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
        var value = sparse ?? WriteDense(registers);
        WriteHead(value);
        return value;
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
            var (rank, length, bytes) = runs switch
            {
                [>= RankRun and var code, ..] => (((code >> 2) & 0b11111) + 1, (code & 0b11) + 1, 1), // 1rrrrrnn
                [>= LongRun and var high, var low, ..] => (0, (((high & 0b111111) << 8) | low) + 1, 2), // 01nnnnnn nnnnnnnn
                [< LongRun and var code, ..] => (0, code + 1, 1), // 00nnnnnn
                _ => (0, int.MaxValue, 1), // A truncated two-byte run, which fails the check below.
            };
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
            runs = runs[bytes..];
        }

        return registers.IsEmpty;
    }

    // Null if the registers need the dense form.
    private static byte[]? WriteSparse(ReadOnlySpan<byte> registers)
    {
        Span<byte> value = stackalloc byte[MaxSparseBytes + 2]; // The size is checked after each run, which has up to two bytes.
        value[SparseAt] = 1;
        var end = HeadBytes;
        while (!registers.IsEmpty)
        {
            var rank = registers[0];
            var equalCount = registers.IndexOfAnyExcept(rank) is >= 0 and var other ? other : registers.Length;
            var length = rank == 0 ? equalCount : Math.Min(equalCount, MaxRankRun);
            if (rank > 0)
            {
                value[end++] = (byte)(RankRun | ((rank - 1) << 2) | (length - 1));
            }
            else if (length > MaxShortRun)
            {
                value[end++] = (byte)(LongRun | ((length - 1) >> 8));
                value[end++] = (byte)(length - 1);
            }
            else
            {
                value[end++] = (byte)(length - 1);
            }

            if (rank > MaxSparseRank || end > MaxSparseBytes)
            {
                return null;
            }

            registers = registers[length..];
        }

        return value[..end].ToArray();
    }

    private static byte[] WriteDense(ReadOnlySpan<byte> registers)
    {
        var value = new byte[DenseBytes];
        for (var at = HeadBytes; !registers.IsEmpty; at += 3, registers = registers[4..])
        {
            WriteFourRegisters(value, at, registers[0] | (registers[1] << 6) | (registers[2] << 12) | (registers[3] << 18));
        }

        return value;
    }
}
