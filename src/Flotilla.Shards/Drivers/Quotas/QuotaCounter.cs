using Flotilla.Shards.Hosting;
using Flotilla.Shards.State.Quotas;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Drivers.Quotas;

/// <summary>
/// Counts the records that already exist under the key prefix of a quota. That is needed for a new quota, and after a snapshot or a slot
/// move. The count is a scan that reads one page of keys per call. Every replica counts, so a new leader knows the usage at once.
/// </summary>
internal sealed class QuotaCounter(ReplicaContext context) : ReplicaPart(context)
{
    private (PrefixCount Count, PrefixCursor Cursor)? _counting;

    /// <summary>The next flush can count more without the disk.</summary>
    public bool HasMore { get; private set; }

    /// <summary>Counts a page. True if that was the last one of a prefix.</summary>
    public bool Drive()
    {
        HasMore = false;

        // Hand is the key at which the scan of a prefix continues. It is null once the prefix is counted.
        if (Machine.Store.Quotas.All.FirstOrDefault(static count => count.Hand is not null) is not { } unfinished)
        {
            _counting = null;
            return false;
        }

        if (_counting?.Count != unfinished)
        {
            _counting = (unfinished, new PrefixCursor(Machine.Store, unfinished.Prefix));
        }

        var hasNoKeysHere = unfinished.PartIn(Machine.Store.Quotas.Slots) == 0;
        var page = hasNoKeysHere ? new PrefixPage([], Next: null, WaitsForDisk: false) : _counting.Value.Cursor.Read(unfinished.Hand!);
        var pageBytes = page.Records.Sum(static record => record.Bytes);
        unfinished.Advance(new RecordCount(page.Records.Count, 0, pageBytes), page.Next);
        HasMore = !page.WaitsForDisk;
        return page.Next is null;
    }
}
