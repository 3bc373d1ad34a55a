namespace Flotilla.Data.Tree;

/// <summary>
/// The common prefix of all keys in a node. The node stores its first eight bytes. So a search rarely has to read one of the
/// keys, in another cache line, only to compare the prefix.
/// </summary>
internal readonly struct SharedPrefix
{
    private readonly ulong _firstBytes; // The first eight bytes as a big-endian number, padded with zeros.

    /// <summary>The first <paramref name="length"/> bytes of <paramref name="key"/>.</summary>
    public SharedPrefix(ReadOnlySpan<byte> key, int length)
    {
        Length = length;
        _firstBytes = KeyOrder.Head(key[..length], 0);
    }

    /// <summary>The length of the prefix in bytes.</summary>
    public int Length { get; }

    /// <summary>Whether <see cref="AgainstHead"/> compares the whole prefix.</summary>
    public bool IsShort => Length <= sizeof(ulong);

    /// <summary>
    /// Compares the first eight bytes of a key with the prefix: negative if the key is below all keys with this prefix, positive
    /// if it is above them, and 0 if these bytes are equal.
    /// </summary>
    public int AgainstHead(ReadOnlySpan<byte> key)
    {
        if (Length == 0)
        {
            return 0;
        }

        var firstBytesOfKey = KeyOrder.Head(key, 0) & Mask;
        if (firstBytesOfKey != _firstBytes)
        {
            return firstBytesOfKey < _firstBytes ? -1 : 1;
        }

        // A short key is padded with zeros, so it can equal a longer prefix that continues with zeros. Such a key sorts first.
        return key.Length < Math.Min(Length, sizeof(ulong)) ? -1 : 0;
    }

    /// <summary>Compares a key with the whole prefix. <paramref name="keyWithPrefix"/> is any key that starts with the prefix.</summary>
    public int Against(ReadOnlySpan<byte> key, ReadOnlySpan<byte> keyWithPrefix) =>
        key.StartsWith(keyWithPrefix[..Length]) ? 0 : key.SequenceCompareTo(keyWithPrefix[..Length]);

    // Keeps as many leading bytes of a big-endian number as the prefix has.
    private ulong Mask => Length >= sizeof(ulong) ? ulong.MaxValue : ~(ulong.MaxValue >> (8 * Length));
}
