using System.Text;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Redis;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Server.Tests.Http;
using Flotilla.Testing;
using Flotilla.Testing.Machines;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Tests.Redis;

/// <summary>
/// Clients with pending messages or replies keep no permission that was revoked, and cost no other client its connection.
/// </summary>
public sealed class BacklogTests : IAsyncDisposable
{
    private const int MiB = 1 << 20;

    private static readonly TimeSpan Timeout = FakeAccess.Timeout;
    private static readonly string Long = new('x', MiB);

    private readonly FakeAccess _access = new();
    private readonly FakeGateway _store = new();
    private readonly List<RedisConnection> _clients = [];
    private RedisServer _server = null!;

    public ValueTask DisposeAsync()
    {
        _clients.ForEach(static client => client.Dispose());
        return _server.DisposeAsync();
    }

    [Theory]
    [InlineData("removed")]
    [InlineData("revoked")]
    [InlineData("ended")]
    public async Task A_subscriber_whose_permissions_end_gets_no_message_that_waits_for_it(string how)
    {
        await StartAsync(128, hasUsers: true);
        await _access.AddAsync("ann", "read a");
        var token = (await _access.Users.AddTokenAsync("ann", TimeSpan.FromHours(1), Timeout)).Token!;
        var subscriber = await ConnectAsync($"AUTH {token}", "SUBSCRIBE news");
        var release = new TaskCompletionSource<string?>();
        Give("1", ISubscribers.Released);
        Give("2", release.Task);
        Assert.Equal("*[$message $news $1]", await subscriber.ReadAsync());

        _access.Clock.Now += TimeSpan.FromHours(how == "ended" ? 1 : 0);
        await (how == "removed" ? _access.Users.RemoveAsync("ann", Timeout)
            : how == "revoked" ? _access.Users.RevokeAsync("ann", exceptNewest: false, Timeout) : Task.CompletedTask);
        release.SetResult(null);
        Assert.Null(await subscriber.ReadAsync());
    }

    [Fact]
    public async Task A_removed_user_is_disconnected_without_a_message_and_one_with_a_new_token_stays()
    {
        await StartAsync(128, hasUsers: true);
        var ann = await ConnectAsync($"AUTH {await _access.AddAsync("ann", "read a")}", "SUBSCRIBE news");
        var bob = await ConnectAsync($"AUTH {await _access.AddAsync("bob", "read a")}", "HELLO 3", "SUBSCRIBE news");
        Assert.Equal("+OK", await bob.CallAsync("AUTH", (await _access.Users.AddTokenAsync("bob", null, Timeout)).Token!));
        await _access.Users.RevokeAsync("bob", exceptNewest: true, Timeout);
        await _access.Users.RemoveAsync("ann", Timeout);
        Assert.Null(await ann.ReadAsync());
        Give("1", ISubscribers.Released);
        Assert.Equal(">[$message $news $1]", await bob.ReadAsync());
    }

    [Fact]
    public async Task A_transaction_is_checked_by_the_permissions_at_its_end()
    {
        await StartAsync(128, hasUsers: true);
        var client = await ConnectAsync($"AUTH {await _access.AddAsync("ann", "write a")}", "MULTI", "SET a 1");
        await _access.AddAsync("ann", "write b");
        Assert.Contains("NOPERM", await client.CallAsync("EXEC"), StringComparison.Ordinal);
        Assert.Empty(_store.Writes);
    }

    [Fact]
    public async Task A_long_reply_ends_with_the_permission_to_read_its_keys()
    {
        await StartAsync(128, hasUsers: true);
        var client = await ConnectAsync($"AUTH {await _access.AddAsync("ann", "write a")}", $"SET a {Long}");
        var read = new TaskCompletionSource<Answer>();
        var answer = await _store.GetAsync("a"u8.ToArray(), default);
        _store.OnGet = _ => new ValueTask<Answer>(read.Task);
        await client.SendAsync("GET", "a");
        await _store.ReadsAsync(2);
        await _access.AddAsync("ann", "write b");
        read.SetResult(answer);
        Assert.Null(await client.ReadAsync());
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Subscribers_that_read_nothing_are_closed_when_the_shared_limit_is_reached_and_one_that_reads_is_not()
    {
        await StartAsync(8);
        var (reader, publisher) = (await ConnectAsync("SUBSCRIBE prices"), await ConnectAsync());
        for (var i = 0; i < 4; i++)
        {
            await ConnectAsync($"SUBSCRIBE logs{i}");
        }

        for (var round = 0; await publisher.CallAsync("PUBSUB", "CHANNELS", "logs*") != "*[]"; round++)
        {
            Assert.InRange(round, 0, 1000);
            await publisher.CallAsync("PUBLISH", $"logs{round % 4}", Long[..(MiB / 2)]);
            Assert.Equal(":1", await publisher.CallAsync("PUBLISH", "prices", Long));
            Assert.Equal($"*[$message $prices ${Long}]", await reader.ReadAsync());
        }

        await Claim.WithinAsync(0.01, () => _server.Subscribers.WaitingBytes == 0, "the memory is free");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_unsent_bytes_of_stalled_subscribers_count_as_memory_and_those_beyond_the_limit_are_disconnected()
    {
        var memory = await StartAsync(2);
        for (var i = 0; i < 30; i++)
        {
            await ConnectAsync("SUBSCRIBE news");
        }

        Assert.Equal(30, Give(Long, ISubscribers.Released));
        await Claim.PassAsync(0.9);
        Assert.Equal(30, _server.Clients.Count);
        await Claim.PassAsync(0.2);
        Assert.InRange(_server.Clients.Count, 1, 24);
        Assert.InRange(memory.Held, _server.Clients.Count * (64 << 10), memory.MaxBytes);

        _clients.ForEach(static client => client.Dispose());
        await Claim.WithinAsync(0.1, () => memory.Held == 0, "the memory is free");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_large_read_waits_for_answers_that_are_being_read_but_not_for_stalled_ones()
    {
        await StartAsync(8);
        var memory = new RequestMemory(8 * MiB);
        memory.Take(5 * MiB);
        using var unread = memory.AwaitClient(static () => 5 * MiB, static () => { });
        var turn = memory.BeginPageAsync().AsTask();
        await Claim.PassAsync(1.9);
        Assert.False(turn.IsCompleted);
        await Claim.PassAsync(0.2);
        Assert.True(turn.IsCompleted);
        (await turn)!.Dispose();
        Assert.True(memory.BeginPageAsync().AsTask().IsCompleted);
    }

    [Fact]
    public async Task A_long_message_counts_once_however_many_subscribers_it_has()
    {
        await StartAsync(4);
        for (var i = 0; i < 10; i++)
        {
            await ConnectAsync("SUBSCRIBE news");
        }

        var release = new TaskCompletionSource<string?>();
        Assert.Equal(10, Give(Long, release.Task));
        release.SetResult(null);
        foreach (var subscriber in _clients)
        {
            Assert.Equal($"*[$message $news ${Long}]", await subscriber.ReadAsync());
        }
    }

    [Fact]
    public async Task A_client_with_many_subscriptions_leaves_capacity_for_those_of_others()
    {
        await StartAsync(1);
        var (greedy, other) = (await ConnectAsync(), await ConnectAsync());
        for (var i = 0; await greedy.CallAsync("SUBSCRIBE", $"{i:0000}") is ['*', ..]; i++)
        {
            Assert.InRange(i, 0, 2000);
        }

        Assert.Equal("*[$subscribe $news :1]", await other.CallAsync("SUBSCRIBE", "news"));
    }

    [Fact]
    public async Task A_held_message_is_not_sent_after_a_loss_even_to_a_client_that_unsubscribes()
    {
        await StartAsync(128);
        var subscriber = await ConnectAsync("SUBSCRIBE news");
        var release = new TaskCompletionSource<string?>();
        Give("1", release.Task);
        await subscriber.SendAsync("UNSUBSCRIBE");
        _server.Subscribers.Miss("this node answered node n2 too late");
        release.SetResult(null);
        Assert.Null(await subscriber.ReadAsync());
    }

    [Fact]
    public async Task A_loss_from_before_a_subscription_does_not_concern_it()
    {
        await StartAsync(128);
        var subscriber = await ConnectAsync("SUBSCRIBE news");
        _server.Subscribers.Miss("messages of node n2 did not arrive", TimeSpan.FromDays(1));
        Assert.Equal("*[$pong $]", await subscriber.CallAsync("PING"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_client_that_reads_no_replies_is_closed_when_another_needs_its_memory()
    {
        var memory = await StartAsync(64);
        var (deaf, other) = (await ConnectAsync($"SET a {Long}"), await ConnectAsync());
        await deaf.WriteAsync(string.Concat(Enumerable.Repeat("GETRANGE a 0 -1\r\n", 100)));

        // All memory is granted once the deaf client is given up, and only while it holds some.
        await Claim.WithinAsync(
            0.1,
            () =>
            {
                _access.Clock.Now += TimeSpan.FromSeconds(2);
                if (memory.Held > 0 && memory.TryTake(memory.MaxBytes))
                {
                    memory.Return(memory.MaxBytes);
                }

                return _server.Clients.Count == 1;
            },
            "the deaf client is closed");
        Assert.Equal($"${Long}", await other.CallAsync("GETRANGE", "a", "0", "-1"));
    }

    [Fact]
    public async Task A_message_that_is_missed_closes_only_its_own_subscribers()
    {
        await StartAsync(128);
        var (direct, byPattern) = (await ConnectAsync("SUBSCRIBE news"), await ConnectAsync("PSUBSCRIBE n*"));
        var other = await ConnectAsync("SUBSCRIBE sport", "SUBSCRIBE __Booksleeve_MasterChanged");
        var release = new TaskCompletionSource<string?>();
        Give("1", release.Task);
        Give("2", ISubscribers.Released);
        Give("3", release.Task, "__Booksleeve_MasterChanged");
        Give("4", ISubscribers.Released, "sport");
        release.SetResult("this node answered node n2 too late");
        Assert.Null(await direct.ReadAsync());
        Assert.Null(await byPattern.ReadAsync());
        Assert.Equal("*[$message $sport $4]", await other.ReadAsync());
    }

    [Fact]
    public async Task A_subscriber_that_has_missed_a_message_gets_none_that_is_released_afterwards()
    {
        await StartAsync(128);
        var subscriber = await ConnectAsync("SUBSCRIBE news");
        var release = new TaskCompletionSource<string?>();
        Give("newer", release.Task);
        Give("older", Task.FromResult<string?>("this node answered node n2 too late"));
        _server.Subscribers.CloseMissed();
        release.SetResult(null);
        Assert.Null(await subscriber.ReadAsync());
    }

    [Theory]
    [InlineData(3, "news")]
    [InlineData(5, "sport")]
    public async Task No_evict_spares_the_subscriber_that_is_furthest_behind_unless_it_takes_half_of_the_memory(int count, string stays)
    {
        await StartAsync(8);
        var (spared, other) = (await ConnectAsync("CLIENT NO-EVICT on", "SUBSCRIBE news"), await ConnectAsync("SUBSCRIBE sport"));
        var release = new TaskCompletionSource<string?>();
        for (var i = 0; i < 8; i++)
        {
            Give(Long, release.Task, i < count ? "news" : "sport");
        }

        release.SetResult(null);
        Assert.Equal($"*[$message ${stays} ${Long}]", await (stays == "news" ? spared : other).ReadAsync());
        Assert.Null(await (stays == "news" ? other : spared).ReadAsync());
    }

    [Fact]
    public async Task No_evict_spares_a_client_that_reads_no_replies()
    {
        var memory = await StartAsync(128);
        var deaf = await ConnectAsync("CLIENT NO-EVICT on", $"SET a {Long}");
        await deaf.WriteAsync(string.Concat(Enumerable.Repeat("GETRANGE a 0 -1\r\n", 40)));
        for (var i = 0; i < 40; i++)
        {
            _access.Clock.Now += TimeSpan.FromSeconds(2);
            memory.Return(memory.TryTake(1, limit: memory.Held) ? 1 : 0); // One byte more than there is.
            Assert.Equal($"${Long}", await deaf.ReadAsync());
        }
    }

    private int Give(string text, Task<string?> release, string channel = "news") =>
        _server.Subscribers.Take(new ChannelMessage(Encoding.ASCII.GetBytes(channel), Encoding.ASCII.GetBytes(text)), release);

    private async Task<RequestMemory> StartAsync(int memoryMiB, bool hasUsers = false)
    {
        var memory = new RequestMemory(memoryMiB * MiB, _access.Clock);
        var options = new RedisServerOptions(new RequestLimits { Memory = memory })
        {
            Listen = new HostPort("127.0.0.1", 0),
            SubscriptionBytes = memory.MaxBytes / 2,
        };
        _server = await RedisServer.StartAsync(options, NullLoggerFactory.Instance, TestContext.Current.CancellationToken);
        _server.Serve(new Served(_store, hasUsers ? _access.Authorizer() : null) { Probes = new FakeProbes() });
        return memory;
    }

    private async Task<RedisConnection> ConnectAsync(params string[] commands)
    {
        var client = await RedisConnection.OpenAsync(_server.Address!.Value.Port);
        _clients.Add(client);
        foreach (var command in commands)
        {
            Assert.NotEqual('-', (await client.CallAsync(command.Split(' ')))![0]);
        }

        return client;
    }
}
