using System.Collections.Concurrent;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts.Http;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Testing.Machines;
using Flotilla.Topology;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>Backups of clusters with transactions.</summary>
public sealed class Statuses
{
    [Fact]
    public async Task A_backup_whose_snapshot_is_lost_begins_again_and_keeps_nothing_of_it()
    {
        await using var server = await ScriptedServer.StartAsync();
        var low = SlotSet.Where(static slot => slot.Value < 8192);
        var shard = new ShardDocument(1, "active", "raft", "n1", 1, ["n1"], [], [], 8192, [], "1") { FormatLevel = FormatLevel.Newest };
        NodeDocument[] nodes = [new("n1", server.Address.ToString(), null, null, true)];
        server.Status = new("n1", false, $"{Samples.ClusterId:x16}", nodes, [shard, shard with { Id = 2 }], 0);
        var requested = new ConcurrentQueue<string>();
        server.BackupSnapshot = request =>
        {
            requested.Enqueue(request);
            return request switch
            {
                "POST" =>
                    Samples.Bytes($$"""{"view":"{{requested.Count}}","shards":[{"shard":1,"nodes":["n1"]},{"shard":2,"nodes":["n1"]}]}"""),
                "GET?shard=1&view=1&node=n1" => Samples.Sent(1, Samples.ImageOf(1000, low, Samples.Put("b", "old"))),
                "GET?shard=1&view=5&node=n1" => Samples.Sent(1, Samples.ImageOf(2000, low, Samples.Put("b", "new"))),
                "GET?shard=2&view=5&node=n1" => Samples.Sent(2, Samples.ImageOf(2000, SlotSet.All.Except(low), Samples.Put("a", "new"))),
                _ => null,
            };
        };
        var file = Path.Combine(Terminal.TempDir(), "b");
        var backup = await Terminal.RunAsync(["backup", file], server.Env);
        Assert.True(backup.Exit == 0, backup.Err);
        Assert.Equal(["new", "new"], (await Samples.ReadAsync(file)).Records.Select(static record => record.Value.Value));
        Assert.Equal(["DELETE?view=1", "DELETE?view=5"], requested.Where(static request => request[0] == 'D'));
    }

    [Fact]
    public async Task A_transaction_is_in_the_backup_and_in_the_status()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 1, shards: 2);
        var puts = Command.Atomic([.. Enumerable.Range(0, 20).Select(static i => Samples.Put($"k{i}", "v"))]);
        var answer = await cluster.Nodes.RunAsync(nodes => nodes[0].Gateway.ExecuteAsync(puts, Node.CallOptions.Default).AsTask());
        Assert.Equal(ResultCode.Ok, answer.Result.Code);
        var file = Path.Combine(Terminal.TempDir(), "b");
        Assert.Contains("20 records", (await Terminal.RunAsync(["backup", file], cluster.Env)).Err, StringComparison.Ordinal);
        var hasty = await Terminal.RunAsync(["backup", file, "--ignore-transactions"], cluster.Env);
        Assert.Contains("20 records", hasty.Err, StringComparison.Ordinal);
        await cluster.Nodes.RunAsync(static _ => Claim.PassAsync(1));
        var status = await Terminal.RunAsync(["status", "--output", "json"], cluster.Env);
        Assert.Contains("\"committed\":1,", status.Out, StringComparison.Ordinal);
        Assert.Contains("waits for", (await Terminal.RunAsync(["status"], cluster.Env)).Out, StringComparison.Ordinal);
    }
}
