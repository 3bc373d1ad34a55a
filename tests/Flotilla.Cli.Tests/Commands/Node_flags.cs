using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>The flags of <c>node</c> and <c>router</c>, and which values are refused.</summary>
public sealed class Node_flags
{
    private static readonly string[] Plain =
    [
        "node", "--node-id", "A", "--http", "127.0.0.1:8001", "--rpc", "127.0.0.1:50051", "--data-dir", "data/A",
    ];

    [Fact]
    public async Task A_node_is_described_by_its_flags()
    {
        Needs.Linux(); // For --reads lease.
        var node = (await Terminal.RunAsync([.. Plain, "--initial-cluster", "A=127.0.0.1:50051,B=127.0.0.1:50052",
            "--shards", "5", "--replicas", "2", "--forward", "off", "--heal-after", "off",
            "--election-timeout", "1s", "--heartbeat", "100ms", "--segment-size", "8MiB", "--max-value", "2MiB",
            "--request-timeout", "2s", "--mode", "raft", "--resp", "off", "--join", "off", "--reads", "lease"])).Node!;
        Assert.True(node.Replica.Raft.ReadsByLease);
        Assert.Equal(
            (new NodeId("A"), "127.0.0.1:8001", "127.0.0.1:50051", "data/A"),
            (node.NodeId, node.Http.ToString(), node.Rpc.ToString(), node.DataDir));
        Assert.Equal(
            [new ClusterMember(new NodeId("A"), "127.0.0.1:50051"), new ClusterMember(new NodeId("B"), "127.0.0.1:50052")],
            node.InitialCluster);
        Assert.Equal((5, 2, false, (TimeSpan?)null), (node.Shards, node.Replicas, node.Forward, node.HealAfter));
        Assert.Equal(
            (1000, 1000, 100, 8L << 20, 2 << 20, 2.0),
            (node.Replica.Raft.ElectionTimeoutMs, node.Replica.Raft.LongestElectionTimeoutMs, node.Replica.Raft.HeartbeatMs,
                node.Wal.SegmentBytes, node.Replica.MaxValueBytes, node.RequestTimeout.TotalSeconds));
    }

    [Fact]
    public async Task The_watch_history_follows_the_memory_unless_it_is_set()
    {
        Assert.Null((await Terminal.RunAsync(Plain)).Node!.WatchHistoryBytes);
        Assert.Equal(64L << 20, (await Terminal.RunAsync([.. Plain, "--watch-history", "64MiB"])).Node!.WatchHistoryBytes);
    }

    [Fact]
    public async Task The_memory_for_subscriptions_follows_that_of_the_node_unless_it_is_set()
    {
        Assert.Null((await Terminal.RunAsync(Plain)).Node!.SubscriptionBytes);
        Assert.Equal(64L << 20, (await Terminal.RunAsync([.. Plain, "--subscription-memory", "64MiB"])).Node!.SubscriptionBytes);
    }

    [Fact]
    public async Task The_defaults_are_those_of_the_options()
    {
        var node = (await Terminal.RunAsync(Plain)).Node!;
        Assert.Equal([new ClusterMember(new NodeId("A"), "127.0.0.1:50051")], node.InitialCluster);
        var replica = new ReplicaOptions { Scripts = node.Replica.Scripts, EventBytes = long.MaxValue };
        Assert.Equal((replica, new Flotilla.Storage.WalOptions()), (node.Replica, node.Wal));
        Assert.Equal(
            (3, 3, true, ShardMode.Raft, TimeSpan.FromSeconds(10), TimeSpan.FromSeconds(5)),
            (node.Shards, node.Replicas, node.Forward, node.Mode, node.HealAfter!.Value, node.RequestTimeout));
    }

    [Fact]
    public async Task An_empty_node_waits_before_it_bootstraps_and_can_be_forbidden_to()
    {
        Assert.Equal(TimeSpan.FromSeconds(3), (await Terminal.RunAsync(Plain)).Node!.BootstrapAfter);
        Assert.Equal(TimeSpan.Zero, (await Terminal.RunAsync([.. Plain, "--bootstrap-after", "0s"])).Node!.BootstrapAfter);
        Assert.Null((await Terminal.RunAsync([.. Plain, "--bootstrap-after", "off"])).Node!.BootstrapAfter);
        Assert.Null((await Terminal.RunAsync([.. Plain, "--bootstrap-after", "off", "--join", "wait"])).Node!.BootstrapAfter);
    }

    [Fact]
    public async Task The_fourth_ancestors_flags_make_one_shard_that_answers_with_hints()
    {
        var node = (await Terminal.RunAsync("node", "--node-id", "A", "--grpc-port", "50051", "--http-port", "8001", "--host", "127.0.0.1",
            "--grpc-peers", "B=127.0.0.1:50052,C=127.0.0.1:50053",
            "--http-peers", "A=http://127.0.0.1:8001,B=http://127.0.0.1:8002,C=http://127.0.0.1:8003",
            "--data-dir", "data/A")).Node!;
        Assert.Equal(
            ("127.0.0.1:8001", "127.0.0.1:50051", 1, false),
            (node.Http.ToString(), node.Rpc.ToString(), node.Shards, node.Forward));
        Assert.Equal(["A", "B", "C"], node.InitialCluster.Select(m => m.Node.Value));
        Assert.Equal("127.0.0.1:8003", node.PeerHttp[new NodeId("C")].ToString());
        node = (await Terminal.RunAsync(
            "node", "--node-id", "A", "--grpc-port", "50051", "--http-port", "8001", "--data-dir", "d",
            "--shards", "2", "--forward", "on")).Node!;
        Assert.Equal((2, true, 1), (node.Shards, node.Forward, node.InitialCluster.Count));
    }

    [Fact]
    public async Task Shards_are_given_for_each_node_too()
    {
        var node = (await Terminal.RunAsync(
            [.. Plain, "--shards-per-node", "4", "--initial-cluster", "A=127.0.0.1:50051,B=127.0.0.1:50052"])).Node!;
        Assert.Equal((8, 4), (node.Shards, node.ShardsPerNode));
        node = (await Terminal.RunAsync([.. Plain, "--shards-per-node", "2", "--join", "127.0.0.1:50052"])).Node!;
        Assert.Equal((3, 2, true), (node.Shards, node.ShardsPerNode, node.Enters));
        Assert.Null((await Terminal.RunAsync(Plain)).Node!.ShardsPerNode);
    }

    [Fact]
    public async Task A_node_that_joins_takes_shards_and_first_nodes_from_the_cluster()
    {
        var node = (await Terminal.RunAsync([.. Plain, "--join", "127.0.0.1:50052"])).Node!;
        Assert.Equal("127.0.0.1:50052", node.Join.ToString());
        Assert.Empty(node.InitialCluster);
        Assert.True(node.Enters);
        node = (await Terminal.RunAsync([.. Plain, "--join", "wait"])).Node!;
        Assert.Null(node.Join);
        Assert.Empty(node.InitialCluster);
        Assert.True(node.Enters);
    }

    [Fact]
    public async Task Names_for_browsers_may_have_ports_and_may_be_given_again()
    {
        string[] names = ["--allowed-hosts", "kv.example.com,[::1]", "--allowed-hosts", "ui.example.com:5173"];
        HostPort[] expected = [new("kv.example.com", 0), new("::1", 0), new("ui.example.com", 5173)];
        Assert.Equal(expected, (await Terminal.RunAsync([.. Plain, .. names])).Node!.AllowedHosts);
        Assert.Equal(expected, (await Terminal.RunAsync(["router", "--nodes", "127.0.0.1:8001", .. names])).Router!.AllowedHosts);
        Assert.Empty((await Terminal.RunAsync(Plain)).Node!.AllowedHosts);
    }

    [Fact]
    public async Task A_worker_is_a_node_that_waits_ten_thousand_below_its_http_port()
    {
        var node = (await Terminal.RunAsync("worker", "8001", "--heal-after", "off")).Node!;
        Assert.Equal(
            ("w8001", 8001, 18001, "localhost", true, null),
            (node.NodeId.Value, node.Rpc.Port, node.Http.Port, node.Http.Host, node.Enters, node.HealAfter));
        Assert.Equal(Path.Combine("data", "worker_8001"), node.DataDir);
        Assert.Equal("other", (await Terminal.RunAsync("worker", "8001", "--node-id", "other")).Node!.NodeId.Value);
    }

    [Theory]
    [InlineData("worker")]
    [InlineData("worker", "localhost")]
    [InlineData("worker", "60000")]
    [InlineData("master", "8000")]
    [InlineData("master", "8000", "localhost:8001")]
    [InlineData("master", "8000", "localhost:8001", "localhost:8001")]
    [InlineData("master", "8000", "localhost:8001", "somewhere")]
    [InlineData("master", "-mode=paxos", "8000", "localhost:8001", "localhost:8002")]
    [InlineData("master", "--http", "0.0.0.0:8080", "8000", "localhost:8001", "localhost:8002")]
    public async Task What_makes_no_worker_or_no_master_is_a_usage_error(params string[] arguments) =>
        Assert.Equal(2, (await Terminal.RunAsync(arguments)).Exit);

    [Fact]
    public async Task The_Sentinel_port_has_a_master_name_and_a_port_for_replicas()
    {
        string[] sentinel = [.. Plain, "--resp", "127.0.0.1:6379", "--resp-sentinel", "127.0.0.1:26379"];
        Assert.Equal("flotilla", (await Terminal.RunAsync(sentinel)).Node!.RespSentinelName);

        var node = (await Terminal.RunAsync([.. sentinel, "--resp-sentinel-name", "mymaster", "--resp-replica", "127.0.0.1:6380"])).Node!;
        Assert.Equal("mymaster", node.RespSentinelName);
        Assert.Equal(new HostPort("127.0.0.1", 6380), node.RespReplica);
    }

    [Fact]
    public async Task A_new_cluster_begins_in_the_mode_that_is_given_and_in_raft_without()
    {
        Assert.Equal(ShardMode.Raft, (await Terminal.RunAsync(Plain)).Node!.Mode);
        Assert.Equal(ShardMode.Chain, (await Terminal.RunAsync([.. Plain, "--mode", "chain"])).Node!.Mode);
        Assert.Equal(ShardMode.Async, (await Terminal.RunAsync([.. Plain, "--mode", "async"])).Node!.Mode);
    }

    [Theory]
    [InlineData("can't be used together", "--join", "127.0.0.1:50052", "--mode", "sync")]
    [InlineData("one of raft", "--mode", "paxos")]
    [InlineData("--resp-cluster", "--resp-cluster", "0.0.0.0:7101")]
    [InlineData("needs that flag too", "--resp-sentinel", "127.0.0.1:26379")]
    [InlineData("needs --resp-sentinel too", "--resp", "127.0.0.1:6379", "--resp-replica", "127.0.0.1:6380")]
    [InlineData("without spaces", "--resp-sentinel-name", "my master")]
    [InlineData("can't be used together", "--join", "127.0.0.1:50052", "--shards", "4")]
    [InlineData("never bootstraps", "--join", "wait", "--bootstrap-after", "5s")]
    [InlineData("can't be used together", "--join", "wait", "--initial-cluster", "A=127.0.0.1:50051")]
    [InlineData("(or wait, or off)", "--join", "somewhere")]
    [InlineData("names of hosts", "--allowed-hosts", "https://kv.example.com")]
    [InlineData("names of hosts", "--allowed-hosts", "*")]
    [InlineData("can't be used together", "--shards-per-node", "2", "--shards", "4")]
    [InlineData("at most 1000 shards", "--shards-per-node", "501", "--initial-cluster", "A=127.0.0.1:50051,B=127.0.0.1:50052")]
    [InlineData("from 1 to 1000", "--shards-per-node", "0")]
    [InlineData("can't be used together", "--grpc-port", "50051")]
    [InlineData("can't be used together", "--host", "127.0.0.1")]
    [InlineData("must name this node", "--initial-cluster", "B=127.0.0.1:50052")]
    [InlineData("use the same address in both", "--initial-cluster", "A=127.0.0.1:50059")]
    [InlineData("named twice", "--initial-cluster", "A=127.0.0.1:50051,A=127.0.0.1:50052")]
    [InlineData("the same address", "--initial-cluster", "A=127.0.0.1:50051,B=127.0.0.1:50051")]
    [InlineData("nodes with addresses", "--initial-cluster", "A:50051")]
    [InlineData("a third", "--heartbeat", "200ms")]
    [InlineData("from 1 to 1000", "--shards", "0")]
    [InlineData("from 1 to 16000 bytes", "--max-key", "16KiB")]
    [InlineData("from 1 to 4194304 bytes", "--max-value", "5MiB")]
    [InlineData("from 1024 to 4194304 bytes", "--max-entry", "5MiB")]
    [InlineData("from 1048576 to 1073741824 bytes", "--segment-size", "2GiB")]
    [InlineData("from 1 to 7", "--replicas", "8")]
    [InlineData("lease", "--reads", "fast")]
    [InlineData("on or off", "--forward", "maybe")]
    [InlineData("there is no flag '--shrads'; did you mean '--shards'", "--shrads", "3")]
    public async Task What_makes_no_sense_is_a_usage_error(string said, params string[] more)
    {
        var result = await Terminal.RunAsync([.. Plain, .. more]);
        Assert.Null(result.Node);
        Assert.Equal(2, result.Exit);
        Assert.Contains(said, result.Err, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("0.0.0.0:8001")]
    [InlineData("[::]:8001")]
    [InlineData("192.168.1.5:8001")]
    [InlineData("example.org:8001")]
    [Trait("Hazard", "68")]
    public async Task An_address_that_others_can_reach_needs_insecure(string address)
    {
        string[] arguments = ["node", "--node-id", "A", "--http", address, "--rpc", "127.0.0.1:50051", "--data-dir", "d"];
        var refused = await Terminal.RunAsync(arguments);
        Assert.Equal(2, refused.Exit);
        Assert.Contains("--insecure", refused.Err, StringComparison.Ordinal);
        Assert.True((await Terminal.RunAsync([.. arguments, "--insecure"])).Node!.Insecure);
        Assert.Equal(2, (await Terminal.RunAsync("router", "--listen", address, "--nodes", "127.0.0.1:8001")).Exit);
    }

    [Theory]
    [InlineData("localhost:8001")]
    [InlineData("127.1.2.3:8001")]
    [InlineData("[::1]:8001")]
    public async Task A_loopback_address_needs_nothing(string address) =>
        Assert.Equal(
            address,
            (await Terminal.RunAsync(
                "node", "--node-id", "A", "--http", address, "--rpc", "127.0.0.1:50051",
                "--data-dir", "d")).Node!.Http.ToString());

    [Fact]
    public async Task A_node_that_cannot_start_says_why_and_exits_with_1()
    {
        var result = await Terminal.RunAsync([.. Plain[..^1], "fails"]);
        Assert.Equal((1, "flotilla: the data directory is another node's\n"), (result.Exit, result.Err.ReplaceLineEndings("\n")));
    }

    [Fact]
    public async Task A_router_knows_nodes_by_address_or_by_port()
    {
        var router = (await Terminal.RunAsync(
            "router", "--nodes", "http://127.0.0.1:8001,127.0.0.1:8002", "--shard-ports", "8011,8021")).Router!;
        Assert.Equal("127.0.0.1:3000", router.Listen.ToString());
        Assert.Equal(["127.0.0.1:8001", "127.0.0.1:8002", "127.0.0.1:8011", "127.0.0.1:8021"], router.Nodes.Select(n => n.ToString()));
        router = (await Terminal.RunAsync("router", "--shard_ports", "8011,8021,8031")).Router!;
        Assert.Equal(["127.0.0.1:8011", "127.0.0.1:8021", "127.0.0.1:8031"], router.Nodes.Select(n => n.ToString()));
        Assert.Equal(2, (await Terminal.RunAsync("router")).Exit);
        Assert.Equal(2, (await Terminal.RunAsync("router", "--shard-ports", "none")).Exit);
    }
}
