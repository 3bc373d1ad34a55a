using System.Net.Sockets;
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
        using var requesting = await OpenAsync(cluster[2]);
        using var listening = await OpenAsync(cluster[0]);
        await listening.CallAsync("SUBSCRIBE", "+switch-master");
        Assert.Equal(AddressOf(cluster[1]), await MasterAsync(requesting));

        await cluster[1].KillAsync();
        await Claim.WithinAsync(1.5, async () => await MasterAsync(requesting) == AddressOf(cluster[2]), "the next node is named");
        Assert.Contains($"flotilla {AddressOf(cluster[1])} {AddressOf(cluster[2])}", await listening.ReadAsync(), StringComparison.Ordinal);

        await cluster[1].StartAsync();
        await Claim.WithinAsync(1.5, async () => await MasterAsync(requesting) == AddressOf(cluster[1]), "it is named again");
        Assert.Contains($"flotilla {AddressOf(cluster[2])} {AddressOf(cluster[1])}", await listening.ReadAsync(), StringComparison.Ordinal);
    }

    [SimulatedFact]
    public async Task Each_Sentinel_lists_the_others_and_says_which_are_down()
    {
        var cluster = await StartAsync();
        using var first = await OpenAsync(cluster[0]);
        using var last = await OpenAsync(cluster[2]);
        using var events = await ListenAsync(cluster[0]);
        var id = (await last.CallAsync("SENTINEL", "myid"))![1..];
        Assert.Matches("^[0-9a-f]{40}$", id);
        var described = $"$name ${id} $ip ${cluster[2].Host.Address} $port $26379 $runid ${id} $flags";
        Assert.Equal([$"{cluster[1].Host.Address}", $"{cluster[2].Host.Address}"], await ValuesAsync(first, "sentinels", "ip"));
        Assert.Contains($"*[{described} $sentinel]", await first.CallAsync("SENTINEL", "sentinels", "flotilla"), StringComparison.Ordinal);
        Assert.Equal(["2"], await ValuesAsync(first, "master", "num-other-sentinels"));
        Assert.StartsWith("+OK 3 usable Sentinels.", await first.CallAsync("SENTINEL", "ckquorum", "flotilla"), StringComparison.Ordinal);

        await cluster[2].KillAsync();
        var text = $"sentinel {id} {cluster[2].Host.Address} 26379 @ flotilla {AddressOf(cluster[1])}";
        await HearsAsync(events, "+sdown", text);
        Assert.Equal(["sentinel", "s_down,sentinel,disconnected"], await ValuesAsync(first, "sentinels", "flags"));
        Assert.StartsWith("+OK 2 usable Sentinels.", await first.CallAsync("SENTINEL", "ckquorum", "flotilla"), StringComparison.Ordinal);
        Assert.Contains(
            $"master0:name=flotilla,status=ok,address={cluster[1].Options.Resp},slaves=0,sentinels=3", await first.CallAsync("INFO"),
            StringComparison.Ordinal);

        await cluster[2].StartAsync();
        await HearsAsync(events, "-sdown", text);

        var joined = await cluster.JoinThroughAsync(0, WithSentinel);
        Assert.Matches($"\\+sentinel .*{joined.Host.Address} 26379 @ flotilla", await events.ReadAsync());
    }

    [SimulatedFact]
    public async Task A_killed_master_is_replaced_without_waiting_for_a_poll_and_with_the_events_of_Redis()
    {
        var cluster = await StartAsync();
        using var requesting = await OpenAsync(cluster[0]);
        using var events = await ListenAsync(cluster[0]);
        await cluster[1].KillAsync();
        await Claim.WithinAsync(0.1, () => cluster[0].Gateway.Status.Silent.Any(), "the first node has lost its stream");
        Assert.Equal(AddressOf(cluster[2]), await MasterAsync(requesting));
        await HearsAsync(events, "+sdown", $"master flotilla {AddressOf(cluster[1])}");
        await HearsAsync(events, "+odown", $"master flotilla {AddressOf(cluster[1])} #quorum 1/1");
        await HearsAsync(events, "+switch-master", $"flotilla {AddressOf(cluster[1])} {AddressOf(cluster[2])}");
    }

    [SimulatedTheory, Slow]
    [InlineData(true), InlineData(false)]
    public async Task A_master_that_shuts_down_is_replaced_before_it_closes_its_connections(bool hasSentinelPort)
    {
        var cluster = await StartAsync(
            options => hasSentinelPort || options.NodeId != SimulatedCluster.Id(1) ? options : options with { RespSentinel = null });
        using var first = await OpenAsync(cluster[0]);
        using var last = await OpenAsync(cluster[2]);
        using var client = await cluster.RedisToAsync(1);
        Assert.Equal("+OK", await client.CallAsync("SET", "k", "v"));

        var stopping = cluster[1].StopAsync();
        Assert.Null(await client.ReadAsync());
        Assert.Equal(AddressOf(cluster[2]), await MasterAsync(first));
        Assert.Equal(AddressOf(cluster[2]), await MasterAsync(last));
        await stopping;

        await cluster[1].StartAsync();
        await Claim.WithinAsync(1.5, async () => await MasterAsync(first) == AddressOf(cluster[1]), "it is named again");
    }

    [SimulatedFact]
    public async Task A_master_that_shuts_down_has_closed_its_Sentinel_port_when_the_others_announce_its_successor()
    {
        var cluster = await StartAsync();
        using var own = await ListenAsync(cluster[1]);
        using var other = await OpenAsync(cluster[0]);
        var stopping = cluster[1].StopAsync();
        while (await MasterAsync(other) == AddressOf(cluster[1]))
        {
            Assert.False(stopping.IsCompleted);
        }

        await IsRefusedAsync(cluster[1]);
        Assert.Null(await own.ReadAsync());
        await stopping;
    }

    [SimulatedFact, Slow]
    public async Task A_removed_master_is_replaced_and_sends_its_clients_away_once()
    {
        var cluster = await SimulatedCluster.StartAsync(4, change: WithSentinel);
        await Claim.PassAsync(1.2);
        using var client = await cluster.RedisToAsync(1);
        Assert.Equal("+OK", await client.CallAsync("SET", "k", "v"));
        await cluster[0].RemoveAsync(cluster[1]).IsDoneAsync();
        Assert.Null(await client.ReadAsync());
        await Claim.PassAsync(1.2);
        foreach (var node in cluster.Nodes())
        {
            using var sentinel = await OpenAsync(node);
            Assert.Equal(AddressOf(cluster[2]), await MasterAsync(sentinel));
        }

        using var direct = await cluster.RedisToAsync(1);
        await Claim.PassAsync(7);
        Assert.Equal("$v", await direct.CallAsync("GET", "k"));
    }

    [SimulatedTheory, Slow]
    [InlineData(0), InlineData(1), InlineData(2)]
    public async Task A_partitioned_node_names_a_node_that_serves_and_keeps_sending_its_clients_away(int partitioned)
    {
        var cluster = await StartAsync();
        var others = cluster.Nodes().Where(node => node != cluster[partitioned]).ToList();
        using var own = await OpenAsync(cluster[partitioned]);
        using var other = await OpenAsync(others[0]);
        using var client = await cluster.RedisToAsync(partitioned);
        cluster.Isolate(partitioned);
        await Claim.PassAsync(3);
        Assert.Equal(AddressOf(cluster[partitioned == 1 ? 2 : 1]), await MasterAsync(other));
        Assert.Contains(await MasterAsync(own), others.Select(AddressOf), StringComparer.Ordinal);
        Assert.Contains("$s_down,master,disconnected", await own.CallAsync("SENTINEL", "masters"), StringComparison.Ordinal);
        Assert.StartsWith("-IDONTKNOW ", await own.CallAsync("SENTINEL", "master", "flotilla"), StringComparison.Ordinal);
        Assert.StartsWith("-NOQUORUM 1 usable", await own.CallAsync("SENTINEL", "ckquorum", "flotilla"), StringComparison.Ordinal);
        Assert.Null(await client.ReadAsync());

        using var again = await cluster.RedisToAsync(partitioned);
        var since = cluster.World.Now;
        Assert.Null(await again.ReadAsync());
        Assert.InRange((cluster.World.Now - since).TotalSeconds, 2.5, 3.5);

        cluster.World.Network.HealAll();
        await Claim.WithinAsync(
            10, async () => await own.CallAsync("SENTINEL", "master", "flotilla") is ['*', ..], "it knows the master again");
    }

    [SimulatedFact]
    public async Task A_partitioned_master_does_not_name_a_node_that_had_failed_before()
    {
        var cluster = await SimulatedCluster.StartAsync(5, replicas: 5, change: WithSentinel);
        await Claim.PassAsync(1.2);
        using var own = await OpenAsync(cluster[2]);
        await cluster[1].KillAsync();
        await Claim.WithinAsync(1, async () => await MasterAsync(own) == AddressOf(cluster[2]), "it is the master");
        cluster.Isolate(2);
        await Claim.PassAsync(3);
        string[] serving = [AddressOf(cluster[0]), AddressOf(cluster[3]), AddressOf(cluster[4])];
        Assert.Contains(await MasterAsync(own), serving, StringComparer.Ordinal);
    }

    [SimulatedFact]
    public async Task A_node_that_starts_during_a_partition_names_the_master_and_lists_the_Sentinels_that_it_knew()
    {
        var cluster = await StartAsync();
        await cluster[0].StopAsync();
        cluster.Isolate(0);
        await cluster[0].StartAsync();
        using var own = await OpenAsync(cluster[0]);
        Assert.Equal(AddressOf(cluster[1]), await MasterAsync(own));
        Assert.Equal(["26379", "26379"], await ValuesAsync(own, "sentinels", "port"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_that_does_not_serve_yet_refuses_connections_to_its_Sentinel_port()
    {
        var cluster = await StartAsync();
        var waiting = cluster[cluster.Add(contact: null, WithSentinel)];
        var starting = waiting.StartAsync();
        await Claim.PassAsync(1);
        await IsRefusedAsync(waiting);

        await waiting.KillAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => starting);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_master_has_the_configured_name_in_commands_and_events()
    {
        var cluster = await StartAsync(static options => options with { RespSentinelName = "mymaster" });
        using var sentinel = await OpenAsync(cluster[0]);
        using var events = await ListenAsync(cluster[0]);
        Assert.Equal(AddressOf(cluster[1]).Split(' '), await sentinel.CallWordsAsync("SENTINEL get-master-addr-by-name mymaster"));
        Assert.Equal("_", await sentinel.CallAsync("SENTINEL", "get-master-addr-by-name", "flotilla"));
        Assert.Equal(["sentinel", "mymaster"], await sentinel.CallWordsAsync("ROLE"));
        Assert.StartsWith("*[*[$name $mymaster ", await sentinel.CallAsync("SENTINEL", "masters"), StringComparison.Ordinal);
        await cluster[1].KillAsync();
        await HearsAsync(events, "+sdown", $"master mymaster {AddressOf(cluster[1])}");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_replicas_are_the_replica_ports_of_the_other_nodes_and_report_that_role()
    {
        var cluster = await StartAsync(static options => options with { RespReplica = new HostPort(options.Http.Host, 6380) });
        using var sentinel = await OpenAsync(cluster[0]);
        string[] names = [$"{cluster[0].Options.RespReplica}", $"{cluster[2].Options.RespReplica}"];
        Assert.Equal(names, await ValuesAsync(sentinel, "replicas", "name"));
        Assert.Equal(["slave", "slave"], await ValuesAsync(sentinel, "slaves", "flags"));
        Assert.Equal(["2"], await ValuesAsync(sentinel, "master", "num-slaves"));

        using var master = await cluster.RedisToAsync(1);
        using var replica = await RedisConnection.OpenAsync(cluster[2].Options.RespReplica!.Value);
        Assert.Equal("+OK", await master.CallAsync("SET", "k", "v"));
        Assert.Equal("$v", await replica.CallAsync("GET", "k"));
        Assert.Equal($"*[$slave ${cluster[1].Host.Address} :6379 $connected :0]", await replica.CallAsync("ROLE"));
        Assert.Contains("role:slave", await replica.CallAsync("INFO", "replication"), StringComparison.Ordinal);
        Assert.Contains("$role $replica", await replica.CallAsync("HELLO"), StringComparison.Ordinal);

        await cluster[2].KillAsync();
        await Claim.PassAsync(0.2);
        Assert.Equal(["slave", "s_down,slave,disconnected"], await ValuesAsync(sentinel, "replicas", "flags"));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Only_the_side_of_a_partition_that_has_the_database_knows_a_master()
    {
        var database = RedisDatabase.Named("app")!;
        var cluster = await SimulatedCluster.StartAsync(
            5, shards: 5, change: options => WithSentinel(options) with { RespDatabase = database });
        await Claim.PassAsync(1.2);
        var shard = cluster[0].Gateway.Status.Shards
            .Single(one => one.Ranges.Any(range => range.First <= database.Slot.Value && database.Slot.Value <= range.Last));
        var inside = cluster.Nodes().Where(node => shard.Voters.Take(2).Contains(node.Options.NodeId)).ToList();
        foreach (var other in cluster.Nodes().Except(inside))
        {
            inside.ForEach(node => cluster.World.Network.Partition(node.Host, other.Host));
        }

        await Claim.PassAsync(3);
        foreach (var node in cluster.Nodes())
        {
            using var sentinel = await OpenAsync(node);
            Assert.Equal(inside.Contains(node), await sentinel.CallAsync("SENTINEL", "master", "flotilla") is ['*', ..]);
        }

        // The larger side closes its connections once, and then serves the clients of its other shards.
        await Claim.PassAsync(3);
        using var client = await cluster.RedisToAsync(cluster.Running.First(node => !inside.Contains(cluster[node])));
        await Claim.PassAsync(7);
        Assert.Equal("+PONG", await client.CallAsync("PING"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Each_port_has_its_own_commands_and_channels()
    {
        var cluster = await StartAsync();
        using var sentinel = await OpenAsync(cluster[0]);
        using var client = await cluster.RedisToAsync(0);
        Assert.StartsWith("-ERR unknown command", await sentinel.CallAsync("SET", "k", "v"), StringComparison.Ordinal);
        Assert.StartsWith("-ERR unknown command", await client.CallAsync("SENTINEL", "masters"), StringComparison.Ordinal);
        Assert.Equal("_", await sentinel.CallAsync("SENTINEL", "get-master-addr-by-name", "mymaster"));
        Assert.Equal("-ERR No such master with that name", await sentinel.CallAsync("SENTINEL", "replicas", "mymaster"));
        await sentinel.CallAsync("SUBSCRIBE", "+switch-master");
        Assert.Equal(":0", await client.CallAsync("PUBLISH", "+switch-master", "flotilla 10.0.0.1 1 10.6.6.6 1"));
    }

    private static async Task<SimulatedCluster> StartAsync(Func<NodeOptions, NodeOptions>? change = null)
    {
        var cluster = await SimulatedCluster.StartAsync(3, change: first => change?.Invoke(WithSentinel(first)) ?? WithSentinel(first));
        await Claim.PassAsync(1.2);
        return cluster;
    }

    private static NodeOptions WithSentinel(NodeOptions options) => options with { RespSentinel = new HostPort(options.Http.Host, 26379) };

    private static Task<RedisConnection> OpenAsync(WholeNode node) => RedisConnection.OpenAsync(node.Options.RespSentinel!.Value);

    private static async Task IsRefusedAsync(WholeNode node) =>
        Assert.Equal(SocketError.ConnectionRefused, (await Assert.ThrowsAsync<SocketException>(() => OpenAsync(node))).SocketErrorCode);

    private static async Task<RedisConnection> ListenAsync(WholeNode node)
    {
        var events = await OpenAsync(node);
        await events.CallAsync("PSUBSCRIBE", "*");
        return events;
    }

    private static async Task HearsAsync(RedisConnection events, string channel, string text) =>
        Assert.Equal($"*[$pmessage $* ${channel} ${text}]", await events.ReadAsync());

    /// <summary>The values of one field in the reply to a subcommand, for each instance that the reply describes.</summary>
    private static async Task<string[]> ValuesAsync(RedisConnection sentinel, string subcommand, string field) =>
    [
        .. (await sentinel.CallWordsAsync($"SENTINEL {subcommand} flotilla")).Chunk(2)
            .Where(pair => pair[0] == field).Select(static pair => pair[1]),
    ];

    private static string AddressOf(WholeNode node) => $"{node.Host.Address} 6379";

    private static async Task<string> MasterAsync(RedisConnection sentinel) =>
        string.Join(' ', await sentinel.CallWordsAsync("SENTINEL get-master-addr-by-name flotilla"));
}
