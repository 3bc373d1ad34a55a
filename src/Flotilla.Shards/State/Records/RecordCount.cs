namespace Flotilla.Shards.State.Records;

/// <summary>The number and size of some records, or a change of them.</summary>
/// <param name="Keys">The records.</param>
/// <param name="Expiring">Those of them with an expiry.</param>
/// <param name="Bytes">The size of their keys and values.</param>
public readonly record struct RecordCount(long Keys, long Expiring, long Bytes)
{
    internal static RecordCount Of(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs) =>
        new(1, expiresAtMs == 0 ? 0 : 1, key.Length + value.Length);

    internal RecordCount Plus(RecordCount other) => new(Keys + other.Keys, Expiring + other.Expiring, Bytes + other.Bytes);

    internal RecordCount Minus(RecordCount other) => new(Keys - other.Keys, Expiring - other.Expiring, Bytes - other.Bytes);
}

/// <summary>The records of a Redis database.</summary>
/// <param name="Name">Its name.</param>
/// <param name="Count">Its records, including expired ones that are not removed yet.</param>
public readonly record struct DatabaseSize(string Name, RecordCount Count);
