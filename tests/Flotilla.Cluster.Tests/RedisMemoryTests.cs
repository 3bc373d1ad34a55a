using System.Globalization;
using System.Net;
using System.Net.Sockets;
using System.Text;
using Flotilla.Cluster.Tests.Harness;
using Flotilla.Machines.Memory;

namespace Flotilla.Cluster.Tests;

/// <summary>
/// Redis clients that stop sending or reading would need gigabytes. A real node with 256 MiB keeps to its plan, serves others meanwhile,
/// and has its memory back afterwards.
/// </summary>
[Slow]
public sealed class RedisMemoryTests(ITestOutputHelper output)
{
    private const int MemoryMiB = 256;

    /// <summary>The other records in the long run: more than the cache holds.</summary>
    private const int BallastMiB = 48;

    /// <summary>The long run fills the heap. Then the part of the program that a small node does not count shows too.</summary>
    private static readonly long MaxPeakMiB = Soak.IsOn ? new MemoryPlan(MemoryMiB << 20).MaxResident >> 20 : MemoryMiB;

    private static readonly string Long = new('x', 1 << 20);

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Theory(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    [InlineData(60_000)]
    [InlineData(1 << 20)]
    public Task A_thousand_connections_each_send_half_a_command(int valueBytes)
    {
        var command = RedisConnection.Encode("SET", "key", Long[..valueBytes]);
        return BearAsync(1000, command[..(command.Length / 2)], isAnswered: false);
    }

    [Fact(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    public Task A_thousand_connections_each_send_half_a_transaction() =>
        BearAsync(1000, "MULTI\r\n" + Times(30, RedisConnection.Encode("SET", "key", Long[..30_000])));

    [Fact]
    public Task Clients_ask_for_a_long_value_again_and_again_and_never_read() => BearAsync(100, Times(1000, "GET long\r\n"));

    [Theory(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    [InlineData(1, "GET long")]
    [InlineData(1000, "GET long")]
    [InlineData(1000, "GET medium")]
    [InlineData(300, "MGET short short short short short short short short short short")]
    [InlineData(300, "GETRANGE long 0 -1")]
    [InlineData(1, "GETEX long")]
    [InlineData(300, "GETEX long")]
    [InlineData(300, "MULTI\r\nGET long\r\nEXEC")]
    public Task Clients_send_a_pipeline_and_never_read(int clients, string command) => BearAsync(clients, Times(1000, $"{command}\r\n"));

    [Fact(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    public Task A_client_asks_for_a_gigabyte_in_one_command_and_never_reads() => BearAsync(1, $"MGET{Times(1000, " long")}\r\n");

    [Theory(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    [InlineData(20, 100_000)]
    [InlineData(100, 10_000)]
    public Task Clients_ask_for_many_keys_in_one_command_and_never_read(int clients, int keys) =>
        BearAsync(clients, RedisConnection.Encode(["MGET", .. Enumerable.Repeat("medium", keys)]));

    [Theory(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    [InlineData(1, "GET long")]
    [InlineData(20, "GET long")]
    [InlineData(20, "GETEX long")]
    public Task Clients_of_a_node_without_a_replica_never_read(int clients, string command) =>
        BearAsync(clients, Times(1000, $"{command}\r\n"), nodes: 2);

    private static string Times(int count, string text) => string.Concat(Enumerable.Repeat(text, count));

    private static long PeakMiB(TestNode node) => long.Parse(
        File.ReadLines($"/proc/{node.Process!.Id}/status").Single(static line => line.StartsWith("VmHWM", StringComparison.Ordinal))[6..^2],
        CultureInfo.InvariantCulture) >> 10;

    private static async Task<Socket> SendAsync(int port, byte[] bytes)
    {
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp) { ReceiveBufferSize = 4096 };
        await socket.ConnectAsync(IPAddress.Loopback, port, Cancel);
        try
        {
            await socket.SendAsync(bytes, Cancel);
        }
        catch (SocketException)
        {
            // The node had no memory for it, and has closed the connection.
        }

        return socket;
    }

    private async Task BearAsync(int clients, string sent, bool isAnswered = true, int nodes = 1)
    {
        await using var cluster = new TestCluster(nodes, "--memory", $"{MemoryMiB}MiB", "--shards", "1", "--replicas", "1");
        var ports = RedisPorts.GiveTo(cluster);
        await cluster.StartAsync();
        var voters = (await cluster.ConfigAsync()).Shards.Single().Voters;
        var port = cluster.Nodes.Zip(ports)
            .First(one => nodes == 1 || !voters.Contains(one.First.Id, StringComparer.Ordinal)).Second.Plain;
        using var other = await RedisConnection.OpenAsync(port);
        Assert.Equal("+OK", await other.CallAsync("SET", "long", Long));
        Assert.Equal("+OK", await other.CallAsync("SET", "medium", Long[..30_000]));
        Assert.Equal("+OK", await other.CallAsync("SET", "short", Long[..1000]));
        Assert.Equal("+OK", await other.CallAsync("SET", "counter", "0"));
        for (var i = 0; Soak.IsOn && i < BallastMiB; i++)
        {
            Assert.Equal("+OK", await other.CallAsync("SET", $"ballast-{i}", Long));
        }

        var (bytes, sockets) = (Encoding.ASCII.GetBytes(sent), new List<Socket>());
        try
        {
            for (var i = 0; i < clients; i++)
            {
                sockets.Add(await SendAsync(port, bytes));
            }

            await Eventually.IsTrueAsync(
                () => !isAnswered || sockets.TrueForAll(static socket => socket.Poll(0, SelectMode.SelectRead)),
                "each client has a reply to read, or is disconnected");

            // The node gives every client a turn for each of these, so afterwards it has taken all that it will.
            for (var i = 1; i <= 100; i++)
            {
                Assert.Equal($":{i}", await other.CallAsync("INCR", "counter"));
            }

            sockets.ForEach(static socket => socket.Dispose());
            await Eventually.IsTrueAsync(async () => await other.CallAsync("GETEX", "long") == $"${Long}", "long values are served again");
            Assert.All(cluster.Nodes, static node => Assert.DoesNotContain("OutOfMemory", node.Said, StringComparison.Ordinal));
            output.WriteLine($"the most memory of each node: {string.Join(", ", cluster.Nodes.Select(PeakMiB))} MiB");
            Assert.All(cluster.Nodes, static node => Assert.InRange(PeakMiB(node), 1, MaxPeakMiB));
        }
        finally
        {
            sockets.ForEach(static socket => socket.Dispose());
            output.WriteLine(string.Concat(cluster.Nodes.Select(static node => node.Said)));
        }
    }
}
