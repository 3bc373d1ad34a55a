using Flotilla.Shards.Hosting;
using Flotilla.Shards.State.Quotas;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Drivers.Quotas;

/// <summary>
/// Counts the records that a prefix already has: for a new quota, and after a snapshot or a move. Every replica does so, a page in each
/// flush. So a new leader knows the use at once.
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
        if (Machine.Store.Quotas.All.FirstOrDefault(static count => count.Hand is not null) is not { } next)
        {
            _counting = null;
            return false;
        }

        if (_counting?.Count != next)
        {
            _counting = (next, new PrefixCursor(Machine.Store, next.Prefix));
        }

        var page = next.PartIn(Machine.Store.Quotas.Slots) == 0 ? new([], null, false) : _counting.Value.Cursor.Read(next.Hand!);
        next.Advance(new RecordCount(page.Records.Count, 0, page.Records.Sum(static record => record.Bytes)), page.Next);
        HasMore = !page.WaitsForDisk;
        return page.Next is null;
    }
}
