using Flotilla.Shards.Requests;
using Flotilla.Testing;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>The checkpoints of the shards on one event loop share a file (docs/internals/storage.md#checkpoints).</summary>
public sealed class SharedCheckpointTests
{
    // One batch of each client must fit the loop's inbox of 3 MiB, or the node may refuse puts.
    private const int Clients = 3;
    private const int BatchesPerClient = 5;
    private const int PutsPerBatch = 800;
    private const int Keys = Clients * BatchesPerClient * PutsPerBatch;

    private static readonly byte[] Value = new byte[1000];

    [SimulatedFact(Seeds = "1")]
    public async Task Shards_that_wait_for_disk_reads_still_share_their_files()
    {
        var node = SimulatedCluster.Make(1, shards: 3, change: static options => options with
        {
            Replica = options.Replica with { MaxCacheBytes = 20_000 },
            Wal = options.Wal with { SegmentBytes = 16 << 20 }, // A short log would ask for checkpoints too, to free its segments.
        })[0];
        node.Host.HeapBytes = 48 << 20; // A checkpoint is due after 2 MiB of changes.
        node.Host.OtherBytes = 0;
        await node.StartAsync();

        var files = 0;
        node.Host.Disk.Observer = (operation, name) =>
            files += operation == DiskOperation.Rename && name.Contains("records/", StringComparison.Ordinal) ? 1 : 0;
        await Task.WhenAll(Enumerable.Range(0, Clients).Select(client => WriteAsync(node.Gateway, client)));
        Assert.InRange(files, 3, 6); // The changes take less than 14 MiB, and no file should have less than 2 MiB of them.
    }

    private static async Task WriteAsync(IGateway gateway, int client)
    {
        for (var batch = 0; batch < BatchesPerClient; batch++)
        {
            // Multiplying by a prime scatters the keys, so that each put needs a read.
            var positions = Enumerable.Range(((batch * Clients) + client) * PutsPerBatch, PutsPerBatch);
            Command[] puts = [.. positions.Select(static position => Command.Put(Bytes($"{position * 7919 % Keys:D5}"), Value))];
            var answers = await gateway.ExecuteManyAsync(puts, CallOptions.Default);
            Assert.All(answers, static answer => Assert.Equal(ResultCode.Ok, answer.Result.Code));
        }
    }
}
