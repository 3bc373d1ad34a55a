using System.Net;
using Flotilla.Machines.Connections;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging.Abstractions;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>The document of users and permissions in whole clusters.</summary>
public sealed class AccessTests
{
    /// <summary>Seconds. News goes to all at once, so it takes a few messages.</summary>
    private const double News = 0.03;

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(3);

    [SimulatedFact]
    public async Task A_change_right_after_the_start_waits_until_the_node_has_heard_of_the_users()
    {
        var cluster = SimulatedCluster.Make(3, shards: 1);
        await cluster.StartAllAsync();
        Assert.False(cluster[0].Access.State.IsKnown);
        var change = await new UserChanges(cluster[0].Access).SetAsync("ann", [], Timeout);
        Assert.Equal((ChangeCode.Done, (string?)null), Said(change.Answer));
    }

    [SimulatedFact, Slow]
    public async Task A_change_at_one_node_is_known_to_all_and_outlasts_a_restart_of_all()
    {
        var cluster = await SimulatedCluster.StartAsync(4, shards: 2);
        var all = await AllAsync(cluster);
        await Claim.WithinAsync(News, () => all.All(static a => a.State.IsKnown), "everybody knows that there is no version");
        Assert.All(all, static a => Assert.Equal((0UL, 0), (a.State.Version, a.State.Pages.Present.Count())));
        var superseded = all[4].State.Superseded;

        for (var version = 1UL; version <= 5; version++)
        {
            var at = all[(int)version % all.Length];
            Assert.Equal((ChangeCode.Done, (string?)null), Said(await at.ReplaceAsync(version - 1, Bytes($"v{version}"), Timeout)));
            Assert.Equal((version, $"v{version}"), Present(at));
            await Claim.WithinAsync(News, () => all.All(a => a.State.Version == version), "everybody knows the new version");
            Assert.All(all, a => Assert.Equal((version, $"v{version}"), Present(a)));
        }

        Assert.True(superseded.IsCancellationRequested);
        Assert.Equal(ChangeCode.Refused, (await all[0].ReplaceAsync(4, Bytes("late"), Timeout)).Code);
        Assert.Equal(ChangeCode.Refused, (await all[0].ReplaceAsync(9, Bytes("early"), Timeout)).Code);
        Assert.Equal(ChangeCode.Refused, (await all[0].ReplaceAsync(5, new byte[AccessPages.MaxChangeBytes + 1], Timeout)).Code);
        Assert.Equal(ChangeCode.Done, (await all[4].ReplaceAsync(5, new byte[AccessPage.MaxContentBytes], Timeout)).Code);
        await Claim.WithinAsync(News, () => all.All(static a => a.State.Version == 6), "so long a document comes, too");

        // The fourth node has no replica, so it knows the version from its copy alone.
        await Claim.WithinAsync(News, () => VersionIn(cluster[3]) == 6, "it is on its disk");
        await Task.WhenAll(Enumerable.Range(0, 4).Select(i => cluster[i].KillAsync()));
        await cluster[3].StartAsync();
        Assert.True(cluster[3].Access.State is { Version: 6, IsKnown: true });
        Assert.Equal(AccessPage.MaxContentBytes, cluster[3].Access.State.Pages[0]!.Content.Length);
        Assert.Equal(double.PositiveInfinity, cluster[3].Access.AgeMs);
        await Task.WhenAll(Enumerable.Range(0, 3).Select(i => cluster[i].StartAsync()));
        Assert.Equal(ChangeCode.Done, (await cluster[3].Access.ReplaceAsync(6, Bytes("v7"), Timeout)).Code);
        await Claim.WithinAsync(News, () => cluster.Running.All(i => cluster[i].Access.State.Version == 7), "all know it");
    }

    [SimulatedFact]
    public async Task The_last_backup_outlasts_changes_of_users_and_a_restart_of_all()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2);
        await Claim.WithinAsync(1, () => cluster[1].Gateway.Status.LastBackup is { AtMs: null }, "no backup is recorded");
        var users = new UserChanges(cluster[1].Access);
        await users.RecordBackupAsync(6, Timeout, "first");
        var answers = await Task.WhenAll(users.RecordBackupAsync(7, Timeout, "second"), users.RecordBackupAsync(8, Timeout));
        Assert.Equal([ChangeCode.Done, ChangeCode.NotReady], answers.Select(static answer => answer.Code));
        Assert.NotNull((await users.AddTokenAsync("admin", life: null, Timeout)).Token);

        await Task.WhenAll(Enumerable.Range(0, 3).Select(i => cluster[i].KillAsync()));
        await Claim.PassAsync(60);
        await Task.WhenAll(Enumerable.Range(0, 3).Select(i => cluster[i].StartAsync()));
        await Claim.WithinAsync(
            2, () => cluster.Running.All(i => cluster[i].Gateway.Status.LastBackup is { Bytes: 7, AgeMs: > 59_000 and < 70_000 }),
            "all know the backup");
        Assert.Equal("first", cluster[0].Gateway.Status.LastBackup!.Series);
    }

    /// <summary>A node that the leader does not reach gives their stream up after 2.5 s, and asks another node within a second.</summary>
    [SimulatedTheory(Seeds = "1..3,9"), Slow, InlineData(-1, News), InlineData(1, 4.0), InlineData(3, 4.0)]
    public async Task A_revoked_token_ends_at_once_where_it_is_revoked_and_soon_everywhere(int cutFromLeader, double seconds)
    {
        var cluster = await SimulatedCluster.StartAsync(4, shards: 1);
        var all = await AllAsync(cluster);
        using var audit = new AuditLog(path: null, NullLogger.Instance);
        await Claim.WithinAsync(News, () => all.All(static a => a.State.IsKnown), "everybody knows that there are no users");
        await new UserChanges(all[0]).SetAsync("shop", [Permission.Parse("read", out _)!], Timeout);
        foreach (var at in cutFromLeader < 0 ? all : [all[2]])
        {
            var token = (await new UserChanges(at).AddTokenAsync("shop", life: null, Timeout)).Token!;
            await Claim.WithinAsync(News, () => all.All(access => MayRead(access, token)), "the token works everywhere");
            await Claim.PassAsync(2 * cluster.World.Random.NextDouble()); // The shard may become quiet.
            if (cutFromLeader >= 0)
            {
                cluster.World.Network.Partition(cluster[cluster.LeaderOf(new ShardId(1))].Host, cluster[cutFromLeader].Host);
            }

            Assert.Equal(ChangeCode.Done, (await new UserChanges(at).RevokeAsync("shop", exceptNewest: false, Timeout)).Answer.Code);
            Assert.False(MayRead(at, token));
            await Claim.WithinAsync(seconds, () => !all.Any(access => MayRead(access, token)), "the token has ended everywhere");
        }

        bool MayRead(IAccess access, string token)
        {
            var authorizer = new Authorizer(new AuthOptions(AuthMode.On), access, audit);
            var caller = authorizer.Identify(null, new ConnectionSecurity(), token.AsMemory(), IPAddress.Loopback);
            return authorizer.Check(caller, isWrite: false, "k"u8, "get") is null;
        }
    }

    [SimulatedFact]
    public async Task A_node_that_stops_right_after_a_change_starts_alone_with_it()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        Assert.Equal(ChangeCode.Done, (await cluster[2].Access.ReplaceAsync(0, Bytes("v1"), Timeout)).Code);
        await cluster[2].StopAsync();
        await Task.WhenAll(cluster[0].KillAsync(), cluster[1].KillAsync());
        await cluster[2].StartAsync();
        Assert.Equal(1UL, cluster[2].Access.State.Version);
    }

    [SimulatedFact, Slow]
    public async Task Of_changes_from_one_version_one_wins_and_the_others_are_refused()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await Claim.WithinAsync(News, () => cluster.Running.All(i => cluster[i].Access.State.IsKnown), "all know of the shard");
        for (var round = 0UL; round < 10; round++)
        {
            await Claim.WithinAsync(News, () => cluster.Running.All(i => cluster[i].Access.State.Version == round), "all know it");
            var answers = await Task.WhenAll(Enumerable.Range(0, 6).Select(
                i => cluster[i % 3].Access.ReplaceAsync(round, Bytes($"{round} by {i}"), Timeout)));
            var winner = Assert.Single(Enumerable.Range(0, 6), i => answers[i].Code == ChangeCode.Done);
            Assert.Equal(5, answers.Count(static answer => answer.Code == ChangeCode.Refused));
            Assert.Equal((round + 1, $"{round} by {winner}"), Present(cluster[winner % 3].Access));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task It_changes_while_the_mode_is_quorum_and_its_age_is_measured()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2, change: static o => o with { Mode = ShardMode.Quorum });
        await Claim.WithinAsync(0.1, () => cluster[0].Gateway.Status.Shards.All(static shard => shard.IsOpen), "the epochs are open");
        var access = cluster[1].Access;
        Assert.Equal(ChangeCode.Done, (await access.ReplaceAsync(0, Bytes("v1"), Timeout)).Code);
        Assert.Equal(ChangeCode.Done, (await access.ReplaceAsync(1, Bytes("v2"), Timeout)).Code);
        Assert.True(cluster[0].Gateway.Status.Shards.All(static shard => shard.IsOpen));
        await IsConfirmedAsync(cluster);

        // One node of three can't confirm it. It goes on with what it knows.
        var leader = cluster.LeaderOf(new ShardId(1));
        await Task.WhenAll(cluster[(leader + 1) % 3].KillAsync(), cluster[(leader + 2) % 3].KillAsync());
        await Claim.WithinAsync(3.1, () => cluster[leader].Access.AgeMs > 3000, "nobody confirms it");
        Assert.Equal((2UL, "v2"), Present(cluster[leader].Access));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task It_outlasts_the_shard_that_kept_it()
    {
        var cluster = await SimulatedCluster.StartAsync(
            3, shards: 2, change: static o => o with { RetiredTimeout = TimeSpan.Zero });
        Assert.Equal(ChangeCode.Done, (await cluster[0].Access.ReplaceAsync(0, Bytes("v1"), Timeout)).Code);
        await cluster[1].RemoveShardAsync(1);
        Assert.Equal(ChangeCode.Done, (await cluster[2].Access.ReplaceAsync(1, Bytes("v2"), Timeout)).Code);
        await ReplicasGoAsync(cluster);
        Assert.Equal(ChangeCode.Done, (await cluster[0].Access.ReplaceAsync(2, Bytes("v3"), Timeout)).Code);
        await RestartWithoutCopiesAsync(cluster);
        await Claim.WithinAsync(1, () => cluster.Running.All(i => Present(cluster[i].Access) == (3, "v3")), "it is in the other log");
        Assert.Equal(ChangeCode.Done, (await cluster[0].Access.ReplaceAsync(3, Bytes("v4"), Timeout)).Code);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task More_users_than_fit_into_one_entry_outlast_the_shard_that_kept_them()
    {
        var cluster = await SimulatedCluster.StartAsync(
            3, shards: 2, change: static o => o with { RetiredTimeout = TimeSpan.Zero });
        for (var number = 1; number <= 5; number++)
        {
            var access = cluster[number % 3].Access;
            await Claim.WithinAsync(News, () => access.State.IsKnown && access.State.Version == (ulong)number - 1, "it is known");
            var page = AccessPage.Of(number, 1, new byte[AccessPage.MaxContentBytes]);
            Assert.Equal(ChangeCode.Done, (await access.ReplaceAsync((ulong)number - 1, AccessPages.Write([page]), Timeout)).Code);
        }

        await cluster[1].RemoveShardAsync(1);
        await ReplicasGoAsync(cluster);
        await RestartWithoutCopiesAsync(cluster);
        await Claim.WithinAsync(
            1, () => cluster.Running.All(i => cluster[i].Access.State.Pages.Versions is [0, 1, 1, 1, 1, 1]), "all are in the other log");
    }

    [SimulatedTheory(Seeds = "1"), InlineData(true), InlineData(false)]
    public async Task A_router_drops_a_change_that_a_recovery_has_lost(bool hearsOnlyOfNextChange)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, second, survivor) = cluster.Roles();
        var (process, host) = await cluster.StartRouterAsync();
        var router = WholeNode.In(process, host.Access);
        Assert.Equal(ChangeCode.Done, (await leader.Access.ReplaceAsync(0, Bytes("first"), Timeout)).Code);
        await Claim.PassAsync(0.1);
        cluster.World.Network.Partition(survivor.Host, leader.Host);
        cluster.World.Network.Partition(survivor.Host, second.Host);
        Assert.Equal(ChangeCode.Done, (await leader.Access.ReplaceAsync(1, Bytes("lost"), Timeout)).Code);
        await Claim.WithinAsync(News, () => Present(router) == (2, "lost"), "the router has heard of the change");

        await Task.WhenAll(leader.KillAsync(), second.KillAsync());
        if (hearsOnlyOfNextChange)
        {
            cluster.World.Network.Partition(survivor.Host, process.Host);
        }

        await Claim.PassAsync(4);
        await survivor.Changes.RecoverAsync(new ShardId(1), confirmed: true, Timeout).EndsAsync(ChangeCode.Done);
        if (!hearsOnlyOfNextChange)
        {
            await Claim.WithinAsync(2, () => Present(router) == (1, "first"), "the router goes back");
        }

        // Of two pages with one version, gossip prefers the one with the higher bytes, which is the lost one.
        Assert.Equal(ChangeCode.Done, (await survivor.Access.ReplaceAsync(1, Bytes("kept"), Timeout)).Code);
        cluster.World.Network.HealAll();
        await Claim.WithinAsync(5, () => Present(router) == (2, "kept"), "the router has the next change");
    }

    /// <summary>Returns the <c>IAccess</c> of every running node, and of a new router that knows only the last node at first.</summary>
    private static async Task<IAccess[]> AllAsync(SimulatedCluster cluster)
    {
        var (process, router) = await cluster.StartRouterAsync(static options => options with { Nodes = [options.Nodes[^1]] });
        return [.. cluster.Running.Select(i => cluster[i].Access), WholeNode.In(process, router.Access)];
    }

    private static Task ReplicasGoAsync(SimulatedCluster cluster) => Claim.WithinAsync(
        SlotShares.Shrinking, () => cluster.Running.All(i => cluster[i].Gateway.Status.Local is [{ Shard.Value: 2 }]), "its replicas go");

    private static async Task RestartWithoutCopiesAsync(SimulatedCluster cluster)
    {
        WholeNode[] nodes = [cluster[0], cluster[1], cluster[2]];
        await Task.WhenAll(nodes.Select(static node => node.KillAsync()));
        Array.ForEach(nodes, static node => node.Host.Disk.Remove("topology"));
        await Task.WhenAll(nodes.Select(static node => node.StartAsync()));
    }

    private static async Task IsConfirmedAsync(SimulatedCluster cluster)
    {
        Array.ForEach([.. cluster.Running], i => cluster[i].Access.MeasureAge());
        await Claim.WithinAsync(News, AreYoung, "the version is confirmed");
        await Claim.ThroughoutAsync(3, AreYoung, "it is confirmed each second");

        bool AreYoung() => cluster.Running.All(i => cluster[i].Access.AgeMs < 1500);
    }

    private static (ChangeCode Code, string? Detail) Said(ChangeAnswer answer) => (answer.Code, answer.Detail);

    private static (ulong Version, string Document) Present(IAccess access) => (access.State.Version, Text(access.State.Pages.Write()));

    private static ulong? VersionIn(WholeNode node) =>
        Topology.Gossip.TableCodec.Decode(node.Host.Disk.Content("topology"), clusterId: 0, out _)
            .Shards.Max(static shard => shard.Descriptor.AccessVersion);
}
