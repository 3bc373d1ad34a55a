using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>Moves amounts between two accounts, by atomic batches and by <c>MULTI</c>. Every read of both must find the sum 0.</summary>
internal sealed class Banker(WholeRun run)
{
    public async Task RunAsync()
    {
        using var session = new RedisSession(run);
        for (; !run.IsOver; await run.PauseAsync(0.5))
        {
            var amount = run.Random.Next(1, 100);
            if (run.Random.Next(2) == 0)
            {
                _ = (await HttpCall.SendAsync(run.AnyHttp(), HttpMethod.Post, "/batch", $$"""
                    {"atomic":true,"commands":[
                      {"op":"increment","key":"{bank}a","increment":{{amount}}},{"op":"increment","key":"{bank}b","increment":-{{amount}}}]}
                    """)).Outcome;
                var read = await HttpCall.GetAsync(run.AnyHttp(), "/kv?keys=%7Bbank%7Da,%7Bbank%7Db");
                Check(read.Json["items"]?.AsArray().Select(static item => (string)item!["value"]!));
            }
            else if (await session.OpenAsync())
            {
                var replies = await session.CallAsync(
                    ["MULTI"], ["INCRBY", "{bank}a", $"{amount}"], ["DECRBY", "{bank}b", $"{amount}"], ["EXEC"],
                    ["MGET", "{bank}a", "{bank}b"]);
                Check(replies[^1] is ['*', ..] all ? all.Split([.. "*[]$ _"], StringSplitOptions.RemoveEmptyEntries) : null);
            }
        }
    }

    private void Check(IEnumerable<string>? balances)
    {
        if (balances?.ToList() is { } both)
        {
            run.Count("balances read");
            WholeRun.Require(both.Sum(long.Parse) == 0, $"Transaction: the balances are {string.Join(" and ", both)}");
        }
    }
}
