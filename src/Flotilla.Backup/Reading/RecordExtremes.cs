using Flotilla.Contracts.Queues;
using Flotilla.Redis;

namespace Flotilla.Backup.Reading;

/// <summary>The largest sizes and other features of a backup's records. A cluster must support them to accept all records.</summary>
/// <param name="KeyBytes">The length of the longest key.</param>
/// <param name="ValueBytes">The length of the longest value.</param>
/// <param name="ExpiresAtMs">The latest expiry; 0 for none.</param>
/// <param name="HasRedisTypes">Whether any record has a type other than string.</param>
/// <param name="MayHaveJobs">Whether any key looks like that of a job queue.</param>
internal readonly record struct RecordExtremes(int KeyBytes, int ValueBytes, long ExpiresAtMs, bool HasRedisTypes, bool MayHaveJobs)
{
    /// <summary>Returns these extremes, raised where necessary to include another record.</summary>
    public RecordExtremes With(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs) => new(
        Math.Max(KeyBytes, key.Length),
        Math.Max(ValueBytes, value.Length),
        Math.Max(ExpiresAtMs, expiresAtMs),
        HasRedisTypes || RecordTypes.Of(value) != RecordType.String,
        MayHaveJobs || QueueKeys.MayBelongToQueue(key));
}
