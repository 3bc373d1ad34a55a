using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Redis;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Tests.Redis;

/// <summary>The connections of Redis clients: TLS, long pipelines, limits, and the end.</summary>
public sealed class ConnectionTests : IAsyncDisposable
{

    private readonly TestCertificates _certificates = new();
    private readonly FakeGateway _store = new();
    private readonly RequestMemory _memory = new(128 << 20);
    private RedisServer? _server;

    public async ValueTask DisposeAsync()
    {
        await (_server?.DisposeAsync() ?? default);
        _certificates.Dispose();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_client_may_send_a_long_pipeline_before_it_reads_a_reply(bool isTls)
    {
        // Both directions have more bytes than the system keeps for a connection.
        var port = await StartAsync(isTls);
        using var client = await (isTls ? RedisConnection.OpenTlsAsync(port, _certificates) : RedisConnection.OpenAsync(port));
        var text = new string('x', 10_000);
        for (var i = 0; i < 2500; i++)
        {
            await client.SendAsync("ECHO", $"{i}{text}");
        }

        for (var i = 0; i < 2500; i++)
        {
            Assert.Equal($"${i}{text}", await client.ReadAsync());
        }

        Assert.Equal("+PONG", await client.CallAsync("PING"));
        Assert.Equal(0, _memory.Held);
    }

    [Fact]
    public async Task A_client_that_never_reads_takes_a_bounded_part_of_the_memory_and_delays_nobody()
    {
        var port = await StartAsync();
        using var other = await RedisConnection.OpenAsync(port);
        using (var deaf = await RedisConnection.OpenAsync(port))
        {
            var sending = SendLongCommandsAsync(deaf);
            while (_memory.Held < _memory.MaxBytes / 4)
            {
                Assert.False(sending.IsCompleted);
                Assert.Equal("+PONG", await other.CallAsync("PING"));
            }

            Assert.Equal("+PONG", await other.CallAsync("PING"));
            Assert.InRange(_memory.Held, 0, (_memory.MaxBytes / 4) + (1 << 20));
        }

        await Eventually.IsTrueAsync(() => _memory.Held == 0, "the memory is free");

        static async Task SendLongCommandsAsync(RedisConnection client)
        {
            var command = RedisConnection.Encode("ECHO", new string('x', 1 << 20));
            for (var i = 0; i < 100; i++)
            {
                await client.WriteAsync(command);
            }
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Long_values_come_whole_and_in_order_even_without_free_memory(bool isTls)
    {
        var port = await StartAsync(isTls);
        using var client = await (isTls ? RedisConnection.OpenTlsAsync(port, _certificates) : RedisConnection.OpenAsync(port));
        var text = new string('x', 1 << 20);
        _store.OnExecute = (command, options) =>
            command.Kind == CommandKind.Get ? new ValueTask<Answer>(_store.GetAsync(command.Key, options).AsTask()) : null;
        Assert.Equal("+OK", await client.CallAsync("SET", "{t}long", text));
        Assert.Equal("+OK", await client.CallAsync("SET", "{t}short", "s"));
        Assert.Equal("+PONG", await client.CallAsync("PING")); // The command before it has returned its memory.
        Assert.True(_memory.TryTake(_memory.MaxBytes));
        var reads = string.Concat(Enumerable.Repeat("GET {t}short\r\nGET {t}long\r\n", 10));
        await client.WriteAsync($"CLIENT REPLY SKIP\r\nGET {{t}}long\r\n{reads}");
        for (var i = 0; i < 20; i++)
        {
            Assert.Equal(i % 2 == 0 ? "$s" : $"${text}", await client.ReadAsync());
        }

        var values = await client.CallAsync("MGET", "{t}short", "{t}long", "{t}none", "{t}long", "{t}short");
        Assert.Equal($"*[$s ${text} _ ${text} $s]", values);
    }

    [Fact]
    public async Task A_write_that_is_done_gets_its_long_reply_even_without_free_memory()
    {
        var text = new string('x', 40_000);
        using var replies = new MemoryStream();
        using var writer = new BinaryWriter(replies);
        writer.Write($"${text.Length}\r\n{text}\r\n"); // Behind its length, as the replies of a script are.
        var done = FakeGateway.Answered(ResultCode.Ok) with { Result = new(ResultCode.Ok, default, replies.ToArray()), HoldsValue = true };
        _store.OnExecute = (_, _) =>
        {
            Assert.True(_memory.TryTake(_memory.MaxBytes - _memory.Held));
            return new(done);
        };
        using var client = await RedisConnection.OpenAsync(await StartAsync());
        Assert.Equal($"${text}", await client.CallAsync("GETSET", "key", "new"));
    }

    [Fact]
    public async Task A_scan_whose_count_only_begins_with_a_number_is_refused()
    {
        using var client = await RedisConnection.OpenAsync(await StartAsync());
        Assert.Equal("-ERR value is not an integer or out of range", await client.CallAsync("SCAN", "0", "COUNT", "12x"));
    }

    [Theory]
    [InlineData("KEYS")]
    [InlineData("SCAN 0 COUNT 5 MATCH")]
    [InlineData("HSCAN h 0 MATCH")]
    [InlineData("PUBSUB CHANNELS")]
    [InlineData("PSUBSCRIBE")]
    public async Task A_pattern_that_could_delay_all_clients_is_refused(string command)
    {
        using var client = await RedisConnection.OpenAsync(await StartAsync());
        var longest = $"{new string('p', 1000)}*{new string('a', 511)}";
        Assert.StartsWith("-ERR a pattern may", await client.CallAsync([.. command.Split(' '), $"{longest}b"]), StringComparison.Ordinal);
        Assert.StartsWith("*[", await client.CallAsync([.. command.Split(' '), longest]), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_shard_without_a_log_gets_no_pattern_in_a_transaction()
    {
        using var client = await RedisConnection.OpenAsync(await StartAsync());
        Assert.Equal("+OK", await client.CallAsync("MULTI"));
        Assert.Equal("+QUEUED", await client.CallAsync("HSCAN", "h", "0", "COUNT", "5"));
        Assert.StartsWith("-ERR HSCAN with MATCH", await client.CallAsync("HSCAN", "h", "0", "MATCH", "*a"), StringComparison.Ordinal);
        Assert.StartsWith("-EXECABORT ", await client.CallAsync("EXEC"), StringComparison.Ordinal);
        Assert.Empty(_store.Writes);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_client_that_sends_a_far_too_long_value_gets_its_error(bool isTls)
    {
        // The value has more bytes than the system keeps for a connection, so the client still sends when the error is written.
        var port = await StartAsync(isTls);
        using var client = await (isTls ? RedisConnection.OpenTlsAsync(port, _certificates) : RedisConnection.OpenAsync(port));
        var (text, part) = (new string('x', 20 << 20), new string('x', 1 << 20));
        foreach (var command in new[] { ["SET", "a", text, "GET"], Enumerable.Repeat(part, 20).Prepend("MSET").ToArray() })
        {
            Assert.StartsWith("-ERR a value may have at most 1048576 bytes", await client.CallAsync(command), StringComparison.Ordinal);
            Assert.Equal("+PONG", await client.CallAsync("PING"));
        }

        // Redis does not read this either.
        await client.WriteAsync($"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$600000000\r\n{text}");
        Assert.Equal("-ERR Protocol error: invalid bulk length", await client.ReadAsync());
        Assert.Null(await client.ReadAsync());
        Assert.Empty(_store.Writes);
    }

    [Fact]
    public async Task Subscriptions_have_a_limit_and_return_their_memory()
    {
        using var client = await RedisConnection.OpenAsync(await StartAsync());
        var (text, count) = (new string('x', 1 << 20), 0);
        while (await client.CallAsync("SUBSCRIBE", $"{count}{text}") is ['*', ..])
        {
            Assert.InRange(++count, 1, 20);
        }

        Assert.StartsWith("-OOM ", await client.CallAsync("SUBSCRIBE", $"last{text}"), StringComparison.Ordinal);
        _ = await client.CallAsync("UNSUBSCRIBE", $"0{text}");
        Assert.EndsWith($" :{count}]", await client.CallAsync("SUBSCRIBE", $"last{text}"), StringComparison.Ordinal);
        Assert.Equal("+RESET", await client.CallAsync("RESET"));
        Assert.Equal(0, _server!.SubscriptionMemory.Held);
    }

    [Fact]
    public async Task Watched_keys_count_as_memory_and_a_long_name_is_truncated()
    {
        using var client = await RedisConnection.OpenAsync(await StartAsync());
        var text = new string('x', 4000);
        Assert.Equal("+OK", await client.CallAsync(["WATCH", .. Enumerable.Range(0, 100).Select(i => $"{i}{text}")]));
        Assert.InRange(_memory.Held, 100 * text.Length, long.MaxValue);
        Assert.Equal("+OK", await client.CallAsync("UNWATCH"));
        Assert.Equal("+OK", await client.CallAsync("CLIENT", "SETNAME", text));
        Assert.Equal($"${text[..1024]}", await client.CallAsync("CLIENT", "GETNAME"));
        Assert.Equal(0, _memory.Held);
    }

    [Fact]
    public async Task A_client_that_has_ended_its_direction_gets_all_replies()
    {
        using var client = await RedisConnection.OpenAsync(await StartAsync());
        await client.WriteAsync("SET a 1\r\nGET a\r\n");
        client.EndSending();
        Assert.Equal("+OK", await client.ReadAsync());
        Assert.Equal("$1", await client.ReadAsync());
        Assert.Null(await client.ReadAsync());
    }

    [Fact]
    public async Task A_port_with_TLS_refuses_plain_clients_and_brings_messages_to_subscribers()
    {
        var port = await StartAsync(isTls: true);
        using var plain = await RedisConnection.OpenAsync(port);
        Assert.StartsWith("-ERR This port speaks TLS only", await plain.CallAsync("SET", "a", "1"), StringComparison.Ordinal);
        Assert.Null(await plain.ReadAsync());
        Assert.Empty(_store.Writes);

        using var subscriber = await RedisConnection.OpenTlsAsync(port, _certificates);
        using var publisher = await RedisConnection.OpenTlsAsync(port, _certificates);
        Assert.Equal("*[$subscribe $news :1]", await subscriber.CallAsync("SUBSCRIBE", "news"));
        Assert.Equal(":1", await publisher.CallAsync("PUBLISH", "news", "hello"));
        Assert.Equal("*[$message $news $hello]", await subscriber.ReadAsync());
        Assert.Equal("*[$pong $]", await subscriber.CallAsync("PING"));
    }

    [Fact]
    public async Task A_listener_that_stops_answers_what_is_under_way_and_closes_idle_connections()
    {
        var port = await StartAsync();
        using var idle = await RedisConnection.OpenAsync(port);
        using var busy = await RedisConnection.OpenAsync(port);
        Assert.Equal("+PONG", await idle.CallAsync("PING"));
        var written = new TaskCompletionSource<Answer>();
        _store.AnswerAll(() => written.Task);
        await busy.SendAsync("SET", "a", "1");
        await _store.WritesAsync(1);

        var stopped = _server!.StopAsync(TestContext.Current.CancellationToken);
        Assert.Null(await idle.ReadAsync());
        written.SetResult(FakeGateway.Answered(ResultCode.Ok));
        Assert.Equal("+OK", await busy.ReadAsync());
        Assert.Null(await busy.ReadAsync());
        await stopped;
        Assert.Equal(0, _server.Connections.Open);
    }

    [Fact]
    public async Task A_port_that_is_in_use_ends_the_start_unless_the_node_may_do_without()
    {
        using var other = new TcpListener(IPAddress.Loopback, 0);
        other.Start();
        var options = new RedisServerOptions(new RequestLimits())
        {
            Listen = new HostPort("localhost", 0),
            ListenAsCluster = new HostPort("127.0.0.1", ((IPEndPoint)other.LocalEndpoint).Port),
        };
        var failure = await Assert.ThrowsAsync<NodeFailedException>(
            () => RedisServer.StartAsync(options, NullLoggerFactory.Instance, TestContext.Current.CancellationToken));
        Assert.Contains("choose another port with --resp-cluster", failure.Message, StringComparison.Ordinal);

        _server = await RedisServer.StartAsync(
            options with { IfFree = true }, NullLoggerFactory.Instance, TestContext.Current.CancellationToken);
        Assert.Null(_server.ClusterAddress);
        using var client = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        Assert.StartsWith("-LOADING ", await client.CallAsync("PING"), StringComparison.Ordinal);
    }

    private async Task<int> StartAsync(bool isTls = false)
    {
        _server = await RedisServer.StartAsync(
            new RedisServerOptions(new RequestLimits { Memory = _memory })
            {
                Listen = new HostPort("127.0.0.1", 0),
                Credentials = isTls ? _certificates.NodeCredentials() : null,
            },
            NullLoggerFactory.Instance,
            TestContext.Current.CancellationToken);
        _server.Serve(new Served(_store) { Probes = new FakeProbes() });
        return _server.Address!.Value.Port;
    }
}
