namespace Flotilla.Data;

/// <summary>The keys of the records that a store keeps for itself. They lie among those of clients, who never see them.</summary>
public static class HiddenRange
{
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
        var before = new UntilHidden<TVisitor>(visitor);
        var unknown = view.VisitKnown(prefix, from, ref before);
        visitor = before.Inner;
        if ((before.Hidden ?? unknown) is { } reached && Contains(reached)
            && (unknown = view.VisitKnown(prefix, End, ref visitor)) is not null)
        {
            view.Keep(prefix, from, reached);
        }

        return unknown;
    }

    private struct UntilHidden<TVisitor>(TVisitor inner) : IRecordVisitor
        where TVisitor : struct, IRecordVisitor
    {
        public TVisitor Inner = inner;

        public byte[]? Hidden { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            Hidden = Contains(key) ? key.ToArray() : null;
            return Hidden is null && Inner.Visit(key, value, version, expiresAtMs);
        }
    }
}
