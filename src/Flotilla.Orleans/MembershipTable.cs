using Flotilla.Client;

namespace Flotilla.Orleans;

/// <summary>Orleans' membership table.</summary>
/// <remarks>
/// <list type="number">
/// <item>All rows and the table's version are one record, so they are read and written together. The record's version is the table's ETag,
/// and each write requires it.</item>
/// <item>A missing record is an empty table, whose ETag is <see cref="RecordVersion.None"/>.</item>
/// <item>Each silo's <c>IAmAlive</c> stamp is a record of its own, so that it changes no ETag.</item>
/// </list>
/// </remarks>
internal sealed class MembershipTable(IFlotillaDatabase database, string prefix, string ownCluster) : IMembershipTable
{
    private string TableKey => $"{Folder(ownCluster)}table";

    /// <inheritdoc/>
    public Task InitializeMembershipTable(bool tryInitTableVersion) => ReadTableAsync();

    /// <inheritdoc/>
    public Task<MembershipTableData> ReadAll() => ReadAsync(static _ => true);

    /// <inheritdoc/>
    public Task<MembershipTableData> ReadRow(SiloAddress key) => ReadAsync(row => row.Address == key.ToParsableString());

    /// <inheritdoc/>
    public Task<bool> InsertRow(MembershipEntry entry, TableVersion tableVersion) =>
        WriteAsync(entry, expectedRowETag: null, tableVersion);

    /// <inheritdoc/>
    public Task<bool> UpdateRow(MembershipEntry entry, string etag, TableVersion tableVersion) =>
        WriteAsync(entry, etag ?? "", tableVersion);

    /// <inheritdoc/>
    public Task UpdateIAmAlive(MembershipEntry entry) =>
        database.PutAsync(StampKeyOf(entry.SiloAddress.ToParsableString()), entry.IAmAliveTime, Documents.Default.DateTime).AsTask();

    /// <inheritdoc/>
    public async Task CleanupDefunctSiloEntries(DateTimeOffset beforeDate)
    {
        while (true)
        {
            var (table, version) = await ReadTableAsync();
            var deadRows = await WithStampsAsync(table.Rows.Where(static row => row.Status == SiloStatus.Dead));
            var defunct = deadRows
                .Where(row => LastActivityOf(row) < beforeDate.UtcDateTime)
                .Select(static row => row.Address)
                .ToHashSet(StringComparer.Ordinal);
            if (defunct.Count == 0)
            {
                return;
            }

            // Delete the stamps first. If the rows went first and this silo crashed, no later cleanup would find their stamps.
            await Task.WhenAll(defunct.Select(address => database.DeleteAsync(StampKeyOf(address)).AsTask()));
            if (await TryWriteAsync(table with { Rows = [.. table.Rows.Where(row => !defunct.Contains(row.Address))] }, version))
            {
                return;
            }
        }
    }

    /// <inheritdoc/>
    public async Task DeleteMembershipTableEntries(string clusterId)
    {
        await foreach (var record in database.ScanAsync(Folder(clusterId)))
        {
            await database.DeleteAsync(record.Key);
        }
    }

    private static DateTime LastActivityOf(SiloDocument row) =>
        row.Suspicions.Select(static vote => vote.At).Append(row.StartTime).Append(row.IAmAliveTime).Max();

    private string Folder(string cluster) => $"{prefix}{Keys.Part(cluster)}/";

    private string StampKeyOf(string address) => $"{Folder(ownCluster)}alive/{address}";

    private async Task<(TableDocument Table, RecordVersion Version)> ReadTableAsync() => await database.GetAsync(TableKey) is { } record
        ? (record.PlainValue().As(Documents.Default.TableDocument)!, record.Version)
        : (new TableDocument(0, []), RecordVersion.None);

    private async Task<MembershipTableData> ReadAsync(Func<SiloDocument, bool> isWanted)
    {
        var (table, version) = await ReadTableAsync();
        var rows = await WithStampsAsync(table.Rows.Where(isWanted));
        return new MembershipTableData([.. rows.Select(static row => row.ToRow())], new TableVersion(table.Version, version.ToString()));
    }

    private Task<SiloDocument[]> WithStampsAsync(IEnumerable<SiloDocument> rows) => Task.WhenAll(rows.Select(WithStampAsync));

    private async Task<SiloDocument> WithStampAsync(SiloDocument row)
    {
        var stamp = await database.GetAsync(StampKeyOf(row.Address), Documents.Default.DateTime);
        return stamp > row.IAmAliveTime ? row with { IAmAliveTime = stamp } : row;
    }

    /// <summary>
    /// Writes a silo's row if neither the table nor the row has changed. A null <paramref name="expectedRowETag"/> requires a new row.
    /// </summary>
    private async Task<bool> WriteAsync(MembershipEntry entry, string? expectedRowETag, TableVersion next)
    {
        var (table, version) = await ReadTableAsync();
        var row = SiloDocument.Of(entry, next);
        var storedRow = table.Rows.FirstOrDefault(stored => stored.Address == row.Address);
        if (version.ToString() != next.VersionEtag || storedRow?.ETag != expectedRowETag)
        {
            return false;
        }

        var others = table.Rows.Where(other => other.Address != row.Address);
        return await TryWriteAsync(new TableDocument(next.Version, [.. others, row]), version);
    }

    private async Task<bool> TryWriteAsync(TableDocument table, RecordVersion ifVersion) =>
        await database.TryPutAsync(TableKey, FlotillaBytes.Json(table, Documents.Default.TableDocument), ifVersion) is not null;
}
