namespace Flotilla.Shards.State.Records;

/// <summary>The number and size of some records, or a change in these figures.</summary>
/// <param name="Keys">The number of records.</param>
/// <param name="Expiring">The number of records that have an expiry.</param>
/// <param name="Bytes">The size of the records' keys and values.</param>
public readonly record struct RecordCount(long Keys, long Expiring, long Bytes)
{
    internal static RecordCount Of(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs) =>
        new(1, expiresAtMs == 0 ? 0 : 1, key.Length + value.Length);

    internal RecordCount Plus(RecordCount other) => new(Keys + other.Keys, Expiring + other.Expiring, Bytes + other.Bytes);

    internal RecordCount Minus(RecordCount other) => new(Keys - other.Keys, Expiring - other.Expiring, Bytes - other.Bytes);
}

/// <summary>The size of a Redis database.</summary>
/// <param name="Name">The name of the database.</param>
/// <param name="Count">The database's records, including expired ones that are not removed yet.</param>
public readonly record struct DatabaseSize(string Name, RecordCount Count);
