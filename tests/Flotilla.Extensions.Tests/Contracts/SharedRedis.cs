using Flotilla.Extensions.Tests.Contracts;
using Flotilla.Testing.Servers;
using Microsoft.Extensions.Caching.StackExchangeRedis;
using StackExchange.Redis;

[assembly: AssemblyFixture(typeof(SharedRedis))]

namespace Flotilla.Extensions.Tests.Contracts;

/// <summary>One Redis for the reference implementations. Each contract in this folder runs against one of them, and against ours.</summary>
public sealed class SharedRedis : IAsyncLifetime
{
    private RealRedis? _server;
    private ConnectionMultiplexer? _connection;

    public string Configuration => $"127.0.0.1:{OrSkip(_server).Port},connectTimeout=300000,syncTimeout=300000,asyncTimeout=300000";

    public IConnectionMultiplexer Connection => OrSkip(_connection);

    /// <summary>Microsoft's cache on the shared connection, which it would close if it were disposed of.</summary>
    public RedisCache Cache(string prefix)
    {
        var connection = Task.FromResult(Connection);
        return new(new RedisCacheOptions { InstanceName = prefix, ConnectionMultiplexerFactory = () => connection });
    }

    public async ValueTask InitializeAsync()
    {
        if (Needs.HasRedis)
        {
            _server = await RealRedis.StartAsync();
            _connection = await ConnectionMultiplexer.ConnectAsync(Configuration);
        }
    }

    public async ValueTask DisposeAsync()
    {
        await (_connection?.DisposeAsync() ?? default);
        await (_server?.DisposeAsync() ?? default);
    }

    private static T OrSkip<T>(T? part)
    {
        Needs.Redis();
        return part!;
    }
}
