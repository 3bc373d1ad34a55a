using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Limits;

/// <summary>
/// Increments counters with idempotency keys before any backup is made, and retries the same requests after the restore. The restored
/// cluster must recognize each retry, so every counter stays at 1.
/// </summary>
internal sealed class RetriesAfterRestore(WholeRun run)
{
    /// <summary>The counters are in different slots, so the restore sends a separate request for the idempotency key of each.</summary>
    private const int Counters = 16;

    /// <summary>Sends each increment until it succeeds. The first call performs the increments, and any later call retries them.</summary>
    public async Task IncrementAllAsync()
    {
        for (var number = 0; number < Counters; number++)
        {
            var reply = await IncrementAsync(number);
            while (reply.Outcome != Linearizability.Outcome.Ok)
            {
                await run.PauseAsync(0.2);
                reply = await IncrementAsync(number);
            }

            WholeRun.Require($"{reply.Json["value"]}" == "1", $"Restore: the retry of increment {number} counts again: {reply}");
        }
    }

    private Task<HttpReply> IncrementAsync(int number) =>
        HttpCall.SendAsync(run.AnyHttp(), HttpMethod.Post, $"/kv/once-{number}", """{"increment":1}""", ("Idempotency-Key", $"{number}"));
}
