using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Transactions;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Records;

/// <summary>
/// Answers a scan, or a read of several listed keys, from a shard's applied state. <see cref="ScanPages"/> reads the records. This class
/// chooses the slots, adds the figures that the request asks for, and finds the transactions for which the read must wait.
/// <para>A <em>part</em> is the prepared writes of one transaction on this shard. Its keys are locked until the outcome is known.</para>
/// </summary>
internal static class ShardScans
{
    /// <summary>Reads one page. Null if records or index entries were requested from the disk, so that the caller must try again.</summary>
    public static ScanPage? TryRead(StateMachine machine, in ScanRequest request, bool stale, long nowMs, ref EmptyRange? empty)
    {
        var slots = stale ? machine.Ownership.Slots.Slots : machine.Ownership.Served;
        nowMs = Math.Max(machine.LogTimeMs, nowMs);

        // The stored counts include expired records that are not removed yet. The first entry of the expiry index shows if there are any.
        if (request.Counts && !machine.Expiry.FindFirst())
        {
            return null;
        }

        var scriptHolds = stale ? null : machine.Guards.Holds; // A stale read does not wait for running scripts.
        if (ScanPages.Read(machine.Store, slots, nowMs, scriptHolds, in request, ref empty) is not { } page)
        {
            return null;
        }

        var hasExactCount = request.Counts && !machine.Expiry.MayBeDue(nowMs);
        return page with
        {
            Slots = slots,
            Count = hasExactCount ? machine.Store.Counts.Of(slots, in request) : null,
            Moment = request.TellsMoment ? ShardMoment.Of(machine, slots) : default,
            Absences = AbsencesOf(machine, in request, page),
        };
    }

    /// <summary>
    /// A part for which the read of this page must wait; null for none. <paramref name="firstBlockedAt"/> is the last applied entry at the
    /// time when the read first had to wait (<see cref="Part.HoldsUp"/>).
    /// </summary>
    public static Part? BlockingPartOf(StateMachine machine, ScanRequest request, ScanPage page, LogIndex firstBlockedAt)
    {
        if (request.Keys is { } keys)
        {
            return keys.Where(key => machine.HoldsUp(key, firstBlockedAt)).Select(machine.Transactions.HolderOf).FirstOrDefault();
        }

        return machine.Transactions.Parts.FirstOrDefault(part =>
            part.HoldsUp(firstBlockedAt, machine.LogTimeMs) && AffectsScan(part, request, page));
    }

    // A count depends on all keys. Any other scan depends on the keys in the range of its page, including those without a record.
    private static bool AffectsScan(Part part, ScanRequest request, ScanPage page)
    {
        if (request.Counts)
        {
            return true;
        }

        foreach (var key in part.Keys)
        {
            var isInScan = key.Span.StartsWith(request.Prefix.Span) && BytewiseOrder.Instance.Compare(key, request.From) >= 0;
            if (isInScan && !IsAfterPage(key, page))
            {
                return true;
            }
        }

        return false;
    }

    private static bool IsAfterPage(ReadOnlyMemory<byte> key, ScanPage page) =>
        page.More && BytewiseOrder.Instance.Compare(key, page.Records[^1].Key) > 0;

    // A hash over the listed keys that have no record; 0 if the page has no such hash. A reader that gets the same hash twice knows that
    // these keys stayed missing between its two reads.
    private static ulong AbsencesOf(StateMachine machine, in ScanRequest request, ScanPage page)
    {
        if (request.Keys is not { } keys)
        {
            return 0;
        }

        var hash = new StableHash(0);
        var isComplete = !page.More && page.Code == ResultCode.Ok;
        if (isComplete && page.Records.Count != keys.Count)
        {
            HashMissingKeys(machine, keys, page, ref hash);
        }

        return hash.Value | 1; // never 0
    }

    // The page has its records in the order of the listed keys, so one pass over both finds the missing keys.
    private static void HashMissingKeys(StateMachine machine, IReadOnlyList<ReadOnlyMemory<byte>> keys, ScanPage page, ref StableHash hash)
    {
        var nextRecord = 0;
        foreach (var key in keys)
        {
            if (nextRecord < page.Records.Count && page.Records[nextRecord].Key.Span.SequenceEqual(key.Span))
            {
                nextRecord++;
                continue;
            }

            var version = SubstituteVersionOf(machine, key);
            hash.Add(((ulong)version.SlotEpoch << 32) | version.ModeEpoch);
            hash.Add(version.Counter);
            hash.Add(version.Sub);
        }
    }

    // A missing key has no version. Its substitute changes if the key is written and then removed again.
    private static Version SubstituteVersionOf(StateMachine machine, ReadOnlyMemory<byte> key)
    {
        if (machine.Store.TryGet(key.Span, out var expired))
        {
            return expired.Version;
        }

        // A locked key cannot change. So it gets the version of the lock's holder, which the removal of other keys does not affect.
        if (machine.Transactions.HolderOf(key) is { } holder)
        {
            return holder.Version;
        }

        return machine.StretchOf(Slot.Of(key.Span)) with { Sub = machine.History.RemovalMarks.Of(key.Span) };
    }
}
