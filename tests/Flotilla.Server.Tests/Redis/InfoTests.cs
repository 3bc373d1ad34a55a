using System.Buffers;
using System.Text;
using Flotilla.Server.Metrics;
using Flotilla.Testing;
using Flotilla.Testing.Machines;

namespace Flotilla.Server.Tests.Redis;

/// <summary>What the node reports to tools about itself and its clients.</summary>
public sealed class InfoTests : RedisTest
{
    [Fact]
    public async Task INFO_and_the_metrics_count_the_same_commands()
    {
        using var exporter = new PrometheusExporter(this);
        var client = await StartAsync(options => options with { MetricsScope = this });
        Assert.Equal(
            "+OK $x $x _ -ERR -ERR *[$x _]",
            await CallAsync(client, "SET a x", "GET a", "GET a", "GET b", "INCR a", "NONSENSE", "MGET a b"));
        var info = await client.CallAsync("INFO", "all");
        HasAll(
            info!, "total_commands_processed:6\r", "keyspace_hits:3\r", "keyspace_misses:2\r", "total_connections_received:1\r",
            "cmdstat_get:calls=3,", "rejected_calls=0,failed_calls=1\r", "errorstat_ERR:count=2\r", "total_error_replies:2\r",
            "db0:keys=60,expires=6,", "connected_clients:1\r", "blocked_clients:0\r");

        var text = new ArrayBufferWriter<byte>();
        exporter.Write(text);
        HasAll(
            Encoding.UTF8.GetString(text.WrittenSpan), "flotilla_redis_commands_total{command=\"get\"} 3\n",
            "flotilla_redis_command_duration_seconds_count{kind=\"read\",port=\"resp\"} 4\n",
            "flotilla_redis_command_duration_seconds_count{kind=\"write\",port=\"resp-cluster\"} 0\n",
            "flotilla_redis_errors_total{error=\"ERR\",port=\"resp\"} 2\n", "flotilla_redis_connections{port=\"resp\"} 1\n");
    }

    [Theory]
    [InlineData("INFO", "Server Clients Memory Persistence Stats Replication CPU Errorstats Cluster Keyspace")]
    [InlineData("INFO keyspace COMMANDSTATS", "Commandstats Keyspace")]
    [InlineData("INFO nothing", "")]
    public async Task INFO_has_the_sections_that_were_asked_for(string command, string sections)
    {
        var lines = (await CallAsync(await StartAsync(), command))[1..].Split("\r\n");
        Assert.Equal(sections, string.Join(' ', lines.Where(static line => line.StartsWith('#')).Select(static line => line[2..])));
    }

    [Fact]
    public async Task As_many_clients_as_maxclients_stay_and_the_next_one_gets_an_error()
    {
        RedisConnection[] clients = [await StartAsync(static options => options with { MaxConnections = 2 }), await OpenAsync()];
        Assert.Equal("*[$maxclients $2]", await CallAsync(clients[0], "CONFIG GET MAXCL*"));
        Assert.Equal("+PONG", await CallAsync(clients[1], "PING"));
        var extra = await OpenAsync();
        Assert.Equal("-ERR max number of clients reached", await extra.ReadAsync());
        Assert.Null(await extra.ReadAsync());
        HasAll((await clients[1].CallAsync("INFO"))!, "maxclients:2\r", "rejected_connections:1\r");
        Assert.Equal(0, Server.Connections.Replaced);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task CLIENT_KILL_MAXAGE_closes_the_connections_of_at_least_that_age()
    {
        var old = await StartAsync();
        await Claim.PassAsync(10.5);
        var young = await OpenAsync();
        var client = await OpenAsync();
        string[] ages = ["0", "x", "11", "10"];
        Assert.Equal("-ERR -ERR :0 :1", await CallAsync(client, [.. ages.Select(static age => $"CLIENT KILL MAXAGE {age}")]));
        Assert.Null(await old.ReadAsync());
        Assert.Equal("+PONG", await young.CallAsync("PING"));
    }

    [Fact]
    public async Task CLIENT_LIST_and_KILL_apply_their_filters()
    {
        var (client, subscriber, other) = (await StartAsync(), await OpenAsync(), await OpenAsync());
        _ = await subscriber.CallAsync("SUBSCRIBE", "news");
        Assert.Equal($":{Id(3)}", await CallAsync(other, "CLIENT ID"));
        Assert.Equal("2", await IdsAsync("TYPE pubsub"));
        HasAll(
            await CallAsync(client, $"CLIENT LIST ID {Id(2)}"), " flags=P db=0 sub=1 psub=0 ssub=0 multi=-1 cmd=subscribe user=default ");
        Assert.Equal("1 3", await IdsAsync("TYPE normal"));
        Assert.Equal("3", await IdsAsync($"ID {Id(3)} {Id(9)}"));
        Assert.Equal(
            ":0 :0 :1",
            await CallAsync(client, $"CLIENT KILL ID {Id(1)}", $"CLIENT KILL ID {Id(3)} TYPE pubsub", "CLIENT KILL TYPE normal"));
        Assert.Null(await other.ReadAsync());
        Assert.Equal("1 2", await IdsAsync(""));
        Assert.Equal(":2", await CallAsync(client, "CLIENT KILL USER default SKIPME no"));

        long Id(int connection) => Server.ClientIdBase + connection;

        async Task<string> IdsAsync(string filter) => string.Join(' ', (await CallAsync(client, $"CLIENT LIST {filter}"))[1..]
            .Split('\n', StringSplitOptions.RemoveEmptyEntries).Select(line => long.Parse(line.Split('=', ' ')[1]) - Server.ClientIdBase));
    }

    private static void HasAll(string text, params string[] parts) =>
        Assert.All(parts, part => Assert.Contains(part, text, StringComparison.Ordinal));
}
