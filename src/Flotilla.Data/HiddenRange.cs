namespace Flotilla.Data;

/// <summary>
/// The key range of internal records, such as the pages of large Redis collections. They are stored among the records of clients, under a
/// reserved prefix, and clients never see them.
/// </summary>
public static class HiddenRange
{
    // The prefix with its last byte incremented.
    private static readonly byte[] End = [.. Mark[..^1], (byte)(Mark[^1] + 1)];

    /// <summary>The prefix of all hidden keys: a byte that never occurs in UTF-8 text, followed by 15 random bytes.</summary>
    public static ReadOnlySpan<byte> Mark =>
        [0xFF, 0xE3, 0x1A, 0x9C, 0x44, 0xD0, 0x6B, 0x85, 0x2F, 0xB7, 0x58, 0xC1, 0x0E, 0x96, 0x3D, 0xA2];

    /// <summary>The first key after all hidden keys.</summary>
    public static ReadOnlySpan<byte> Behind => End;

    /// <summary>Whether a key is hidden.</summary>
    public static bool Contains(ReadOnlySpan<byte> key) => key.StartsWith(Mark);

    /// <summary>As <see cref="IRecordView.VisitKnown"/>, but it jumps over the hidden records.</summary>
    public static byte[]? VisitVisible<TVisitor>(
        this IRecordView view, ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        ArgumentNullException.ThrowIfNull(view);

        // The first visit ends at a hidden record, at a key that must be read from the disk, or because it is complete.
        var untilHidden = new UntilHidden<TVisitor>(visitor);
        var keyAwaitingDisk = view.VisitKnown(prefix, from, ref untilHidden);
        visitor = untilHidden.Inner;
        var stoppedAt = untilHidden.FirstHiddenKey ?? keyAwaitingDisk;
        if (stoppedAt is null || !Contains(stoppedAt))
        {
            return keyAwaitingDisk;
        }

        // The visit has reached the hidden range, so continue after it.
        keyAwaitingDisk = view.VisitKnown(prefix, End, ref visitor);
        if (keyAwaitingDisk is not null)
        {
            // The caller must wait for the disk. Pin the records before the hidden range, because it may visit them again.
            view.Keep(prefix, from, stoppedAt);
        }

        return keyAwaitingDisk;
    }

    private struct UntilHidden<TVisitor>(TVisitor inner) : IRecordVisitor
        where TVisitor : struct, IRecordVisitor
    {
        public TVisitor Inner = inner;

        public byte[]? FirstHiddenKey { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            FirstHiddenKey = Contains(key) ? key.ToArray() : null;
            return FirstHiddenKey is null && Inner.Visit(key, value, version, expiresAtMs);
        }
    }
}
