using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Quotas;

/// <summary>Which Redis commands protect a key from eviction.</summary>
public sealed class UseTests
{
    private const int KeysPerCase = 4;

    private static readonly string Value = new('x', 100);

    // In a case, # stands for a key, and a semicolon separates commands. The key "other" is in another slot.
    private static readonly string[] Touches =
        ["TOUCH #", "TOUCH # other", "EXISTS other another;TOUCH # other", "MULTI;TOUCH #;EXEC", Script("touch")];

    private static readonly string[] Reads =
    [
        "GET #", "STRLEN #", "MGET # other", "SETNX # v", "MULTI;GET #;EXEC", "MULTI;GET #;GET other;EXEC", Script("get"),
        $"MULTI;{Script("get")};EXEC", $"MGET #{string.Concat(Enumerable.Range(0, 1000).Select(static i => $" {i}"))}",
    ];

    private static readonly string[] Inspections =
    [
        "EXISTS #", "TYPE #", "TTL #", "PTTL #", "EXPIRETIME #", "PEXPIRETIME #", "OBJECT ENCODING #", "MEMORY USAGE #", "KEYS #",
        "WATCH #;UNWATCH", "EXISTS # other", "TOUCH other another;EXISTS # other", "MULTI;TYPE #;EXEC", Script("exists"),
    ];

    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData(false, "leader"), InlineData(false, "no replica")]
    [InlineData(true, "leader"), InlineData(true, "follower"), InlineData(true, "no replica")]
    public async Task Only_what_Redis_counts_as_a_use_keeps_a_key(bool isNoTouch, string roleOfClientsNode)
    {
        var cluster = await SimulatedCluster.StartAsync(4, shards: 1, replicas: 3);
        await cluster.SetQuotaAsync("cache/", 60_000, evicts: true);
        using var client = await cluster.RedisToAsync(Enumerable.Range(0, 4).First(node => RoleOf(cluster, node) == roleOfClientsNode));
        string[] cases = [.. Touches, .. Reads, .. Inspections];
        var keys = Enumerable.Range(0, cases.Length * KeysPerCase).Select(static i => $"cache/hot{i}").ToArray();
        _ = await CallAsync(client, [.. keys.Select(static key => $"SET {key} {Value}")]);
        Assert.Equal("+OK", await client.CallAsync("CLIENT", "NO-TOUCH", isNoTouch ? "on" : "off"));
        for (var round = 0; round < 16; round++)
        {
            await cluster[0].Gateway.WriteKeysAsync(60, Value, $"cache/cold{round}/");
            foreach (var (i, key) in keys.Index())
            {
                var commands = cases[i / KeysPerCase].Replace("#", key, StringComparison.Ordinal).Split(';');
                var isGone = await client.CallAsync("EXISTS", key) == ":0"; // A SETNX must not bring an evicted key back.
                Assert.DoesNotContain("-ERR", isGone ? "" : await CallAsync(client, commands), StringComparison.Ordinal);
            }

            await Claim.PassAsync(0.15);
        }

        // The sketch of read times may keep a single key by chance, but not all keys of a case.
        var left = await client.CallWordsAsync("KEYS cache/hot*");
        var kept = cases.Where((_, i) => keys.Skip(i * KeysPerCase).Take(KeysPerCase).All(left.Contains));
        Assert.Equal(isNoTouch ? Touches : [.. Touches, .. Reads], kept, StringComparer.Ordinal);
    }

    private static string RoleOf(SimulatedCluster cluster, int node)
    {
        if (node == cluster.LeaderOf(new ShardId(1)))
        {
            return "leader";
        }

        return cluster[node].Gateway.Status.Local.Count > 0 ? "follower" : "no replica";
    }

    private static string Script(string command) => $"EVAL return(redis.call('{command}',KEYS[1])) 1 #";
}
