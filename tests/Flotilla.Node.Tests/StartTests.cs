using System.Net;
using Flotilla.Contracts.Protos;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Google.Protobuf;

namespace Flotilla.Node.Tests;

public sealed class StartTests
{
    private static readonly TimeSpan TimeToRefuse = TimeSpan.FromMilliseconds(300);

    [Fact]
    public async Task A_node_that_reads_its_data_answers_probes_and_says_what_it_does()
    {
        await using var cluster = await TestCluster.StartAsync(1, shards: 1);
        await cluster.KillAsync(0);
        TrickyDisk? disk = null;
        var starting = cluster.StartNodeAsync(0, inner =>
        {
            disk = new TrickyDisk(inner);
            disk.HoldSyncs();
            return disk;
        });
        using var http = new HttpClient { BaseAddress = new Uri($"http://{cluster.OptionsOf(0).Http}") };
        await Eventually.IsTrueAsync(async () => (await AskAsync(http, "/readyz")).Text.Contains("reads its log"), "it says what it does");
        Assert.Equal((HttpStatusCode.OK, "ok\n"), await AskAsync(http, "/livez"));
        Assert.Equal(HttpStatusCode.ServiceUnavailable, (await AskAsync(http, "/readyz")).Status);
        var (status, text) = await AskAsync(http, "/status");
        Assert.Equal(HttpStatusCode.ServiceUnavailable, status);
        Assert.Contains("\"not_joined\"", text, StringComparison.Ordinal);
        Assert.DoesNotContain("\"node\"", text, StringComparison.Ordinal); // Nobody may take it for a node that waits to be added.
        using var channel = new RpcChannel(cluster.OptionsOf(0).Rpc);
        var refusal = await Assert.ThrowsAsync<RpcException>(() => channel.UnaryAsync(
            "/flotilla.v1.KV/Get", new GetRequest(), GetResponse.Parser, TimeSpan.FromSeconds(60), TestContext.Current.CancellationToken));
        Assert.Equal("not_joined", refusal.Status.FlotillaCode);
        Assert.False(starting.IsCompleted);
        disk!.ReleaseSyncs();
        await starting;
        await Eventually.IsTrueAsync(async () => (await AskAsync(http, "/readyz")).Status == HttpStatusCode.OK, "it is ready");
    }

    [Fact]
    public async Task Calls_of_a_node_that_has_just_joined_wait_until_it_serves()
    {
        await using var cluster = await TestCluster.StartAsync(1, shards: 1);
        await cluster[0].Gateway.PutSurelyAsync("k", "v");
        var joined = cluster.Add(contact: 0);
        TrickyDisk? disk = null;
        var starting = cluster.StartNodeAsync(joined, inner =>
        {
            disk = new TrickyDisk(inner);
            disk.HoldSyncs();
            return disk;
        });
        await Eventually.IsTrueAsync(() => disk is not null, "it has joined, and opens its log");
        var stop = TestContext.Current.CancellationToken;
        using var http = new HttpClient { BaseAddress = new Uri($"http://{cluster.OptionsOf(joined).Http}") };
        using var channel = new RpcChannel(cluster.OptionsOf(joined).Rpc);
        var overHttp = http.GetStringAsync("/kv/k", stop);
        var overRpc = channel.UnaryAsync(
            "/flotilla.v1.KV/Get", new GetRequest { Key = ByteString.CopyFromUtf8("k") }, GetResponse.Parser,
            TimeSpan.FromSeconds(30), stop);
        await Task.Delay(TimeToRefuse, stop);
        Assert.False(overHttp.IsCompleted);
        Assert.False(overRpc.IsCompleted);
        disk!.ReleaseSyncs();
        Assert.Contains("\"v\"", await overHttp, StringComparison.Ordinal);
        Assert.Equal("v", (await overRpc).Value.ToStringUtf8());
        await starting;
    }

    [Fact]
    public async Task No_second_cluster_begins_while_a_peer_reads_its_data()
    {
        await using var cluster = await TestCluster.StartAsync(1, shards: 1);
        await cluster.KillAsync(0);
        var finishStart = await cluster.BeginStartAsync(0);
        var first = new SingleShard(SingleShard.First, 1, [cluster.OptionsOf(0).Http]);
        var requester = Operations.Joining.JoinRequester.Of(cluster.OptionsOf(0) with { Single = first })!;
        requester.CertaintyPatience = TimeSpan.Zero;
        var stop = TestContext.Current.CancellationToken;
        await Eventually.IsTrueAsync(async () => (await requester.TryAsync(first.Name, new(1), stop)).WillAnswer, "it says that it starts");
        var asking = requester.AskOnceAsync(first.Name, new(1), stop);
        await Task.Delay(TimeToRefuse, stop);
        Assert.False(asking.IsCompleted);
        await finishStart();
        await asking;
    }

    [Fact]
    public async Task A_shard_can_be_added_at_once_at_and_to_a_node_that_has_just_joined()
    {
        await using var cluster = await TestCluster.StartAsync(1, shards: 1);
        var joined = cluster.Add(contact: 0);
        await cluster.StartNodeAsync(joined);
        var there = await cluster[joined].Changes.AddShardAsync(new ShardId(2), cluster.OptionsOf(joined).Http);
        Assert.Equal((ChangeCode.Done, TestCluster.Id(joined)), (there.Code, there.Node));
        var next = cluster.Add(contact: 0);
        await cluster.StartNodeAsync(next);
        var at = await cluster[0].Changes.AddShardAsync(new ShardId(3), cluster.OptionsOf(next).Http);
        Assert.Equal((ChangeCode.Done, TestCluster.Id(next)), (at.Code, at.Node));
    }

    private static async Task<(HttpStatusCode Status, string Text)> AskAsync(HttpClient http, string path)
    {
        try
        {
            using var answer = await http.GetAsync(path, TestContext.Current.CancellationToken);
            return (answer.StatusCode, await answer.Content.ReadAsStringAsync(TestContext.Current.CancellationToken));
        }
        catch (HttpRequestException)
        {
            return (default, "");
        }
    }
}
