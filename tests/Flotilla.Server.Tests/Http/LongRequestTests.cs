using System.Text;
using Flotilla.Contracts;
using Flotilla.Data;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Http;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Server.Tests.Http;

/// <summary>
/// Requests that last as long as their client likes: they keep no permission that was revoked, and no memory that others need.
/// </summary>
public sealed class LongRequestTests
{
    private static readonly TimeSpan Timeout = FakeAccess.Timeout;

    private readonly FakeAccess _access = new();

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Theory]
    [InlineData("PUT /kv/a", "application/json", """{"value":"1"}""")]
    [InlineData("PUT /users/ann", "application/json", """{"rights":["admin"]}""")]
    [InlineData("POST /raft/leave", "application/x-www-form-urlencoded", "nodeid=n2")]
    public async Task A_body_that_arrives_after_its_user_was_removed_changes_nothing(string request, string type, string body)
    {
        await _access.AddAsync("root", "admin");
        var token = await _access.AddAsync("ann", "admin", "operate", "write a");
        await using var door = await HttpFixture.StartAsync(authorizer: _access.Authorizer(), users: _access.Users);
        using var client = await door.ConnectAsync();
        var head = $"{request} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\nExpect: 100-continue\r\n"
            + $"Content-Type: {type}\r\nContent-Length: {body.Length}\r\n\r\n";
        await client.GetStream().WriteAsync(Encoding.ASCII.GetBytes(head), Cancel);
        Assert.StartsWith("HTTP/1.1 100 ", await HttpFixture.ReadAsync(client, "\r\n\r\n"), StringComparison.Ordinal);

        await _access.Users.RemoveAsync("ann", Timeout);
        await client.GetStream().WriteAsync(Encoding.ASCII.GetBytes(body), Cancel);
        Assert.Matches("^HTTP/1.1 40[13] ", await HttpFixture.ReadAsync(client, "\r\n\r\n"));
        Assert.Empty(door.Gateway.Writes);
        Assert.DoesNotContain(_access.Users.All.Users, static user => user.Name == "ann");
    }

    [Theory]
    [InlineData("")]
    [InlineData("&node=n2")]
    public async Task A_backup_ends_with_the_permission_to_take_it(string relay)
    {
        var token = await _access.AddAsync("ann", "operate");
        var backups = new Backups(() => _access.AddAsync("ann", "read a"));
        await using var second = await StartAsync(new Served(new FakeGateway(), cluster: FakeCluster.Services()) { Backups = backups });
        var status = Statuses.Node();
        status = status with { Nodes = [.. status.Nodes.Select(node => node with { Http = second.Addresses[0].ToString() })] };
        await using var first = await StartAsync(
            new Served(new FakeGateway { Status = status }, _access.Authorizer(), FakeCluster.Services()) { Backups = backups });
        using var client = new HttpClient { DefaultRequestHeaders = { Authorization = new("Bearer", token) } };
        var failure = await Assert.ThrowsAsync<HttpRequestException>(
            () => client.GetByteArrayAsync(new Uri($"{first.Url}/backup?shard=1{relay}"), Cancel));
        Assert.Null(failure.StatusCode);
    }

    [Fact]
    public void The_clients_that_have_waited_longest_give_up_their_memory_and_only_if_that_is_enough()
    {
        var memory = new RequestMemory(100, _access.Clock);
        List<string> closed = [];
        IDisposable Wait(string name, long bytes)
        {
            Assert.True(memory.TryTake(bytes));
            return memory.AwaitClient(() => bytes, () => closed.Add(name));
        }

        Wait("done", 10).Dispose();
        using var first = Wait("first", 30);
        using var second = Wait("second", 30);
        Assert.False(memory.TryTakeForAnswer(40));

        _access.Clock.Now += TimeSpan.FromSeconds(1);
        using var young = Wait("young", 30);
        Assert.False(memory.TryTake(10));
        Assert.False(memory.TryTakeForAnswer(61));
        Assert.Empty(closed);
        Assert.True(memory.TryTakeForAnswer(30));
        memory.Return(30);

        _access.Clock.Now += TimeSpan.FromSeconds(1);
        Assert.True(memory.TryTake(10));
        Assert.Equal(["first", "second"], closed);
    }

    [Fact]
    public void Clients_that_are_spared_keep_up_to_half_of_the_memory()
    {
        var memory = new RequestMemory(100, _access.Clock);
        List<string> closed = [];
        Assert.True(memory.TryTake(100));
        using var first = memory.AwaitClient(() => 40, () => closed.Add("first"), isSpared: true);
        using var second = memory.AwaitClient(() => 40, () => closed.Add("second"), isSpared: true);
        using var usual = memory.AwaitClient(() => 20, () => closed.Add("usual"));
        _access.Clock.Now += TimeSpan.FromSeconds(2);
        Assert.False(memory.TryTake(61));
        Assert.True(memory.TryTake(60));
        Assert.Equal(["second", "usual"], closed);
    }

    private static async Task<HttpServer> StartAsync(Served served)
    {
        var door = HttpServer.Build(new HttpServerOptions { Listen = new HostPort("127.0.0.1", 0) }, served);
        await door.StartAsync(Cancel);
        return door;
    }

    private sealed class Backups(Func<Task> meanwhile) : IBackups
    {
        public Task ThrottleAsync(int bytes) => Task.CompletedTask;

        public BackupAnswer Open(ShardId shard, ulong snapshotId) => throw new NotSupportedException();

        public async ValueTask<BackupAnswer> TakeAsync(ShardId shard, bool awaitsTransactions)
        {
            await meanwhile();
            return new BackupAnswer(ResultCode.Ok, 77, new StateMachine(new BTree(), []).TakeImage(default), default, null, null);
        }
    }
}
