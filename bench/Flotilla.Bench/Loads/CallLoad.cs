using System.Diagnostics;

namespace Flotilla.Bench.Loads;

/// <summary>Clients that call a library.</summary>
/// <param name="connection">What the clients share. The load disposes it.</param>
/// <param name="clients">The number of clients.</param>
/// <param name="call">Makes one call for the client with this number, and throws if it fails.</param>
/// <param name="operations">The operations in one call.</param>
internal sealed class CallLoad(IDisposable connection, int clients, Func<int, Task> call, int operations = 1) : ILoad
{
    public async Task<Tally> RunAsync(CancellationToken stop)
    {
        var tally = new Tally();
        await Task.WhenAll(Enumerable.Range(0, clients).Select(client => RepeatAsync(client, tally, stop)));
        return tally;
    }

    public void Dispose() => connection.Dispose();

    private async Task RepeatAsync(int client, Tally tally, CancellationToken stop)
    {
        await Task.Yield();
        do
        {
            var sent = Stopwatch.GetTimestamp();
            try
            {
                await call(client);
                tally.Add(sent, operations);
            }
            catch (Exception e)
            {
                tally.Add(sent, succeeded: 0, operations, e.Message);
            }
        }
        while (!stop.IsCancellationRequested);
    }
}
