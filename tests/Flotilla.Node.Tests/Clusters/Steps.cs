using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>Steps that many stories take. None repeats a call.</summary>
internal static class Steps
{
    /// <summary>A read of the node's own replica.</summary>
    public static readonly CallOptions OwnReplica = new(Forward: false, Stale: true, 0);

    /// <summary>The release from which a rolling upgrade starts.</summary>
    public static readonly Release PreviousRelease = new(Release.NameOfPrevious, FormatLevel.First, FormatLevel.Oldest);

    /// <summary>Flags with which a first node begins as in release 1.9.0: at once, and with a cluster id that follows from them.</summary>
    public static NodeOptions WithoutBootstrapId(NodeOptions options) => options with { Level = FormatLevel.Oldest - 1 };

    /// <summary>The running nodes.</summary>
    public static WholeNode[] Nodes(this SimulatedCluster cluster) => [.. cluster.Running.Select(node => cluster[node])];

    /// <summary>The leader of shard 1 in a cluster of three, and the two others.</summary>
    public static (WholeNode Leader, WholeNode Second, WholeNode Third) Roles(this SimulatedCluster cluster)
    {
        var leader = cluster.LeaderOf(new ShardId(1));
        return (cluster[leader], cluster[(leader + 1) % 3], cluster[(leader + 2) % 3]);
    }

    /// <summary>The only replica of a node.</summary>
    public static ReplicaStatus Replica(this WholeNode node) => node.Gateway.Status.Local.Single();

    /// <summary>The term of a node's replica of shard 1.</summary>
    public static Term TermOfFirst(this WholeNode node) =>
        node.Gateway.Status.Local.Single(static replica => replica.Shard.Value == 1).Term;

    /// <summary>The node reports a problem with these words.</summary>
    public static bool Warns(this WholeNode node, string words = "") =>
        node.Gateway.Status.Problems?.Any(problem => problem.Text.Contains(words, StringComparison.Ordinal)) == true;

    /// <summary>Switches all shards, which takes so many seconds at most.</summary>
    public static async Task SwitchAsync(this WholeNode node, ShardMode mode, double seconds = 0.5, bool force = false)
    {
        var answer = await node.Changes.SetModeAsync(mode, shards: null, force, TimeSpan.FromSeconds(seconds));
        Assert.True(answer.Code == ChangeCode.Done, $"to {mode}: {answer.Code} {answer.Detail} {string.Join(' ', answer.Shards)}");
    }

    /// <summary>Writes the keys <c>k0</c>, <c>k1</c> and so on, all at once.</summary>
    public static Task WriteKeysAsync(this IGateway gateway, int count, string value, string prefix = "k") =>
        Task.WhenAll(Enumerable.Range(0, count).Select(key => gateway.WriteAsync($"{prefix}{key}", value)));

    /// <summary>Whether those keys have the value.</summary>
    public static async Task<bool> HasKeysAsync(
        this IGateway gateway, int count, string value, string prefix = "k", CallOptions? options = null) =>
        (await Task.WhenAll(Enumerable.Range(0, count).Select(key => gateway.ReadAsync($"{prefix}{key}", options))))
            .All(found => found == value);

    /// <summary>A put of the key <c>refused</c> gets this code and these words within so many seconds.</summary>
    public static async Task RefusesAsync(this IGateway gateway, ResultCode code, string words, double seconds = 0.01)
    {
        var answer = await gateway.PutAsync("refused", "v").AsTask().Within(TimeSpan.FromSeconds(seconds));
        Assert.Equal(code, answer.Result.Code);
        Assert.Contains(words, answer.Detail, StringComparison.Ordinal);
    }

    /// <summary>A put over HTTP, with any result.</summary>
    public static async Task<HttpResponseMessage> HttpPutAsync(this WholeNode node, string key)
    {
        using var http = SimulatedCluster.HttpTo(node.Http);
        using var body = new StringContent("""{"value":"v"}""", null, "application/json");
        return await http.PutAsync($"/kv/{key}", body);
    }

    /// <summary>The task ends within so many seconds.</summary>
    public static Task TakesAtMost(this Task task, double seconds) => task.Within(TimeSpan.FromSeconds(seconds));

    /// <summary>The number of entries that each replica of a node has applied.</summary>
    public static IEnumerable<LogIndex> Applied(this WholeNode node) =>
        node.Gateway.Status.Local.OrderBy(static replica => replica.Shard.Value).Select(static replica => replica.LastApplied);
}
