using System.Numerics;
using Flotilla.Registers.Overlays;

namespace Flotilla.Registers.Scanning;

/// <summary>
/// Serves range scans in mode quorum. Each voter keeps the writes of this mode in an <i>overlay</i> on top of the shard's frozen state,
/// which is equal everywhere. The coordinator reads the overlays of a majority, one range of keys at a time, and merges them over that
/// state.
/// <para><c>toSelf</c> delivers this replica's reply to its own query. <c>store</c> writes an item back to a majority (read repair), and
/// reports the result to <see cref="Stored"/>.</para>
/// </summary>
/// <remarks>
/// <para><b>Each key is linearizable,</b> as in a get. A voter's reply says for each key that it covers how new the key is on its
/// disk, also if it contains no item. The reply was sent after the scan began. Only keys that a majority has covered are used
/// (<see cref="Decide"/>), and the newest item of each key counts. Unless a majority is known to hold exactly this item, it is
/// stored on one before the page is answered (hazard 50). This includes tombstones, because leaving out a key means "absent". So
/// the argument of <see cref="Quorum.QuorumCoordinator"/> holds for each key of a page.</para>
/// <para><b>A page is not a snapshot.</b> Its keys may be read at different moments during the call. Of two successive writes to
/// two keys, it may show only the second.</para>
/// </remarks>
internal sealed class QuorumScans(
    RegisterContext context,
    RegisterAcceptor acceptor,
    Action<RegisterMessage, ulong> toSelf,
    Action<Scan, Newest> store) : ScanRunner(context, acceptor)
{
    private int Majority => (Terms.Voters / 2) + 1;

    public void Receive(int from, RangeReply reply)
    {
        foreach (var scan in Running)
        {
            // A scan without a question has no request in flight.
            if (scan.Question != default && scan.Question == reply.Question && scan.Replies[from] is null)
            {
                scan.Replies[from] = reply;
                if (HasMajority(scan))
                {
                    Decide(scan);
                }

                return;
            }
        }
    }

    /// <summary>A key that was passed to <c>store</c> is stored, or storing failed.</summary>
    public void Stored(Scan scan, RegisterAnswer answer)
    {
        if (answer is not (RegisterAnswer.Found or RegisterAnswer.Absent))
        {
            Finish(scan, answer);
            return;
        }

        scan.PendingWriteBacks--;
        if (scan.PendingWriteBacks == 0 && !scan.IsOver)
        {
            FinishOrRequest(scan);
        }
    }

    /// <summary>
    /// The epoch was reopened under another name, and the state below may have changed. Unfinished ranges are read again.
    /// </summary>
    public void Reopened()
    {
        foreach (var scan in Running.Where(static s => s.PendingWriteBacks == 0))
        {
            scan.Question = default;
            RequestAt(scan, Context.Now.NowUs);
        }
    }

    protected override void Continue(Scan scan)
    {
        if (scan.Question == default)
        {
            // No request is in flight, so the next range is requested.
            scan.Question = Context.NextQuestion();
            scan.Replies = new RangeReply?[Terms.Voters];
            scan.Tries = 0;
        }
        else if (HasMajority(scan))
        {
            // The replies have arrived, but Decide had to wait for records from the disk.
            Decide(scan);
            return;
        }

        var query = new RangeQuery(
            Terms.Epoch,
            scan.Question,
            scan.Page.Next,
            scan.Page.Prefix,
            Math.Min(scan.Page.Wanted, Context.Options.MaxItems));
        for (ushort i = 0; i < Terms.Voters; i++)
        {
            if (scan.Replies[i] is not null)
            {
                continue;
            }

            if (i == Terms.Self!.Value.Number)
            {
                Acceptor.Receive(query, toSelf);
            }
            else
            {
                Context.Send(new Voter(i), query);
            }
        }

        var waitMs = Math.Min(Context.Options.SlowRetryMs, Context.Options.RetryMs * Math.Pow(2, scan.Tries++));
        RequestAt(scan, Context.Now.NowUs + (long)(waitMs * 1000));
    }

    private void FinishOrRequest(Scan scan)
    {
        if (scan.Page.IsDone)
        {
            Finish(scan, scan.Page.Answer);
        }
        else
        {
            Continue(scan);
        }
    }

    private bool HasMajority(Scan scan) => scan.Replies.Count(static r => r is not null) >= Majority;

    /// <summary>Extends the page with the range that a majority has answered, and writes back the items that too few voters hold.</summary>
    private void Decide(Scan scan)
    {
        if (WaitIfNotInMemory(scan))
        {
            return;
        }

        var newest = Merge(scan, out var through);
        var toWriteBack = scan.Page.Extend(Terms, newest, through, Majority, Context.Now.WallMs);
        scan.Question = default;
        scan.Replies = [];
        scan.RequestAtUs = Clocks.Never;
        scan.PendingWriteBacks = toWriteBack.Count;
        if (toWriteBack.Count == 0)
        {
            FinishOrRequest(scan);
        }

        foreach (var item in toWriteBack)
        {
            store(scan, item);
        }
    }

    /// <summary>
    /// Merges the sorted replies into the newest item of each key. The result ends at <paramref name="through"/>, the last key that all
    /// replies cover; that is null if they all reach the end.
    /// </summary>
    private static List<Newest> Merge(Scan scan, out ReadOnlyMemory<byte>? through)
    {
        through = LastCoveredKey(scan.Replies);
        var newest = new List<Newest>();
        var cursors = new int[scan.Replies.Length]; // For each voter, the index of its next item.
        while (NewestOfLowestKey(scan.Replies, cursors) is { } item)
        {
            if (through is { } lastKey && KeyOrder.Instance.Compare(item.Key, lastKey) > 0)
            {
                break;
            }

            var holders = AdvancePast(item, scan.Replies, cursors);
            newest.Add(new Newest(item, holders));
        }

        return newest;
    }

    /// <summary>The lowest key at which a partial reply ends; null if all replies are complete.</summary>
    private static ReadOnlyMemory<byte>? LastCoveredKey(RangeReply?[] replies)
    {
        ReadOnlyMemory<byte>? lowestEnd = null;
        foreach (var reply in replies)
        {
            if (reply is { IsLast: false })
            {
                var end = reply.Items[^1].Key;
                if (lowestEnd is not { } lowest || KeyOrder.Instance.Compare(end, lowest) < 0)
                {
                    lowestEnd = end;
                }
            }
        }

        return lowestEnd;
    }

    /// <summary>The newest item of the lowest key at the cursors; null if no reply has items left.</summary>
    private static Item? NewestOfLowestKey(RangeReply?[] replies, int[] cursors)
    {
        Item? best = null;
        for (var voter = 0; voter < replies.Length; voter++)
        {
            if (replies[voter] is { } reply && cursors[voter] < reply.Items.Count)
            {
                var item = reply.Items[cursors[voter]];
                var order = best is { } other ? KeyOrder.Instance.Compare(item.Key, other.Key) : -1;
                var isNewerOfSameKey = order == 0 && item.Stamp > best!.Value.Stamp;
                if (order < 0 || isNewerOfSameKey)
                {
                    best = item;
                }
            }
        }

        return best;
    }

    /// <summary>Advances all cursors past an item's key. Returns the voters that have exactly this item, one bit each.</summary>
    private static ulong AdvancePast(in Item newest, RangeReply?[] replies, int[] cursors)
    {
        var holders = 0UL;
        for (var voter = 0; voter < replies.Length; voter++)
        {
            if (replies[voter] is not { } reply || cursors[voter] >= reply.Items.Count)
            {
                continue;
            }

            var item = reply.Items[cursors[voter]];
            if (KeyOrder.Instance.Compare(item.Key, newest.Key) == 0)
            {
                holders |= item.Stamp == newest.Stamp ? 1UL << voter : 0;
                cursors[voter]++;
            }
        }

        return holders;
    }
}
