using Flotilla.Client;
using Flotilla.Extensions.Locks;

namespace Shop;

public sealed record SalesReport(int Orders, long RevenueCents);

/// <summary>Builds the sales report. That reads all orders, so a lock lets only one instance of the shop do it at a time.</summary>
public sealed class SalesReports(IFlotillaDatabase db, FlotillaLocks locks)
{
    public const string LockName = "sales-report";

    /// <summary>Builds and saves the report. Returns null if another instance is doing so.</summary>
    public async Task<SalesReport?> TryBuildAsync()
    {
        await using var handle = await locks.TryAcquireAsync(LockName);
        if (handle is null)
        {
            return null;
        }

        var report = new SalesReport(Orders: 0, RevenueCents: 0);
        await foreach (var record in db.ScanAsync(Orders.Prefix))
        {
            report = new SalesReport(report.Orders + 1, report.RevenueCents + record.Value.As<Order>()!.TotalCents);
        }

        // If this instance was paused and has lost the lock, the fence keeps it from overwriting a newer report.
        var result = await db.CommitAsync(handle.Fenced().Put("shop/report", FlotillaBytes.Json(report)));
        return result.Committed ? report : null;
    }
}
