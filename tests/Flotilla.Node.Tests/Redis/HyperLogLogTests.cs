using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Node.Tests.Redis;

/// <summary>What the random comparison with Redis does not reach.</summary>
public sealed class HyperLogLogTests
{
    private static readonly byte[] Add = "PFADD"u8.ToArray();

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
