using Flotilla.Contracts;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Tests;

/// <summary>Shards continue after most of their voters were lost for good.</summary>
public sealed class RecoverTests
{
    private static readonly ShardId Shard = new(1);
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(20);

    [Fact]
    public async Task The_survivor_goes_on_alone_and_the_lost_ones_are_shut_out_when_they_come_back()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        await cluster[0].Gateway.PutSurelyAsync("k", "v");
        var refused = await cluster[0].Changes.RecoverAsync(Shard, confirmed: false, Patience);
        Assert.Equal(ChangeCode.Refused, refused.Code);
        await Eventually.IsTrueAsync(
            async () => await cluster[2].Gateway.ReadAsync("k", CallOptions.Default with { Stale = true }) == "v",
            "the survivor has all");
        await cluster.KillAsync(0);
        await cluster.KillAsync(1);

        var plan = await AskAsync(cluster[2], confirmed: false);
        Assert.Equal(ChangeCode.UnderWay, plan.Code);
        Assert.Contains("n3 has the newest log", plan.Shards[0].Detail, StringComparison.Ordinal);
        Assert.Contains("n1, n2 are shut out for good", plan.Shards[0].Detail, StringComparison.Ordinal);
        Assert.Equal(-1, cluster.LeaderOf(Shard));

        Assert.Equal(ChangeCode.Done, (await AskAsync(cluster[2], confirmed: true)).Code);
        Assert.Equal("v", await cluster[2].Gateway.ReadSurelyAsync("k"));
        await cluster[2].Gateway.PutSurelyAsync("k", "w");

        // The two nodes were a majority, and by their own logs they still are.
        await cluster.StartNodeAsync(0);
        await cluster.StartNodeAsync(1);
        await Eventually.IsTrueAsync(
            () => cluster[0].Gateway.View.Local is [{ Admitted: false }] && cluster[1].Gateway.View.Local is [{ Admitted: false }],
            "both are told");
        Assert.Equal("w", await cluster[0].Gateway.ReadSurelyAsync("k"));
        await cluster[1].Gateway.PutSurelyAsync("k", "x");
        Assert.Equal("x", await cluster[2].Gateway.ReadSurelyAsync("k"));

        // New nodes become the missing members.
        await cluster.StartNodeAsync(cluster.Add(contact: 2));
        await cluster.StartNodeAsync(cluster.Add(contact: 2));
        await Eventually.IsTrueAsync(
            () => cluster[2].Gateway.View.Shards[0].Voters.Select(static v => v.Value)
                .SequenceEqual(["n3", "n4", "n5"], StringComparer.Ordinal),
            "it has three voters again");
        Assert.Equal("x", await cluster[4].Gateway.ReadSurelyAsync("k"));
    }

    [Fact]
    public async Task A_voter_that_starts_or_is_frozen_is_not_passed_over()
    {
        await using var links = new CuttableLinks();
        await using var cluster = await TestCluster.StartAsync(3, shards: 1, change: links.Through);
        await cluster[2].Gateway.PutSurelyAsync("k", "v");
        await cluster.KillAsync(0);
        var thaw = new TaskCompletionSource();
        links.Freeze(TestCluster.Id(1), thaw.Task);
        await Eventually.IsTrueAsync(() => cluster[2].Gateway.View.Nodes.Count(static node => node.Alive) == 1, "n2 counts as down");
        await IsRefusedAsync();

        await cluster.KillAsync(1);
        thaw.SetResult();
        var finishStart = await cluster.BeginStartAsync(1);
        await IsRefusedAsync();
        await finishStart();
        Assert.Equal("v", await cluster[2].Gateway.ReadSurelyAsync("k"));

        async Task IsRefusedAsync()
        {
            await Eventually.IsTrueAsync(() => cluster[2].Gateway.View.Local is [{ Leader.IsNone: true }], "nobody leads");
            var answer = await cluster[2].Changes.RecoverAsync(Shard, confirmed: true, TimeSpan.Zero);
            Assert.Equal(ChangeCode.Refused, answer.Code);
            Assert.Contains("runs and does not say", answer.Detail, StringComparison.Ordinal);
        }
    }

    [Fact]
    public async Task A_confirmation_counts_only_for_the_survivors_that_were_shown()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        await cluster[0].Gateway.PutSurelyAsync("k", "v");
        await cluster.KillAsync(0);
        await cluster.KillAsync(1);
        var shown = (await AskAsync(cluster[2], confirmed: false)).Shards[0].Plan;
        await cluster.KillAsync(2);
        await cluster.StartNodeAsync(0);
        var refused = await cluster[0].Changes.RecoverAsync(Shard, confirmed: true, Patience, shown);
        Assert.Equal(ChangeCode.Refused, refused.Code);
        Assert.Contains("no longer those that were shown", refused.Detail, StringComparison.Ordinal);

        shown = (await AskAsync(cluster[0], confirmed: false)).Shards[0].Plan;
        Assert.Equal(ChangeCode.Done, (await cluster[0].Changes.RecoverAsync(Shard, confirmed: true, Patience, shown)).Code);
    }

    [Fact]
    [Trait("Hazard", "72")]
    public async Task What_clients_hold_of_lost_writes_fits_nothing_afterwards()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        await cluster[0].Gateway.PutSurelyAsync("kept", "v");
        var kept = (await cluster[0].Gateway.GetAsync(GatewayText.Bytes("kept"), CallOptions.Default)).Result.Version;
        _ = await PutAsync(cluster[0], "later"); // A disk knows that a write is committed when it stores the next one.
        await Eventually.IsTrueAsync(
            async () => await cluster[2].Gateway.ReadAsync("lock", CallOptions.Default with { Stale = true }) == "later",
            "the survivor has the first write");
        await cluster.StopAsync(2);
        var held = new HashSet<Version>();
        string cursor;
        await using (var watch = await WatchLog.StartAsync(cluster[0].Watches))
        {
            for (var i = 0; i < 10; i++)
            {
                held.Add((await PutAsync(cluster[0], $"lost {i}")).Version);
            }

            await Eventually.IsTrueAsync(() => watch.Events.Count == 10, "the lost writes were watched");
            cursor = await watch.StopAsync();
        }

        await cluster.KillAsync(0);
        await cluster.KillAsync(1);
        await cluster.StartNodeAsync(2);
        var recovered = await AskAsync(cluster[2], confirmed: true);
        Assert.Equal(ChangeCode.Done, recovered.Code);
        Assert.DoesNotContain("given again", recovered.Shards[0].Detail, StringComparison.Ordinal);
        for (var i = 0; i < 30; i++)
        {
            var written = await PutAsync(cluster[2], $"new {i}");
            Assert.True(held.All(old => old.CompareTo(written.Version) < 0), $"{written.Version}");
        }

        foreach (var old in held)
        {
            var swap = Command.CompareAndSwap(GatewayText.Bytes("lock"), old, GatewayText.Bytes("stolen"));
            Assert.Equal(ResultCode.VersionMismatch, (await cluster[2].Gateway.ExecuteAsync(swap, CallOptions.Default)).Result.Code);
        }

        Assert.Equal(
            kept, (await cluster[2].Gateway.GetAsync(GatewayText.Bytes("kept"), CallOptions.Default)).Result.Version);
        var refused = await cluster[2].Watches.OpenAsync(
            new WatchRequest(default, cursor), TestContext.Current.CancellationToken);
        Assert.Equal(WatchOutcome.Compacted, refused.Outcome);
        await using var anew = await WatchLog.StartAsync(cluster[2].Watches);
        _ = await PutAsync(cluster[2], "last");
        await Eventually.IsTrueAsync(() => anew.Events.Count == 1, "a new watch sees what follows");
    }

    [Theory]
    [InlineData(ShardMode.Sync)]
    [InlineData(ShardMode.Chain)]
    [InlineData(ShardMode.Quorum)]
    [InlineData(ShardMode.Async)]
    public async Task In_every_mode_the_survivor_serves_what_it_holds_and_takes_writes(ShardMode mode)
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1, change: o => o with { Mode = mode });
        await cluster[2].Gateway.PutSurelyAsync("k", "v");
        await Eventually.IsTrueAsync(
            async () => (await cluster[2].Gateway.GetAsync(GatewayText.Bytes("k"), new CallOptions(true, Stale: true, 0))).Result.Code
                == ResultCode.Ok,
            "the survivor has it");
        await cluster.KillAsync(0);
        await cluster.KillAsync(1);
        Assert.Equal(ChangeCode.Done, (await AskAsync(cluster[2], confirmed: true)).Code);
        await cluster[2].Gateway.PutSurelyAsync("other", "w");
        var read = await cluster[2].Gateway.GetAsync(GatewayText.Bytes("k"), new CallOptions(true, Stale: mode == ShardMode.Async, 0));
        Assert.Equal("v", GatewayText.Text(read.Result.Value));
    }

    private static async Task<CommandResult> PutAsync(Server.NodeHost node, string value)
    {
        var result = default(CommandResult);
        await Eventually.IsTrueAsync(
            async () => (result = (await node.Gateway.PutAsync("lock", value)).Result).Code == ResultCode.Ok, "the write is acknowledged");
        return result;
    }

    /// <summary>
    /// Repeats the command until the replica has noticed that its leader is gone: before that there is nothing to recover.
    /// </summary>
    private static async Task<ChangeAnswer> AskAsync(Server.NodeHost node, bool confirmed)
    {
        await Eventually.IsTrueAsync(() => node.Gateway.View.Local is [{ Leader.IsNone: true }], "it has noticed that nobody leads");
        return await node.Changes.RecoverAsync(Shard, confirmed, Patience);
    }
}
