using System.Diagnostics;
using System.Globalization;
using System.Text;
using Flotilla.Client;
using Flotilla.Contracts;

namespace Flotilla.Compare;

/// <summary>One row of bench/transactions.sh: clients that each make one transfer after the other, between random accounts.</summary>
internal sealed class Transfers(string name, IBank bank, string[] accounts, int[] pids)
{
    private const int Clients = 64;
    private const long Balance = 1000;
    private static readonly ParallelOptions AllClients = new() { MaxDegreeOfParallelism = Clients };

    /// <summary>Measures all rows in turn, and prints the round with the median rate for each.</summary>
    public static async Task CompareAsync(string nodes, int[] nodePids, HostPort[] members, int[] memberPids, int rounds, TimeSpan time)
    {
        using var database = FlotillaDatabase.Connect(nodes);
        var flotilla = new FlotillaBank(database);
        var etcd = new EtcdBank(RpcConnection.Channels([await EtcdConnection.LeaderAsync(members)], Clients));
        var ranges = (await database.Client.ConfigAsync()).Document!.Shards[0].Ranges;
        Transfers[] rows =
        [
            new("10,000 | etcd", etcd, [.. Names("any").Take(10_000)], memberPids),
            new("10,000 | Flotilla, three shards", flotilla, [.. Names("any").Take(10_000)], nodePids),
            new("10,000 | Flotilla, one shard", flotilla, [.. Names("one").Where(IsOfFirstShard).Take(10_000)], nodePids),
            new("10 | etcd", etcd, [.. Names("hot").Take(10)], memberPids),
            new("10 | Flotilla, three shards", flotilla, [.. Names("hot").Take(10)], nodePids),
        ];
        foreach (var row in rows)
        {
            await row.PrepareAsync();
        }

        var results = new List<(Transfers Row, (double Rate, string Line) Round)>();
        foreach (var row in Enumerable.Range(0, rounds).SelectMany(_ => rows))
        {
            results.Add((row, await row.RunAsync(time)));
            Console.Error.WriteLine(results[^1].Round.Line);
        }

        Console.WriteLine("| accounts | system | a second | p50 / p99 / longest ms | attempts | slowest client ÷ mean | servers' µs |");
        Console.WriteLine("|---|---|---|---|---|---|---|");
        foreach (var row in results.GroupBy(static result => result.Row, static result => result.Round))
        {
            await row.Key.CheckTotalAsync();
            Console.WriteLine(row.OrderBy(static round => round.Rate).ElementAt(rounds / 2).Line);
        }

        Console.WriteLine("All totals are right.");

        static IEnumerable<string> Names(string prefix) => Enumerable.Range(0, int.MaxValue).Select(i => $"{prefix}-{i:D12}");
        bool IsOfFirstShard(string key) =>
            KeySlot.Of(Encoding.UTF8.GetBytes(key)) is var slot && ranges.Any(range => range[0] <= slot && slot <= range[1]);
    }

    /// <summary>Opens the accounts, and lets the servers and this program compile their code.</summary>
    private async Task PrepareAsync()
    {
        await Parallel.ForEachAsync(accounts, AllClients, async (account, _) => await bank.OpenAsync(account, Balance));
        await RunAsync(TimeSpan.FromSeconds(bank is FlotillaBank ? 15 : 2));
    }

    private async Task<(double Rate, string Line)> RunAsync(TimeSpan time)
    {
        var (before, clock, attempts) = (ServerUse.Of(pids), Stopwatch.StartNew(), 0);
        var clients = await Task.WhenAll(Enumerable.Range(0, Clients).Select(async _ =>
        {
            var milliseconds = new List<double>();
            while (clock.Elapsed is var began && began < time)
            {
                var from = Random.Shared.Next(accounts.Length);
                var to = (from + Random.Shared.Next(1, accounts.Length)) % accounts.Length;
                Interlocked.Add(ref attempts, await bank.TransferAsync(accounts[from], accounts[to]));
                milliseconds.Add((clock.Elapsed - began).TotalMilliseconds);
            }

            return milliseconds;
        }));
        var (seconds, cpu) = (clock.Elapsed.TotalSeconds, ServerUse.Of(pids).CpuMicroseconds - before.CpuMicroseconds);
        var all = clients.SelectMany(static client => client).Order().ToList();
        double done = all.Count;
        return (done / seconds, string.Create(
            CultureInfo.InvariantCulture,
            $"| {name} | {done / seconds:N0} | {all[all.Count / 2]:N0} / {all[(int)(0.99 * done)]:N0} / {all[^1]:N0} "
            + $"| {attempts / done:F2} | {clients.Min(static client => client.Count) * Clients / done:F2} | {cpu / done:N0} |"));
    }

    private async Task CheckTotalAsync()
    {
        var total = 0L;
        await Parallel.ForEachAsync(accounts, AllClients, async (one, _) => Interlocked.Add(ref total, await bank.BalanceAsync(one)));
        if (total != Balance * accounts.Length)
        {
            throw new InvalidDataException($"{name}: the total is {total}, and should be {Balance * accounts.Length}");
        }
    }
}
