using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>
/// Puts records that live for a second. Until then a linearizable read must find one. Afterwards no read of any kind may, however far its
/// replica is behind. Both times are uncertain by the errors of two clocks.
/// </summary>
internal sealed class ExpiryReader(WholeRun run)
{
    private static readonly TimeSpan Life = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan Margin = (2 * RunSettings.ClockError) + TimeSpan.FromMilliseconds(5);

    public async Task RunAsync()
    {
        for (var i = 0; !run.IsOver; i++)
        {
            _ = run.BeginAsync(LiveAsync($"lease-{i}-"));
            await run.PauseAsync(1);
        }
    }

    private async Task LiveAsync(string key)
    {
        var sent = run.World.Now;
        var put = await HttpCall.SendAsync(run.AnyHttp(), HttpMethod.Put, $"/kv/{key}", """{"value":"held","ttlSeconds":1}""");
        if (put.Outcome != Outcome.Ok)
        {
            return;
        }

        var expired = Claim.PassAsync((Life + Margin).TotalSeconds);
        await run.PauseAsync(0.7);
        var early = await HttpCall.GetAsync(run.AnyHttp(), $"/kv/{key}");
        WholeRun.Require(early.Status != 404 || run.World.Now > sent + Life - Margin, $"Expiry: {key} has ended early");

        await expired;
        var listing = $"/kv?prefix={key}&consistency=stale";
        string[] others = [$"/kv/{key}", $"/kv/{key}?consistency=stale", $"/kv?prefix={key}"];
        await Task.WhenAll(run.Supervisor.Nodes.ToList().SelectMany(_ => (string[])[listing, run.Pick(others)], async (node, path) =>
        {
            var late = await HttpCall.GetAsync(node.Http, path);
            run.Count("read after an expiry");
            WholeRun.Require(!late.Body.Contains("\"held\"", StringComparison.Ordinal), $"Expiry: {node.Host} answers {path} with {late}");
        }));
    }
}
