using System.Buffers.Binary;

namespace Flotilla.Data.Tree;

/// <summary>
/// The order of keys: bytewise, unsigned, and a prefix before longer keys. Searches first compare <em>heads</em>: the next bytes
/// of a key after the node's shared prefix, as one big-endian number. A lower head means a lower key. Only equal heads need a
/// comparison of the keys themselves, so a search reads few cache lines.
/// </summary>
internal static class KeyOrder
{
    /// <summary>The eight bytes of <paramref name="key"/> from <paramref name="skip"/> on, padded with zeros.</summary>
    public static ulong Head(ReadOnlySpan<byte> key, int skip)
    {
        if (key.Length - skip >= sizeof(ulong))
        {
            return BinaryPrimitives.ReadUInt64BigEndian(key[skip..]);
        }

        if (key.Length >= sizeof(ulong) && skip < key.Length)
        {
            // Fewer than eight bytes are left. Read the key's last eight bytes at once, and shift the skipped ones out.
            var paddingBytes = sizeof(ulong) - (key.Length - skip);
            return BinaryPrimitives.ReadUInt64BigEndian(key[^sizeof(ulong)..]) << (8 * paddingBytes);
        }

        // The key is too short for a read of eight bytes. Fill the head byte by byte, from its highest byte down.
        var head = 0UL;
        var shift = 56;
        for (var i = skip; i < key.Length; i++)
        {
            head |= (ulong)key[i] << shift;
            shift -= 8;
        }

        return head;
    }

    /// <summary>
    /// The shortest key that separates two neighbouring nodes: it is above the last key of the left node, and not above the first key of
    /// the right node.
    /// </summary>
    public static ReadOnlySpan<byte> Separator(ReadOnlySpan<byte> lastOfLeft, ReadOnlySpan<byte> firstOfRight) =>
        firstOfRight[..(lastOfLeft.CommonPrefixLength(firstOfRight) + 1)];
}
