using System.Collections.Concurrent;
using Flotilla.Apps;
using Flotilla.Client;

namespace Flotilla.Cluster.Tests.Harness;

/// <summary>
/// Clients that each save an order and enqueue its job in one transaction. Some transactions fail on purpose, and faults leave the outcome
/// of others unknown. No transaction is repeated, so a job without its order shows a transaction that was applied in part.
/// </summary>
internal sealed class OrderLoad(TestCluster cluster) : IDisposable
{
    private const int Clients = 8;

    private readonly FlotillaDatabase _db = new(cluster.Options with { Timeout = TimeSpan.FromSeconds(2) });
    private int _lastOrder;
    private int _refused;
    private int _unknown;

    /// <summary>The orders whose transactions have certainly committed.</summary>
    public ConcurrentQueue<string> Acknowledged { get; } = [];

    public string Tally => $"{_refused} transactions did not commit, and {_unknown} had an unknown outcome";

    /// <summary>Runs transactions until a fault has ended, and this many more have been acknowledged.</summary>
    public async Task CommitAsync(int atLeast, Task during)
    {
        var goal = Acknowledged.Count + atLeast;
        await Task.WhenAll(Enumerable.Range(0, Clients).Select(async _ =>
        {
            while (Acknowledged.Count < goal || !during.IsCompleted)
            {
                await TryOrderAsync(Interlocked.Increment(ref _lastOrder));
                await Task.Delay(Soak.IsOn ? TimeSpan.Zero : Throttle.Of(Clients));
            }
        }));
        await during;
    }

    public void Dispose() => _db.Dispose();

    private async Task TryOrderAsync(int number)
    {
        try
        {
            await _db.TransactAsync(tx =>
            {
                tx.Put($"order/{number}", "");
                tx.Enqueue(JobWorkerApp.Queue, $"{number}", TimeSpan.FromMilliseconds(number % 7 == 0 ? 200 : 0));
                if (number % 20 == 0)
                {
                    tx.Check($"missing/{number}", RecordVersion.Parse("1.0.1.0"));
                }

                return Task.CompletedTask;
            });
            Acknowledged.Enqueue($"{number}");
        }
        catch (FlotillaException failure) when (failure.Outcome != CallOutcome.Failed || failure.Code is "version_mismatch")
        {
            Interlocked.Increment(ref failure.Outcome == CallOutcome.Unknown ? ref _unknown : ref _refused);
        }
    }
}
