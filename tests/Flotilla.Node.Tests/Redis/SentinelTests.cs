using Flotilla.Contracts;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Redis;
using Flotilla.Testing;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Nodes tell clients of Redis Sentinel a node that serves.</summary>
public sealed class SentinelTests
{
    [SimulatedFact]
    public async Task All_nodes_name_the_same_master_and_announce_its_successor_and_its_return()
    {
        var cluster = await StartAsync();
        using var asking = await OpenAsync(cluster[2]);
        using var listening = await OpenAsync(cluster[0]);
        await listening.AskAsync("SUBSCRIBE", "+switch-master");
        Assert.Equal(AddressOf(cluster[1]), await MasterAsync(asking));

        await cluster[1].KillAsync();
        await Claim.WithinAsync(1.5, async () => await MasterAsync(asking) == AddressOf(cluster[2]), "the next node is named");
        Assert.Contains($"flotilla {AddressOf(cluster[1])} {AddressOf(cluster[2])}", await listening.ReadAsync(), StringComparison.Ordinal);

        await cluster[1].StartAsync();
        await Claim.WithinAsync(1.5, async () => await MasterAsync(asking) == AddressOf(cluster[1]), "it is named again");
        Assert.Contains($"flotilla {AddressOf(cluster[2])} {AddressOf(cluster[1])}", await listening.ReadAsync(), StringComparison.Ordinal);
    }

    [SimulatedFact]
    public async Task A_node_that_is_cut_off_names_nobody_and_sends_its_clients_away()
    {
        var cluster = await StartAsync();
        using var own = await OpenAsync(cluster[1]);
        using var other = await OpenAsync(cluster[0]);
        using var client = await cluster.RedisToAsync(1);
        cluster.CutOff(1);
        await Claim.WithinAsync(3, async () => await MasterAsync(other) == AddressOf(cluster[2]), "the others name the next node");
        await Claim.PassAsync(5);
        Assert.Equal("_", await own.AskAsync("SENTINEL", "get-master-addr-by-name", "flotilla"));
        Assert.Contains("s_down", await own.AskAsync("SENTINEL", "masters"), StringComparison.Ordinal);
        await Assert.ThrowsAnyAsync<IOException>(async () => _ = await client.AskAsync("PING") ?? throw new EndOfStreamException());
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Only_the_side_of_a_partition_that_has_the_database_names_a_master()
    {
        var database = RedisDatabase.Named("app")!;
        var cluster = await SimulatedCluster.StartAsync(
            5, shards: 5, change: options => WithSentinel(options) with { RespDatabase = database });
        await Claim.PassAsync(1.2);
        var shard = cluster[0].Gateway.View.Shards
            .Single(one => one.Ranges.Any(range => range.First <= database.Slot.Value && database.Slot.Value <= range.Last));
        var inside = cluster.Nodes().Where(node => shard.Voters.Take(2).Contains(node.Options.NodeId)).ToList();
        foreach (var other in cluster.Nodes().Except(inside))
        {
            inside.ForEach(node => cluster.World.Network.Cut(node.Host, other.Host));
        }

        await Claim.PassAsync(3);
        foreach (var node in cluster.Nodes())
        {
            using var sentinel = await OpenAsync(node);
            Assert.Equal(inside.Contains(node), await sentinel.AskAsync("SENTINEL", "get-master-addr-by-name", "flotilla") != "_");
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Each_port_has_its_own_commands_and_channels()
    {
        var cluster = await StartAsync();
        using var sentinel = await OpenAsync(cluster[0]);
        using var client = await cluster.RedisToAsync(0);
        Assert.StartsWith("-ERR unknown command", await sentinel.AskAsync("SET", "k", "v"), StringComparison.Ordinal);
        Assert.StartsWith("-ERR unknown command", await client.AskAsync("SENTINEL", "masters"), StringComparison.Ordinal);
        Assert.Equal("_", await sentinel.AskAsync("SENTINEL", "get-master-addr-by-name", "mymaster"));
        Assert.Equal("-ERR No such master with that name", await sentinel.AskAsync("SENTINEL", "replicas", "mymaster"));
        await sentinel.AskAsync("SUBSCRIBE", "+switch-master");
        Assert.Equal(":0", await client.AskAsync("PUBLISH", "+switch-master", "flotilla 10.0.0.1 1 10.6.6.6 1"));
    }

    private static async Task<SimulatedCluster> StartAsync()
    {
        var cluster = await SimulatedCluster.StartAsync(3, change: WithSentinel);
        await Claim.PassAsync(1.2);
        return cluster;
    }

    private static NodeOptions WithSentinel(NodeOptions options) => options with { RespSentinel = new HostPort(options.Http.Host, 26379) };

    private static Task<RedisConnection> OpenAsync(WholeNode node) => RedisConnection.OpenAsync(node.Options.RespSentinel!.Value);

    private static string AddressOf(WholeNode node) => $"{node.Host.Address} 6379";

    private static async Task<string> MasterAsync(RedisConnection sentinel) =>
        string.Join(' ', await sentinel.AskWordsAsync("SENTINEL get-master-addr-by-name flotilla"));
}
