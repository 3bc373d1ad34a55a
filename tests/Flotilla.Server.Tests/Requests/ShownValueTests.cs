using System.Text;
using System.Text.Json;
using Flotilla.Contracts.Protos;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Server.Tests.Grpc;
using Flotilla.Server.Tests.Http;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Wire.Rpc;
using ScanRequest = Flotilla.Contracts.Protos.ScanRequest;

namespace Flotilla.Server.Tests.Requests;

/// <summary>How HTTP and gRPC show hashes and collections. <see cref="WatchTests"/> has the events.</summary>
public sealed class ShownValueTests
{
    private const string Ada = """{"name":"Ada","age":"36"}""";

    /// <summary>A stored hash of names and values in turn. Each character is a byte.</summary>
    internal static byte[] Hash(params string[] words) =>
        HashValue.Encode(words.Select(Encoding.Latin1.GetBytes).Chunk(2).Select(static field => new HashField(field[0], field[1])));

    /// <summary>A stored hash whose JSON has six times as many bytes, and 8 more.</summary>
    internal static byte[] Growing(int bytes) => Hash("f", new string('\u0001', bytes));

    [Theory]
    [InlineData("hash", Ada, "name", "Ada", "age", "36")]
    [InlineData("hash", """{"":"","\"\u0000":"é"}""", "", "", "\"\0", "\u00C3\u00A9")]
    [InlineData("hash-base64", """{"YQ==":"Yg==","Yw==":"/w=="}""", "a", "b", "c", "\u00FF")]
    [InlineData("hash-base64", """{"++8=":""}""", "\u00FB\u00EF", "")]
    public void A_hash_is_shown_as_JSON_and_nothing_is_lost(string type, string json, params string[] words)
    {
        var shown = ShownValue.Of(Hash(words));
        Assert.Equal((type, json), (shown.Type, Encoding.UTF8.GetString(shown.Bytes.Span)));
        Assert.Equal(Hash(words), shown.ToStored().ToArray());
    }

    [Fact]
    public void A_string_is_not_copied_and_a_type_of_a_later_release_is_not_taken_for_one()
    {
        ReadOnlyMemory<byte> text = Encoding.UTF8.GetBytes(Ada);
        Assert.Equal(new ShownValue(text, null), ShownValue.Of(text));
        var later = Hash("a", "1");
        later[16] = 9;
        Assert.Equal(new ShownValue(later, "unknown"), ShownValue.Of(later));
    }

    [Theory]
    [InlineData("hash", "text")]
    [InlineData("hash", "[]")]
    [InlineData("hash", "{}")]
    [InlineData("hash", """{"a":1}""")]
    [InlineData("hash", """{"a":null}""")]
    [InlineData("hash", """{"a":"\ud83d"}""")]
    [InlineData("hash-base64", """{"a":"!"}""")]
    public void Other_JSON_stays_a_string(string type, string json) =>
        Assert.Equal(json, Encoding.UTF8.GetString(new ShownValue(Encoding.UTF8.GetBytes(json), type).ToStored().Span));

    [Theory]
    [InlineData(3)]
    [InlineData(RequestMemory.Small)]
    public async Task Every_read_of_HTTP_shows_the_JSON_and_the_type(int length)
    {
        await using var http = await HttpFixture.StartAsync();
        var name = new string('a', length);
        await PutAsync(http.Gateway, Hash("name", name), "h");
        var json = $$"""{"name":"{{name}}"}""";
        var members = $$"""
            "value":"{\"name\":\"{{name}}\"}","type":"hash","version":"1.0.1.0"}
            """;
        foreach (var target in new[] { "/kv/h", "/kv?keyBase64=aA==", "/get?key=h", "/Get/h" })
        {
            Assert.Equal("""{"key":"h",""" + members, (await http.GetAsync(target)).Text);
            var raw = await http.GetAsync(target, ("Accept", "application/octet-stream"));
            Assert.Equal((json, "hash"), (raw.Text, raw.Message.Headers.GetValues("Flotilla-Type").Single()));
        }

        Assert.Equal("hash", (await http.SendAsync("HEAD", "/kv/h")).Message.Headers.GetValues("Flotilla-Type").Single());
        Assert.Contains(members, (await http.GetAsync("/kv?prefix=h")).Text, StringComparison.Ordinal);
        Assert.Contains(members, (await http.GetAsync("/kv?keys=h")).Text, StringComparison.Ordinal);
        Assert.Contains(members, (await BatchAsync(http, "none", "h")).Text, StringComparison.Ordinal);
    }

    [Fact]
    public async Task HTTP_counts_the_JSON_as_memory()
    {
        await using var http = await HttpFixture.StartAsync(static options => options with { Memory = new RequestMemory(160_000) });
        await PutAsync(http.Gateway, Growing(30_000), "h");
        await PutAsync(http.Gateway, Growing(1), "short");
        await PutAsync(http.Gateway, new byte[30_000], "s");
        foreach (var target in new[] { "/kv/h", "/kv?prefix=h", "/kv?keys=h" })
        {
            (await http.GetAsync(target)).IsProblem(429, "overloaded");
        }

        // After a hash that did not fit, no more JSON is made.
        var results = (await BatchAsync(http, "short", "h", "s", "short")).Json.GetProperty("results").EnumerateArray();
        Assert.Equal([200, 429, 200, 429], results.Select(static result => result.GetProperty("status").GetInt32()));
    }

    [Fact]
    public async Task Every_read_of_gRPC_shows_the_JSON_and_the_type()
    {
        await using var kv = await KvFixture.StartAsync();
        await PutAsync(kv.Gateway, Hash("name", "Ada", "age", "36"), "h");
        await PutAsync(kv.Gateway, Encoding.UTF8.GetBytes(Ada), "s");
        (string, string)[] expected = [(Ada, "hash"), (Ada, "")];
        GetResponse[] got = [await kv.GetAsync(Get("h").Get), await kv.GetAsync(Get("s").Get)];
        Assert.Equal(expected, got.Select(static one => (one.Value.ToStringUtf8(), one.Type)));
        var batch = await kv.BatchAsync(new BatchRequest { Commands = { new BatchCommand(), Get("h"), Get("s") } });
        Assert.Equal(got, batch.Results.Skip(1).Select(static result => result.Get));
        Assert.Equal(expected, (await kv.ScanAsync(new ScanRequest())).Records.Select(static one => (one.Value.ToStringUtf8(), one.Type)));
    }

    [Theory]
    [InlineData("list", "RPUSH k a b", 2)]
    [InlineData("set", "SADD k a b c", 3)]
    [InlineData("zset", "ZADD k 1 a 2 b", 2)]
    [InlineData("stream", "XADD k 1 f v", 1)]
    public async Task Every_read_of_gRPC_shows_the_type_and_length_of_a_collection(string type, string command, int length)
    {
        await using var kv = await KvFixture.StartAsync();
        await PutAsync(kv.Gateway, StoredBy(command), "k");
        var got = await kv.GetAsync(Get("k").Get);
        using var json = JsonDocument.Parse(got.Value.Memory);
        Assert.Equal((type, length), (got.Type, json.RootElement.GetProperty("length").GetInt32()));
        Assert.Equal(got, (await kv.BatchAsync(new BatchRequest { Commands = { Get("k") } })).Results[0].Get);
        var listed = Assert.Single((await kv.ScanAsync(new ScanRequest())).Records);
        Assert.Equal((type, got.Value), (listed.Type, listed.Value));
    }

    [Fact]
    public async Task Pages_and_batches_of_gRPC_end_before_the_JSON_is_too_long_for_clients()
    {
        await using var kv = await KvFixture.StartAsync();
        await PutAsync(kv.Gateway, Growing(250_000), "a", "b", "c");
        var page = await kv.ScanAsync(new ScanRequest());
        Assert.Equal((2, "c"), (page.Records.Count, page.Next.ToStringUtf8()));
        var last = await kv.ScanAsync(new ScanRequest { From = page.Next });
        Assert.Equal((1, false), (last.Records.Count, last.HasNext));
        var batch = await kv.BatchAsync(new BatchRequest { Commands = { Get("a"), Get("b"), Get("c") } });
        Assert.Equal([null, null, (int)RpcCode.ResourceExhausted], batch.Results.Select(static result => result.Failure?.Status));
    }

    [Fact]
    public async Task gRPC_counts_the_JSON_as_memory()
    {
        await using var kv = await KvFixture.StartAsync(new RequestLimits { Memory = new RequestMemory(160_000) });
        await PutAsync(kv.Gateway, Growing(30_000), "h");
        var get = await Assert.ThrowsAsync<RpcException>(() => kv.GetAsync(Get("h").Get));
        var scan = await Assert.ThrowsAsync<RpcException>(() => kv.ScanAsync(new ScanRequest()));
        Assert.Equal((RpcCode.ResourceExhausted, RpcCode.ResourceExhausted), (get.Status.Code, scan.Status.Code));
    }

    // The value that a Redis command leaves under the key k.
    private static byte[] StoredBy(string command)
    {
        var machine = new StateMachine(new Data.BTree(), [Topology.Slot.Of("k"u8)], level: FormatLevel.Newest);
        var words = Array.ConvertAll(command.Split(' '), static word => (ReadOnlyMemory<byte>)Encoding.UTF8.GetBytes(word));
        var batch = RedisBatch.Of([words], [], new BatchHead(BatchForm.SubBatch, default)) with { MaxValueBytes = 1 << 20 };
        new EntryRun(machine).Begin(new Raft.Entry(new(1), new(1), Raft.EntryKind.Command, CommandCodec.Encode(1, [batch])), results: null);
        Assert.True(machine.Records.TryGet("k"u8, out var record));
        return record.Value.ToArray();
    }

    private static BatchCommand Get(string key) => new() { Get = new GetRequest { Key = KvFixture.Bytes(key) } };

    private static Task<Reply> BatchAsync(HttpFixture http, params string[] keys) =>
        http.SendAsync("POST", "/batch", JsonSerializer.Serialize(new { commands = keys.Select(static key => new { op = "get", key }) }));

    private static async Task PutAsync(FakeGateway gateway, byte[] value, params string[] keys)
    {
        foreach (var key in keys)
        {
            await gateway.ExecuteAsync(Command.Put(Encoding.UTF8.GetBytes(key), value), default);
        }
    }
}
