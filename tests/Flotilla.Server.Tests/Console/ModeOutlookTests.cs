using Flotilla.Contracts.Http;
using Flotilla.Server.Console;

namespace Flotilla.Server.Tests.Console;

/// <summary>What a mode refuses, delays or may lose in a cluster as it is. The same was seen on real nodes.</summary>
public sealed class ModeOutlookTests
{
    private const string All = "n1 n2 n3";
    private const string Redis = "Refused for Redis clients: lists";
    private const string Packages = "Refused in .NET";
    private const string Tools = "Refused for restore";

    [Theory]
    [InlineData("raft", "raft", All)]
    [InlineData("raft", "sync", All)]
    [InlineData("sync", "raft", "n1 n2")]
    [InlineData("raft", "sync", "n1 n2", "Writes to all shards are refused until n3 answers, or is removed from the in-sync set")]
    [InlineData("raft", "chain", "n1 n2", "Writes to all shards are refused until n3 answers")]
    [InlineData("raft", "chain", "n1", "The switch of all shards waits until most of n1, n2 and n3 answer.")]
    [InlineData("raft", "raft", "n1", "Writes to all shards are refused until most of n1, n2 and n3 answer.")]
    [InlineData("raft", "quorum", "n1 n2", "Refused in mode quorum: compare-and-swap", Redis, Packages, Tools)]
    [InlineData("quorum", "quorum", "n1 n2")]
    [InlineData(
        "quorum", "async", All, "Refused in mode async: compare-and-swap", Redis, Packages, Tools,
        "May be lost: writes that a node had not yet replicated")]
    [InlineData("async", "async", "n1 n2", "No way back from async for all shards until n3 answers, except with --force.")]
    [InlineData("async", "raft", All)]
    [InlineData("async", "raft", "n1", "The switch of all shards waits until n2 and n3 answer")]
    public void Each_effect_is_told_with_the_nodes_that_it_is_due_to(string now, string next, string alive, params string[] effects)
    {
        var outlook = ModeOutlook.Of(Cluster(alive, Shard(1, now), Shard(2, now)), next);
        Assert.Equal(effects.Length, outlook.Count);
        Assert.All(outlook.Zip(effects), static pair => Assert.StartsWith(pair.Second, pair.First, StringComparison.Ordinal));
    }

    [Fact]
    public void Only_the_chosen_and_affected_shards_are_named()
    {
        var cluster = Cluster(
            "n1 n2", Shard(1, "raft"), Shard(2, "sync") with { InSync = ["n1", "n2"] }, Shard(3, "raft"),
            Shard(4, "raft") with { State = "retired" });
        Assert.StartsWith("Writes to shards 1 and 3 are", Assert.Single(ModeOutlook.Of(cluster, "sync")), StringComparison.Ordinal);
        Assert.StartsWith("Writes to shard 3 are", Assert.Single(ModeOutlook.Of(cluster, "sync", only: 3)), StringComparison.Ordinal);
        Assert.Empty(ModeOutlook.Of(cluster, "sync", only: 2));
    }

    [Fact]
    public void Force_tells_what_it_loses() => Assert.Equal(
        ["Lost in all shards: writes that only n3 accepted."], ModeOutlook.Of(Cluster("n1 n2", Shard(1, "async")), "raft", force: true));

    private static ConfigDocument Cluster(string alive, params ShardDocument[] shards) => new(
        [.. All.Split(' ').Select(node => new NodeDocument(node, null, null, null, alive.Split(' ').Contains(node)))], shards);

    private static ShardDocument Shard(int id, string mode) => new(
        id, "active", mode, "n1", 1, All.Split(' '), [], All.Split(' '), 100, [], "1.1");
}
