namespace Flotilla.Data;

/// <summary>Collects copies of the visited keys, up to a limit.</summary>
public readonly struct KeysOf(int limit = int.MaxValue) : IRecordVisitor
{
    /// <summary>No limit.</summary>
    public KeysOf()
        : this(int.MaxValue)
    {
    }

    /// <summary>The keys, in order.</summary>
    public List<byte[]> Keys { get; } = [];

    /// <inheritdoc/>
    public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        Keys.Add(key.ToArray());
        return Keys.Count < limit;
    }
}
