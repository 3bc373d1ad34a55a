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
    private string Table => $"{Folder(ownCluster)}table";

    /// <inheritdoc/>
    public Task InitializeMembershipTable(bool tryInitTableVersion) => ReadTableAsync();

    /// <inheritdoc/>
    public Task<MembershipTableData> ReadAll() => ReadAsync(static _ => true);

    /// <inheritdoc/>
    public Task<MembershipTableData> ReadRow(SiloAddress key) => ReadAsync(row => row.Address == key.ToParsableString());

    /// <inheritdoc/>
    public Task<bool> InsertRow(MembershipEntry entry, TableVersion tableVersion) => WriteAsync(entry, rowTag: null, tableVersion);

    /// <inheritdoc/>
    public Task<bool> UpdateRow(MembershipEntry entry, string etag, TableVersion tableVersion) =>
        WriteAsync(entry, etag ?? "", tableVersion);

    /// <inheritdoc/>
    public Task UpdateIAmAlive(MembershipEntry entry) =>
        database.PutAsync(Stamp(entry.SiloAddress.ToParsableString()), entry.IAmAliveTime, Documents.Default.DateTime).AsTask();

    /// <inheritdoc/>
    public async Task CleanupDefunctSiloEntries(DateTimeOffset beforeDate)
    {
        while (true)
        {
            var (table, version) = await ReadTableAsync();
            var defunct = (await WithStampsAsync(table.Rows.Where(static row => row.Status == SiloStatus.Dead)))
                .Where(row => row.Suspicions.Select(static vote => vote.At).Append(row.StartTime).Append(row.IAmAliveTime).Max()
                    < beforeDate.UtcDateTime)
                .Select(static row => row.Address).ToHashSet(StringComparer.Ordinal);
            if (defunct.Count == 0)
            {
                return;
            }

            // The stamps first: without its row, nothing would find a stamp again.
            await Task.WhenAll(defunct.Select(address => database.DeleteAsync(Stamp(address)).AsTask()));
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

    private string Folder(string cluster) => $"{prefix}{Keys.Part(cluster)}/";

    private string Stamp(string address) => $"{Folder(ownCluster)}alive/{address}";

    private async Task<(TableDocument Table, RecordVersion Version)> ReadTableAsync() => await database.GetAsync(Table) is { } record
        ? (record.PlainValue().As(Documents.Default.TableDocument)!, record.Version)
        : (new TableDocument(0, []), RecordVersion.None);

    private async Task<MembershipTableData> ReadAsync(Func<SiloDocument, bool> isWanted)
    {
        var (table, version) = await ReadTableAsync();
        var rows = await WithStampsAsync(table.Rows.Where(isWanted));
        return new MembershipTableData([.. rows.Select(static row => row.ToRow())], new TableVersion(table.Version, version.ToString()));
    }

    private Task<SiloDocument[]> WithStampsAsync(IEnumerable<SiloDocument> rows) => Task.WhenAll(rows.Select(async row =>
        await database.GetAsync(Stamp(row.Address), Documents.Default.DateTime) is var stamp && stamp > row.IAmAliveTime
            ? row with { IAmAliveTime = stamp }
            : row));

    /// <summary>Writes a row that has the ETag <paramref name="rowTag"/>, or for null one that is not there.</summary>
    private async Task<bool> WriteAsync(MembershipEntry entry, string? rowTag, TableVersion next)
    {
        var (table, version) = await ReadTableAsync();
        var row = SiloDocument.Of(entry, next);
        var others = table.Rows.Where(other => other.Address != row.Address);
        return version.ToString() == next.VersionEtag
            && table.Rows.FirstOrDefault(old => old.Address == row.Address)?.ETag == rowTag
            && await TryWriteAsync(new TableDocument(next.Version, [.. others, row]), version);
    }

    private async Task<bool> TryWriteAsync(TableDocument table, RecordVersion ifVersion) =>
        await database.TryPutAsync(Table, FlotillaBytes.Json(table, Documents.Default.TableDocument), ifVersion) is not null;
}
