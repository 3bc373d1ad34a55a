using System.Text.Json.Nodes;
using Flotilla.Contracts.Protos;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Rpc;
using Google.Protobuf;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>Reading, keeping and changing the expiry of a record.</summary>
public sealed class ExpiryTests
{
    private const string Service = "/flotilla.v1.KV/";

    private static readonly ByteString Key = ByteString.CopyFromUtf8("k");
    private static readonly Command[] Dependent =
    [
        Command.Expire(Key.Memory, 60_000), Command.Increment(Key.Memory, 1, 60_000),
        Command.Put(Key.Memory, Bytes("1")) with { KeepsExpiry = true }, Command.Atomic([Command.Increment(Key.Memory, 1, 60_000)]),
    ];

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task HTTP_sets_keeps_and_removes_an_expiry_and_a_wrong_request_changes_none()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        (string Request, int Status, int Seconds)[] steps =
        [
            ("""POST /kv/k {"increment":1,"ttlSeconds":100}""", 200, 100),
            ("""POST /kv/k {"increment":1,"ttlSeconds":200}""", 200, 100),
            ("""PUT /kv/k {"value":"5","keepExpiry":true}""", 200, 100),
            ($$"""PUT /kv/k?keepExpiry=true&ttlSeconds=200 {"value":"{{new string('x', 70_000)}}"}""", 200, 100),
            ("""PATCH /kv/k {"ttlSeconds":300}""", 200, 300),
            ("""PATCH /kv/none {"ttlSeconds":300}""", 404, 300),
            ("""PATCH /kv/k {}""", 400, 300),
            ("""PATCH /kv/k {"ttlSeconds":0}""", 400, 300),
            ("""PUT /kv/k {"value":"5","keepExpiry":1}""", 400, 300),
            ("""PUT /kv/k?keepExpiry=yes {"value":"5"}""", 400, 300),
            ("""POST /batch {"commands":[{"op":"expire","key":"k"}]}""", 400, 300),
            ("""POST /batch {"commands":[{"op":"expire","key":"k","ttlSeconds":null}],"atomic":true}""", 400, 300),
            ("""PATCH /kv?keyBase64=aw== {"ttlSeconds":null}""", 200, 0),
            ("""POST /kv/k {"increment":1,"ttlSeconds":100}""", 400, 0),
            ("""POST /batch {"commands":[{"op":"expire","key":"k","ttlSeconds":400}]}""", 200, 400),
            ("""POST /batch {"commands":[{"op":"put","key":"k","value":"1","keepExpiry":true}],"atomic":true}""", 200, 400),
            ("""POST /batch {"commands":[{"op":"expire","key":"k","ttlSeconds":null}]}""", 200, 0),
            ("""POST /batch {"commands":[{"op":"increment","key":"k","increment":1,"ttlSeconds":500}]}""", 200, 500),
            ("""PUT /kv/k {"value":"5"}""", 200, 0),
        ];
        foreach (var (i, step) in steps.Index())
        {
            using var answer = await SendAsync(cluster[i % 3], step.Request);
            Assert.Equal(step, (step.Request, (int)answer.StatusCode, await SecondsLeftAsync(cluster[(i + 1) % 3])));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task So_does_gRPC()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        using var channel = new RpcChannel(cluster[0].Rpc);
        Task ExpireAsync(ExpireRequest request) => channel.UnaryAsync(Service + "Expire", request, ExpireResponse.Parser);
        async Task<RpcCode> RefusalAsync(ExpireRequest request) =>
            (await Assert.ThrowsAsync<RpcException>(() => ExpireAsync(request))).Status.Code;

        Assert.Equal(RpcCode.NotFound, await RefusalAsync(new() { Key = Key, TtlMs = 1 }));
        await channel.UnaryAsync(Service + "Put", new PutRequest { Key = Key, Increment = 1, TtlMs = 100_000 }, PutResponse.Parser);
        await channel.UnaryAsync(Service + "Put", new PutRequest { Key = Key, KeepExpiry = true }, PutResponse.Parser);
        Assert.Equal(RpcCode.InvalidArgument, await RefusalAsync(new() { Key = Key }));
        Assert.Equal(100, await SecondsLeftAsync(cluster[0]));
        await ExpireAsync(new() { Key = Key, TtlMs = 0 });
        Assert.Equal(0, await SecondsLeftAsync(cluster[0]));
        var batch = new BatchRequest { Commands = { new BatchCommand { Expire = new() { Key = Key, TtlMs = 200_000 } } } };
        Assert.NotEmpty((await channel.UnaryAsync(Service + "Batch", batch, BatchResponse.Parser)).Results[0].Expire.Version);
        Assert.Equal(200, await SecondsLeftAsync(cluster[0]));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task What_depends_on_an_expiry_needs_a_log()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await AllAnswerAsync(ResultCode.Ok);
        foreach (var mode in new[] { ShardMode.Quorum, ShardMode.Async })
        {
            await cluster[0].SwitchAsync(mode);
            await AllAnswerAsync(ResultCode.UnsupportedInMode);
        }

        async Task AllAnswerAsync(ResultCode code)
        {
            foreach (var node in cluster.Running.Select(i => cluster[i]))
            {
                await node.Gateway.ExecuteAsync(Command.Put(Key.Memory, Bytes("1"), 100_000), CallOptions.Default);
                foreach (var command in Dependent)
                {
                    Assert.Equal(code, (await node.Gateway.ExecuteAsync(command, CallOptions.Default)).Result.Code);
                }

                Assert.Equal(code == ResultCode.Ok ? 60 : 100, await SecondsLeftAsync(node));
            }
        }
    }

    [SimulatedFact, Slow]
    public async Task While_leaders_die_a_counter_always_expires_and_each_of_its_lives_counts_from_one()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (process, router) = await cluster.StartRouterAsync();
        var (gateway, counts) = (WholeNode.In(process, router.Gateway), new Dictionary<long, int>());
        await using var client = new Repeated(1, 0.01, async _ =>
        {
            var sum = (await gateway.ExecuteAsync(Command.Increment(Key.Memory, 1, 300), CallOptions.Default)).Result;
            if ((await gateway.GetAsync(Key.Memory, CallOptions.Default)).Result is { Code: not ResultCode.NotFound } read)
            {
                Assert.NotEqual(0, read.ExpiresAtMs);
                Assert.Equal($"{counts[read.ExpiresAtMs] = counts.GetValueOrDefault(read.ExpiresAtMs) + 1}", Text(sum.Value));
            }
        });
        for (var round = 0; round < 3; round++)
        {
            await client.MoreAsync(40, seconds: 2);
            var leader = cluster[cluster.LeaderOf(new ShardId(1))];
            await leader.KillAsync(losesPower: true);
            await Claim.WithinAsync(3, cluster.HasLeaders, "another leads");
            await leader.StartAsync();
        }

        Assert.True(counts.Count > 3);
    }

    private static async Task<HttpResponseMessage> SendAsync(WholeNode node, string request)
    {
        var words = request.Split(' ', 3);
        using var http = SimulatedCluster.HttpTo(node.Http);
        using var message = new HttpRequestMessage(new(words[0]), words[1]);
        message.Content = words is [_, _, var body] ? new StringContent(body) : null;
        return await http.SendAsync(message);
    }

    /// <summary>Rounded to ten seconds; 0 for no expiry. All kinds of reads must agree.</summary>
    private static async Task<int> SecondsLeftAsync(WholeNode node)
    {
        using var channel = new RpcChannel(node.Rpc);
        using var head = await SendAsync(node, "HEAD /kv/k");
        var endMs = (await channel.UnaryAsync(Service + "Get", new GetRequest { Key = Key }, GetResponse.Parser)).ExpiresAtMs;
        var page = await channel.UnaryAsync(Service + "Scan", new Contracts.Protos.ScanRequest(), ScanResponse.Parser);
        var batch = await JsonAsync("""POST /batch {"commands":[{"op":"get","key":"k"},{"op":"get","key":"l"}]}""");
        JsonNode?[] records = [await JsonAsync("GET /kv/k"), (await JsonAsync("GET /kv"))["items"]![0], batch["results"]![0]];
        Assert.All(records, record => Assert.Equal(endMs, (ulong?)record!["expiresAtMs"] ?? 0));
        Assert.Equal(endMs, page.Records[0].ExpiresAtMs);
        Assert.Equal($"{endMs}", head.Headers.TryGetValues("Flotilla-Expires-At-Ms", out var values) ? values.Single() : "0");
        return endMs == 0 ? 0 : 10 * (int)Math.Round(((long)endMs - Machine.Current.GetUtcNow().ToUnixTimeMilliseconds()) / 10_000.0);

        async Task<JsonNode> JsonAsync(string request)
        {
            using var answer = await SendAsync(node, request);
            return JsonNode.Parse(await answer.Content.ReadAsStringAsync())!;
        }
    }
}
