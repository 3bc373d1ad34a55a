using System.Globalization;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>Lost responses do not make nodes execute a write twice.</summary>
public sealed class ExactlyOnceTests
{
    private const int Counters = 6;
    private const string Retries = "flotilla_write_retries_total";

    [SimulatedFact, Slow, Trait("Hazard", "34"), Trait("Hazard", "36")]
    public async Task Increments_are_counted_once_each_while_leaders_are_killed_and_streams_break()
    {
        using var measured = new Measured(Retries);
        var cluster = await SimulatedCluster.StartAsync(3);
        var (sums, unknown) = (Enumerable.Range(0, Counters).Select(static _ => new List<int>()).ToArray(), new int[Counters]);
        await using (var clients = new Repeated(9, 0.005, client => cluster[client % 3].Runs ? AddAsync(client % 3) : Task.CompletedTask))
        {
            for (var round = 0; round < 2; round++)
            {
                for (var cut = 0; cut < 3; cut++)
                {
                    await GoOnAsync();
                    cluster.World.Network.Reset(cluster[cut].Host, cluster[(cut + 1) % 3].Host);
                    cluster.World.Network.Reset(cluster[cut].Host, cluster[(cut + 2) % 3].Host);
                }

                await GoOnAsync();
                await cluster[1 + (round % 2)].KillAsync();
                await GoOnAsync();
                await cluster[1 + (round % 2)].StartAsync();
            }
        }

        // All answers differ. Together with the increments of unknown outcome they make up the counter.
        foreach (var (counter, returned) in sums.Index())
        {
            var value = int.Parse((await cluster[0].Gateway.ReadAsync($"counter-{counter}"))!, CultureInfo.InvariantCulture);
            Assert.Distinct(returned);
            Assert.InRange(value, returned.Count, returned.Count + unknown[counter]);
        }

        Assert.NotEqual(0, measured.SumOf(Retries));

        Task GoOnAsync()
        {
            var until = sums.Sum(static sum => sum.Count) + 50;
            return Claim.WithinAsync(1, () => sums.Sum(static sum => sum.Count) >= until, "increments go on");
        }

        async Task AddAsync(int node)
        {
            var counter = cluster.World.Random.Next(Counters);
            var answer = await cluster[node].Gateway.ExecuteAsync(Command.Increment(Bytes($"counter-{counter}"), 1), CallOptions.Default);
            var code = answer.Result.Code;

            // The first node is never killed, so every call through it must succeed.
            Assert.True(
                code == ResultCode.Ok || (node > 0 && code is ResultCode.Indeterminate or ResultCode.NoQuorum or ResultCode.NotLeader),
                $"{code}: {answer.Detail}");
            sums[counter].AddRange(code == ResultCode.Ok ? [int.Parse(answer.Result.Value.Span, CultureInfo.InvariantCulture)] : []);
            unknown[counter] += code == ResultCode.Indeterminate ? 1 : 0;
        }
    }

    [SimulatedFact, Trait("Hazard", "34")]
    public async Task An_answer_lost_with_the_node_that_was_asked_is_given_by_another_under_the_same_key()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var options = CallOptions.Default;
        for (var round = 0; round < 6; round++)
        {
            var requested = round % 3;
            var other = (requested + 1) % 3;
            var name = $"n{round}";
            var increment = Command.Increment(Bytes(name), 5) with { WriteIdentity = new WriteIdentity.ByKey(Bytes($"key-{round}")) };
            var lost = cluster[requested].Gateway.ExecuteAsync(increment, options).AsTask();
            await (round < 3 ? Claim.PassAsync(cluster.World.Random.NextDouble() * 0.002) : lost);
            await cluster[requested].KillAsync();
            var retried = await cluster[other].Gateway.ExecuteAsync(increment, options with { IsRetry = true });
            Assert.Equal((ResultCode.Ok, "5"), (retried.Result.Code, Text(retried.Result.Value)));
            var first = (await lost).Result;
            Assert.True(first.Code != ResultCode.Ok || first.Version == retried.Result.Version);

            await cluster[requested].StartAsync();
            Assert.Equal("5", await cluster[requested].Gateway.ReadAsync(name));

            // Messages that were under way when the node died have arrived by now, or never will.
            var again = await cluster[requested].Gateway.ExecuteAsync(increment, options);
            Assert.Equal(retried.Result.Version, again.Result.Version);
            var misused = await cluster[other].Gateway.ExecuteAsync(increment with { Delta = 6 }, options);
            Assert.Equal(ResultCode.KeyReused, misused.Result.Code);
        }
    }

    [SimulatedFact, Trait("Hazard", "34")]
    public async Task A_write_is_passed_on_under_the_session_of_the_node_that_the_client_asked()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(new ShardId(1));
        var gateway = cluster[(leader + 1) % 3].Gateway;
        for (var i = 1; i <= 20; i++)
        {
            // The leader hands over meanwhile, so some writes pass through two nodes or are sent again.
            var pending = gateway.ExecuteAsync(Command.Increment(Bytes("n"), 1), CallOptions.Default).AsTask();
            if (i == 10)
            {
                await cluster[leader].StopAsync();
            }

            var answer = await pending;
            Assert.Equal((ResultCode.Ok, $"{i}"), (answer.Result.Code, Text(answer.Result.Value)));
        }
    }
}
