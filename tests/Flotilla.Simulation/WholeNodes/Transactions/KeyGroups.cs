using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Transactions;

/// <summary>
/// Sends the Redis commands that have several keys. <c>RENAME</c> moves a coin between purses, so exactly one purse exists at any moment.
/// <c>MSET</c>, <c>MSETNX</c> and <c>DEL</c> write all copies of a value, so these are always equal.
/// </summary>
internal sealed class KeyGroups(WholeRun run)
{
    private readonly string[] _purses = [.. Enumerable.Range(0, 2).Select(_ => $"purse-{run.Random.Next():x}")];
    private readonly string[] _copies = [.. Enumerable.Range(0, 3).Select(_ => $"copy-{run.Random.Next():x}")];

    /// <summary>In mode quorum these commands go key by key.</summary>
    private bool GoesOn => !run.IsOver && !run.Settings.UsesQuorum;

    public static async Task<KeyGroups> LoadAsync(WholeRun run)
    {
        var groups = new KeyGroups(run);
        await run.Cluster[0].Gateway.WriteAsync(groups._purses[0], "coin", Node.CallOptions.Default with { TimeoutMs = 5000 });
        return groups;
    }

    public async Task WriteAsync()
    {
        using var client = new TransactionClient(run);
        for (var value = 0; GoesOn; value++, await run.PauseAsync(0.25))
        {
            var copies = run.Pick(_copies, _copies.Length);
            string[] command = run.Random.Next(6) switch
            {
                0 or 1 => [run.Pick(["MSET", "MSETNX"]), .. copies.SelectMany(key => new[] { key, $"{value}" })],
                2 => ["DEL", .. copies],
                _ => ["RENAME", .. run.Pick(_purses, 2)],
            };
            if (await client.OpenAsync() && await client.RequestAsync(command) is (_, [var reply]))
            {
                run.Count(command[0]);
                WholeRun.Require(command[0] != "DEL" || reply is "0" or "3", $"Groups: DEL has found {reply} of the copies");
            }
        }
    }

    public async Task ReadAsync()
    {
        using var client = new TransactionClient(run);
        for (; GoesOn; await run.PauseAsync(0.4))
        {
            if (await client.ReadValuesAsync([.. _purses, .. _copies]) is [var one, var other, .. var copies] all)
            {
                WholeRun.Require(one + other == "coin" && copies.All(copies[0].Equals), $"Groups: a read finds {string.Join(", ", all)}");
            }

            if (await client.OpenAsync() && await client.RequestAsync(["EXISTS", .. _purses]) is (_, [var count]))
            {
                WholeRun.Require(count == "1", $"Groups: {count} purses exist");
            }
        }
    }
}
