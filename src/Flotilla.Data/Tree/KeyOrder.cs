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
            var padding = sizeof(ulong) - (key.Length - skip);
            return BinaryPrimitives.ReadUInt64BigEndian(key[^sizeof(ulong)..]) << (8 * padding);
        }

        var head = 0UL;
        for (var i = skip; i < key.Length; i++)
        {
            head |= (ulong)key[i] << (56 - (8 * (i - skip)));
        }

        return head;
    }

    /// <summary>
    /// The shortest key above <paramref name="below"/> and not above <paramref name="first"/>, which separates two children of an
    /// inner node. <paramref name="below"/> must be lower than <paramref name="first"/>.
    /// </summary>
    public static ReadOnlySpan<byte> Separator(ReadOnlySpan<byte> below, ReadOnlySpan<byte> first) =>
        first[..(below.CommonPrefixLength(first) + 1)];
}
