using System.Net;
using Flotilla.Contracts.Protos;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Google.Protobuf;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>Steps and claims of the stories in which nodes come and go.</summary>
internal static class MembershipSteps
{
    /// <summary>The seconds in which a free node becomes a missing voter of all shards. Their leaders check once a second.</summary>
    public const double Placement = 4;

    /// <summary>The time for an operator's command: an election, and the longest pause between two polls of the change.</summary>
    public static readonly TimeSpan ChangeTimeout = TimeSpan.FromSeconds(2);

    /// <summary>Starts another node with <c>--join</c>.</summary>
    public static async Task<WholeNode> JoinThroughAsync(
        this SimulatedCluster cluster, int contact, Func<NodeOptions, NodeOptions>? change = null)
    {
        var node = cluster[cluster.Add(contact, change)];
        await node.StartAsync().Within(TimeSpan.FromSeconds(0.1));
        return node;
    }

    /// <summary>Does the same with each of these nodes, or with all, one after the other.</summary>
    public static async Task InTurnAsync(this SimulatedCluster cluster, Func<WholeNode, Task> step, params int[] nodes)
    {
        foreach (var node in nodes is [] ? Enumerable.Range(0, cluster.Count) : nodes)
        {
            await step(cluster[node]);
        }
    }

    /// <summary>Kills a node, and gives its host an empty disk.</summary>
    public static async Task LoseDiskAsync(this WholeNode node)
    {
        await node.KillAsync();
        node.Host.Disk = SimulatedHost.NewDisk();
    }

    /// <summary>A node that was started a moment ago logs a line, and does not serve.</summary>
    public static async Task WaitsAsync(this SimulatedCluster cluster, Task start, int eventId, string part)
    {
        await Claim.PassAsync(0.02);
        Assert.True(cluster.Log.Has(eventId, part), $"no line {eventId} has \"{part}\"");
        Assert.False(start.IsCompleted);
    }

    /// <summary>A command of an operator succeeds.</summary>
    public static async Task<ChangeAnswer> IsDoneAsync(this Task<ChangeAnswer> change)
    {
        var answer = await change;
        Assert.Equal((ChangeCode.Done, null), (answer.Code, answer.Detail));
        return answer;
    }

    /// <summary>A command of an operator ends with this code, and with words that contain these.</summary>
    public static async Task EndsAsync(this Task<ChangeAnswer> change, ChangeCode code, string part = "")
    {
        var answer = await change;
        Assert.True(answer.Code == code, $"{answer.Code}, not {code}: {answer.Detail}");
        Assert.Contains(part, answer.Detail ?? "", StringComparison.Ordinal);
    }

    /// <summary>Adds another node to all shards, by its address.</summary>
    public static Task<ChangeAnswer> AddAsync(this WholeNode queried, WholeNode node) =>
        queried.Changes.AddNodeAsync(node.Options.NodeId, node.Rpc, ShardChoice.All, ChangeTimeout);

    /// <summary>Removes a node from all shards.</summary>
    public static Task<ChangeAnswer> RemoveAsync(this WholeNode queried, WholeNode node) =>
        queried.Changes.RemoveNodeAsync(node.Options.NodeId, ShardChoice.All, ChangeTimeout);

    /// <summary>Waits until the status of every running node meets a condition.</summary>
    public static Task AllSeeAsync(this SimulatedCluster cluster, double seconds, Func<ClusterStatus, bool> condition, string what) =>
        Claim.WithinAsync(seconds, () => cluster.Running.All(node => condition(cluster[node].Gateway.Status)), what);

    /// <summary>Each running node soon has a stream to each other one. A failed call is repeated after 50 ms.</summary>
    public static Task AreConnectedAsync(this SimulatedCluster cluster) => cluster.AllSeeAsync(
        0.1, status => status.Nodes.Count(static node => node.Alive) == cluster.Running.Count(), "all are connected");

    /// <summary>A node soon votes in every shard, and every running node knows it.</summary>
    public static Task VotesAsync(this SimulatedCluster cluster, double seconds, WholeNode node) => cluster.AllSeeAsync(
        seconds,
        status => status.Shards.All(shard => shard.Voters.Contains(node.Options.NodeId) && shard.Learners is [])
            && node.Gateway.Status.Local.Count(static r => r is { Standing: Standing.Voter, Admitted: true }) == status.Shards.Count,
        $"{node.Options.NodeId} votes in every shard");

    /// <summary>One HTTP request, with any result.</summary>
    public static async Task<(HttpStatusCode Status, string Text)> HttpGetAsync(this WholeNode node, string path)
    {
        using var http = SimulatedCluster.HttpTo(node.Http);
        using var answer = await http.GetAsync(path);
        return (answer.StatusCode, await answer.Content.ReadAsStringAsync());
    }

    /// <summary>Reads a key over gRPC.</summary>
    /// <exception cref="RpcException">The node refuses.</exception>
    public static async Task<string> GrpcGetAsync(this WholeNode node, string key)
    {
        using var channel = new RpcChannel(node.Rpc);
        var request = new GetRequest { Key = ByteString.CopyFromUtf8(key) };
        return (await channel.UnaryAsync("/flotilla.v1.KV/Get", request, GetResponse.Parser)).Value.ToStringUtf8();
    }
}
