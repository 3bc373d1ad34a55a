using StackExchange.Redis;

namespace Flotilla.Compare;

/// <summary>Redis as an application uses it: all callers share one connection. Writes do not wait for a replica.</summary>
internal sealed class StackExchangeConnection(ConnectionMultiplexer redis) : IConnection
{
    private readonly IDatabase _database = redis.GetDatabase();

    public Task<bool> PutAsync(byte[] key, byte[] value) => _database.StringSetAsync(key, value);

    public async Task<bool> GetAsync(byte[] key) => (await _database.StringGetAsync(key)).HasValue;

    public async Task<bool> LoadAsync(IReadOnlyList<byte[]> keys, byte[] value) =>
        (await Task.WhenAll(keys.Select(key => PutAsync(key, value)))).All(static isDone => isDone);

    public void Dispose() => redis.Dispose();
}
