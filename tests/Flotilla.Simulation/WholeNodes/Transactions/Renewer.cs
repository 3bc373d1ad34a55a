using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Transactions;

/// <summary>Takes the expiry from a list with pages, in a transaction at its last moment. The list must then be whole, or gone.</summary>
internal sealed class Renewer(WholeRun run)
{
    private static readonly string[] Elements = [.. Enumerable.Repeat(new string('.', 500), 4)];

    public async Task RunAsync()
    {
        using var client = new TransactionClient(run);
        for (var i = 0; !run.IsOver; i++, await run.PauseAsync(0.5))
        {
            var (list, lifeMs) = ($"lease-{i}", 1 + run.Random.Next(5 + (int)(8 * run.Settings.Latency.TotalMilliseconds)));
            if (await client.OpenAsync()
                && await client.MultiAsync([["RPUSH", list, .. Elements], ["PEXPIRE", list, $"{lifeMs}"]]) is (Outcome.Ok, _)
                && await client.MultiAsync([["INCR", "renewals"], ["PERSIST", list]]) is (_, [_, var persisted]))
            {
                await run.PauseAsync(1); // Pages are deleted a little after their key.
                run.Count(persisted == "1" ? "renewal" : "renewal too late");
                var found = (await client.RequestAsync("LRANGE", list, "0", "-1")).Values?.Length;
                WholeRun.Require(
                    found is null || found == int.Parse(persisted) * Elements.Length,
                    $"Expiry: PERSIST {list} has answered {persisted}, and {found} elements are left");
            }
        }
    }
}
