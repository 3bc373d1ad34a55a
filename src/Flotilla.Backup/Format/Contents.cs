using System.Text.Json.Serialization;

namespace Flotilla.Backup.Format;

/// <summary>
/// The table of contents at the end of a backup (docs/internals/backups.md). An "image" is the copy of one shard, and a "fingerprint" is a
/// salted hash of a record, by which an incremental backup finds changes. The property names are part of the format.
/// </summary>
/// <param name="Salt">The salt of all fingerprints. An incremental backup uses the salt of its base.</param>
/// <param name="ModeEpoch">The mode epoch that a renewal must exceed to get above the records' versions.</param>
/// <param name="Base">The backup whose records this one changes; null for a full backup.</param>
/// <param name="Images">The images of shards. Bytes outside their sections are left over from attempts that failed.</param>
/// <param name="IgnoresTransactions">The shards were read without a backup snapshot, so a transaction may be in only some of them.</param>
internal sealed record Contents(
    ulong Salt, uint ModeEpoch, BaseBackup? Base, IReadOnlyList<StoredImage> Images, bool IgnoresTransactions = false);

/// <summary>The base of an incremental backup, which is in the same folder.</summary>
internal sealed record BaseBackup(string Name, ulong Id);

/// <summary>The state of one shard in a backup, with the positions of its sections in the file.</summary>
/// <param name="Shard">The shard's ID.</param>
/// <param name="Head">The blocks before the records: slots, users, idempotency keys.</param>
/// <param name="Records">All records, or in an incremental backup the changes since the base's image of this shard.</param>
/// <param name="Index">The same items with fingerprints in place of values. Null if no backup can build on this one.</param>
/// <param name="Sum">The sum of the fingerprints of all records, including the unchanged ones.</param>
internal sealed record StoredImage(int Shard, Section Head, Section Records, Section? Index, ulong Sum);

/// <summary>Where a compressed list of items lies in the file.</summary>
internal sealed record Section(long Offset, long Bytes);

/// <summary>Source-generated JSON of <see cref="Contents"/>.</summary>
[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, RespectNullableAnnotations = true, RespectRequiredConstructorParameters = true)]
[JsonSerializable(typeof(Contents))]
internal sealed partial class ContentsJson : JsonSerializerContext;
