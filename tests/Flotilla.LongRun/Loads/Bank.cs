using System.Globalization;
using Flotilla.Client;

namespace Flotilla.LongRun.Loads;

/// <summary>Transfers between accounts of all shards. Each audit finds the same total, and each balance is exact at the end.</summary>
internal sealed class Bank(FlotillaDatabase db) : Load
{
    private const long FirstBalance = 1000;

    private static readonly string[] Accounts = [.. Enumerable.Range(0, 100).Select(static number => $"shop/bank/{number}")];

    private readonly long[] _balances = [.. Accounts.Select(static _ => FirstBalance)];
    private long _transfers;
    private long _audits;

    protected override Step[] Steps => [new(5, 20, (_, random) => TransferAsync(random)), new(1, 0.2, (_, _) => AuditAsync())];

    public override Task PrepareAsync() => Task.WhenAll(Accounts.Select(account => db.PutAsync(account, $"{FirstBalance}").AsTask()));

    public override async Task<string> CheckAsync()
    {
        foreach (var (account, found, expected) in Accounts.Zip(await BalancesAsync(), _balances))
        {
            Claim.That(found == expected, $"{account} has {found} instead of {expected}: a transfer is lost or doubled");
        }

        return $"all balances are exact after {_transfers:N0} transfers and {_audits:N0} audits";
    }

    private static long BalanceOf(FlotillaRecord? account) => long.Parse(account!.Value.ToString(), CultureInfo.InvariantCulture);

    private async Task TransferAsync(Random random)
    {
        var from = random.Next(Accounts.Length);
        var to = (from + random.Next(1, Accounts.Length)) % Accounts.Length;
        var amount = random.Next(1, 100);
        await db.TransactAsync(async transaction =>
        {
            var both = await transaction.GetManyAsync([Accounts[from], Accounts[to]]);
            transaction.Put(Accounts[from], $"{BalanceOf(both[0]) - amount}");
            transaction.Put(Accounts[to], $"{BalanceOf(both[1]) + amount}");
        });
        Interlocked.Add(ref _balances[from], -amount);
        Interlocked.Add(ref _balances[to], amount);
        Interlocked.Increment(ref _transfers);
    }

    private async Task AuditAsync()
    {
        var total = (await BalancesAsync()).Sum();
        Claim.That(total == FirstBalance * Accounts.Length, $"an audit finds a total of {total}");
        _audits++;
    }

    private Task<long[]> BalancesAsync() =>
        db.TransactAsync(static async transaction => (await transaction.GetManyAsync(Accounts)).Select(BalanceOf).ToArray());
}
