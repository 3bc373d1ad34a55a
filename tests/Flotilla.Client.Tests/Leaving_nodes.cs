using System.Collections.Concurrent;
using System.Text;

namespace Flotilla.Client.Tests;

/// <summary>
/// Nodes stop gracefully while clients write without a pause. A node gives its clients a quarter of a second to leave, so this needs a
/// machine that is not overloaded. <see cref="Retry_rules"/> has the client's half, and the server's <c>HostingTests</c> the node's.
/// </summary>
public sealed class Leaving_nodes
{
    private const int Writers = 8;

    [Fact]
    public async Task No_write_of_a_busy_client_is_in_doubt_when_a_node_stops_gracefully()
    {
        Assert.SkipUnless(Soak.IsOn, Soak.Why);
        await using var cluster = await RealCluster.StartAsync(nodes: 3, shards: 3);

        // Each write is tried once, at the leader of its shard, so every failure is seen.
        using var client = new FlotillaClient(new FlotillaClientOptions
        {
            Endpoints = [.. cluster.Nodes.Select(static n => n.Http)],
            DirectRouting = true,
            ExactlyOnce = false,
            Timeout = TimeSpan.FromSeconds(60),
            WriteAttemptTimeout = TimeSpan.FromSeconds(60),
        });
        using var oneMore = new SemaphoreSlim(0);
        using var end = new CancellationTokenSource();
        var done = new int[Writers];
        var wrong = new ConcurrentQueue<string>();
        var writers = Enumerable.Range(0, Writers).Select(writer => Task.Run(async () =>
        {
            while (!end.IsCancellationRequested)
            {
                var result = await client.PutAsync(
                    Encoding.UTF8.GetBytes($"{writer}-{done[writer] % 100}"),
                    "v"u8.ToArray(),
                    cancel: CancellationToken.None);
                if (result.Outcome != CallOutcome.Ok)
                {
                    wrong.Enqueue($"{result.Outcome}: {result.Error}");
                }

                Interlocked.Increment(ref done[writer]);
                oneMore.Release();
            }
        })).ToArray();
        await MoreOfEachAsync(done, oneMore);
        await cluster.Nodes[0].StopAsync();
        await MoreOfEachAsync(done, oneMore);
        await end.CancelAsync();
        await Task.WhenAll(writers);
        Assert.Empty(wrong);
    }

    /// <summary>Waits until every writer has written fifty more times.</summary>
    private static async Task MoreOfEachAsync(int[] done, SemaphoreSlim oneMore)
    {
        var goals = done.Select(static count => count + 50).ToArray();
        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(TestContext.Current.CancellationToken);
        timeout.CancelAfter(TimeSpan.FromMinutes(2));
        while (Enumerable.Range(0, Writers).Any(i => Volatile.Read(ref done[i]) < goals[i]))
        {
            await oneMore.WaitAsync(timeout.Token);
        }
    }
}
