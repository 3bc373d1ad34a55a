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
        // Chooses the longest hash prefix, up to four hex digits, for which the range needs at most 17 scans.
        var width = begin == end ? 1L << 32 : unchecked(end - begin);
        var digits = width >> 16 < 16 ? 4 : width >> 20 < 16 ? 3 : width >> 24 < 16 ? 2 : 1;
        var shift = 32 - (4 * digits);
        var starts = Enumerable.Range(0, (int)(((begin + width) >> shift) - (begin >> shift) + 1))
            .Select(i => $"{unchecked(begin + ((uint)i << shift)):x8}"[..digits]).Distinct(StringComparer.Ordinal);
        return new ReminderTableData(await starts.ToAsyncEnumerable().SelectMany(start => ReadAsync(prefix + start))
            .Where(entry => entry.GrainId.GetUniformHashCode() is var hash
                && (begin < end ? hash > begin && hash <= end : hash > begin || hash <= end))
            .ToListAsync());
    }

    /// <inheritdoc/>
    public async Task<string?> UpsertRow(ReminderEntry entry)
    {
        var (type, key) = (entry.GrainId.Type.Value.AsSpan().ToArray(), entry.GrainId.Key.AsSpan().ToArray());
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
