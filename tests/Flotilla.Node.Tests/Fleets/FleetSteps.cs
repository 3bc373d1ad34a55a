using Flotilla.Node.Tests.Clusters;
using Flotilla.Primitives;
using Flotilla.Simulation.WholeNodes.Fleet;

namespace Flotilla.Node.Tests.Fleets;

/// <summary>Steps and claims of the stories in which replicas move.</summary>
internal static class FleetSteps
{
    /// <summary>The <c>--replace-after</c> of these stories, in seconds.</summary>
    public const double ReplaceAfter = 5;

    /// <summary>The seconds in which a node deletes a replica that it has lost.</summary>
    public const double Deletion = 6;

    /// <summary>Starts a node for each letter, in the zone of that name. A dot stands for no zone.</summary>
    public static async Task<SimulatedCluster> StartAsync(
        string zones, int shards, int replicas = 3, Func<NodeOptions, NodeOptions>? change = null)
    {
        var cluster = await SimulatedCluster.StartAsync(zones.Length, shards, replicas, options =>
            In(zones[int.Parse(options.NodeId.Value[1..]) - 1], change?.Invoke(options) ?? options));
        await cluster.AllSeeAsync(3, static status => status.Shards.All(shard => shard.Level >= FormatLevel.Oldest), "it has its level");
        return cluster;
    }

    /// <summary>Starts another node with <c>--join</c> and <c>--zone</c>.</summary>
    public static Task<WholeNode> JoinInAsync(this SimulatedCluster cluster, char zone) =>
        cluster.JoinThroughAsync(cluster.Running.First(), options => In(zone, options));

    /// <summary>Starts a node without a zone, and waits until the others know that it can take a removed node's replicas.</summary>
    public static async Task<WholeNode> JoinSpareAsync(this SimulatedCluster cluster)
    {
        var spare = await cluster.JoinInAsync('.');
        await Claim.PassAsync(1);
        return spare;
    }

    /// <summary>The counts behind a node's metrics of under-replicated shards and zone tolerance.</summary>
    public static Redundancy Redundancy(this WholeNode node) => node.Process.Enter(node.Gateway.Status.Redundancy)!;

    /// <summary>The number of shards in which a node votes, as another node knows them.</summary>
    public static int VotesOf(this WholeNode queried, WholeNode node) =>
        queried.Gateway.Status.Shards.Count(shard => shard.Voters.Contains(node.Options.NodeId));

    /// <summary>The replicas soon are where they belong, on the running nodes, and no further copy is planned.</summary>
    public static async Task RestsAsync(this SimulatedCluster cluster, double seconds)
    {
        var end = cluster.World.Now + TimeSpan.FromSeconds(seconds);
        while ((PlacementChecks.Unfinished(cluster.Nodes()) ?? string.Concat(cluster.Nodes()[0].Placement().Next)) is not "" and var left)
        {
            Assert.True(cluster.World.Now < end, $"after {seconds} s: {left}");
            await Claim.PassAsync(0.25);
        }
    }

    /// <summary>No swap begins during some work.</summary>
    public static async Task CopiesNothingAsync(this SimulatedCluster cluster, Func<Task> work)
    {
        var before = cluster.Log.Count(PlacementChecks.SwapBegins);
        await work();
        Assert.Equal(before, cluster.Log.Count(PlacementChecks.SwapBegins));
    }

    /// <summary>What a node tells operators about placement.</summary>
    public static Contracts.Http.PlacementDocument Placement(this WholeNode node) => node.Process.Enter(node.Gateway.Status.Placement)!;

    /// <summary>The voters of shard 1, as a node knows them.</summary>
    public static string Voters(this WholeNode node) => string.Join(' ', node.Gateway.Status.Shards[0].Voters.Order());

    /// <summary>A node soon has no replica.</summary>
    public static Task IsEmptiedAsync(this WholeNode node) =>
        Claim.WithinAsync(Deletion, () => node.Gateway.Status.Local.Count == 0, $"{node.Host} deletes its replicas");

    /// <summary>Removes a node, with time for the copies.</summary>
    public static Task<ChangeAnswer> DrainAsync(this WholeNode queried, WholeNode node, double seconds = 10) =>
        queried.Changes.RemoveNodeAsync(node.Options.NodeId, ShardChoice.All, TimeSpan.FromSeconds(seconds));

    private static NodeOptions In(char zone, NodeOptions options) =>
        options with { Zone = zone == '.' ? null : $"{zone}", ReplaceAfter = TimeSpan.FromSeconds(ReplaceAfter) };
}
