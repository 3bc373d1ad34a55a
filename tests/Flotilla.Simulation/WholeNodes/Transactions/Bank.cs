using System.Text.Json.Nodes;
using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Transactions;

/// <summary>
/// Moves money between accounts of any shards. Every read of all accounts must find the total 0. Each transfer also increments a receipt of
/// its own, which shows at the end how often it took effect.
/// </summary>
internal sealed class Bank(WholeRun run)
{
    private readonly string[] _accounts = [.. Enumerable.Range(0, run.Pick([3, 8])).Select(_ => $"account-{run.Random.Next():x}")];
    private readonly List<Transfer> _transfers = [];

    public async Task TransferAsync()
    {
        using var client = new TransactionClient(run);
        for (; !run.IsOver; await run.PauseAsync(0.3))
        {
            var transfer = new Transfer($"receipt-{_transfers.Count}", run.Pick(_accounts, 2)) { Amount = run.Random.Next(1, 100) };
            _transfers.Add(transfer);
            transfer.Outcome = await (run.Random.Next(await client.OpenAsync() ? 4 : 2) switch
            {
                0 => client.CommitAsync(run.Pick(transfer.Changes.Select(static one => Increment(one.Key, one.By)), 3)),
                1 => CloseByBatchAsync(client, transfer),
                2 => MultiAsync(client, [.. transfer.Changes.Select(static one => new[] { "INCRBY", one.Key, $"{one.By}" })]),
                _ => CloseByWatchAsync(client, transfer),
            });
            run.Count($"transfer {transfer.Outcome}");
        }
    }

    public async Task AuditAsync()
    {
        using var client = new TransactionClient(run);
        for (; !run.IsOver; await run.PauseAsync(0.2))
        {
            if (await client.ReadValuesAsync(run.Pick(_accounts, _accounts.Length)) is { } balances)
            {
                run.Count(balances.Contains("", StringComparer.Ordinal) ? "audit with a missing account" : "audit");
                WholeRun.Require(balances.Sum(Number) == 0, $"Bank: the balances are {string.Join(", ", balances)}");
            }
        }
    }

    /// <summary>The receipts fit the answers, and the balances fit the receipts.</summary>
    public async Task CheckAsync()
    {
        using var client = new TransactionClient(run);
        var found = new Dictionary<string, long>(StringComparer.Ordinal);
        foreach (var keys in _accounts.Concat(_transfers.Select(static transfer => transfer.Receipt)).Chunk(100))
        {
            Array.ForEach((await client.ReadAsync(keys))!, record => found[record.Key] = Number(record.Value));
        }

        var done = _transfers.FindAll(one => one.Outcome == Outcome.Ok || (one.Outcome == Outcome.Unknown && found[one.Receipt] > 0));
        var changes = done.SelectMany(static one => one.Changes)
            .ToLookup(static one => one.Key, static one => one.By, StringComparer.Ordinal);
        var wrong = found.Where(one => one.Value != changes[one.Key].Sum())
            .Select(one => $"{one.Key} is {one.Value}, not {changes[one.Key].Sum()}").ToList();
        WholeRun.Require(wrong.Count == 0, $"Bank: at the end {string.Join("; ", wrong)}");
        WholeRun.Require(done.Count > 0, "Bank: no transfer has committed");
    }

    private static long Number(string value) => value.Length == 0 ? 0 : long.Parse(value);

    private static JsonObject Increment(string key, long by) => new() { ["op"] = "increment", ["key"] = key, ["increment"] = by };

    private async Task<Outcome> MultiAsync(TransactionClient client, string[][] commands) =>
        (await client.MultiAsync(run.Pick(commands, commands.Length))).Outcome;

    /// <summary>Moves the whole balance, and deletes the account.</summary>
    private async Task<Outcome> CloseByBatchAsync(TransactionClient client, Transfer transfer)
    {
        if (await client.ReadAsync(transfer.Accounts) is not [var from, var to])
        {
            return Outcome.Fail;
        }

        transfer.Amount = Number(from.Value);
        JsonObject[] commands =
        [
            from.IfUnchanged(from.Version is null ? "check" : "delete"), to.IfUnchanged("put", $"{Number(to.Value) + transfer.Amount}"),
            Increment(transfer.Receipt, 1),
        ];
        return await client.CommitAsync(run.Pick(commands, commands.Length));
    }

    private async Task<Outcome> CloseByWatchAsync(TransactionClient client, Transfer transfer)
    {
        var (from, to) = (transfer.Accounts[0], transfer.Accounts[1]);
        if (await client.WatchAsync(transfer.Accounts) is not { } balances)
        {
            return Outcome.Fail;
        }

        transfer.Amount = Number(balances[0]);
        return await MultiAsync(client, [["DEL", from], ["SET", to, $"{balances.Sum(Number)}"], ["INCR", transfer.Receipt]]);
    }

    private sealed record Transfer(string Receipt, string[] Accounts)
    {
        public long Amount { get; set; }

        public Outcome Outcome { get; set; }

        public (string Key, long By)[] Changes => [(Accounts[0], -Amount), (Accounts[1], Amount), (Receipt, 1)];
    }
}
