using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;

namespace Flotilla.Node.Tests.OldData;

/// <summary>Nodes are killed or lose power at any step of a conversion, while a client tries to write.</summary>
[Trait("Hazard", "70")]
public sealed class InterruptedConversionTests
{
    private const int StartsPerNode = 4;

    [SimulatedTheory(Seeds = "1,2,3"), MemberData(nameof(Names))]
    public async Task Nothing_is_lost(string name)
    {
        var cluster = await RecordedCluster.LoadAsync(name);
        var acknowledged = new List<string>();
        var interruptions = Task.WhenAll(Enumerable.Range(0, cluster.Count).Select(node => InterruptAsync(cluster[node])));
        await WriteUntilAsync(interruptions, cluster, acknowledged);

        await cluster.StartAllAsync();
        await cluster.IsConvertedAsync(5);
        await Claim.PassAsync(2); // In mode async, the replicas must exchange their last writes.
        foreach (var node in cluster.Nodes())
        {
            await node.HasOldDataAsync(name);
            Assert.Empty(node.SnapshotFiles());
            foreach (var key in acknowledged)
            {
                Assert.Equal("v", await node.Gateway.ReadAsync(key));
            }
        }
    }

    public static TheoryData<string> Names() => [.. RecordedCluster.All];

    // The first start ends within the operations of the import. Later ones may get as far as the raised level.
    private static async Task InterruptAsync(WholeNode node)
    {
        var random = Machine.Current.Random;
        for (var start = 1; start <= StartsPerNode; start++)
        {
            var losesPower = random.Next(3) > 0;
            if (losesPower)
            {
                node.Host.Disk.PowerOffAfter(random.Next(40 * start));
            }

            var starting = node.StartAsync();
            await Claim.PassAsync(random.NextDouble() * 0.4 * start);
            await node.KillAsync(losesPower);
            await starting.Quietly();
            if (losesPower)
            {
                node.Host.LosePower(); // A start that has failed by itself has left no process to kill.
            }
        }
    }

    private static async Task WriteUntilAsync(Task end, SimulatedCluster cluster, List<string> acknowledged)
    {
        var briefly = CallOptions.Default with { TimeoutMs = 100 };
        for (var attempt = 0; !end.IsCompleted; attempt++)
        {
            var node = cluster[attempt % cluster.Count];
            var key = $"new{attempt}";
            if (node.Runs && (await node.Gateway.PutAsync(key, "v", briefly)).Result.Code == ResultCode.Ok && node.Runs)
            {
                acknowledged.Add(key);
            }

            await Claim.PassAsync(0.01);
        }

        await end;
    }
}
