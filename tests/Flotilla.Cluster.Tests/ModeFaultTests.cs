using System.Text;
using Flotilla.Client;
using Flotilla.Cluster.Tests.Harness;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Linearizability;
using Flotilla.Testing;

namespace Flotilla.Cluster.Tests;

/// <summary>
/// Kills and stops nodes under load in each mode, and checks every answer. With FLOTILLA_FAULT_GAPS=1 (<c>scripts/faults.sh</c>) it
/// also checks how long writes fail, which needs an otherwise idle machine.
/// </summary>
public sealed class ModeFaultTests(ITestOutputHelper output)
{
    private const double LongestQuorumGapMs = 50;

    /// <summary>How long a process is stopped: several election timeouts.</summary>
    private static readonly TimeSpan StoppedFor = TimeSpan.FromSeconds(2);

    /// <summary>
    /// All linearizable modes with FLOTILLA_FAULT_GAPS=1, as in scripts/faults.sh. Otherwise only quorum, since FaultTests and the
    /// simulator cover the others.
    /// </summary>
    public static TheoryData<string> Linearizable => AsksForAll ? ["raft", "sync", "chain", "quorum"] : ["quorum"];

    /// <summary>
    /// The two modes that refuse writes while a replica is silent. By default only chain, which includes the rules of sync.
    /// </summary>
    public static TheoryData<string> Strict => AsksForAll ? ["sync", "chain"] : ["chain"];

    private static bool AsksForAll => Environment.GetEnvironmentVariable("FLOTILLA_FAULT_GAPS") == "1";

    [Theory]
    [MemberData(nameof(Linearizable))]
    [Trait("Hazard", "48")]
    [Trait("Hazard", "50")]
    public async Task Whoever_is_killed_or_stopped_what_clients_see_is_linearizable_and_writes_go_on(string mode)
    {
        await using var cluster = await TestCluster.StartAsync(3, "--mode", mode, "--heal-after", "1s", "--leaders", "spread");
        await cluster.OpenAsync();
        await using var load = new Workload(cluster.Endpoints, clients: 32, keys: 1000, ShardOf(await cluster.ConfigAsync()));
        await load.MoreWritesAsync(500);
        foreach (var node in cluster.Nodes)
        {
            await node.KillAsync();
            await load.MoreWritesAsync(200);
            cluster.Start(node);
            await TestCluster.ReadyAsync(node);
            await load.MoreWritesAsync(300);
            node.Pause();
            await Task.Delay(StoppedFor, TestContext.Current.CancellationToken);
            node.Continue();
            await load.MoreWritesAsync(300);
        }

        await load.FinishAsync();
        var check = LinearizabilityChecker.Check(load.History);
        output.WriteLine(
            $"{mode}: {load.History.Count} operations, "
                + $"{load.Writes} acknowledged writes, "
                + $"{load.History.Count(static o => o.Outcome == Outcome.Unknown)} unknown; "
                + $"{check.Verdict}");
        Assert.True(check.Ok, check.Explanation);
    }

    [Fact(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    [Trait("Hazard", "51")]
    public async Task
        In_async_one_node_serves_while_the_others_are_killed_and_stopped_and_then_all_agree_and_have_every_acknowledged_write()
    {
        await using var cluster = await TestCluster.StartAsync(3, "--mode", "async");
        await cluster.OpenAsync();

        // Writes of several clients to one key may be lost, but all replicas must end with the same value. Writes of one client
        // through one node must not be lost. A conditional write whose answer is lost with its node stays unclear, because the mode
        // has no conditions and keeps no idempotency keys.
        await using var contended = new KeyedLoad(cluster.ClientOfEach(timeoutSeconds: 5), keys: 12, others: 6);
        await using var load = new RisingLoad(cluster.ClientOfEach(), keys: 24);
        await load.MoreAsync(5);
        for (var i = 0; i < 3; i++)
        {
            var (stopped, killed) = (cluster.Nodes[i], cluster.Nodes[(i + 1) % 3]);
            stopped.Pause();
            await killed.KillAsync();
            await Task.Delay(StoppedFor, TestContext.Current.CancellationToken);
            await load.MoreWritesAsync(100);
            cluster.Start(killed);
            await TestCluster.ReadyAsync(killed);
            stopped.Continue();
            await load.MoreAsync(5);
        }

        await Task.WhenAll(load.StopAsync(), contended.StopAsync());
        var replicas = cluster.ClientOfEach();
        await load.AgreeAsync(replicas);
        await contended.AgreeAsync(replicas);
        var lost = await load.FinishAsync(replicas[0]);
        output.WriteLine(
            $"{load.Writes} acknowledged writes, {load.Errors.Count} errors; "
                + $"{contended.Writes} to contended keys, {contended.Errors.Count} errors");
        Assert.True(lost.Count == 0, string.Join('\n', lost));
    }

    [Fact(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    public async Task In_quorum_no_write_fails_when_one_of_three_is_killed()
    {
        await using var cluster = await TestCluster.StartAsync(3, "--mode", "quorum");
        await cluster.OpenAsync();
        var gaps = new List<double>();
        var killed = await cluster.LeaderAsync(1);
        var config = await cluster.ConfigAsync();
        await using (var load = new Workload(cluster.Endpoints, clients: 16, keys: 1000, ShardOf(config), directRouting: false))
        {
            await load.MoreWritesAsync(5000);
            var began = load.NowUs;
            await killed.KillAsync();
            await load.MoreWritesAsync(3000);
            gaps.AddRange(config.Shards.Select(shard => load.LongestGapMs(shard.Id, began, load.NowUs)));
            output.WriteLine(
                $"{killed.Id} killed: longest time without a successful write "
                    + $"{string.Join(" ", gaps.Select(static gap => $"{gap:F0}"))} ms for each shard, "
                    + $"{load.FailuresAfter(0)} writes failed");
            Assert.Equal(0, load.FailuresAfter(0));
            await load.FinishAsync();
            var check = LinearizabilityChecker.Check(load.History);
            Assert.True(check.Ok, check.Explanation);
        }

        if (AsksForAll)
        {
            Assert.True(gaps.Max() < LongestQuorumGapMs, $"the gap is {gaps.Max():F0} ms");
        }
    }

    private static Func<string, int> ShardOf(ConfigDocument config)
    {
        var ranges = config.Shards.SelectMany(static s => s.Ranges.Select(r => (First: r[0], Last: r[1], s.Id))).ToArray();
        return key =>
        {
            var slot = KeySlot.Of(Encoding.UTF8.GetBytes(key));
            return ranges.First(r => slot >= r.First && slot <= r.Last).Id;
        };
    }
}
