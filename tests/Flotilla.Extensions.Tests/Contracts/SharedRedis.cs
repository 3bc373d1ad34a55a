using Flotilla.Extensions.Tests.Contracts;
using Flotilla.Testing.Servers;
using Microsoft.Extensions.Caching.StackExchangeRedis;
using StackExchange.Redis;

[assembly: AssemblyFixture(typeof(SharedRedis))]

namespace Flotilla.Extensions.Tests.Contracts;

/// <summary>One Redis for the reference implementations. Each contract in this folder runs against one of them, and against ours.</summary>
public sealed class SharedRedis : IAsyncLifetime
{
    private RealRedis _server = null!;

    public string Configuration => $"127.0.0.1:{_server.Port},connectTimeout=300000,syncTimeout=300000,asyncTimeout=300000";

    public IConnectionMultiplexer Connection { get; private set; } = null!;

    /// <summary>Microsoft's cache on the shared connection, which it would close if it were disposed of.</summary>
    public RedisCache Cache(string prefix) =>
        new(new RedisCacheOptions { InstanceName = prefix, ConnectionMultiplexerFactory = () => Task.FromResult(Connection) });

    public async ValueTask InitializeAsync()
    {
        _server = await RealRedis.StartAsync();
        Connection = await ConnectionMultiplexer.ConnectAsync(Configuration);
    }

    public async ValueTask DisposeAsync()
    {
        await Connection.DisposeAsync();
        await _server.DisposeAsync();
    }
}
