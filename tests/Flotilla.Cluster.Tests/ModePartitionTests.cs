using System.Globalization;
using System.Text.Json;
using Flotilla.Cluster.Tests.Harness;
using Flotilla.Linearizability;

namespace Flotilla.Cluster.Tests;

/// <summary>Real processes in their own network namespaces: what each mode does when nodes run but can't reach each other.</summary>
public sealed class ModePartitionTests(ITestOutputHelper output)
{
    /// <summary>How long a cut lasts: several election timeouts, and well over <c>--heal-after</c> of these tests.</summary>
    private static readonly TimeSpan CutFor = TimeSpan.FromSeconds(2);

    private static readonly string[] HealsSoon = ["--heal-after", "1s"];

    [Theory]
    [MemberData(nameof(ModeFaultTests.Linearizable), MemberType = typeof(ModeFaultTests))]
    [Trait("Hazard", "48")]
    public async Task While_each_node_in_turn_is_cut_off_from_the_others_all_that_clients_of_all_see_is_linearizable(string mode)
    {
        await using var cluster = await CutCluster.StartAsync(3, ["--shards", "3", "--leaders", "spread", "--mode", mode, .. HealsSoon]);
        var load = cluster.StartLoad("14s", keys: 500);
        for (var node = 0; node < 3; node++)
        {
            cluster.Network.CutOff(node);
            await Task.Delay(CutFor, TestContext.Current.CancellationToken);
            cluster.Network.Heal();
            await Task.Delay(CutFor, TestContext.Current.CancellationToken);
        }

        var (history, report) = await load.EndAsync();
        var check = LinearizabilityChecker.Check(history);
        output.WriteLine(
            $"{mode}: {history.Count} operations, "
                + $"{history.Count(static o => o.Outcome == Outcome.Unknown)} unknown, "
                + $"{history.Count(static o => o.Outcome == Outcome.Fail)} refused; "
                + $"{check.Verdict}; {ErrorsIn(report)}");
        Assert.True(check.Ok, check.Explanation);
        Assert.True(history.Count(static o => o.Outcome == Outcome.Ok) > 1000, "clients got answers");
    }

    [Theory]
    [MemberData(nameof(ModeFaultTests.Strict), MemberType = typeof(ModeFaultTests))]
    [Trait("Hazard", "47")]
    public async Task
        A_replica_that_is_cut_off_has_writes_refused_by_its_name_with_nothing_written_until_it_is_out_of_the_set_and_it_comes_back(
            string mode)
    {
        await using var cluster = await CutCluster.StartAsync(3, ["--shards", "1", "--mode", mode, "--heal-after", "12s"]);
        var leader = int.Parse(cluster.ConfigOf(0)!.Shards[0].Leader![1..], CultureInfo.InvariantCulture) - 1;
        var (lost, third) = ((leader + 1) % 3, (leader + 2) % 3);

        // A replica that is silent for a moment, as on a busy machine, also causes refused writes. So the test first waits until a
        // write succeeds.
        await Shell.EventuallyAsync(() => Task.FromResult(Put(cluster, leader, "before").Status == 200), "a write is taken");
        cluster.Network.CutOff(lost);

        // Writes under way at the moment of the cut may stay unclear. From the first refusal on, every write must be refused.
        await Shell.EventuallyAsync(
            () => Task.FromResult(
                Put(cluster, leader, "first") is (503, var said, _) && said.Contains($"n{lost + 1}", StringComparison.Ordinal)),
            "writes are refused");
        var refusals = new List<(double Ms, string Key)>();
        for (var i = 0; i < 20; i++)
        {
            var (status, body, ms) = Put(cluster, i % 2 == 0 ? leader : third, $"refused-{i}");
            if (cluster.ConfigOf(leader)!.Shards[0].InSync.Count < 3)
            {
                break; // The replica has left the in-sync set.
            }

            Assert.Equal((503, "replica_unavailable"), (status, CodeOf(body)));
            Assert.Contains($"n{lost + 1}", body, StringComparison.Ordinal);
            refusals.Add((ms, $"refused-{i}"));
        }

        output.WriteLine(
            $"{mode}: {refusals.Count} refusals after {refusals.Average(static r => r.Ms):F1} ms on average, "
                + $"{refusals.Max(static r => r.Ms):F1} ms at most");
        foreach (var node in Enumerable.Range(0, 3))
        {
            Assert.All(refusals, refusal => Assert.Equal(404, cluster.Curl(node, $"/kv/{refusal.Key}?consistency=stale").Status));
        }

        await Shell.EventuallyAsync(() => Task.FromResult(Put(cluster, leader, "after").Status == 200), "writes go on without the replica");
        Assert.DoesNotContain($"n{lost + 1}", cluster.ConfigOf(leader)!.Shards[0].InSync, StringComparer.Ordinal);
        cluster.Network.Heal();
        await Shell.EventuallyAsync(
            () => Task.FromResult(cluster.ConfigOf(leader)?.Shards[0].InSync.Count == 3),
            "the replica is in sync again");
        await Shell.EventuallyAsync(
            () => Task.FromResult(cluster.Curl(lost, "/kv/after?consistency=stale").Status == 200),
            "the replica has what was written meanwhile");
        foreach (var node in Enumerable.Range(0, 3))
        {
            Assert.All(refusals, refusal => Assert.Equal(404, cluster.Curl(node, $"/kv/{refusal.Key}?consistency=stale").Status));
        }

        if (Environment.GetEnvironmentVariable("FLOTILLA_FAULT_GAPS") == "1")
        {
            Assert.True(refusals.Max(static r => r.Ms) < 100, "a refusal took 100 ms or more");
        }
    }

    [Fact]
    [Trait("Hazard", "51")]
    public async Task In_async_every_side_of_a_cut_serves_and_all_agree_when_it_is_healed_and_nobody_leaves_the_mode_before()
    {
        await using var cluster = await CutCluster.StartAsync(3, ["--shards", "1", "--mode", "async"]);
        await Shell.EventuallyAsync(
            () => Task.FromResult(cluster.ConfigOf(0) is { } config && config.Shards[0].Open == true),
            "the shard is open in async");
        Assert.Equal(200, Put(cluster, 0, "deleted").Status);
        await Shell.EventuallyAsync(
            () => Task.FromResult(Enumerable.Range(0, 3).All(node =>
                cluster.Curl(node, "/raft/status").Body.Contains("\"phase\":\"open\"", StringComparison.Ordinal)
                && cluster.Curl(node, "/kv/deleted?consistency=stale").Status == 200)),
            "every replica is open and has it");
        cluster.Network.CutOff(0);
        cluster.Network.Cut(1, 2);

        // The cut lasts long enough for each node to believe that it is alone, so no shard has a leader.
        await Task.Delay(CutFor, TestContext.Current.CancellationToken);
        for (var node = 0; node < 3; node++)
        {
            Assert.Equal(200, Put(cluster, node, $"only-{node}").Status);
            Assert.Equal(200, Put(cluster, node, "by-all", $"{node}").Status);
            Assert.Equal(200, cluster.Curl(node, $"/kv/only-{node}").Status);
            Assert.Equal(404, cluster.Curl(node, $"/kv/only-{(node + 1) % 3}").Status);
        }

        Assert.Equal(200, cluster.Curl(1, "/kv/deleted", "-X", "DELETE").Status);
        cluster.Network.Heal();
        await Shell.EventuallyAsync(
            () => Task.FromResult(Enumerable.Range(0, 3).All(node =>
                Enumerable.Range(0, 3).All(other => cluster.Curl(node, $"/kv/only-{other}").Status == 200)
                && cluster.Curl(node, "/kv/by-all").Body.Contains("\"value\":\"2\"", StringComparison.Ordinal)
                && cluster.Curl(node, "/kv/deleted").Status == 404)),
            "all replicas hold what each of them took, of one key what was written last, and nothing that was deleted",
            TimeSpan.FromSeconds(60));

        // One replica is cut off again. A switch of the mode then waits, names that replica, and leaves the shard open. A forced
        // switch continues without it.
        string? leader = null;
        await Shell.EventuallyAsync(
            () => Task.FromResult((leader = cluster.ConfigOf(0)?.Shards[0].Leader) is not null), "the shard has a leader again");
        var lost = int.Parse(leader![1..], CultureInfo.InvariantCulture) % 3;
        var (one, other) = ((lost + 1) % 3, (lost + 2) % 3);
        cluster.Network.CutOff(lost);
        await Shell.EventuallyAsync(
            () => Task.FromResult(
                cluster.Flotilla(["mode", "raft", "--wait", "3s"], one, other)
                    is { ExitCode: not 0 } held
                    && held.Error.Contains($"waiting for n{lost + 1}", StringComparison.Ordinal)),
            "the switch waits and says for whom",
            TimeSpan.FromSeconds(60));
        Assert.Equal(200, Put(cluster, lost, "alone").Status);
        var (code, _, error) = cluster.Flotilla(["mode", "raft", "--force", "--wait", "60s"], one, other);
        Assert.True(code == 0, error);
        Assert.Contains($"n{lost + 1}", error, StringComparison.Ordinal);
        Assert.Equal(404, cluster.Curl(one, "/kv/alone").Status);
        cluster.Network.Heal();
        await Shell.EventuallyAsync(
            () => Task.FromResult(
                cluster.Curl(lost, "/kv/alone").Status == 404
                && cluster.Curl(lost, "/kv/by-all").Status == 200),
            "the lost one has what the others decided");
    }

    private static (int Status, string Body, double Ms) Put(CutCluster cluster, int node, string key, string value = "1") =>
        cluster.Curl(node, $"/kv/{key}", "-X", "PUT", "-H", "Content-Type: application/octet-stream", "--data-binary", value);

    private static string? CodeOf(string body) => JsonDocument.Parse(body).RootElement.GetProperty("code").GetString();

    private static string ErrorsIn(string report) =>
        JsonDocument.Parse(report).RootElement.TryGetProperty("errors", out var errors)
            ? errors.ToString()
            : "no report";
}
