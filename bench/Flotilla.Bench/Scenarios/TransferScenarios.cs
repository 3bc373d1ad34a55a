using System.Text;
using Flotilla.Bench.Loads;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;
using Flotilla.Client;

namespace Flotilla.Bench.Scenarios;

/// <summary>Transactions that move money between two random accounts. A round fails if the total is wrong afterwards.</summary>
internal sealed class TransferScenarios(string prefix, bool isOneShard)
{
    private const long Balance = 1000;
    private static readonly ParallelOptions Concurrently = new() { MaxDegreeOfParallelism = 64 };

    public static IEnumerable<Scenario> All =>
    [
        Of("transfers", "transactions over two of many accounts", new("any", isOneShard: false), Peers.Etcd),
        Of("transfers-one-shard", "transactions over two accounts of one shard", new("one", isOneShard: true)),
        Of("transfers-contended", "transactions over two of few accounts", new("hot", isOneShard: false), Peers.Etcd)
            .With(Size.Records, 10),
    ];

    private static Scenario Of(string name, string summary, TransferScenarios transfers, params string[] peers) =>
        new(name, summary, transfers.RoundAsync)
        {
            Options = "--clients 64 --records 10000 --warm-up 15 --seconds 5",
            Prepare = transfers.OpenAccountsAsync,
            Peers = peers,
        };

    private static async Task<IBank> ConnectAsync(Trial trial) => trial.Cluster is NodeCluster nodes
        ? new FlotillaBank(FlotillaDatabase.Connect(nodes.ConnectionString))
        : new EtcdBank(await Channels.OpenAsync(trial.Cluster, Route.Leader, trial.Clients));

    private async Task<string[]> AccountsAsync(Trial trial)
    {
        var names = Enumerable.Range(0, int.MaxValue).Select(i => $"{prefix}-{i:D12}");
        if (isOneShard)
        {
            var ranges = (await trial.Nodes.ShardsAsync())[0].Ranges;
            names = names.Where(name =>
            {
                var slot = KeySlot.Of(Encoding.UTF8.GetBytes(name));
                return ranges.Any(range => range[0] <= slot && slot <= range[1]);
            });
        }

        return [.. names.Take(trial.Records)];
    }

    private async Task OpenAccountsAsync(Trial trial)
    {
        using var bank = await ConnectAsync(trial);
        await Parallel.ForEachAsync(await AccountsAsync(trial), Concurrently, async (account, _) => await bank.OpenAsync(account, Balance));
    }

    private async Task RoundAsync(Trial trial)
    {
        var accounts = await AccountsAsync(trial);
        var bank = await ConnectAsync(trial);
        var done = new double[trial.Clients];
        var attempts = 0;
        using var load = new CallLoad(bank, trial.Clients, async client =>
        {
            var from = Random.Shared.Next(accounts.Length);
            var to = (from + Random.Shared.Next(1, accounts.Length)) % accounts.Length;
            Interlocked.Add(ref attempts, await bank.TransferAsync(accounts[from], accounts[to]));
            done[client]++;
        });
        var transfers = await trial.MeasureAsync(load);

        var total = 0L;
        await Parallel.ForEachAsync(accounts, Concurrently, async (one, _) => Interlocked.Add(ref total, await bank.BalanceAsync(one)));
        if (total != Balance * accounts.Length)
        {
            throw new InvalidDataException($"the total is {total}, and should be {Balance * accounts.Length}");
        }

        var fairness = new Figure("slowest client ÷ mean", done.Min() / done.Average());
        trial.Report("", transfers, new Figure("attempts", attempts / done.Sum()), fairness);
    }
}
