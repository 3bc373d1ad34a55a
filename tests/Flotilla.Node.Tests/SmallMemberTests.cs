using System.Globalization;
using System.Net;
using Flotilla.Machines.Memory;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;

namespace Flotilla.Node.Tests;

/// <summary>Members with less memory than the others can apply the log, or say how much they need.</summary>
[Trait("Hazard", "62")]
public sealed class SmallMemberTests
{
    /// <summary>Half of it is for data, and an eighth for the records of one command.</summary>
    private const int SmallHeapBytes = 8 << 20;

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    [SimulatedFact(Seeds = "1")]
    public async Task An_absent_member_bounds_commands_also_after_a_restart_of_the_others_until_it_is_removed()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var keys = await FillAsync(cluster, megabytes: 3);
        await RestartAsync(cluster[2], SmallHeapBytes);
        await Claim.PassAsync(1);
        await cluster[2].StopAsync();
        await Claim.PassAsync(1);
        Assert.Contains("more than 1 MiB", await RequestAsync(cluster, ["DEL", .. keys]), StringComparison.Ordinal);

        await RestartAsync(cluster[0], cluster[0].Host.HeapBytes);
        await RestartAsync(cluster[1], cluster[1].Host.HeapBytes);
        await Claim.WithinAsync(5, cluster.HasLeaders, "a leader");
        Assert.Contains("more than 1 MiB", await RequestAsync(cluster, ["DEL", .. keys]), StringComparison.Ordinal);

        await cluster[0].Changes.RemoveNodeAsync(SimulatedCluster.Id(2), ShardChoice.All, Timeout).IsDoneAsync();
        await Claim.PassAsync(0.5);
        Assert.Equal($":{keys.Length}", await RequestAsync(cluster, ["DEL", .. keys]));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task An_absent_member_of_unknown_size_counts_as_the_smallest_possible_node()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var keys = await FillAsync(cluster, megabytes: 22);
        await cluster[2].StopAsync();
        foreach (var node in cluster.Nodes())
        {
            await node.StopAsync();
            node.Host.Disk.SetContent("budgets", "1 00000000\nn3 9999999999\n"u8);
            await node.StartAsync();
        }

        await Claim.WithinAsync(5, cluster.HasLeaders, "a leader");
        Assert.Contains("more than 10 MiB", await RequestAsync(cluster, ["DEL", .. keys]), StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_large_leader_keeps_no_more_idempotency_keys_than_its_smallest_member_can()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, small, _) = cluster.Roles();
        await RestartAsync(small, SmallHeapBytes);
        await Claim.PassAsync(1);
        var put = Command.Put(GatewayText.Bytes("k"), GatewayText.Bytes("v"));
        var codes = new List<ResultCode>();
        foreach (var names in Enumerable.Range(0, 20_000).Select(static name => GatewayText.Bytes($"{name}")).Chunk(1000))
        {
            Command[] puts = [.. names.Select(name => put with { WriteIdentity = new WriteIdentity.ByKey(name) })];
            codes.AddRange((await leader.Gateway.ExecuteManyAsync(puts, CallOptions.Default)).Select(static one => one.Result.Code));
        }

        Assert.Equal([ResultCode.Ok, ResultCode.Overloaded], codes.Distinct());
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(true), InlineData(false)]
    public async Task A_node_that_has_shrunk_stops_in_a_large_entry_and_names_memory_that_is_enough(bool copies)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var small = cluster[2];
        var keys = await FillAsync(cluster, megabytes: copies ? 1 : 15);
        await small.StopAsync();
        string[] copying = ["EVAL", "for i = 1, 60 do redis.call('COPY', KEYS[1], '{a}copy' .. i) end return 60", "1", keys[0]];
        Assert.Equal(":60", await RequestAsync(cluster, copies ? copying : ["DEL", .. keys]));

        await RestartAsync(small, SmallHeapBytes);
        await Claim.WithinAsync(3, () => small.Warns("of shard 1 needs more memory than the node has"), "it says so");
        var (status, text) = await small.HttpGetAsync("/readyz");
        Assert.Equal(HttpStatusCode.ServiceUnavailable, status);
        await small.Gateway.WriteAsync("k", "the others go on");

        var mebibytes = long.Parse(text.Split("--memory ")[1].Split("MiB")[0], CultureInfo.InvariantCulture);
        await RestartAsync(small, new MemoryPlan(mebibytes << 20).MaxHeap);
        await Claim.WithinAsync(3, () => small.Applied().SequenceEqual(cluster[0].Applied()), "it gets past the entry");
        await small.StopAsync();
        await RestartAsync(small, SmallHeapBytes);
        await Claim.ThroughoutAsync(3, () => small.Gateway.Status.StalledBecause is null, "the little memory is enough again");
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_small_node_that_is_added_later_gets_a_snapshot_instead_of_a_large_entry()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        var keys = await FillAsync(cluster, megabytes: 68);
        Assert.Equal($":{keys.Length}", await RequestAsync(cluster, ["DEL", .. keys]));
        var small = cluster[cluster.Add(contact: 0)];
        await RestartAsync(small, SmallHeapBytes);
        await Claim.WithinAsync(5, () => small.Applied().SequenceEqual(cluster[0].Applied()), "it catches up");
    }

    /// <summary>Writes records of 250 KB with short entries, so that the log keeps them all.</summary>
    private static async Task<string[]> FillAsync(SimulatedCluster cluster, int megabytes)
    {
        string[] keys = [.. Enumerable.Range(0, 4 * megabytes).Select(static key => $"{{a}}{key}")];
        foreach (var key in keys)
        {
            Assert.Equal(":250000", await RequestAsync(cluster, ["SETRANGE", key, "249999", "x"]));
        }

        await Claim.PassAsync(1);
        return keys;
    }

    private static async Task<string?> RequestAsync(SimulatedCluster cluster, string[] command)
    {
        using var redis = await cluster.RedisToAsync(0);
        return await redis.CallAsync(command);
    }

    private static async Task RestartAsync(WholeNode node, long heapBytes)
    {
        if (node.Runs)
        {
            await node.KillAsync(losesPower: true);
        }

        node.Host.HeapBytes = heapBytes;
        node.Host.OtherBytes = 0;
        await node.StartAsync();
    }
}
