using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;
using Flotilla.Topology.Descriptors;
using static Flotilla.Node.Tests.Redis.TrackingClient;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Moments at which a client of <c>CLIENT TRACKING</c> could miss an invalidation, or get it too late.</summary>
public sealed class TrackingRaceTests
{
    [SimulatedFact(Seeds = "1"), Trait("Hazard", "120")]
    public async Task With_REDIRECT_the_flush_that_ends_a_gap_is_sent_once_more()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var target = await cluster.RedisToAsync(0, protocol: 3);
        using var client = await cluster.TrackAsync(0, $"REDIRECT {(await target.CallAsync("CLIENT", "ID"))![1..]}");
        using var direct = await cluster.TrackAsync(0);
        await cluster[0].SwitchAsync(ShardMode.Quorum);
        Assert.Equal(Flush, await direct.InvalidatedAsync(seconds: 1.5));

        // The client without REDIRECT shows when the gap ends.
        var switching = cluster[0].SwitchAsync(ShardMode.Raft, seconds: 5);
        Assert.Equal(">[$invalidate _]", await direct.ReadAsync());
        _ = await target.InvalidatedAsync();
        Assert.Equal(Flush, await target.InvalidatedAsync(seconds: 2.1));
        Assert.Equal("", await target.InvalidatedAsync(seconds: 5));
        await switching;
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "120")]
    public async Task With_REDIRECT_a_read_that_cannot_be_registered_is_followed_by_a_later_flush()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var target = await cluster.RedisToAsync(0, protocol: 3);
        using var client = await cluster.TrackAsync(0, $"REDIRECT {(await target.CallAsync("CLIENT", "ID"))![1..]}");
        _ = await client.ExchangeAsync("EVAL_RO return(redis.call('get','{a}undeclared')) 1 a");
        Assert.Contains("!{a}undeclared", await target.InvalidatedAsync(seconds: 0.9), StringComparison.Ordinal);
        Assert.Equal(Flush, await target.InvalidatedAsync(seconds: 1.2));
        Assert.Equal("", await target.InvalidatedAsync(seconds: 5));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task With_REDIRECT_the_reads_of_a_transaction_that_turns_tracking_on_are_followed_by_a_later_flush()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var target = await cluster.RedisToAsync(0, protocol: 3);
        using var client = await cluster.RedisToAsync(0);
        var id = (await target.CallAsync("CLIENT", "ID"))![1..];
        _ = await client.ExchangeAsync($"MULTI, CLIENT TRACKING ON REDIRECT {id}, GET a, EXEC");
        Assert.Contains(Flush, await target.InvalidatedAsync(seconds: 0.9), StringComparison.Ordinal);
        Assert.Contains(Flush, await target.InvalidatedAsync(seconds: 1.2), StringComparison.Ordinal);
        Assert.Equal("", await target.InvalidatedAsync(seconds: 5));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_script_whose_keys_are_unknown_flushes_its_clients_cache_before_the_next_reply()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0);
        _ = await client.ExchangeAsync("SELECT 2, SET a 1");
        await Claim.PassAsync(0.1);
        _ = await client.ExchangeAsync("GET a");
        const string DeleteByPattern = "return(redis.call('del',unpack(redis.call('keys','a*'))))";
        var replies = await client.ExchangeAsync($"EVAL {DeleteByPattern} 1 other, EXISTS other");
        Assert.StartsWith($":1 {Flush} :0", replies, StringComparison.Ordinal);
    }

    [Fact]
    public async Task An_idle_connection_with_TLS_can_become_the_target_of_REDIRECT()
    {
        var folder = Directory.CreateTempSubdirectory("flotilla-tracking-");
        using var certificates = new TestCertificates();
        try
        {
            await using var node = await RealNode.StartAsync(
                folder, options => options with { Credentials = certificates.NodeCredentials() });
            using var target = await RedisConnection.OpenTlsAsync(node.Resp!.Value.Port, certificates);
            using var client = await RedisConnection.OpenTlsAsync(node.Resp!.Value.Port, certificates);
            _ = await target.CallAsync("HELLO", "3");
            Assert.Equal("_", await target.CallAsync("GET", "k"));
            var id = (await target.CallAsync("CLIENT", "ID"))![1..];

            Assert.Equal("+OK", await client.CallAsync("CLIENT", "TRACKING", "ON", "REDIRECT", id));
            _ = await client.CallAsync("GET", "k");
            _ = await client.CallAsync("SET", "k", "1");
            Assert.StartsWith(">[$invalidate", await target.ReadAsync(), StringComparison.Ordinal);

            // The connection still takes commands. Their replies may follow more invalidations.
            var reply = await target.CallAsync("GET", "k");
            while (reply is ['>', ..])
            {
                reply = await target.ReadAsync();
            }

            Assert.Equal("$1", reply);
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }
}
