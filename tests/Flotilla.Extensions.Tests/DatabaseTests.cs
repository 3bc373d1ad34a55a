using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Text.Json.Serialization;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Extensions.Tests;

/// <summary><see cref="FlotillaDatabase"/> with a real node.</summary>
public sealed partial class DatabaseTests(SharedCluster shared)
{
    private static readonly FlotillaWatchOptions Beating = new() { Heartbeat = TimeSpan.FromSeconds(5) };

    private readonly string _own = SharedCluster.NewPrefix();
    private readonly FlotillaDatabase _database = shared.Database;

    [Fact]
    public async Task Text_bytes_and_JSON_come_back_as_they_were_written()
    {
        byte[] key = [.. ((FlotillaBytes)_own).ToArray(), 0, 255], value = [254, 0];
        var version = await _database.PutAsync(key, value, TimeSpan.FromHours(1));
        await _database.PutAsync(_own + "é?#%", "grüße\n");
        await _database.PutAsync(_own + "ann", new User("Ann", 3), Json.Default.User);
        await _database.PutAsync(_own + "empty", "");

        Assert.Equal(new FlotillaRecord(key, value, version), await _database.GetAsync(key));
        Assert.Equal("grüße\n", await _database.GetStringAsync(_own + "é?#%"));
        Assert.Equal(new User("Ann", 3), await _database.GetAsync(_own + "ann", Json.Default.User));
        Assert.Equal("", await _database.GetStringAsync(_own + "empty"));
        Assert.Equal(new FlotillaRecord(key, value, version), await _database.ScanAsync(_own).FirstAsync());
        await Assert.ThrowsAnyAsync<ArgumentException>(async () => await _database.GetAsync(_own + '\ud800'));
    }

    [Theory, InlineData(false, 1), InlineData(false, 8), InlineData(true, 1)]
    public async Task An_expiry_is_shown_kept_changed_and_removed(bool isWrapped, int callers)
    {
        IFlotillaDatabase database = isWrapped ? new OwnDatabase(_database) : _database;
        var (hour, day) = (TimeSpan.FromHours(1), TimeSpan.FromDays(1));
        await Task.WhenAll(Enumerable.Range(0, callers).Select(i => _own + i).Select(async key =>
        {
            async Task<DateTimeOffset?> EndAsync() => (await database.GetAsync(key))!.ExpiresAt;
            Assert.False(await database.ExpireAsync(key, hour));
            Assert.Equal(2, await database.IncrementAsync(key, 2, hour));
            var end = (await EndAsync())!.Value;
            Assert.Equal(DateTimeOffset.UtcNow + hour, end, hour / 2);
            Assert.Equal((3, 4), (await database.IncrementAsync(key, 1, day), await database.IncrementAsync(key, 1, default)));
            Assert.Equal(8, await database.UpdateAsync(key, Json.Default.Int32, static count => 2 * count, keepExpiry: true));
            Assert.Null(await database.TryPutAsync(key, "0", RecordVersion.None, keepExpiry: true));
            Assert.Equal(end, (await database.ScanAsync(key).SingleAsync()).ExpiresAt);
            Assert.Equal(end, (await database.GetManyAsync([key]))[0]!.ExpiresAt);

            Assert.True(await database.ExpireAsync(key, timeToLive: null));
            Assert.Null(await EndAsync());
            Assert.True(await database.ExpireAsync(key, day));
            Assert.True(await EndAsync() > end + hour);
            await database.UpdateAsync(key, Json.Default.Int32, static count => count, default);
            Assert.Null(await EndAsync());
        }));
    }

    [Fact]
    public async Task A_hash_stays_one_with_another_expiry_and_may_outlive_the_calendar()
    {
        using var redis = await RedisConnection.OpenAsync(shared.RedisPort);
        await redis.CallAsync("HSET", _own, "a", "b");
        await redis.CallAsync("PEXPIREAT", _own, $"{long.MaxValue / 2}");
        Assert.Equal(9999, (await _database.GetAsync(_own))!.ExpiresAt!.Value.Year);
        await _database.ExpireAsync(_own, timeToLive: null);
        Assert.True(await _database.GetAsync(_own) is { Type: "hash", ExpiresAt: null });
    }

    [Theory, InlineData(false, 1100), InlineData(true, 3)]
    public async Task Many_keys_are_read_in_their_order_and_deleted_by_their_prefix(bool isWrapped, int count)
    {
        IFlotillaDatabase database = isWrapped ? new OwnDatabase(_database) : _database;
        var keys = Enumerable.Range(0, count).Select(i => $"{_own}a/{i},").Append(_own + "a").ToList();
        await Task.WhenAll(keys.Select(key => database.PutAsync(key, key).AsTask()));
        var records = await database.GetManyAsync(keys.Concat([_own, keys[0]]));
        Assert.Equal([.. keys, null, keys[0]], records.Select(static record => record?.Value.ToString()));
        Assert.Empty(await database.GetManyAsync([]));
        Assert.Equal((CallOutcome.Failed, "bad_request"), await FailureAsync(async () => await database.GetManyAsync([_own, ""])));

        await Assert.ThrowsAsync<ArgumentException>(async () => await database.DeletePrefixAsync(""));
        Assert.Equal(count, await database.DeletePrefixAsync(_own + "a/"));
        Assert.Equal(keys[^1], (await database.ScanAsync(_own).SingleAsync()).Key.ToString());
    }

    [Fact]
    public async Task A_missing_record_and_a_faster_writer_are_results()
    {
        Assert.Null(await _database.GetAsync(_own));
        Assert.False(await _database.DeleteAsync(_own));
        var first = (await _database.TryPutAsync(_own, "1", RecordVersion.None))!.Value;
        Assert.False(await _database.TryAddAsync(_own, "other"));
        var second = (await _database.TryPutAsync(_own, "2", first))!.Value;
        Assert.True(second > first);
        Assert.Null(await _database.TryPutAsync(_own, "other", first));
        Assert.False(await _database.TryDeleteAsync(_own, first));
        Assert.False(await _database.TryDeleteAsync(_own, RecordVersion.None));
        Assert.True(await _database.TryDeleteAsync(_own, second));
        Assert.False(await _database.TryDeleteAsync(_own, second));
        Assert.Null(await _database.TryPutAsync(_own, "other", second));
    }

    [Fact]
    public async Task Every_other_failure_is_an_exception_with_its_outcome_and_code()
    {
        await _database.PutAsync(_own, "text");
        Assert.Equal((CallOutcome.Failed, "bad_request"), await FailureAsync(async () => await _database.IncrementAsync(_own)));
        var large = new byte[1_100_000];
        Assert.Equal((CallOutcome.Failed, "too_large"), await FailureAsync(async () => await _database.PutAsync(_own, large)));
        Assert.Equal(
            (CallOutcome.Failed, "bad_request"),
            await FailureAsync(async () => await _database.WatchAsync(_own, new() { Heartbeat = TimeSpan.FromMinutes(1) }).FirstAsync()));

        using var balancer = new Balancer(shared.Cluster.Nodes[0].Address);
        balancer.Close();
        using var down = SharedCluster.Connect($"{balancer.Address},timeout=300ms", new ManualClock(Pauses.Skipped));
        Assert.Equal(CallOutcome.Unavailable, (await FailureAsync(async () => await down.ScanAsync("").CountAsync())).Outcome);
        Assert.Equal(CallOutcome.Unavailable, (await FailureAsync(async () => await down.WatchAsync("").FirstAsync())).Outcome);
        Assert.NotEqual(CallOutcome.Failed, (await FailureAsync(async () => await down.IncrementAsync(_own))).Outcome);
    }

    [Fact]
    public async Task A_bad_call_does_not_fail_the_calls_beside_it()
    {
        var good = Enumerable.Range(0, 50).Select(i => _database.IncrementAsync(_own).AsTask()).ToList();
        var bad = _database.PutAsync("", "no key").AsTask();
        var alsoBad = _database.PutAsync(_own + "x", "no life", TimeSpan.FromSeconds(-1)).AsTask();
        Assert.Equal(Enumerable.Range(1, 50).Select(static sum => (long)sum), (await Task.WhenAll(good)).Order());
        Assert.Equal(CallOutcome.Failed, (await FailureAsync(() => bad)).Outcome);
        Assert.Equal(CallOutcome.Failed, (await FailureAsync(() => alsoBad)).Outcome);
    }

    [Fact]
    public async Task Updates_of_many_writers_lose_nothing()
    {
        await Task.WhenAll(Enumerable.Range(0, 20).Select(async _ =>
            await _database.UpdateAsync(_own, Json.Default.User, static user => new User("Ann", (user?.Visits ?? 0) + 1))));
        Assert.Equal(20, (await _database.GetAsync(_own, Json.Default.User))!.Visits);
    }

    [Fact]
    public async Task A_batch_takes_effect_whole_or_names_the_check_that_failed()
    {
        var (order, balance) = ($"{{{_own}}}order", $"{{{_own}}}balance");
        var batch = new AtomicBatch().Increment(balance, -5).CheckAbsent(order).Put(order, "book").Increment(balance, -1);
        var first = await _database.CommitAsync(batch);
        Assert.True(first.Committed);
        Assert.Equal([-5, -6], first.Sums);
        Assert.Equal(first.Version, (await _database.GetAsync(order))!.Version);
        Assert.Equal(new AtomicStep.Check(order, RecordVersion.None), (await _database.CommitAsync(batch)).FailedCheck);
        Assert.Equal("-6", await _database.GetStringAsync(balance));
    }

    [Fact]
    public async Task A_scan_returns_all_pages_in_order()
    {
        var keys = Enumerable.Range(0, 2500).Select(i => $"{_own}{i:D4}").ToList();
        await Task.WhenAll(keys.Select(key => _database.PutAsync(key, "x").AsTask()));
        Assert.Equal(keys, await _database.ScanAsync(_own).Select(static record => record.Key.ToString()).ToListAsync());
    }

    [Fact]
    public async Task A_watch_says_when_it_has_begun_and_continues_from_a_cursor()
    {
        var begun = await _database.WatchAsync(_own, Beating).FirstAsync();
        Assert.Equal(FlotillaChangeKind.Heartbeat, begun.Kind);
        await _database.PutAsync(_own, "one");
        await _database.DeleteAsync(_own);
        await _database.PutAsync(_own, "two", TimeSpan.FromMilliseconds(1));

        var changes = await _database.WatchAsync(_own, new() { From = begun.Cursor }).Take(4).ToListAsync();
        Assert.Equal(["Put one", "Delete ", "Put two", "Expire "], changes.Select(static change => $"{change.Kind} {change.Value}"));
        var bare = await _database.WatchAsync(_own, new() { From = changes[1].Cursor, WithoutValues = true }).FirstAsync();
        Assert.Equal((ValueDigest.Of("two"u8), "", changes[2].Version), (bare.Digest, bare.Value.ToString(), bare.Version));
    }

    [Fact]
    public async Task Disposing_ends_watches_and_calls()
    {
        var database = SharedCluster.Connect(shared.Cluster.ConnectionString);
        var watching = database.WatchAsync(_own).CountAsync().AsTask();
        database.Dispose();
        await Assert.ThrowsAsync<ObjectDisposedException>(() => watching);
        await Assert.ThrowsAsync<ObjectDisposedException>(async () => await database.GetAsync(_own));
    }

    [Fact]
    public async Task A_caller_that_blocks_its_only_thread_gets_its_answers()
    {
        using var database = SharedCluster.Connect(shared.Cluster.ConnectionString);
        var blocking = Task.Factory.StartNew(
            () => (database.IncrementAsync(_own).AsTask().Result, database.ScanAsync(_own).ToBlockingEnumerable().Count(),
                database.WatchAsync(_own, Beating).ToBlockingEnumerable().First().Kind),
            CancellationToken.None,
            TaskCreationOptions.None,
            new ConcurrentExclusiveSchedulerPair().ExclusiveScheduler);
        Assert.Equal((1, 1, FlotillaChangeKind.Heartbeat), await blocking.WaitAsync(TimeSpan.FromMinutes(1)));
    }

    [Fact]
    public async Task Calls_have_spans_and_durations_without_their_keys()
    {
        using var parent = new Activity("test").Start();
        ConcurrentQueue<string> spans = [], durations = [];
        using var traces = new ActivityListener
        {
            ShouldListenTo = static source => source.Name == FlotillaDatabase.TelemetryName,
            Sample = (ref span) => span.Parent.TraceId == parent.TraceId ? ActivitySamplingResult.AllData : ActivitySamplingResult.None,
            ActivityStopped = span => spans.Enqueue($"{span.DisplayName} {span.Kind} {span.Status} {string.Join(' ', span.TagObjects)}"),
        };
        ActivitySource.AddActivityListener(traces);
        using var meters = new MeterListener();
        meters.InstrumentPublished = static (instrument, listener) => listener.EnableMeasurementEvents(instrument);
        meters.SetMeasurementEventCallback<double>((instrument, _, tags, _) =>
            durations.Enqueue($"{instrument.Name} {instrument.Unit} {string.Join(' ', tags.ToArray())}"));
        meters.Start();

        await _database.PutAsync(_own, "secret");
        await FailureAsync(async () => await _database.IncrementAsync(_own));

        var (host, port) = shared.Cluster.Nodes[0].Address;
        string Tags(string name) =>
            $"[db.system.name, flotilla] [db.operation.name, {name}] [server.address, {host}] [server.port, {port}]";
        var failed = $"{Tags("INCREMENT")} [error.type, bad_request] [db.response.status_code, bad_request]";
        Assert.Equal([$"PUT Client Unset {Tags("PUT")}", $"INCREMENT Client Error {failed}"], spans);
        Assert.Contains($"db.client.operation.duration s {failed}", durations);
    }

    [Fact]
    public void A_connection_string_has_addresses_and_options()
    {
        using var database = FlotillaDatabase.Connect(" kv1:8001, http://[::1]:8002/,Timeout =1.5s,connectTimeout=200ms,autoBatch=false,");
        var options = database.Client.Options;
        Assert.Equal([new HostPort("kv1", 8001), new HostPort("::1", 8002)], options.Endpoints);
        Assert.Equal((1500, 200), (options.Timeout.TotalMilliseconds, options.ConnectTimeout.TotalMilliseconds));
        Assert.Equal((true, false, true, null), (options.DirectRouting, options.AutoBatch, options.ExactlyOnce, options.Credentials));
        using var secure = FlotillaDatabase.Connect("https://kv1:8001");
        Assert.NotNull(secure.Client.Options.Credentials);
    }

    [Theory]
    [InlineData("", "no address")]
    [InlineData("timeout=1s", "no address")]
    [InlineData("kv1", "HOST:PORT")]
    [InlineData("kv1:8001,timeout=5000", "such as 500ms")]
    [InlineData("kv1:8001,timeout=0s", "from 1ms")]
    [InlineData("kv1:8001,autoBatch=yes", "true or false")]
    [InlineData("kv1:8001,password=secret", "no option 'password'; use token")]
    [InlineData("kv1:8001;kv2:8001", "by commas")]
    [InlineData("kv1:8001 token=secret", "by commas")]
    [InlineData("kv1:8001,timeout=5s;token=secret", "by commas")]
    [InlineData("kv1:8001,ca=ca.crt token=secret", "by commas")]
    [InlineData("kv1:8001,tokenFile=ann.secret0123456789012345678901234567890123456", "token=")]
    [InlineData("kv1:8001,token:ann.secret0123456789012345678901234567890123456", "not a port")]
    [InlineData("Server=kv1:8001", "without a name")]
    [InlineData("redis://:secret@kv1:6379/0", "HTTP port")]
    [InlineData("http://kv1:8001/?token=secret", "ends with its port")]
    [InlineData("kv1:8001,ssl=true", "ca=FILE")]
    [InlineData("kv1:8001,token=secret,tokenFile=a", "only one")]
    [InlineData("https://ann:secret@kv1:8001", "tokenFile")]
    public void A_wrong_connection_string_says_what_is_wrong_and_shows_no_secret(string text, string problem)
    {
        var message = Assert.Throws<FormatException>(() => FlotillaDatabase.Connect(text)).Message;
        Assert.Contains(problem, message, StringComparison.Ordinal);
        Assert.DoesNotContain("secret", message, StringComparison.Ordinal);
    }

    [Fact]
    public void Versions_are_ordered_by_their_numbers()
    {
        Assert.True(RecordVersion.Parse("1.0.9.5") < RecordVersion.Parse("1.0.10.0"));
        Assert.Equal("2.1766000000.3.18446744073709551615", RecordVersion.Parse("2.1766000000.3.18446744073709551615").ToString());
        string?[] wrong = [null, "", "1.2.3", "1.2.3.4.5", "1.2.3.-4", "1.2.3.4\r\n"];
        Assert.All(wrong, static text => Assert.False(RecordVersion.TryParse(text, out _)));
    }

    private static async Task<(CallOutcome Outcome, string Code)> FailureAsync(Func<Task> call)
    {
        var failure = await Assert.ThrowsAsync<FlotillaException>(call);
        return (failure.Outcome, failure.Code);
    }

    private sealed record User(string Name, int Visits);

    [JsonSerializable(typeof(User))]
    private sealed partial class Json : JsonSerializerContext;
}
