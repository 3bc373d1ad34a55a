using Flotilla.Contracts;

namespace Flotilla.Client.Tests;

/// <summary>More calls at once than the client has connections.</summary>
[Trait("Hazard", "108")]
public sealed class Bursts : ClientTest
{
    private const int Connections = 8;
    private const int Many = 50;

    private readonly TaskCompletionSource _release = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public Bursts() => Clock = new ManualClock();

    [Fact]
    public async Task Each_slow_group_takes_half_of_what_is_free_and_its_waiters_are_served_in_order()
    {
        var limit = new ConnectionLimit(most: 16, Clock);
        var held = Enumerable.Range(1, 5).Select(shard => TakeAll(limit, Group(shard))).ToList();
        Assert.Equal([8, 4, 2, 1, 1], held.Select(static permits => permits.Count));

        var first = limit.AcquireAsync(Group(5), Seconds(1), Token).AsTask();
        var second = limit.AcquireAsync(Group(5), Seconds(1), Token).AsTask();
        var ofBusyGroup = limit.AcquireAsync(Group(1), Seconds(1), Token).AsTask();
        held[4][0].Dispose();
        (await first)!.Value.Dispose();
        Assert.NotNull(await second);
        Clock.Advance(Seconds(1));
        Assert.Null(await ofBusyGroup);
    }

    [Fact]
    public void Transactions_of_a_slow_shard_with_many_others_leave_connections_for_calls_of_one_shard()
    {
        var limit = new ConnectionLimit(most: 128, Clock);
        var wide = Enumerable.Range(1, 60).Sum(other => TakeAll(limit, Group(other) with { Shards = 1 | (1UL << other) }).Count);
        Assert.Equal((96, 16), (wide, TakeAll(limit, Group(1)).Count));
    }

    [Fact]
    public async Task A_batch_whose_callers_have_all_given_up_is_not_sent()
    {
        await using var server = await HoldingAsync();
        using var client = Make(server, static o => o with { MaxConnections = 2, DirectRouting = true, AutoBatch = true });
        await client.GetAsync(Key, cancel: Token);
        var slow = client.IncrementAsync(Key, cancel: Token).AsTask();
        using var giveUp = new CancellationTokenSource();
        var calls = Burst(() => client.IncrementAsync(Key, cancel: giveUp.Token));
        Clock.Advance(Seconds(0.05));
        await Clock.TimerAsync(Seconds(7.95));
        await giveUp.CancelAsync();
        Assert.All(await Task.WhenAll(calls), static sum => Assert.Equal("interrupted", sum.Error!.Code));
        _release.SetResult();
        Assert.Equal((1, 2), ((await slow).Value, (await client.IncrementAsync(Key, cancel: Token)).Value));
    }

    [Fact]
    public async Task Calls_beyond_the_limit_wait_and_all_succeed()
    {
        await using var server = await HoldingAsync();
        using var client = Limited(server);
        var calls = Burst(() => client.IncrementAsync(Key, cancel: Token));
        await server.UntilAsync(() => Writes(server) >= Connections / 2, "the first calls have arrived");
        _release.SetResult();
        Assert.Equal(Enumerable.Range(1, Many), (await Task.WhenAll(calls)).Select(static sum => (int)sum.Value).Order());
    }

    [Fact]
    public async Task Callers_that_give_up_send_a_slow_node_nothing_more()
    {
        await using var server = await HoldingAsync();
        using var client = Limited(server);
        for (var round = 0; round < 3; round++)
        {
            using var giveUp = new CancellationTokenSource();
            var calls = Burst(() => client.IncrementAsync(Key, cancel: giveUp.Token));
            await server.UntilAsync(() => Writes(server) >= Connections / 2, "the first calls have arrived");

            // This read passes the server after all writes that were sent before it.
            await client.GetAsync(Bytes("other"), cancel: Token);
            await giveUp.CancelAsync();
            await Task.WhenAll(calls.Select(static call => Record.ExceptionAsync(() => call).AsTask()));
        }

        // Those sent before the client knew the shards count as another group.
        Assert.InRange(Writes(server), Connections / 2, Connections - 1);
        _release.SetResult();
        Assert.Equal(CallOutcome.Ok, (await client.IncrementAsync(Key, cancel: Token)).Outcome);
    }

    [Fact]
    public async Task A_write_that_waits_too_long_is_certainly_not_written()
    {
        await using var server = await HoldingAsync();
        using var client = Make(server, static o => o with { MaxConnections = 2, DirectRouting = true, WriteAttemptTimeout = Seconds(9) });
        var slow = client.PutAsync(Key, Value, cancel: Token).AsTask();
        await server.UntilAsync(() => Writes(server) == 1, "the first write has arrived");
        var waiting = client.PutAsync(Key, Value, cancel: Token).AsTask();
        await Clock.PassAsync(Seconds(8));
        Assert.Equal((CallOutcome.Unavailable, "timeout"), ((await waiting).Outcome, (await waiting).Error!.Code));
        Assert.Contains("maxConnections", (await waiting).Error!.Message, StringComparison.Ordinal);
        _release.SetResult();
        Assert.Equal((CallOutcome.Ok, 1), ((await slow).Outcome, Writes(server)));
    }

    [Theory]
    [InlineData(false, false), InlineData(false, true), InlineData(true, false), InlineData(true, true)]
    public async Task A_slow_shard_holds_up_no_call_for_another_one(bool isDirect, bool isBatched)
    {
        await using var server = await NodeProxy.StartAsync(Clock, shards: 2);
        var (slow, healthy) = (server.KeyIn(shard: 1), server.KeyIn(shard: 2));
        server.Script = seen => seen.Key == slow ? new Twist.Wait(_release.Task) : null;
        using var client = Make(server, o => o with { MaxConnections = 4 * Connections, DirectRouting = isDirect, AutoBatch = isBatched });

        // The first call for the healthy shard may share its turn with calls for the slow one.
        var held = Burst(() => client.IncrementAsync(Bytes(slow), cancel: Token));
        var first = client.IncrementAsync(Bytes(healthy), cancel: Token);
        Clock.Advance(Seconds(0.05));
        Assert.Equal(1, (await first).Value);

        var mixed = Burst(() =>
        {
            held.Add(client.IncrementAsync(Bytes(slow), cancel: Token).AsTask());
            return client.IncrementAsync(Bytes(healthy), cancel: Token);
        });
        Assert.All(await Task.WhenAll(mixed), static sum => Assert.Equal(CallOutcome.Ok, sum.Outcome));
        Assert.DoesNotContain(held, static call => call.IsCompleted);
        _release.SetResult();
        Assert.All(await Task.WhenAll(held), static sum => Assert.Equal(CallOutcome.Ok, sum.Outcome));
    }

    [Fact]
    public async Task Watches_that_wait_to_be_accepted_count_against_the_limit()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = static seen => seen.Path == "/watch" ? new Twist.Hang(Apply: false) : null;
        using var database = new FlotillaDatabase(
            new FlotillaClientOptions { Endpoints = [server.Address], TimeProvider = Clock, MaxConnections = Connections });
        using var stop = new CancellationTokenSource();
        var watches = Burst(() => database.WatchAsync("a", cancel: stop.Token).FirstAsync(stop.Token));
        await server.UntilAsync(() => server.Requests.Count >= Connections / 2, "the first watches have arrived");
        await database.PutAsync("a", "1", cancel: Token);
        Assert.Equal(Connections / 2, server.Requests.Count(static seen => seen.Path == "/watch"));
        await stop.CancelAsync();
        await Assert.AllAsync(watches, static watch => Assert.ThrowsAnyAsync<OperationCanceledException>(() => watch));
    }

    [Fact]
    public void A_program_that_keeps_many_idle_connections_may_use_as_many_for_one_shard()
    {
        var options = new FlotillaClientOptions { Endpoints = [new HostPort("kv1", 8001)] };
        Assert.Equal((128, 2000), (options.MaxConnections, (options with { MaxIdleConnections = 1000 }).MaxConnections));
        Assert.Throws<ArgumentOutOfRangeException>(() => options with { MaxConnections = 0 });
    }

    private static RequestGroup Group(int shard) => new(1UL << shard, IsWrite: true, IsSimple: false);

    private static List<ConnectionLimit.Permit> TakeAll(ConnectionLimit limit, RequestGroup group)
    {
        var permits = new List<ConnectionLimit.Permit>();
        while (limit.TryAcquire(group) is { } permit)
        {
            permits.Add(permit);
        }

        return permits;
    }

    private static List<Task<T>> Burst<T>(Func<ValueTask<T>> call) => [.. Enumerable.Range(0, Many).Select(_ => call().AsTask())];

    private static int Writes(NodeProxy server) => server.Requests.Count(static seen => seen.Method != "GET");

    private FlotillaClient Limited(NodeProxy server) => Make(server, static o => o with { MaxConnections = Connections });

    /// <summary>A node that answers no write until it is released.</summary>
    private async Task<NodeProxy> HoldingAsync()
    {
        var server = await NodeProxy.StartAsync(Clock);
        server.Script = seen => seen.Method == "GET" ? null : new Twist.Wait(_release.Task);
        return server;
    }
}
