using System.Net;
using Flotilla.Cluster.Tests.Harness;

namespace Flotilla.Cluster.Tests;

/// <summary>Many clients read long values at once from a small node whose memory is full.</summary>
public sealed class ManyReadersTests
{
    private const int ValueBytes = 1_000_000;

    [Fact]
    public async Task A_full_node_answers_many_readers_of_long_values_and_lives()
    {
        await using var cluster = new TestCluster(1, "--memory", "256MiB");
        await cluster.StartAsync();
        var node = cluster.Nodes[0];
        using var client = new HttpClient
        {
            BaseAddress = new Uri($"http://{node.Http}"),
            Timeout = TimeSpan.FromSeconds(60),
        };
        var value = new byte[ValueBytes];
        new Random(1).NextBytes(value);
        await Parallel.ForAsync(
            0, 90,
            new ParallelOptions { MaxDegreeOfParallelism = 10, CancellationToken = Cancel },
            async (i, _) => await PutAsync(client, i, value));

        var answered = 0;
        await Task.WhenAll(Enumerable.Range(0, 120).Select(async i =>
        {
            for (var round = 0; round < 3; round++)
            {
                if (i >= 100)
                {
                    await PutAsync(client, i - 100, value);
                    continue;
                }

                try
                {
                    using var answer = await client.GetAsync($"/kv/k{(i + round) % 60}", Cancel);
                    var length = (await answer.Content.ReadAsByteArrayAsync(Cancel)).Length;
                    Assert.True(answer.StatusCode is HttpStatusCode.OK or HttpStatusCode.TooManyRequests, $"{answer.StatusCode}");
                    if (answer.StatusCode == HttpStatusCode.OK)
                    {
                        Assert.True(length > ValueBytes, $"{length}");
                        Interlocked.Increment(ref answered);
                    }
                }
                catch (HttpRequestException) when (node.IsRunning)
                {
                    // On a busy machine a client may read nothing for five seconds. The node then closes its connection.
                }
            }
        }));
        Assert.True(answered >= 100, $"{answered} of 300 were answered");
        Assert.True(node.IsRunning, node.Said);
    }

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    private static async Task PutAsync(HttpClient client, int key, byte[] value)
    {
        using var body = new ByteArrayContent(value);
        body.Headers.ContentType = new("application/octet-stream");
        using var answer = await client.PutAsync($"/kv/k{key}", body, Cancel);
        Assert.True(answer.StatusCode is HttpStatusCode.OK or HttpStatusCode.TooManyRequests, $"{answer.StatusCode}");
    }
}
