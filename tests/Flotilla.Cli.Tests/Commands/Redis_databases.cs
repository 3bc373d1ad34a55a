using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Tests.Commands;

public sealed class Redis_databases
{
    private static readonly ShardDocument Shard = new(1, "active", "raft", "n1", 1, ["n1"], [], [], 16384, [], "1");

    [Theory, InlineData(7, true), InlineData(8, false)]
    public async Task The_end_of_an_upgrade_names_the_records_that_become_a_part_of_one(int level, bool names)
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Config = new ConfigDocument([], [Shard with { FormatLevel = level }]);
        server.Set("{redis:1}old", []);
        server.Set("{redis:0}other", []);
        server.Changes.Enqueue(new ChangeDocument("n1", true, []));
        var result = await Terminal.RunAsync(["upgrade", "finish", "--endpoint", server.Url]);
        Assert.Equal((0, names), (result.Exit, result.Err.EndsWith("leave them out:\n  {redis:1}old\n", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task Status_shows_the_shard_and_size_of_each()
    {
        await using var server = await ScriptedServer.StartAsync();
        var replica = new ReplicaDocument(1, "leader", 1, "n1", 1, 1, 1, 0, ["n1"], [], true, 5, 3 << 20);
        server.Status = new StatusDocument("n1", false, "1", [new("n1", $"{server.Address}", "", null, true)], [Shard], 0);
        server.Raft = new RaftStatusDocument("n1", [replica with { Databases = [new("shop", 5, 3 << 20)] }]);
        var result = await Terminal.RunAsync(["status", "--endpoint", server.Url]);
        Assert.EndsWith("#database\tshard\tkeys\tsize\nshop\t1\t5\t3.0 MiB\n", result.Out, StringComparison.Ordinal);
    }
}
