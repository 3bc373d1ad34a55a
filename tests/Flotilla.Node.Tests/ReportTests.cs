using System.Diagnostics;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Node.Tests;

/// <summary>The reports that nodes exchange for the console, also when the lab cuts a node off.</summary>
public sealed class ReportTests
{
    // Far longer than the pause that the test makes.
    private static readonly TimeSpan Reign = TimeSpan.FromSeconds(4);
    private static readonly TimeSpan BetweenWrites = TimeSpan.FromMilliseconds(10);

    [Fact]
    public async Task Every_node_tells_what_all_have_done_and_who_took_over_from_a_dead_leader()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        var leader = await cluster.LeaderAsync(new ShardId(1));
        var other = (leader + 1) % 3;
        await cluster[other].Gateway.PutSurelyAsync("a", "1");
        var reports = cluster[other].Reports;
        await Eventually.IsTrueAsync(
            () => Ask(reports).Count == 3
                && Ask(reports).Sum(static process =>
                    process.Report.Past.Sum(static past => past.ServedWrites) + process.Report.Latest.ServedWrites) > 0,
            "all have told, and a write was counted");
        await cluster.KillAsync(leader);
        await Eventually.IsTrueAsync(() => Has(IncidentKind.NodeDown, TestCluster.Id(leader)), "its end was noticed");
        await Eventually.IsTrueAsync(
            () => Ask(reports)
                .SelectMany(static process => process.Report.Incidents)
                .Any(incident =>
                    incident is { Kind: IncidentKind.Leader, PauseMs: >= 0 and < 30_000 } && incident.Node != TestCluster.Id(leader)),
            "another one leads, and says how long none did");
        reports.Forget();
        Assert.Equal([TestCluster.Id(other)], reports.All.Select(static process => process.Name));

        bool Has(IncidentKind kind, NodeId node) =>
            Ask(reports)
                .SelectMany(static process => process.Report.Incidents).Any(incident => incident.Kind == kind && incident.Node == node);
    }

    [Fact]
    public async Task A_node_tells_the_memory_of_its_process_and_the_size_of_its_directory()
    {
        await using var cluster = await TestCluster.StartAsync(2, shards: 1, replicas: 2);
        var directory = new DirectoryInfo(cluster.OptionsOf(1).DataDir);
        await Eventually.IsTrueAsync(
            () => Ask(cluster[0].Reports).FirstOrDefault(static process => process.Name == TestCluster.Id(1))?.Report.Latest is { } told
                && told.MemoryResident > 0 && Math.Abs(told.DiskUsed - Size()) < 64 << 10,
            "it counts the preallocated log too");

        long Size() => directory.EnumerateFiles("*", SearchOption.AllDirectories).Sum(static file => file.Exists ? file.Length : 0);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(100)]
    public async Task A_leader_that_is_elected_again_tells_only_the_time_without_a_majority(int quietAfterMs)
    {
        await using var cluster = await TestCluster.StartAsync(
            2, shards: 1, replicas: 2,
            change: o => o with { Replica = o.Replica with { Raft = o.Replica.Raft with { QuietAfterMs = quietAfterMs } } });
        var leader = await cluster.LeaderAsync(new ShardId(1));
        await cluster[leader].Gateway.PutSurelyAsync("a", "1");
        await Task.Delay(Reign, TestContext.Current.CancellationToken);
        leader = await cluster.LeaderAsync(new ShardId(1)); // A busy machine may have caused an election.
        var before = Elections().Length;
        var pause = Stopwatch.StartNew();
        cluster.OptionsOf(1 - leader).Lab.Take("cut");

        // The last writes are only in the leader's log, so the other node can't win the next election.
        var writes = new List<Task>();
        while (cluster.LeaderOf(new ShardId(1)) == leader)
        {
            writes.Add(cluster[leader].Gateway.PutAsync("a", "2").AsTask());
            await Task.Delay(BetweenWrites, TestContext.Current.CancellationToken);
        }

        cluster.OptionsOf(1 - leader).Lab.Take("heal");
        await Eventually.IsTrueAsync(() => Elections().Length > before, "it leads again");
        Assert.InRange(Elections()[before].PauseMs!.Value, 500, pause.ElapsedMilliseconds + 500);
        await Task.WhenAll(writes);

        Incident[] Elections() => [.. Ask(cluster[leader].Reports)
            .Single(process => process.Name == TestCluster.Id(leader)).Report.Incidents
            .Where(static incident => incident.Kind == IncidentKind.Leader)];
    }

    [Fact]
    public async Task A_node_that_is_cut_off_for_a_trial_meets_nobody_until_that_ends()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        await cluster.LeadersAsync();
        var lab = cluster.OptionsOf(0).Lab;
        lab.Take("cut");
        await Eventually.IsTrueAsync(
            () => cluster[0].Gateway.View.Nodes.Count(static node => node.Alive) == 1
                && cluster[1].Gateway.View.Nodes.Count(static node => node.Alive) == 2,
            "it is alone");
        await cluster[1].Gateway.PutSurelyAsync("a", "1");
        lab.Take("heal");
        await Eventually.IsTrueAsync(() => cluster[0].Gateway.View.Nodes.All(static node => node.Alive), "it is back");
        Assert.Equal("1", await cluster[0].Gateway.ReadSurelyAsync("a"));
    }

    private static IReadOnlyList<Operations.Meters.ProcessReport> Ask(Operations.Meters.IReports reports)
    {
        reports.Ask();
        return reports.All;
    }
}
