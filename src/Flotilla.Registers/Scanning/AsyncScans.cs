using Flotilla.Registers.Overlays;

namespace Flotilla.Registers.Scanning;

/// <summary>
/// Serves range scans in mode async. This replica answers alone: it merges its overlay (the writes made in this mode) over the shard's
/// frozen state. A page is answered once everything that it depends on is durable, including tombstones. So a client of this replica never
/// sees older data after a crash.
/// <para>A scan that finds an expired value passes the tombstone to <c>storeExpired</c>, which returns the number of the disk write to wait
/// for.</para>
/// </summary>
internal sealed class AsyncScans(RegisterContext context, RegisterAcceptor acceptor, Func<Item, ulong> storeExpired)
    : ScanRunner(context, acceptor)
{
    protected override void Continue(Scan scan)
    {
        scan.RequestAtUs = Clocks.Never;
        var page = scan.Page;

        // One step examines a limited number of keys, so that a long scan does not block other work.
        var passedLimit = page.Passed + Context.Options.MaxKeysPassed;
        while (!page.IsDone && page.Passed < passedLimit)
        {
            if (WaitIfNotInMemory(scan))
            {
                return;
            }

            var items = new List<Item>();
            var isLast = Acceptor.Overlay.Read(
                page.Next.Span,
                page.Prefix.Span,
                Math.Min(page.Wanted, Context.Options.MaxItems),
                Context.Options.MaxBytes,
                items,
                out var persist);
            scan.AwaitedPersist = Math.Max(scan.AwaitedPersist, persist);

            // In this mode one replica is enough, so each item counts as held by a "majority" of this voter alone.
            var selfBit = 1UL << Terms.Self!.Value.Number;
            var newest = items.ConvertAll(item => new Newest(item, selfBit));
            var lastKeyRead = isLast ? default(ReadOnlyMemory<byte>?) : items[^1].Key;
            foreach (var expired in page.Extend(Terms, newest, lastKeyRead, majority: 1, Context.Now.WallMs))
            {
                scan.AwaitedPersist = Math.Max(scan.AwaitedPersist, storeExpired(expired.Item));
            }
        }

        if (page.IsDone)
        {
            Context.When(scan.AwaitedPersist, () => Finish(scan, page.Answer));
        }
        else
        {
            RequestAt(scan, Context.Now.NowUs);
        }
    }
}
