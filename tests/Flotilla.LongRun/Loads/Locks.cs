using Flotilla.Client;
using Flotilla.Extensions.Locks;
using Flotilla.LongRun.Report;

namespace Flotilla.LongRun.Loads;

/// <summary>Clients take turns with one lock, and another lock is held through the whole run. None may be lost or held twice.</summary>
internal sealed class Locks(FlotillaDatabase db) : Load, IDisposable
{
    private const string Counter = "shop/invoices";
    private const int Clients = 3;

    private readonly FlotillaLocks[] _clients =
        [.. Enumerable.Range(0, Clients).Select(_ => new FlotillaLocks(db, new FlotillaLockOptions { Prefix = "shop/locks/" }))];

    private int _holders;
    private long _turns;

    protected override Step[] Steps => [new(Clients, 6, (client, _) => TakeTurnAsync(_clients[client]))];

    public override async Task RunAsync(int seed, Journal journal, CancellationToken end)
    {
        await using var held = await _clients[0].AcquireAsync("held", cancel: end);
        await using var loss = held.HandleLostToken.Register(() => journal.Fail("the lock that is held throughout is lost"));
        await base.RunAsync(seed, journal, end);
    }

    public override async Task<string> CheckAsync()
    {
        Claim.That(await db.GetStringAsync(Counter) == $"{_turns}", $"{Counter} is not {_turns}");
        return $"one lock was held throughout, and another {_turns:N0} times by one client at a time";
    }

    public void Dispose() => Array.ForEach(_clients, static locks => locks.Dispose());

    private async Task TakeTurnAsync(FlotillaLocks locks)
    {
        await using var handle = await locks.AcquireAsync("invoices");
        Claim.That(Interlocked.Increment(ref _holders) == 1, "two clients hold the lock");
        var result = await db.CommitAsync(handle.Fenced().Increment(Counter));
        Claim.That(result.Committed, "a holder has lost the lock");
        Claim.That(result.Sums[0] == ++_turns, $"turn {_turns} has counted {result.Sums[0]}");
        Interlocked.Decrement(ref _holders);
    }
}
