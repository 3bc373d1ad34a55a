using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Testing.Machines;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>The clock of the tools shows the time of the shards, whatever the clocks of this machine and of a single node say.</summary>
public sealed class Cluster_time
{
    private const long ToleranceMs = 5000;

    private static readonly TimeSpan Day = TimeSpan.FromDays(1);

    private static CancellationToken Stop => TestContext.Current.CancellationToken;

    [Theory]
    [InlineData(ShardMode.Raft, true), InlineData(ShardMode.Quorum, true), InlineData(ShardMode.Raft, false)]
    public async Task Wrong_clocks_of_this_machine_and_of_the_node_that_is_asked_do_not_count(ShardMode mode, bool hasTimeRoute)
    {
        await using var cluster = await ProxiedCluster.StartAsync(3, shards: 1);
        await cluster.LeadAsync(0);
        cluster[0].SwitchTo(mode);
        cluster[0].HasTimeRoute = hasTimeRoute;
        await SetClocksAsync(cluster, -Day, nodes: 1);
        var rightMs = await cluster.Nodes.RunAsync(static nodes => Task.FromResult(nodes[1].Gateway.Clock.UtcMs()));

        var local = new WrongClock(cluster.Nodes.Clock, Day);
        await using var time = new ClusterTime(new() { Endpoints = [cluster[0].Address], TimeProvider = local }, Assert.Fail);
        Assert.Equal(CallOutcome.Ok, (await time.StartAsync(Stop)).Outcome);
        Assert.InRange(time.UtcMs() - rightMs, -ToleranceMs, ToleranceMs);

        var before = time.GetUtcNow();
        local.Ahead = -Day;
        Assert.Equal(before, time.GetUtcNow());
    }

    [Theory, InlineData(1), InlineData(-1)]
    public async Task The_clock_follows_when_the_clocks_of_the_cluster_are_set(int days)
    {
        await using var cluster = await ProxiedCluster.StartAsync(1, shards: 1);
        await using var time = new ClusterTime(cluster.Options, Assert.Fail);
        await time.StartAsync(Stop);
        var expectedMs = (time.GetUtcNow() + (days * Day)).ToUnixTimeMilliseconds();
        await SetClocksAsync(cluster, days * Day, nodes: 1);

        // The clock sends its second request only after it has used the answer to the first.
        var answers = 0;
        cluster[0].Answered = _ => Interlocked.Increment(ref answers);
        foreach (var count in new[] { 1, 2 })
        {
            await cluster.Nodes.Clock.PassAsync(ClusterTime.RefreshInterval);
            await cluster[0].UntilAsync(() => Volatile.Read(ref answers) >= count, "the cluster is asked again");
        }

        Assert.InRange(time.UtcMs() - expectedMs, 0, 2 * ToleranceMs);
    }

    [Fact]
    public async Task An_earlier_release_that_cannot_tell_its_time_is_named()
    {
        await using var server = await NodeProxy.StartAsync();
        server.SwitchTo(ShardMode.Quorum);
        server.HasTimeRoute = false;
        var warnings = new List<string>();
        await using var time = new ClusterTime(new() { Endpoints = [server.Address], TimeProvider = server.Clock }, warnings.Add);
        Assert.Equal(server.Clock.UtcMs(), (await time.StartAsync(Stop)).Document!.TimeMs);
        Assert.Contains("using the clock of this machine", Assert.Single(warnings), StringComparison.Ordinal);
    }

    [Fact]
    public async Task The_age_of_the_last_backup_is_right_at_a_node_with_a_wrong_clock()
    {
        await using var cluster = await ProxiedCluster.StartAsync(3, shards: 1);
        var backup = await Terminal.RunAsync(["backup", Path.Combine(Terminal.TempDir(), "b")], cluster.Env);
        Assert.True(backup.Exit == 0, backup.Err);
        await SetClocksAsync(cluster, Day, nodes: 1);
        var ageMs = await cluster.Nodes.RunAsync(static nodes => Task.FromResult(nodes[0].Gateway.Status.LastBackup!.AgeMs));
        Assert.InRange(ageMs!.Value, 0, 2 * ToleranceMs);
    }

    // Sets the clocks of the first few nodes, and lets the nodes compare their clocks.
    private static Task SetClocksAsync(ProxiedCluster cluster, TimeSpan by, int nodes) => cluster.Nodes.RunAsync(simulated =>
    {
        for (var node = 0; node < nodes; node++)
        {
            simulated[node].Host.ClockOffset += by;
        }

        return Claim.PassAsync(3.1);
    });
}
