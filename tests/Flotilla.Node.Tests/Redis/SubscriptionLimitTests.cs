using Flotilla.Contracts.Http;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;

namespace Flotilla.Node.Tests.Redis;

/// <summary>The limit for the memory of subscriptions (<c>--subscription-memory</c>).</summary>
public sealed class SubscriptionLimitTests
{
    private const long MiB = 1 << 20;

    [SimulatedFact(Seeds = "1")]
    public async Task Status_warns_before_a_client_is_refused_and_the_error_names_the_flag()
    {
        var cluster = await SimulatedCluster.StartAsync(1, replicas: 1, change: static o => o with { SubscriptionBytes = 100_000 });
        using var large = await cluster.RedisToAsync(0);

        // Each subscription costs 1,000 bytes, which is 1 % of the limit.
        await SubscribeAsync(large, first: 1, last: 67);
        Assert.DoesNotContain(cluster[0].Gateway.Status.Problems!, IsNearLimit);
        await SubscribeAsync(large, first: 68, last: 75);
        var warning = Assert.Single(cluster[0].Gateway.Status.Problems!, IsNearLimit);
        Assert.Contains("uses 75% of its memory for subscriptions", warning.Text, StringComparison.Ordinal);
        Assert.Matches("^-OOM .*--subscription-memory", await large.CallAsync("SUBSCRIBE", Channel(76)));

        using var small = await cluster.RedisToAsync(0);
        await SubscribeAsync(small, first: 1, last: 1);
        var (_, metrics) = await cluster[0].HttpGetAsync("/metrics");
        Assert.Contains("flotilla_redis_subscriptions_bytes 76000\n", metrics, StringComparison.Ordinal);
        Assert.Contains("flotilla_redis_subscriptions_limit_bytes 100000\n", metrics, StringComparison.Ordinal);

        Assert.Equal("+RESET", await large.CallAsync("RESET"));
        Assert.DoesNotContain(cluster[0].Gateway.Status.Problems!, IsNearLimit);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_limit_follows_the_memory_of_a_large_node()
    {
        var node = SimulatedCluster.Make(1, replicas: 1)[0];
        node.Host.HeapBytes = 16_000 * MiB;
        await node.StartAsync();
        var (_, metrics) = await node.HttpGetAsync("/metrics");
        Assert.Contains($"flotilla_redis_subscriptions_limit_bytes {1000 * MiB}\n", metrics, StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_limit_that_does_not_fit_the_memory_is_refused_at_the_start()
    {
        var node = SimulatedCluster.Make(1, replicas: 1, change: static o => o with { SubscriptionBytes = 41 * MiB })[0];
        node.Host.HeapBytes = 160 * MiB;
        var failure = await Assert.ThrowsAsync<NodeFailedException>(node.StartAsync);
        Assert.Contains("at most 40MiB. Lower --subscription-memory", failure.Message, StringComparison.Ordinal);
    }

    private static bool IsNearLimit(StatusProblem problem) => problem.Kind == StatusKinds.NearLimit;

    private static string Channel(int number) => $"{number}".PadLeft(120, 'c');

    private static async Task SubscribeAsync(RedisConnection client, int first, int last)
    {
        for (var number = first; number <= last; number++)
        {
            Assert.StartsWith("*[$subscribe ", await client.CallAsync("SUBSCRIBE", Channel(number)), StringComparison.Ordinal);
        }
    }
}
