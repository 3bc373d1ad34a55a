namespace Flotilla.Node.Tests.Redis;

public sealed class RandomKeyTests
{
    [SimulatedTheory(Seeds = "1"), Slow, InlineData(0), InlineData(1)]
    public async Task Picks_come_from_all_branches_of_the_keys(int database)
    {
        var cluster = await SimulatedCluster.StartAsync(1, replicas: 1);
        using var client = await cluster.RedisToAsync(0);
        await client.CallAsync("SELECT", $"{database}");
        Assert.Equal("_", await client.CallAsync("RANDOMKEY"));

        var shared = new string('p', 300);
        string[] keys = [shared, .. Enumerable.Range(0, 1500).Select(i => $"{shared}:{(i % 3 == 0 ? "cache" : "session")}:{i}")];
        foreach (var some in keys.Chunk(100))
        {
            Assert.Equal("+OK", await client.CallAsync(["MSET", .. some.SelectMany(static key => new[] { key, "v" })]));
        }

        var picks = new HashSet<string>(StringComparer.Ordinal);
        for (var i = 0; i < 120; i++)
        {
            picks.Add((await client.CallAsync("RANDOMKEY"))![1..]);
        }

        Assert.Subset(keys.ToHashSet(StringComparer.Ordinal), picks);
        Assert.Contains(shared, picks);
        Assert.Contains(picks, static key => key.Contains("cache:", StringComparison.Ordinal));
        Assert.Contains(picks, key => string.CompareOrdinal(key, $"{shared}:session:5") > 0);
        Assert.InRange(picks.Count, 40, 120);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Keys_with_long_values_are_reached_too()
    {
        var cluster = await SimulatedCluster.StartAsync(1, replicas: 1);
        using var client = await cluster.RedisToAsync(0);
        string[] keys = ["a", "ab", "abc", "b"];
        foreach (var key in keys)
        {
            await client.CallAsync("SETRANGE", key, "600000", "x");
        }

        var picks = new SortedSet<string>(StringComparer.Ordinal);
        for (var i = 0; i < 50; i++)
        {
            picks.Add((await client.CallAsync("RANDOMKEY"))![1..]);
        }

        Assert.Equal(keys, picks, StringComparer.Ordinal);
    }
}
