using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Limits.Model;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Limits;

/// <summary>
/// Many clients copy one list at the same moment, so that a few bytes of log write many. Each copy is made once, also if its gateway
/// has to repeat it, and a refused one is not made.
/// </summary>
internal sealed class Copiers(WholeRun run, string tag)
{
    private const int Clients = 8;
    private const int CopiesOfEach = 6;
    private const int Items = 5;

    private int _lastKey;

    public async Task RunAsync()
    {
        for (var crowds = 0; crowds < 2; crowds++)
        {
            await run.PauseAsync(2.5);
            using var session = new RedisSession(run);
            var source = NewKey();
            string[] push = ["RPUSH", source, new string('.', SmallLimits.ValueBytes)];
            if (await session.OpenAsync() && (await session.CallAsync([.. Enumerable.Repeat(push, Items)]))[^1] == $":{Items}")
            {
                await Task.WhenAll(Enumerable.Range(0, Clients).Select(_ => CopyAsync(source)));
            }
        }
    }

    private static async Task<Exchange[]> RequestAsync(RedisSession session, IEnumerable<string[]> commands)
    {
        string[][] all = [.. commands];
        return await session.OpenAsync()
            ? [.. all.Zip(await session.CallAsync(all), static (command, reply) => new Exchange(Request.Lone(command), reply))]
            : [];
    }

    private string NewKey() => $"{tag}copy{++_lastKey}";

    private async Task CopyAsync(string source)
    {
        using var session = new RedisSession(run);
        var mustServe = run.IsHealed;
        string[] targets = [.. Enumerable.Range(0, CopiesOfEach).Select(_ => NewKey())];
        var copies = await RequestAsync(session, targets.Select(target => new[] { "COPY", source, target }));
        var lengths = await RequestAsync(session, [.. targets.Select(static target => new[] { "LLEN", target }), ["DEL", .. targets]]);
        foreach (var (copy, length) in copies.Zip(lengths))
        {
            run.Count($"copy in a crowd {copy.Outcome}");
            if (mustServe || copy.Outcome == Outcome.Ok)
            {
                WholeRun.Require(copy.Reply == ":1", $"Copies: {copy}");
            }

            if (copy.Outcome != Outcome.Unknown && length.Outcome == Outcome.Ok)
            {
                WholeRun.Require(length.Reply == $":{(copy.Outcome == Outcome.Ok ? Items : 0)}", $"Copies: {copy}, and then {length}");
            }
        }
    }
}
