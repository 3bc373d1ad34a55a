namespace Flotilla.Data.Tree;

/// <summary>
/// The common prefix of all keys in a node. The node stores its first eight bytes. So a search rarely has to read one of the
/// keys, in another cache line, only to compare the prefix.
/// </summary>
internal readonly struct SharedPrefix
{
    private readonly ulong _head;

    /// <summary>The first <paramref name="length"/> bytes of <paramref name="key"/>.</summary>
    public SharedPrefix(ReadOnlySpan<byte> key, int length)
    {
        Length = length;
        _head = KeyOrder.Head(key[..length], 0);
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

        var head = KeyOrder.Head(key, 0) & Mask;
        if (head != _head)
        {
            return head < _head ? -1 : 1;
        }

        // A key that is shorter than the prefix has the same head only if the prefix continues with zeros. The key is then below
        // it.
        return key.Length < Math.Min(Length, sizeof(ulong)) ? -1 : 0;
    }

    /// <summary>Compares a key with the whole prefix. <paramref name="member"/> is any key that starts with the prefix.</summary>
    public int Against(ReadOnlySpan<byte> key, ReadOnlySpan<byte> member) =>
        key.StartsWith(member[..Length]) ? 0 : key.SequenceCompareTo(member[..Length]);

    private ulong Mask => Length >= sizeof(ulong) ? ulong.MaxValue : ~(ulong.MaxValue >> (8 * Length));
}
