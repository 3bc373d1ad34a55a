using System.Text.Json.Serialization;
using Flotilla.Client;

namespace Flotilla.Extensions.Tests;

/// <summary>The client never takes a hash or collection of a Redis client for a string.</summary>
public sealed partial class WrongTypeTests(SharedCluster shared)
{
    private readonly string _key = SharedCluster.NewPrefix();
    private readonly FlotillaDatabase _database = shared.Database;

    public static TheoryData<string> Collections => ["hash-large", "list", "set", "zset", "stream"];

    [Theory, MemberData(nameof(Collections)), InlineData("hash")]
    public async Task No_write_that_builds_on_a_read_makes_a_string_of_it(string type)
    {
        var record = await CreateAsync(type);
        var other = _key + "other";
        await IsRefusedAsync(async () => await _database.UpdateAsync(_key, People.Default.Person, static person => person!));
        await IsRefusedAsync(async () => await _database.PutAsync(other, record.Value));
        await IsRefusedAsync(async () => await _database.TryPutAsync(_key, record.Value, record.Version));
        await IsRefusedAsync(async () => await _database.CommitAsync(new AtomicBatch().Put(other, record.Value).Delete(_key)));
        await IsRefusedAsync(() => _database.TransactAsync(async tx => tx.Put(other, (await tx.GetAsync(_key))!.Value)));
        await IsRefusedAsync(() => _database.TransactAsync(async tx => tx.Put(_key, $"{(await tx.GetAsync(_key))!.Value}!")));
        await IsRefusedAsync(() => _database.TransactAsync(async tx =>
        {
            tx.Put(other, (await tx.GetStringAsync(_key))!);
            tx.Delete(_key);
        }));
        Assert.Equal([record], await _database.ScanAsync(_key).ToArrayAsync());
    }

    [Theory, MemberData(nameof(Collections))]
    public async Task A_summary_is_read_only_as_a_summary(string type)
    {
        var record = await CreateAsync(type);
        await IsRefusedAsync(async () => await _database.GetStringAsync(_key));
        await IsRefusedAsync(async () => await _database.GetAsync(_key, People.Default.Person));
        await IsRefusedAsync(() => _database.TransactAsync(tx => tx.GetAsync(_key, People.Default.Person)));
        await IsRefusedAsync(async () => (await _database.ScanAsync(_key).SingleAsync()).Value.As(People.Default.Person));
        await IsRefusedAsync(async () => (await _database.GetManyAsync([_key]))[0]!.Value.As(People.Default.Person));
        Assert.Equal(2, record.Value.As(People.Default.Summary)!.Length);
    }

    [Fact]
    public async Task A_small_hash_can_be_read_and_replaced_on_purpose()
    {
        await CreateAsync("hash");
        await _database.TransactAsync(async tx =>
        {
            var person = await tx.GetAsync(_key, People.Default.Person);
            tx.Delete(_key);
            tx.Put(_key, person!.Name);
        });
        Assert.Equal("Ann", await _database.GetStringAsync(_key));
    }

    private static async Task IsRefusedAsync(Func<Task> call)
    {
        var refusal = await Assert.ThrowsAsync<FlotillaException>(call);
        Assert.Equal((CallOutcome.Failed, "wrong_type"), (refusal.Outcome, refusal.Code));
    }

    private async Task<FlotillaRecord> CreateAsync(string type)
    {
        using var redis = await RedisConnection.OpenAsync(shared.RedisPort);
        foreach (var name in new[] { "name", "notes" })
        {
            await (type switch
            {
                "hash" => redis.CallAsync("HSET", _key, name, "Ann"),
                "hash-large" => redis.CallAsync("HSET", _key, name, new string('x', 600_000)),
                "list" => redis.CallAsync("RPUSH", _key, name),
                "set" => redis.CallAsync("SADD", _key, name),
                "zset" => redis.CallAsync("ZADD", _key, "1", name),
                _ => redis.CallAsync("XADD", _key, "*", name, "Ann"),
            });
        }

        var record = (await _database.GetAsync(_key))!;
        Assert.Equal(type, record.Type);
        return record;
    }

    private sealed record Person(string Name);

    private sealed record Summary(string RedisType, long Length);

    [JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
    [JsonSerializable(typeof(Person)), JsonSerializable(typeof(Summary))]
    private sealed partial class People : JsonSerializerContext;
}
