using Flotilla.Registers.Overlays;

namespace Flotilla.Registers.Scanning;

/// <summary>
/// Scans in mode async: this replica alone answers, from its overlay and the state below. A page is answered once everything that
/// it depends on is durable, including tombstones. So a client of this replica never sees older data after a crash.
/// </summary>
internal sealed class AsyncScans(RegisterContext context, RegisterAcceptor acceptor, Func<Item, ulong> holdAndTell)
    : ScanRunner(context, acceptor)
{
    protected override void Continue(Scan scan)
    {
        scan.RequestAtUs = Clocks.Never;
        var page = scan.Page;
        for (var end = page.Passed + Context.Options.MaxKeysPassed; !page.IsDone && page.Passed < end;)
        {
            if (Waits(scan))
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
                out var durable);
            scan.Durable = Math.Max(scan.Durable, durable);
            var self = 1UL << Terms.Self!.Value.Number;
            foreach (var expired in page.Extend(
                Terms,
                items.ConvertAll(item => new Newest(item, self)),
                isLast ? default(ReadOnlyMemory<byte>?) : items[^1].Key,
                majority: 1,
                Context.Now.WallMs))
            {
                scan.Durable = Math.Max(scan.Durable, holdAndTell(expired.Item));
            }
        }

        if (page.IsDone)
        {
            Context.When(scan.Durable, () => Finish(scan, page.Answer));
        }
        else
        {
            RequestAt(scan, Context.Now.NowUs);
        }
    }
}
