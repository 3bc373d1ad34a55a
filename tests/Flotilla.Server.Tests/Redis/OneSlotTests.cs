using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Server.Redis;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Tests.Redis;

/// <summary>Commands with several keys of one slot are one request, so no other client sees a part of them.</summary>
public sealed class OneSlotTests : IAsyncLifetime
{
    private readonly FakeGateway _store = new();
    private readonly FakeProbes _probes = new();
    private RedisServer _server = null!;
    private RedisConnection _client = null!;

    public async ValueTask InitializeAsync()
    {
        _server = await RedisServer.StartAsync(
            new RedisServerOptions(new RequestLimits()) { Listen = new HostPort("127.0.0.1", 0) },
            NullLoggerFactory.Instance,
            TestContext.Current.CancellationToken);
        _server.Serve(new Served(_store) { Probes = _probes });
        _client = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
    }

    public ValueTask DisposeAsync()
    {
        _client.Dispose();
        return _server.DisposeAsync();
    }

    [Theory]
    [InlineData("MSET {t}a 1 {t}b 2")]
    [InlineData("DEL {t}a {t}b")]
    [InlineData("UNLINK {t}a {t}b")]
    public async Task A_write_is_one_request_even_if_its_outcome_is_unclear(string command)
    {
        _store.OnExecute = static (_, _) => new(FakeGateway.Answered(ResultCode.Indeterminate));
        Assert.StartsWith("-UNCERTAIN ", await _client.CallAsync(command.Split(' ')), StringComparison.Ordinal);
        Assert.Equal(CommandKind.RedisBatch, Assert.Single(_store.Writes).Command.Kind);
    }

    [Fact]
    public async Task A_read_is_one_request_and_sees_the_writes_before_it()
    {
        await _client.WriteAsync("SET {t}a 1\r\nSET {t}b 2\r\nMGET {t}b {t}none {t}a {t}b\r\nEXISTS {t}a {t}none {t}a\r\n");
        foreach (var reply in new[] { "+OK", "+OK", "*[$2 _ $1 $2]", ":2" })
        {
            Assert.Equal(reply, await _client.ReadAsync());
        }

        Assert.Empty(_store.Reads); // Those of single keys.
    }

    [Fact]
    public async Task A_shard_without_transactions_gets_the_keys_one_by_one()
    {
        const ResultCode code = ResultCode.UnsupportedInMode;
        _store.OnExecute = (command, _) =>
            command.Kind == CommandKind.RedisBatch ? new ValueTask<Answer>(FakeGateway.Answered(code)) : null;
        _store.OnScan = _ => new ScanAnswer(code, [], null, default, default, null, null);
        Assert.Equal("+OK", await _client.CallAsync("MSET", "{t}a", "1", "{t}b", "2"));
        Assert.Equal("*[$1 $2]", await _client.CallAsync("MGET", "{t}a", "{t}b"));
    }

    [Fact]
    public async Task A_command_that_is_too_large_for_its_shard_is_refused_whole()
    {
        _probes.Capabilities = ShardCapabilities.Minimal;
        _store.OnExecute = static (_, _) => new ValueTask<Answer>(FakeGateway.Answered(ResultCode.TooLarge));
        _store.OnScan = static _ => new ScanAnswer(ResultCode.TooLarge, [], null, default, default, null, null);
        Assert.StartsWith("-ERR ", await _client.CallAsync("MSET", "{t}a", "1", "{t}b", "2"), StringComparison.Ordinal);
        Assert.StartsWith("-ERR ", await _client.CallAsync("MGET", "{t}a", "{t}b"), StringComparison.Ordinal);
    }
}
