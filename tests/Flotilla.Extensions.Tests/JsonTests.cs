using System.Diagnostics.CodeAnalysis;
using System.Net.Http.Json;
using System.Reflection;
using System.Text.Json;
using Flotilla.Client;

namespace Flotilla.Extensions.Tests;

/// <summary>JSON without a <c>JsonTypeInfo</c>.</summary>
public sealed class JsonTests(SharedCluster shared)
{
    private static readonly User Ann = new("Änn", 1);
    private static readonly TimeSpan Hour = TimeSpan.FromHours(1);

    private readonly JsonSerializerOptions _snakes = new() { PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower };
    private readonly string _key = SharedCluster.NewPrefix();
    private readonly FlotillaDatabase _database = shared.Database;

    [Fact]
    public async Task Plain_values_have_the_JSON_that_HttpClient_sends()
    {
        Assert.Null(await _database.GetJsonAsync<User>(_key));
        foreach (var value in new object?[] { new User("<Bo>", 1), new { Any = 1.5 }, "text", 5, null })
        {
            using var content = JsonContent.Create(value);
            await _database.PutJsonAsync(_key, value);
            Assert.Equal(await content.ReadAsStringAsync(), await _database.GetStringAsync(_key));
        }

        await _database.PutAsync(_key, """{"FIRSTNAME":"Änn","Visits":"1"}""");
        Assert.Equal(Ann, await _database.GetJsonAsync<User>(_key, CancellationToken.None));
        await Assert.ThrowsAsync<JsonException>(async () => await _database.GetJsonAsync<int>(_key));
    }

    [Fact]
    public async Task Each_call_heeds_its_options_and_its_expiry()
    {
        await _database.PutJsonAsync(_key, new User("Bo", 1), Hour, _snakes);
        await _database.UpdateJsonAsync<User>(_key, Visit, keepExpiry: true, options: _snakes);
        await _database.TransactAsync(
            async tx => tx.PutJson(_key, Visit(await tx.GetJsonAsync<User>(_key, _snakes)), keepExpiry: true, options: _snakes));

        var record = await _database.ScanAsync(_key).SingleAsync();
        var expected = new User("Bo", 3);
        Assert.NotNull(record.ExpiresAt);
        Assert.Equal("""{"first_name":"Bo","visits":3}""", record.Value.ToString());
        Assert.Equal(record.Value, FlotillaBytes.Json(expected, _snakes));
        Assert.Equal(expected, record.Value.As<User>(_snakes));
        Assert.Equal(expected, await _database.GetJsonAsync<User>(_key, _snakes));

        static User Visit(User? user) => user! with { Visits = user.Visits + 1 };
    }

    [Fact]
    public async Task A_watch_reads_what_a_batch_has_written()
    {
        await foreach (var change in _database.WatchAsync(_key, new FlotillaWatchOptions { Heartbeat = TimeSpan.FromSeconds(1) }))
        {
            if (change.Kind == FlotillaChangeKind.Put)
            {
                Assert.Equal(Ann, change.Value.As<User>());
                break;
            }

            await _database.CommitAsync(new AtomicBatch().Put(_key, FlotillaBytes.Json(Ann)));
        }
    }

    [Fact]
    public void Each_call_warns_programs_that_are_trimmed() => Assert.All(
        typeof(FlotillaJson).GetMethods(BindingFlags.Public | BindingFlags.Static),
        static method =>
        {
            Assert.True(method.IsDefined(typeof(RequiresUnreferencedCodeAttribute)));
            Assert.True(method.IsDefined(typeof(RequiresDynamicCodeAttribute)));
        });

    private sealed record User(string FirstName, int Visits);
}
