using System.Buffers;
using System.Net;
using Flotilla.Contracts;
using Flotilla.Data;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Server.Http;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Image;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Wire.Backups;

namespace Flotilla.Server.Tests.Http;

/// <summary><c>GET /backup</c>.</summary>
public sealed class BackupTests
{
    [Theory]
    [InlineData("/backup")]
    [InlineData("/backup?shard=")]
    [InlineData("/backup?shard=one")]
    [InlineData("/backup?shard=-1")]
    [InlineData("/backup?shard=1&shard=2")]
    [InlineData("/backup?shrad=1")]
    [InlineData("/backup?shard=99")]
    [InlineData("/backup?shard=1&view=")]
    [InlineData("/backup?shard=1&view=12")]
    [InlineData("/backup?shard=1&salt=12")]
    public async Task A_request_that_names_no_shard_is_refused(string target)
    {
        await using var door = await HttpFixture.StartAsync();
        var reply = await door.GetAsync(target);
        Assert.Equal((400, "bad_request"), (reply.Status, reply.Of("code")));
    }

    [Theory]
    [InlineData(1, 1), InlineData(2, 0), InlineData(100, 1), InlineData(ValueRequest.MaxBytes + 1, 1)]
    public async Task A_request_for_values_with_malformed_or_too_many_keys_is_refused(int length, byte filler)
    {
        await using var backups = await FakeBackups.StartAsync(new BackupAnswer(ResultCode.NotFound, 77, null, default, null, null));
        using var client = new HttpClient();
        using var body = new ByteArrayContent([.. Enumerable.Repeat(filler, length)]);
        using var answer = await client.PostAsync(new Uri(backups.Url + "/backup?shard=3"), body, TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.BadRequest, answer.StatusCode);
    }

    [Fact]
    public async Task A_process_without_replicas_names_the_leader()
    {
        await using var door = await HttpFixture.StartAsync();
        var reply = await door.GetAsync("/backup?shard=1");
        Assert.Equal((409, "not_leader"), (reply.Status, reply.Of("code")));
        Assert.Equal("127.0.0.1:8001", reply.Json.GetProperty("leader").GetProperty("http").GetString());
    }

    [Fact]
    public async Task The_blocks_of_the_image_come_in_frames_between_a_head_and_an_end()
    {
        var machine = new StateMachine(new BTree(), []);
        var image = machine.TakeImage(default);
        await using var backups = await FakeBackups.StartAsync(new BackupAnswer(ResultCode.Ok, 77, image, default, null, null));
        using var client = new HttpClient();
        var stop = TestContext.Current.CancellationToken;
        using var answer = await client.GetAsync(new Uri(backups.Url + "/backup?shard=3"), HttpCompletionOption.ResponseHeadersRead, stop);
        var head = new Reply((int)answer.StatusCode, answer.Content.Headers.ContentType?.MediaType, [0], answer);
        Assert.Equal((200, null), (head.Status, OpenApi.Missing("GET", "/backup", head)));
        await using var stream = await answer.Content.ReadAsStreamAsync(stop);
        var frames = new BackupFrameReader(stream);
        Assert.Equal(new BackupShard(77, 3), BackupShard.Decode(await NextAsync(frames)));
        var blocks = new ImageWriter(image);
        var buffer = new ArrayBufferWriter<byte>();
        var count = 0;
        while (blocks.TryWrite(buffer))
        {
            var frame = await NextAsync(frames);
            Assert.Equal(BackupFrameKind.Block, frame.Kind);
            Assert.Equal(buffer.WrittenMemory.ToArray(), frame.Content.ToArray());
            buffer.ResetWrittenCount();
            count++;
        }

        Assert.Equal(new BackupShardEnd(count, 0), BackupShardEnd.Decode(await NextAsync(frames)));
        Assert.Null(await frames.ReadAsync(TestContext.Current.CancellationToken));
    }

    [Fact]
    public async Task What_the_node_says_instead_of_a_state_reaches_the_client()
    {
        await using var backups = await FakeBackups.StartAsync(
            new BackupAnswer(ResultCode.NotLeader, 77, null, new NodeId("n9"), "127.0.0.1:9", "no replica here"));
        using var client = new HttpClient();
        using var answer = await client.GetAsync(new Uri(backups.Url + "/backup?shard=3"), TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.Conflict, answer.StatusCode);
        var body = await answer.Content.ReadAsStringAsync(TestContext.Current.CancellationToken);
        Assert.Contains("no replica here", body, StringComparison.Ordinal);
        Assert.Contains("{\"node\":\"n9\",\"http\":\"127.0.0.1:9\"}", body, StringComparison.Ordinal);
    }

    private static async Task<BackupFrame> NextAsync(BackupFrameReader frames) =>
        (await frames.ReadAsync(TestContext.Current.CancellationToken))!.Value;

    private sealed class FakeBackups(BackupAnswer answer) : IBackups, IAsyncDisposable
    {
        private HttpServer? _door;

        public string Url => _door!.Url;

        public static async Task<FakeBackups> StartAsync(BackupAnswer answer)
        {
            var backups = new FakeBackups(answer);
            backups._door = HttpServer.Build(
                new HttpServerOptions { Listen = new HostPort("127.0.0.1", 0) },
                new Served(new FakeGateway(), cluster: FakeCluster.Services()) { Backups = backups });
            await backups._door.StartAsync(TestContext.Current.CancellationToken);
            return backups;
        }

        public Task ThrottleAsync(int bytes) => Task.CompletedTask;

        public BackupAnswer Open(ShardId shard, ulong snapshotId) => throw new NotSupportedException();

        public ValueTask<BackupAnswer> TakeAsync(ShardId shard, bool awaitsTransactions) => ValueTask.FromResult(answer);

        public ValueTask DisposeAsync() => _door!.DisposeAsync();
    }
}
