namespace Flotilla.Data;

/// <summary>The order of keys in a store.</summary>
public static class BytewiseOrder
{
    /// <summary>Compares keys byte by byte.</summary>
    public static Comparer<ReadOnlyMemory<byte>> Instance { get; } =
        Comparer<ReadOnlyMemory<byte>>.Create(static (a, b) => a.Span.SequenceCompareTo(b.Span));
}
