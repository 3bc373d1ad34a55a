using System.Diagnostics;
using Flotilla.Contracts;
using Flotilla.Node.Cluster;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Server;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>The document of users and rights in whole clusters.</summary>
public sealed class AccessTests(ITestOutputHelper output)
{
    private static readonly ShardId First = new(1);
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(60);

    [Fact]
    public async Task A_change_at_one_node_is_known_to_all_and_outlasts_a_restart_of_all()
    {
        await using var cluster = await TestCluster.StartAsync(4, shards: 2);
        await using var router = await RouterHost.StartAsync(
            new RouterOptions { Listen = new HostPort("127.0.0.1", 0), Nodes = [cluster[3].Http] },
            cluster.Log, TestContext.Current.CancellationToken);
        IAccess[] all = [.. cluster.Running.Select(i => cluster[i].Access), router.Access];
        await Eventually.IsTrueAsync(() => all.All(static a => a.State.IsKnown), "everybody knows that there is no version");
        Assert.All(all, static a => Assert.Equal((0UL, 0), (a.State.Version, a.State.Pages.Present.Count())));
        var superseded = router.Access.State.Superseded;

        for (var version = 1UL; version <= 5; version++)
        {
            var at = all[(int)version % all.Length];
            Assert.Equal((ChangeCode.Done, (string?)null), Said(await at.ReplaceAsync(version - 1, Bytes($"v{version}"), Patience)));
            Assert.Equal((version, $"v{version}"), Present(at));
            var clock = Stopwatch.StartNew();
            await Eventually.IsTrueAsync(() => all.All(a => a.State.Version == version), "everybody knows the new version");
            output.WriteLine($"Version {version} was known to all after {clock.ElapsedMilliseconds} ms.");
            Assert.All(all, a => Assert.Equal((version, $"v{version}"), Present(a)));
        }

        Assert.True(superseded.IsCancellationRequested);
        Assert.Equal(ChangeCode.Refused, (await all[0].ReplaceAsync(4, Bytes("late"), Patience)).Code);
        Assert.Equal(ChangeCode.Refused, (await all[0].ReplaceAsync(9, Bytes("early"), Patience)).Code);
        Assert.Equal(ChangeCode.Refused, (await all[0].ReplaceAsync(5, new byte[AccessPages.MaxChangeBytes + 1], Patience)).Code);
        Assert.Equal(ChangeCode.Done, (await all[4].ReplaceAsync(5, new byte[AccessPage.MaxContentBytes], Patience)).Code);
        await Eventually.IsTrueAsync(() => all.All(static a => a.State.Version == 6), "so long a document comes, too");

        // The stored copy is written once a second. The fourth node has no replica, so it knows the version from its copy alone.
        await Eventually.IsTrueAsync(() => VersionIn(cluster, 3) == 6, "it is on its disk");
        for (var i = 0; i < 4; i++)
        {
            await cluster.KillAsync(i);
        }

        await cluster.StartNodeAsync(3);
        Assert.True(cluster[3].Access.State is { Version: 6, IsKnown: true });
        Assert.Equal(AccessPage.MaxContentBytes, cluster[3].Access.State.Pages[0]!.Content.Length);
        Assert.Equal(double.PositiveInfinity, cluster[3].Access.AgeMs);
        for (var i = 0; i < 3; i++)
        {
            await cluster.StartNodeAsync(i);
        }

        Assert.Equal(ChangeCode.Done, (await cluster[3].Access.ReplaceAsync(6, Bytes("v7"), Patience)).Code);
        await Eventually.IsTrueAsync(() => cluster.Running.All(i => cluster[i].Access.State.Version == 7), "all know it");
    }

    [Fact]
    public async Task Of_changes_from_one_version_one_wins_and_the_others_are_refused()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        await Eventually.IsTrueAsync(() => cluster.Running.All(i => cluster[i].Access.State.IsKnown), "all know of the shard");
        for (var round = 0UL; round < 10; round++)
        {
            await Eventually.IsTrueAsync(() => cluster.Running.All(i => cluster[i].Access.State.Version == round), "all know the last one");
            var answers = await Task.WhenAll(Enumerable.Range(0, 6).Select(
                i => cluster[i % 3].Access.ReplaceAsync(round, Bytes($"{round} by {i}"), Patience)));
            var winner = Assert.Single(Enumerable.Range(0, 6), i => answers[i].Code == ChangeCode.Done);
            Assert.Equal(5, answers.Count(static answer => answer.Code == ChangeCode.Refused));
            Assert.Equal((round + 1, $"{round} by {winner}"), Present(cluster[winner % 3].Access));
        }
    }

    [Fact]
    public async Task It_changes_while_the_mode_is_quorum_and_its_age_is_measured()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 2, change: static o => o with { Mode = ShardMode.Quorum });
        await Eventually.IsTrueAsync(() => cluster[0].Gateway.View.Shards.All(static shard => shard.IsOpen), "the epochs are open");
        var access = cluster[1].Access;
        Assert.Equal(ChangeCode.Done, (await access.ReplaceAsync(0, Bytes("v1"), Patience)).Code);
        Assert.Equal(ChangeCode.Done, (await access.ReplaceAsync(1, Bytes("v2"), Patience)).Code);
        Assert.True(cluster[0].Gateway.View.Shards.All(static shard => shard.IsOpen));
        await IsConfirmedAsync(cluster);

        // One node of three can't confirm it. It goes on with what it knows.
        var leader = await cluster.LeaderAsync(First);
        foreach (var other in Enumerable.Range(0, 3).Where(i => i != leader))
        {
            await cluster.KillAsync(other);
        }

        await Eventually.IsTrueAsync(() => cluster[leader].Access.AgeMs > 3000, "nobody confirms it");
        Assert.Equal((2UL, "v2"), Present(cluster[leader].Access));
    }

    [Fact]
    public async Task It_outlasts_the_shard_that_kept_it()
    {
        await using var cluster = await TestCluster.StartAsync(
            3, shards: 2, change: static o => o with { RetiredPatience = TimeSpan.Zero });
        Assert.Equal(ChangeCode.Done, (await cluster[0].Access.ReplaceAsync(0, Bytes("v1"), Patience)).Code);
        Assert.Equal(ChangeCode.Done, (await cluster[1].Changes.RemoveShardAsync(First, Patience)).Code);
        Assert.Equal(ChangeCode.Done, (await cluster[2].Access.ReplaceAsync(1, Bytes("v2"), Patience)).Code);
        await Eventually.IsTrueAsync(
            () => cluster.Running.All(i => cluster[i].Gateway.View.Local is [{ Shard.Value: 2 }]), "its replicas are gone", seconds: 120);
        Assert.Equal(ChangeCode.Done, (await cluster[0].Access.ReplaceAsync(2, Bytes("v3"), Patience)).Code);
        for (var i = 0; i < 3; i++)
        {
            await cluster.KillAsync(i);
            File.Delete(Path.Combine(cluster.OptionsOf(i).DataDir, "topology"));
        }

        for (var i = 0; i < 3; i++)
        {
            await cluster.StartNodeAsync(i);
        }

        await Eventually.IsTrueAsync(() => cluster.Running.All(i => Present(cluster[i].Access) == (3, "v3")), "it is in the other log");
        Assert.Equal(ChangeCode.Done, (await cluster[0].Access.ReplaceAsync(3, Bytes("v4"), Patience)).Code);
    }

    [Fact]
    public async Task More_users_than_fit_into_one_entry_outlast_the_shard_that_kept_them()
    {
        await using var cluster = await TestCluster.StartAsync(
            3, shards: 2, change: static o => o with { RetiredPatience = TimeSpan.Zero });
        for (var number = 1; number <= 5; number++)
        {
            var access = cluster[number % 3].Access;
            await Eventually.IsTrueAsync(
                () => access.State is { IsKnown: true } state && state.Version == (ulong)number - 1, "it is known");
            var page = AccessPage.Of(number, 1, new byte[AccessPage.MaxContentBytes]);
            Assert.Equal(ChangeCode.Done, (await access.ReplaceAsync((ulong)number - 1, AccessPages.Write([page]), Patience)).Code);
        }

        Assert.Equal(ChangeCode.Done, (await cluster[1].Changes.RemoveShardAsync(First, Patience)).Code);
        await Eventually.IsTrueAsync(
            () => cluster.Running.All(i => cluster[i].Gateway.View.Local is [{ Shard.Value: 2 }]), "its replicas are gone", seconds: 120);
        for (var i = 0; i < 3; i++)
        {
            await cluster.KillAsync(i);
            File.Delete(Path.Combine(cluster.OptionsOf(i).DataDir, "topology"));
        }

        for (var i = 0; i < 3; i++)
        {
            await cluster.StartNodeAsync(i);
        }

        await Eventually.IsTrueAsync(
            () => cluster.Running.All(i => cluster[i].Access.State.Pages.Versions is [0, 1, 1, 1, 1, 1]), "all are in the other log");
    }

    [Fact]
    [Trait("Hazard", "70")]
    public async Task Before_an_upgrade_is_finished_there_are_no_users()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1, change: static options => options with { Ring = Ring.First });
        var early = await cluster[0].Access.ReplaceAsync(0, Bytes("v1"), Patience);
        Assert.Equal(ChangeCode.NeedsUpgrade, early.Code);
        Assert.Contains("flotilla upgrade finish", early.Detail, StringComparison.Ordinal);
        await IsConfirmedAsync(cluster);
        Assert.Equal(ChangeCode.Done, (await cluster[1].Changes.FinishUpgradeAsync(Patience)).Code);
        Assert.Equal(ChangeCode.Done, (await cluster[2].Access.ReplaceAsync(0, Bytes("v1"), Patience)).Code);
    }

    private static Task IsConfirmedAsync(TestCluster cluster)
    {
        foreach (var i in cluster.Running)
        {
            cluster[i].Access.MeasureAge();
        }

        return Eventually.IsTrueAsync(
            () => cluster.Running.All(i => cluster[i].Access.AgeMs < 1500), "the version is confirmed each second");
    }

    private static (ChangeCode Code, string? Detail) Said(ChangeAnswer answer) => (answer.Code, answer.Detail);

    private static (ulong Version, string Document) Present(IAccess access) => (access.State.Version, Text(access.State.Pages.Write()));

    private static ulong? VersionIn(TestCluster cluster, int node) =>
        Topology.Gossip.TableCodec.Decode(
            File.ReadAllBytes(Path.Combine(cluster.OptionsOf(node).DataDir, "topology")), clusterId: 0, out _)
            .Shards.Max(static shard => shard.Descriptor.AccessVersion);
}
