namespace Flotilla.Client;

/// <summary>Computes the hash slot of a key, as the Redis Cluster specification defines it.</summary>
/// <remarks>The server has its own implementation, because this library must not reference the server. A test compares the two.</remarks>
public static class KeySlot
{
    /// <summary>The number of hash slots into which keys are divided.</summary>
    public const int Count = 16384;

    private static readonly ushort[] Table = MakeTable();

    /// <summary>
    /// Returns the hash slot of a key: <c>CRC16(key) mod 16384</c>. If the key has a hash tag, which is non-empty text between the first
    /// <c>{</c> and the next <c>}</c>, only the tag is hashed.
    /// </summary>
    public static int Of(ReadOnlySpan<byte> key)
    {
        var tag = TagOf(key);
        ushort crc = 0;
        foreach (var b in tag.IsEmpty ? key : tag)
        {
            crc = (ushort)((crc << 8) ^ Table[(crc >> 8) ^ b]);
        }

        return crc % Count;
    }

    /// <summary>The hash tag of a key or a prefix; empty if it has none.</summary>
    internal static ReadOnlySpan<byte> TagOf(ReadOnlySpan<byte> key)
    {
        var open = key.IndexOf((byte)'{');
        var length = open < 0 ? 0 : key[(open + 1)..].IndexOf((byte)'}');
        return length > 0 ? key.Slice(open + 1, length) : default;
    }

    /// <summary>CRC-16/XMODEM: polynomial 0x1021, start 0, nothing reflected.</summary>
    private static ushort[] MakeTable()
    {
        var table = new ushort[256];
        for (var i = 0; i < table.Length; i++)
        {
            var crc = (ushort)(i << 8);
            for (var bit = 0; bit < 8; bit++)
            {
                crc = (ushort)((crc & 0x8000) != 0 ? (crc << 1) ^ 0x1021 : crc << 1);
            }

            table[i] = crc;
        }

        return table;
    }
}
