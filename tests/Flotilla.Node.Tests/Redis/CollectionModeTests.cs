using Flotilla.Testing;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Backups;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Collections in the modes without a log.</summary>
public sealed class CollectionModeTests
{
    [SimulatedFact(Seeds = "1")]
    public async Task They_are_refused_by_the_name_of_the_mode_and_outlast_it_unless_they_are_overwritten()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var client = await cluster.RedisToAsync(0);
        string[] items = [.. Enumerable.Range(0, 2000).Select(static i => $"{i}")];
        foreach (var mode in new[] { ShardMode.Quorum, ShardMode.Async })
        {
            foreach (var key in new[] { "kept", "overwritten", "deleted" })
            {
                Assert.Equal(":2000", await client.CallAsync(["RPUSH", key, .. items]));
            }

            await SwitchAsync(mode);
            foreach (var command in new[] { "LLEN kept", "LPOP kept", "XADD new * a 1", "HSET new a 1" })
            {
                Assert.Contains(
                    $"in mode {ShardModes.NameOf(mode)};", await client.CallAsync(command.Split(' ')), StringComparison.Ordinal);
            }

            Assert.Equal("+OK", await client.CallAsync("SET", "overwritten", "text"));
            _ = await client.CallAsync("DEL", "deleted");
            Assert.Equal(["kept", "overwritten"], await client.CallWordsAsync("KEYS *"));
            await SwitchAsync(ShardMode.Raft);
            Assert.Equal(items, await client.CallWordsAsync("LRANGE kept 0 -1"));
            Assert.Equal("$text", await client.CallAsync("GETDEL", "overwritten"));
            Assert.Equal(":1", await client.CallAsync("DEL", "kept", "deleted"));
            await Claim.PassAsync(5);
            Assert.Equal(0, await CountWithPagesAsync(cluster[0]));
        }

        async Task SwitchAsync(ShardMode mode)
        {
            _ = await cluster[0].Changes.SetModeAsync(mode, shards: null, true, TimeSpan.FromSeconds(10));
            await Claim.PassAsync(2);
        }
    }

    // The last frame of a shard's backup counts hidden records too.
    private static async Task<long> CountWithPagesAsync(WholeNode node)
    {
        using var http = SimulatedCluster.HttpTo(node.Http);
        using var answer = await http.GetAsync("/backup?shard=1");
        var (frames, last) = (new BackupFrameReader(await answer.Content.ReadAsStreamAsync()), default(BackupFrame));
        while (last.Kind != BackupFrameKind.ShardEnd)
        {
            last = (await frames.ReadAsync(default))!.Value;
        }

        return BackupShardEnd.Decode(last).Records;
    }
}
