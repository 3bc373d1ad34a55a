using Flotilla.Testing;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Short Redis commands for long values.</summary>
public sealed class LargeValueTests
{
    [SimulatedFact(Seeds = "1")]
    public async Task A_transaction_runs_to_its_end_or_is_discarded()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        using var client = await OpenAsync(cluster);
        var counted = await ExecuteAsync(client, Enumerable.Repeat("HINCRBY h n 1", 200));
        Assert.EndsWith(":199 :200]", counted, StringComparison.Ordinal);

        var copied = await ExecuteAsync(client, Enumerable.Range(0, 200).Select(static i => $"COPY h {{h}}{i}"));
        Assert.Equal("-EXECABORT Transaction discarded because of: it would write more than 64 MiB", copied);
        Assert.Equal(":0", await client.CallAsync("EXISTS", "{h}0"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_pipeline_keeps_its_order_and_backups_find_the_end_of_an_entry()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        using var client = await OpenAsync(cluster);
        using var http = cluster.HttpTo(0);
        var commands = Enumerable.Range(1, 300).Select(static n => n <= 290 ? "HINCRBY h n 1\r\n" : "HGET h n\r\n");
        await client.WriteAsync(string.Concat(commands));
        var replies = ReadAllAsync();
        do
        {
            using var backup = await http.GetAsync("/backup?shard=1");
            backup.EnsureSuccessStatusCode();
        }
        while (!replies.IsCompleted);

        await replies;

        async Task ReadAllAsync()
        {
            for (var n = 1; n <= 300; n++)
            {
                Assert.Equal(n <= 290 ? $":{n}" : "$290", await client.ReadAsync());
            }
        }
    }

    private static async Task<RedisConnection> OpenAsync(SimulatedCluster cluster)
    {
        var client = await cluster.RedisToAsync(0);
        Assert.Equal(":1", await client.CallAsync("HSET", "h", "long", new string('x', 500_000)));
        return client;
    }

    private static async Task<string?> ExecuteAsync(RedisConnection client, IEnumerable<string> commands)
    {
        Assert.Equal("+OK", await client.CallAsync("MULTI"));
        foreach (var command in commands)
        {
            Assert.Equal("+QUEUED", await client.CallAsync(command.Split(' ')));
        }

        return await client.CallAsync("EXEC");
    }
}
