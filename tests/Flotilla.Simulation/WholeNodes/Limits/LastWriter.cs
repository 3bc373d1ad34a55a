using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Limits;

/// <summary>
/// Checks what mode async promises too: no read shows a refused write, and in the end the last acknowledged one wins. The writes of a key
/// lie further apart than the clocks.
/// </summary>
internal sealed class LastWriter(WholeRun run)
{
    /// <summary>For each key the outcomes of its writes. A write's value is its place in this list.</summary>
    private readonly Dictionary<string, List<Outcome>> _writes = new(StringComparer.Ordinal);

    public async Task RunAsync()
    {
        while (!run.IsOver)
        {
            var path = $"/kv/last-{run.Random.Next():x}";
            var outcomes = _writes[path] = [];
            for (; outcomes.Count < 3 && !run.IsOver; await Claim.PassAsync(2.1 * RunSettings.ClockError.TotalSeconds))
            {
                var written = await HttpCall.SendAsync(run.AnyHttp(), HttpMethod.Put, path, $$"""{"value":"{{outcomes.Count}}"}""");
                run.World.Say($"CLIENT puts {outcomes.Count} at {path} in mode {written.Mode}, and gets {written}");
                run.Count($"put {written.Outcome}{(written.Mode == "async" ? " in mode async" : "")}");
                outcomes.Add(written.Outcome);
                var read = await HttpCall.GetAsync(run.AnyHttp(), path);
                WholeRun.Require(read.Status != 200 || outcomes[int.Parse(read["value"]!)] != Outcome.Fail, $"Refusal: {path} has {read}");
            }
        }
    }

    /// <summary>Reads the keys that were written since the last check, from a healthy cluster.</summary>
    public async Task CheckAsync()
    {
        await Task.WhenAll(_writes.Select(one => CheckAsync(one.Key, one.Value)));
        _writes.Clear();
    }

    private async Task CheckAsync(string path, List<Outcome> outcomes)
    {
        var read = await HttpCall.GetAsync(run.AnyHttp(), path);
        var isRight = read.Status == 404 && !outcomes.Contains(Outcome.Ok);
        if (read.Status == 200)
        {
            var winner = int.Parse(read["value"]!);
            isRight = winner == outcomes.LastIndexOf(Outcome.Ok) || outcomes[winner] == Outcome.Unknown;
        }

        WholeRun.Require(isRight, $"Last write: after {string.Join(", ", outcomes)}, {path} has {read}");
    }
}
