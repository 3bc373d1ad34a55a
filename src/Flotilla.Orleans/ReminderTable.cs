using Flotilla.Client;

namespace Flotilla.Orleans;

/// <summary>
/// Keeps each reminder in a record, whose version is the ETag. Keys begin with the grain's hash in hex, so that a silo reads little more
/// than its own part of the ring.
/// </summary>
internal sealed class ReminderTable(IFlotillaDatabase database, string prefix) : IReminderTable
{
    /// <inheritdoc/>
    public async Task<ReminderEntry?> ReadRow(GrainId grainId, string reminderName) =>
        await database.GetAsync(KeyOf(grainId, reminderName)) is { } record ? EntryOf(record) : null;

    /// <inheritdoc/>
    public async Task<ReminderTableData> ReadRows(GrainId grainId) => new(await ReadAsync(FolderOf(grainId)).ToListAsync());

    /// <summary>
    /// Reads the reminders whose grains have a hash above <paramref name="begin"/> and up to <paramref name="end"/>, on a ring. If both
    /// are equal, that is all of them.
    /// </summary>
    public async Task<ReminderTableData> ReadRows(uint begin, uint end)
    {
        // The scans cover whole hash prefixes, so they also return reminders just outside the range.
        var scanned = HashPrefixesCovering(begin, end).ToAsyncEnumerable().SelectMany(hashPrefix => ReadAsync(prefix + hashPrefix));
        return new ReminderTableData(await scanned.Where(entry => IsInRange(entry.GrainId.GetUniformHashCode())).ToListAsync());

        bool IsInRange(uint hash)
        {
            var wrapsAround = begin >= end;
            return wrapsAround ? hash > begin || hash <= end : hash > begin && hash <= end;
        }
    }

    /// <inheritdoc/>
    public async Task<string?> UpsertRow(ReminderEntry entry)
    {
        var type = entry.GrainId.Type.Value.AsSpan().ToArray();
        var key = entry.GrainId.Key.AsSpan().ToArray();
        var stored = new ReminderDocument(type, key, entry.ReminderName, entry.StartAt, entry.Period);
        return (await database.PutAsync(KeyOf(entry.GrainId, entry.ReminderName), stored, Documents.Default.ReminderDocument)).ToString();
    }

    /// <inheritdoc/>
    public async Task<bool> RemoveRow(GrainId grainId, string reminderName, string eTag) =>
        RecordVersion.TryParse(eTag, out var version) && await database.TryDeleteAsync(KeyOf(grainId, reminderName), version);

    /// <inheritdoc/>
    public async Task TestOnlyClearTable()
    {
        await foreach (var record in database.ScanAsync(prefix))
        {
            await database.DeleteAsync(record.Key);
        }
    }

    /// <summary>Returns at most 17 prefixes of hexadecimal hashes that together cover a range of the ring.</summary>
    private static IEnumerable<string> HashPrefixesCovering(uint begin, uint end)
    {
        var width = begin == end ? 1L << 32 : unchecked(end - begin);

        // Longer prefixes read fewer reminders outside the range, but need more scans.
        var digits = width switch
        {
            < 1 << 20 => 4,
            < 1 << 24 => 3,
            < 1 << 28 => 2,
            _ => 1,
        };
        var bitsAfterPrefix = 32 - (4 * digits);
        var firstPrefix = begin >> bitsAfterPrefix;
        var lastPrefix = (begin + width) >> bitsAfterPrefix; // Counts on past the end of the ring if the range wraps around.
        return Enumerable.Range(0, (int)(lastPrefix - firstPrefix + 1)).Select(PrefixAt).Distinct(StringComparer.Ordinal);

        string PrefixAt(int index)
        {
            var hash = unchecked(begin + ((uint)index << bitsAfterPrefix));
            return $"{hash:x8}"[..digits];
        }
    }

    private static ReminderEntry EntryOf(FlotillaRecord record)
    {
        var stored = record.PlainValue().As(Documents.Default.ReminderDocument)!;
        return new ReminderEntry
        {
            GrainId = GrainId.Create(new GrainType(stored.GrainType), new IdSpan(stored.GrainKey)),
            ReminderName = stored.Name,
            StartAt = stored.StartAt,
            Period = stored.Period,
            ETag = record.Version.ToString(),
        };
    }

    private IAsyncEnumerable<ReminderEntry> ReadAsync(string start) => database.ScanAsync(start).Select(EntryOf);

    private string FolderOf(GrainId grain) => $"{prefix}{grain.GetUniformHashCode():x8}/{Keys.Of(grain)}/";

    private string KeyOf(GrainId grain, string name) => FolderOf(grain) + Keys.Part(name);
}
