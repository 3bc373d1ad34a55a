using System.Net;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>
/// A full disk does not stop a node. With segments of 256 KiB a disk is low below 1 MiB, and full below half of that. A node checks its
/// disk once a second, and every 100 ms while free space is low.
/// </summary>
[Trait("Hazard", "16")]
public sealed class FullDiskTests
{
    private const long Low = 768 << 10;
    private const long Full = 100 << 10;
    private static readonly ShardId Shard = new(1);
    private static readonly string Large = new('v', 20_000);

    [SimulatedFact, Slow]
    public async Task A_leader_whose_disk_runs_full_hands_over_keeps_nothing_serves_on_and_catches_up_by_itself()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (full, other, _) = cluster.Roles();
        await full.Gateway.WriteAsync("k0", "before");
        await FillAsync(Full, full);
        Assert.True(full.Warns("does not follow the writes of other nodes"));
        Assert.True(cluster.HasLeaders() && cluster.Roles().Leader != full, "another node leads");

        // That is more than the space left, and more than the log has prepared.
        await full.Gateway.WriteKeysAsync(50, Large);
        Assert.True(await full.Gateway.HasKeysAsync(50, Large));
        await Claim.PassAsync(2);
        Assert.Equal("before", await full.Gateway.ReadAsync("k0", Steps.OwnReplica));
        Assert.InRange(full.Host.Disk.FreeBytes, Full - 4096, Full + 4096);
        await FreeAsync(full);
        await Claim.WithinAsync(0.1, () => full.Applied().SequenceEqual(other.Applied()), "it has caught up");

        await FillAsync(Full, cluster.Nodes());
        await full.Gateway.RefusesAsync(ResultCode.Overloaded, "is nearly full");
        Assert.Equal(Large, await full.Gateway.ReadAsync("k0"));
        await FreeAsync(cluster.Nodes());
        await full.Gateway.WriteAsync("k", "again");
    }

    [SimulatedTheory, Slow]
    [InlineData(Low, "SET", "k", "v")]
    [InlineData(Full, "SET", "k", "v")]
    [InlineData(Low, "EVAL", "return redis.call('set', KEYS[1], 'v')", "1", "k")]
    public async Task No_write_is_refused_while_the_only_node_without_space_hands_over(long leftBytes, params string[] write)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(Shard);
        Array.ForEach(cluster.Nodes(), static node => node.Host.DiskTime = TimeSpan.FromMilliseconds(10));
        var filling = FillAsync(leftBytes, cluster[leader]);
        await Task.WhenAll(Enumerable.Range(0, 6).Select(async client =>
        {
            using var redis = await cluster.RedisToAsync(client % 3);
            while (!filling.IsCompleted)
            {
                Assert.Equal("+OK", await redis.CallAsync(write));
            }
        }));

        await filling;
        Assert.NotEqual(leader, cluster.LeaderOf(Shard));
    }

    [SimulatedFact, Slow]
    public async Task Reads_that_wait_at_a_follower_go_to_the_leader_when_its_disk_runs_full()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, full, _) = cluster.Roles();
        full.Host.LoopLag = TimeSpan.FromMilliseconds(10);
        var filling = FillAsync(Full, full);
        await Task.WhenAll(Enumerable.Range(0, 16).Select(async client =>
        {
            while (!filling.IsCompleted)
            {
                await leader.Gateway.WriteAsync($"k{client}", Large);
                Assert.Equal(Large, await full.Gateway.ReadAsync($"k{client}").Within(TimeSpan.FromSeconds(0.5)));
            }
        }));

        await filling;
    }

    [SimulatedFact]
    public async Task The_only_replica_on_a_full_disk_names_it_to_whoever_writes_and_serves_reads_also_after_a_restart()
    {
        var cluster = await SimulatedCluster.StartAsync(2, shards: 1, replicas: 1);
        var node = cluster[cluster.LeaderOf(Shard)];
        await node.Gateway.WriteAsync("k", "before");
        await FillAsync(Full, node);
        using var http = SimulatedCluster.HttpTo(node.Http);
        Assert.Matches("""level":"bad","text":"Shard 1: new records are refused""", await http.GetStringAsync("/status"));
        await node.KillAsync();
        await node.StartAsync();
        var words = $"the disk of node {node.Options.NodeId} is nearly full";
        Assert.True(node.Warns(words));
        foreach (var requested in cluster.Running)
        {
            Assert.Equal("before", await cluster[requested].Gateway.ReadAsync("k"));
            using var answer = await cluster[requested].HttpPutAsync("k");
            Assert.Equal((HttpStatusCode.TooManyRequests, true), (answer.StatusCode, answer.Headers.RetryAfter is not null));
            Assert.Matches($"(?=.*\"code\":\"overloaded\").*\"detail\":\"{words}", await answer.Content.ReadAsStringAsync());
            Assert.Contains("\"exhausted\":\"disk\"", await answer.Content.ReadAsStringAsync(), StringComparison.Ordinal);
        }

        await FreeAsync(node);
        await node.Gateway.WriteAsync("k", "again");
    }

    [SimulatedFact]
    public async Task Low_disks_renew_the_lease_of_a_lock_and_refuse_other_swaps()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var http = SimulatedCluster.HttpTo(cluster[0].Http);
        var version = (await cluster[0].HttpPutAsync("lease")).Headers.ETag;
        Assert.Equal(HttpStatusCode.OK, await SwapAsync("""{"value":"holder","ttlSeconds":15}"""));
        await FillAsync(Low, cluster.Nodes());

        Assert.Equal(HttpStatusCode.OK, await SwapAsync("""{"value":"holder","ttlSeconds":15}"""));
        Assert.Equal(HttpStatusCode.TooManyRequests, await SwapAsync("""{"value":"a longer one","ttlSeconds":15}"""));
        Assert.Equal(HttpStatusCode.TooManyRequests, await SwapAsync("""{"value":"holder"}"""));

        async Task<HttpStatusCode> SwapAsync(string body)
        {
            using var request = new HttpRequestMessage(HttpMethod.Put, "/kv/lease") { Content = new StringContent(body) };
            request.Headers.IfMatch.Add(version!);
            using var answer = await http.SendAsync(request);
            version = answer.Headers.ETag ?? version;
            return answer.StatusCode;
        }
    }

    [SimulatedFact]
    public async Task A_node_whose_disk_is_low_does_not_lead_where_another_one_can()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, low, other) = cluster.Roles();
        await FillAsync(Low, low);
        cluster.Log.Lines.Clear();
        await leader.KillAsync();
        await low.Gateway.WriteAsync("k", "v").TakesAtMost(0.2);
        await Claim.PassAsync(2);
        var election = Assert.Single(cluster.Log.Lines, static line => line.Text.Contains("this node is Leader", StringComparison.Ordinal));
        Assert.Same(other.Host, election.Host);
    }

    [SimulatedFact]
    public async Task Where_a_majority_of_disks_is_full_writes_are_refused_in_words_and_reads_are_served()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, second, third) = cluster.Roles();
        await leader.Gateway.WriteAsync("k", "before");
        await FillAsync(Full, second, third);

        // A write that the leader accepts before it knows of the full disks is in its log, and gets no answer.
        var first = await second.Gateway.PutAsync("first", "v", new CallOptions(true, false, TimeoutMs: 200));
        Assert.NotEqual(ResultCode.Ok, first.Result.Code);

        // The words say "full" or "nearly full", by the news that reaches the leader first.
        await second.Gateway.RefusesAsync(ResultCode.Overloaded, "full, so that no majority of shard 1");
        Assert.Equal("before", await second.Gateway.ReadAsync("k"));
        Assert.Same(leader, cluster.Roles().Leader);
        await FreeAsync(third);
        await second.Gateway.WriteAsync("k", "again");
        await FreeAsync(second);
        await Claim.WithinAsync(0.1, () => second.Applied().SequenceEqual(leader.Applied()), "the last one has caught up");
    }

    [SimulatedFact]
    public async Task A_quota_of_which_the_free_space_says_nothing_refuses_writes_until_there_is_space()
    {
        var node = (await SimulatedCluster.StartAsync(1, shards: 1))[0];
        node.Host.Disk.MaxFileBytes = 0;

        // The log finds out when it has begun the segment that it had prepared.
        var written = 0;
        while ((await node.Gateway.PutAsync($"k{written}", Large)).Result.Code == ResultCode.Ok)
        {
            Assert.True(++written * Large.Length < 2 * node.Options.Wal.SegmentBytes);
        }

        await node.Gateway.RefusesAsync(ResultCode.Overloaded, "the log of node n1 can't grow since a disk quota is used up");
        Assert.True(await node.Gateway.HasKeysAsync(written, Large));
        node.Host.Disk.MaxFileBytes = long.MaxValue;
        await Claim.WithinAsync(1.2, () => !node.Warns(), "the next attempt to grow succeeds");
        await node.Gateway.WriteAsync("k", "again");
        await node.KillAsync(losesPower: true);
        await node.StartAsync();
        Assert.True(await node.Gateway.HasKeysAsync(written, Large));
    }

    [SimulatedTheory, InlineData(false, "a disk quota is used up"), InlineData(true, "check the owner and the permissions")]
    public async Task A_write_that_needs_a_file_which_the_node_may_not_make_waits_for_it_and_the_node_says_why(bool isDenied, string why)
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        var (node, disk) = (cluster[0], cluster[0].Host.Disk);
        (disk.IsDenied, disk.MaxFileBytes) = (isDenied, node.Options.Wal.SegmentBytes);
        await Claim.PassAsync(1.25);
        Assert.Equal(isDenied, node.Warns("node n1: reading the free disk space fails, and is tried again: Access"));
        await node.Gateway.WriteAsync("k", "into an open file");

        // This write is longer than a segment, and needs a file of its own.
        var write = node.Gateway.WriteAsync("k", new string('v', 300_000));
        await Claim.WithinAsync(0.01, () => cluster.Log.Has(2020, why), "the node says that its log can't grow");
        await Claim.ThroughoutAsync(2, () => !write.IsCompleted && !node.Failed.IsCompleted, "the write waits");
        (disk.IsDenied, disk.MaxFileBytes) = (false, long.MaxValue);
        await write.TakesAtMost(0.11);
        await Claim.WithinAsync(1.2, () => !node.Warns(), "the warnings end");
    }

    [SimulatedTheory(Seeds = "1"), InlineData(ShardMode.Quorum), InlineData(ShardMode.Async)]
    public async Task In_a_register_mode_one_full_voter_keeps_nothing_more_and_costs_nobody_a_write(ShardMode mode)
    {
        var (leader, full, other) = (await StartWithKeysAsync(mode)).Roles();
        await FillAsync(Full, full);
        await other.Gateway.WriteKeysAsync(40, "v", "a");
        await full.Gateway.WriteKeysAsync(20, "v", "b");
        await Claim.WithinAsync(0.2, () => (KeysOf(other), KeysOf(leader)) == (80, 80), "the others have all of it");
        Assert.True(await full.Gateway.HasKeysAsync(20, "v", "b"));
        await Claim.PassAsync(2);
        Assert.Equal(20, KeysOf(full));

        await FreeAsync(full);
        await full.Gateway.WriteAsync("last", "v");
        await Claim.WithinAsync(2, () => KeysOf(full) >= (mode == ShardMode.Async ? 81 : 21), "it keeps what comes, and async the rest");
    }

    [SimulatedTheory(Seeds = "1"), InlineData(ShardMode.Quorum), InlineData(ShardMode.Async)]
    public async Task With_space_on_one_disk_of_three_every_voter_reads_and_async_writes_go_on(ShardMode mode)
    {
        var cluster = await StartWithKeysAsync(mode);
        var (leader, second, third) = cluster.Roles();
        await FillAsync(Full, second, third);
        foreach (var gateway in cluster.Nodes().Select(static node => node.Gateway))
        {
            Assert.Equal("v", await gateway.ReadAsync("k7", CallOptions.Default with { Forward = false }));
            foreach (var full in new[] { second, third })
            {
                await (mode == ShardMode.Async
                    ? gateway.WriteAsync("w", "v")
                    : gateway.RefusesAsync(ResultCode.Overloaded, full.Options.NodeId.Value));
            }
        }

        await FillAsync(Full, leader);
        await leader.Gateway.RefusesAsync(ResultCode.Overloaded, "full");
        Assert.DoesNotContain(false, await Task.WhenAll(cluster.Nodes().Select(static node => node.Gateway.HasKeysAsync(20, "v"))));
        await FreeAsync(cluster.Nodes());
        await second.Gateway.WriteAsync("k", "again");
    }

    private static long? KeysOf(WholeNode node) => node.Replica().Epoch?.Keys;

    private static async Task<SimulatedCluster> StartWithKeysAsync(ShardMode mode)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: options => options with { Mode = mode });
        await cluster[0].SwitchAsync(mode);
        await cluster[0].Gateway.WriteKeysAsync(20, "v");
        await Claim.WithinAsync(0.2, () => cluster.Nodes().All(static node => KeysOf(node) == 20), "each voter has what was written");
        return cluster;
    }

    private static async Task FillAsync(long leftBytes, params WholeNode[] nodes)
    {
        Array.ForEach(nodes, node => node.Host.Disk.FreeBytes = leftBytes);
        await Claim.WithinAsync(
            1.25, () => nodes.All(static node => node.Warns($"the disk of node {node.Options.NodeId} is nearly full")), "they warn");
        await Claim.PassAsync(0.06); // The loops take it up after their next pass, at a heartbeat.
    }

    private static async Task FreeAsync(params WholeNode[] nodes)
    {
        Array.ForEach(nodes, static node => node.Host.Disk.FreeBytes = 1 << 30);
        await Claim.WithinAsync(0.11, () => !nodes.Any(static node => node.Warns("is nearly full")), "the warnings end");
        await Claim.PassAsync(0.06); // The leader hears of it with the next heartbeat.
    }
}
