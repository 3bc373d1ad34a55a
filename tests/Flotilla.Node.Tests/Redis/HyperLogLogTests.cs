using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Node.Tests.Redis;

/// <summary>What the random comparison with Redis does not reach.</summary>
public sealed class HyperLogLogTests
{
    private static readonly byte[] Add = "PFADD"u8.ToArray();

    [SimulatedFact(Seeds = "1")]
    public async Task Before_the_upgrade_is_finished_no_log_gets_the_commands()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static o => o with { Level = FormatLevel.HyperLogLogs - 1 });
        using var client = await cluster.RedisToAsync(0);
        string[][] commands = [["PFADD", "k", "a"], ["PFCOUNT", "k"], ["EVAL", "redis.pcall('pfadd', KEYS[1], 'a')", "1", "k"]];
        foreach (var command in commands)
        {
            Assert.Contains("flotilla upgrade finish", await client.CallAsync(command), StringComparison.Ordinal);
        }

        Assert.Equal(":0", await client.CallAsync("EXISTS", "k"));
    }

    // The Redis port refuses the command early, but only if it knows the shard's level. So the shard must refuse it too.
    [SimulatedFact(Seeds = "1")]
    public async Task Before_the_upgrade_is_finished_a_shard_refuses_them_in_a_transaction_over_several_shards()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3, change: static o => o with { Level = FormatLevel.HyperLogLogs - 1 });
        ReadOnlyMemory<byte>[][] commands = [.. "abc".Select(static key => new ReadOnlyMemory<byte>[] { Add, new[] { (byte)key } })];
        var transaction = RedisBatch.Of(commands, [], new BatchHead(BatchForm.Transaction, default));
        var answer = await cluster[0].Gateway.ExecuteAsync(transaction, default);
        Assert.Equal(ResultCode.NeedsUpgrade, answer.Result.Code);
    }

    [SimulatedTheory(Seeds = "1")]
    [InlineData("\u007f")] // Half a run.
    [InlineData("\u0001")] // Too few registers.
    [InlineData("\u007f\u007f\u007f\u007f")] // Too many.
    public async Task A_corrupt_value_is_refused_and_stays(string runs)
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        using var client = await cluster.RedisToAsync(0);
        var value = $"HYLL\u0001{new string('\0', 11)}{runs}";
        await client.CallAsync("SET", "k", value);
        Assert.StartsWith("-INVALIDOBJ", await client.CallAsync("PFADD", "k", "a"), StringComparison.Ordinal);
        Assert.StartsWith("-INVALIDOBJ", await client.CallAsync("PFCOUNT", "k"), StringComparison.Ordinal);
        Assert.Equal($":{value.Length}", await client.CallAsync("STRLEN", "k"));
    }
}
