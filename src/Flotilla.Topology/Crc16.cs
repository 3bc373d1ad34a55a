namespace Flotilla.Topology;

/// <summary>
/// CRC-16/XMODEM (polynomial 0x1021, start 0, not reflected): the checksum by which Redis Cluster maps keys to slots
/// (Redis Cluster specification, appendix A). Pure and thread-safe.
/// </summary>
public static class Crc16
{
    private const int Polynomial = 0x1021;
    private const int RowLength = 256;

    // Four rows of 256 entries ("slicing by 4"). Entry b of row n is the checksum of byte b followed by n zero bytes. So four bytes of
    // input need four lookups that the CPU can do in parallel.
    private static readonly ushort[] Table = MakeTable();

    /// <summary>The checksum of <paramref name="data"/>; 0 for nothing.</summary>
    public static ushort Compute(ReadOnlySpan<byte> data)
    {
        var table = Table;
        var crc = 0;
        for (; data.Length >= 4; data = data[4..])
        {
            // The checksum so far is folded into the first two bytes. The first byte uses row 3, and the last one row 0.
            var first = (byte)((crc >> 8) ^ data[0]);
            var second = (byte)(crc ^ data[1]);
            crc = table[(3 * RowLength) + first] ^ table[(2 * RowLength) + second] ^ table[RowLength + data[2]] ^ table[data[3]];
        }

        foreach (var b in data)
        {
            crc = (ushort)((crc << 8) ^ table[(byte)((crc >> 8) ^ b)]);
        }

        return (ushort)crc;
    }

    private static ushort[] MakeTable()
    {
        var table = new ushort[4 * RowLength];
        for (var i = 0; i < table.Length; i++)
        {
            // Row 0 starts from the byte itself. Each later row feeds one more zero byte into the entry of the previous row.
            var crc = i < RowLength ? i << 8 : table[i - RowLength];
            for (var bit = 0; bit < 8; bit++)
            {
                crc = (crc & 0x8000) != 0 ? (crc << 1) ^ Polynomial : crc << 1;
            }

            table[i] = (ushort)crc;
        }

        return table;
    }
}
