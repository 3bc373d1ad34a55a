using Flotilla.Redis;

namespace Flotilla.Cli.Backup;

/// <summary>What a cluster must accept to take all records of a backup.</summary>
/// <param name="KeyBytes">The longest key.</param>
/// <param name="ValueBytes">The longest value.</param>
/// <param name="ExpiresAtMs">The latest expiry; 0 for none.</param>
/// <param name="HasRedisTypes">Whether a record is no string.</param>
internal readonly record struct RecordExtremes(int KeyBytes, int ValueBytes, long ExpiresAtMs, bool HasRedisTypes)
{
    /// <summary>The extremes with one more record.</summary>
    public RecordExtremes With(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs) => new(
        Math.Max(KeyBytes, key.Length),
        Math.Max(ValueBytes, value.Length),
        Math.Max(ExpiresAtMs, expiresAtMs),
        HasRedisTypes || RecordTypes.Of(value) != RecordType.String);
}
