using Flotilla.Machines.Sockets;
using Flotilla.Redis;
using Flotilla.Server.Redis.Connection;
using Flotilla.Testing;

namespace Flotilla.Server.Tests.Redis;

/// <summary>A server with four event loops. The shard of database 1 is on loop 1, and so on. The first client begins on loop 0.</summary>
public sealed class LoopAffinityTests : RedisTest
{
    private const int Loops = 4;

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_connection_follows_its_database_to_the_loop_of_the_shard(bool isTls)
    {
        using var certificates = new TestCertificates();
        using var plain = await StartAsync(isTls ? certificates : null);
        using var client = isTls ? await RedisConnection.OpenTlsAsync(Server.Address!.Value.Port, certificates) : plain;
        foreach (var database in (int[])[3, 1, 2])
        {
            Assert.Equal("+OK", await client.CallAsync("SELECT", $"{database}"));
            Assert.Equal(database, await LoopAfterRequestsAsync(client));
            Assert.Equal("$a $b $c", await CallAsync(client, "ECHO a", "ECHO b", "ECHO c"));
        }
    }

    [Theory]
    [InlineData("SELECT 0")]
    [InlineData("SELECT 9")] // This node has no replica of its shard.
    public async Task A_connection_stays_if_no_loop_has_all_its_keys(string select)
    {
        var client = await StartAsync(certificates: null);
        Assert.Equal("+OK", await CallAsync(client, select));
        Assert.Equal(0, await LoopAfterRequestsAsync(client));
    }

    [Fact]
    public async Task A_connection_that_alternates_between_databases_stays()
    {
        var client = await StartAsync(certificates: null);
        for (var i = 0; i < 10 * LoopAffinity.RequestsBeforeMove; i++)
        {
            Assert.Equal("+OK +PONG", await CallAsync(client, $"SELECT {1 + (i % 2)}", "PING"));
            Assert.Equal(0, Server.Clients.Values.Single().Stream.Socket.Loop.Number);
        }
    }

    [Fact]
    public async Task A_subscriber_moves_only_after_its_last_subscription()
    {
        var client = await StartAsync(certificates: null);
        _ = await CallAsync(client, "HELLO 3", "SELECT 2", "SUBSCRIBE news");
        Assert.Equal(0, await LoopAfterRequestsAsync(client));
        _ = await CallAsync(client, "UNSUBSCRIBE news");
        Assert.Equal(2, await LoopAfterRequestsAsync(client));
    }

    [Fact]
    public async Task A_single_database_gets_at_most_twice_an_even_share_of_the_connections_for_its_loop()
    {
        List<RedisConnection> clients = [await StartAsync(certificates: null)];
        while (clients.Count < 3 * Loops)
        {
            clients.Add(await OpenAsync());
        }

        foreach (var client in clients)
        {
            Assert.Equal("+OK", await client.CallAsync("SELECT", "1"));
        }

        var loops = new List<int>();
        foreach (var client in clients)
        {
            loops.Add(await LoopAfterRequestsAsync(client));
        }

        Assert.Equal(6, loops.Count(static loop => loop == 1));
    }

    private Task<RedisConnection> StartAsync(TestCertificates? certificates) => StartAsync(options =>
    {
        var loops = new EventLoops(Loops);
        for (var database = 1; database < Loops; database++)
        {
            Probes.Loops[RedisDatabase.Named($"{database}")!.Slot] = loops.All[database];
        }

        return options with { Loops = loops, Credentials = certificates?.NodeCredentials() };
    });

    // A move follows a reply, so only the reply to one more request shows that it is over.
    private async Task<int> LoopAfterRequestsAsync(RedisConnection client)
    {
        for (var i = 0; i < LoopAffinity.RequestsBeforeMove; i++)
        {
            Assert.Equal("+PONG", await client.CallAsync("PING"));
        }

        var id = long.Parse((await client.CallAsync("CLIENT", "ID"))![1..]);
        return Server.FindClient(id)!.Stream.Socket.Loop.Number;
    }
}
