using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Node.Tests;

/// <summary>The reports that nodes exchange for the console, also when the lab partitions a node.</summary>
public sealed class ReportTests
{
    [SimulatedFact]
    public async Task Every_node_tells_what_all_have_done_and_who_took_over_from_a_dead_leader()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(new ShardId(1));
        var other = (leader + 1) % 3;
        await cluster[other].Gateway.WriteAsync("a", "1");
        var reports = cluster[other].Reports;
        await Claim.WithinAsync(
            1.5,
            () => Request(reports).Count == 3
                && Request(reports).Sum(static process =>
                    process.Report.Past.Sum(static past => past.ServedWrites) + process.Report.Latest.ServedWrites) > 0,
            "all have told, and a write was counted");
        await cluster[leader].KillAsync();
        var dead = SimulatedCluster.Id(leader);
        await Claim.WithinAsync(0.1, () => Has(one => one.Kind == IncidentKind.NodeDown && one.Node == dead), "it is missed");
        await Claim.WithinAsync(
            1,
            () => Has(incident => incident is { Kind: IncidentKind.Leader, PauseMs: >= 0 and < 1000 } && incident.Node != dead),
            "another one leads, and says how long none did");
        reports.Forget();
        Assert.Equal([SimulatedCluster.Id(other)], reports.All.Select(static process => process.Name));

        bool Has(Func<Incident, bool> fits) => Request(reports).SelectMany(static process => process.Report.Incidents).Any(fits);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_tells_the_memory_of_its_process_and_the_size_of_its_directory()
    {
        var cluster = await SimulatedCluster.StartAsync(2, shards: 1, replicas: 2);
        await Claim.WithinAsync(
            6.5, // The size is measured every five seconds, and reported every second.
            () => Request(cluster[0].Reports)
                .FirstOrDefault(static one => one.Name == SimulatedCluster.Id(1))?.Report.Latest is { } reported
                && reported.MemoryResident > 0 && Math.Abs(reported.DiskUsed - cluster[1].Host.Disk.UsedBytes) < 64 << 10,
            "it counts the preallocated log too");
    }

    [SimulatedTheory, InlineData(0), InlineData(100)]
    public async Task A_leader_that_is_elected_again_tells_only_the_time_without_a_majority(int quietAfterMs)
    {
        var cluster = await SimulatedCluster.StartAsync(
            2, shards: 1, replicas: 2,
            change: o => o with { Replica = o.Replica with { Raft = o.Replica.Raft with { QuietAfterMs = quietAfterMs } } });
        var leader = cluster.LeaderOf(new ShardId(1));
        await cluster[leader].Gateway.WriteAsync("a", "1");
        await Claim.PassAsync(4); // Far longer than the pause that follows.
        var before = Elections().Length;
        var cutAt = cluster.World.Now;
        cluster[1 - leader].Options.Lab.Take("cut");

        // The last writes are only in the leader's log, so the other node can't win the next election.
        var writes = new List<Task>();
        while (cluster.LeaderOf(new ShardId(1)) == leader)
        {
            writes.Add(cluster[leader].Gateway.PutAsync("a", "2").AsTask());
            await Claim.PassAsync(0.01);
        }

        cluster[1 - leader].Options.Lab.Take("heal");
        await Claim.WithinAsync(1.5, () => Elections().Length > before, "it leads again");
        Assert.InRange(Elections()[before].PauseMs!.Value, 500, (cluster.World.Now - cutAt).TotalMilliseconds + 100);
        await Task.WhenAll(writes);

        Incident[] Elections() => [.. Request(cluster[leader].Reports)
            .Single(process => process.Name == SimulatedCluster.Id(leader)).Report.Incidents
            .Where(static incident => incident.Kind == IncidentKind.Leader)];
    }

    [SimulatedFact]
    public async Task A_node_that_is_partitioned_for_a_trial_meets_nobody_until_that_ends()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var lab = cluster[0].Options.Lab;
        lab.Take("cut");
        await Claim.WithinAsync(
            0.1,
            () => cluster[0].Gateway.Status.Nodes.Count(static node => node.Alive) == 1
                && cluster[1].Gateway.Status.Nodes.Count(static node => node.Alive) == 2,
            "it is alone");
        await cluster[1].Gateway.WriteAsync("a", "1");
        await Claim.ThroughoutAsync(3, () => cluster[0].Gateway.Status.Silent.Count() == 2, "it stays alone");
        lab.Take("heal");
        await Claim.WithinAsync(1.5, () => cluster[0].Gateway.Status.Nodes.All(static node => node.Alive), "it is back");
        Assert.Equal("1", await cluster[0].Gateway.ReadAsync("a"));
    }

    private static IReadOnlyList<Operations.Meters.ProcessReport> Request(Operations.Meters.IReports reports)
    {
        reports.Request();
        return reports.All;
    }
}
