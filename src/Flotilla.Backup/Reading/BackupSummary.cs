using System.Globalization;
using System.Text.Json.Serialization;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Reading;

/// <summary>Where a backup came from and what it contains, as the commands print it.</summary>
/// <param name="File">The file's name.</param>
/// <param name="ClusterId">The cluster that was backed up.</param>
/// <param name="BegunAt">When the backup began, as ISO 8601 in UTC. The backup has every write that was acknowledged before.</param>
/// <param name="Shards">How many shards the cluster had.</param>
/// <param name="Records">
/// The number of records, including those that have expired since. If a slot moved and was read twice, its records count only once.
/// </param>
/// <param name="Bytes">Length of the file.</param>
/// <param name="Content">A digest of keys and values; the same for any number of shards.</param>
/// <param name="Base">For an incremental backup: the file that it builds on.</param>
internal sealed record BackupSummary(
    string File, string ClusterId, string BegunAt, int Shards, long Records, long Bytes, string Content, string? Base)
{
    /// <summary>Whether the backup was made with <c>--ignore-transactions</c>.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool IgnoresTransactions { get; init; }

    /// <summary>Warns if the backup may hold half of a transaction.</summary>
    public void WarnOfTransactions(Action<string> warn)
    {
        if (IgnoresTransactions)
        {
            warn($"{File} was made with --ignore-transactions, and may hold half of any transaction");
        }
    }

    /// <summary>The summary of a backup that was written or read to its end.</summary>
    public static BackupSummary Of(string file, BackupHead head, int shards, SlotCover cover, long bytes, string? earlier)
    {
        var clusterId = head.ClusterId.ToString("x16", CultureInfo.InvariantCulture);

        // The time comes from the file, so it may be too large for a DateTimeOffset.
        var begunAtMs = Math.Min(head.BegunAtMs, DateTimeOffset.MaxValue.ToUnixTimeMilliseconds());
        var begunAt = DateTimeOffset.FromUnixTimeMilliseconds(begunAtMs)
            .ToString("yyyy-MM-dd'T'HH:mm:ss.fff'Z'", CultureInfo.InvariantCulture);
        return new(file, clusterId, begunAt, shards, cover.Records, bytes, ContentDigest.Show(cover.Content), earlier);
    }
}
