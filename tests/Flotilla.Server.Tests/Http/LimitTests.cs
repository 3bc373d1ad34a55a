using System.Text;
using System.Text.Json;
using Flotilla.Node;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Testing.Machines;
using Flotilla.Topology;

namespace Flotilla.Server.Tests.Http;

public sealed class LimitTests
{
    private const int Mebibyte = 1 << 20;

    [Fact]
    public async Task A_value_of_one_mebibyte_fits_however_it_is_written()
    {
        await using var door = await HttpFixture.StartAsync();
        var bytes = new byte[Mebibyte];
        new Random(1).NextBytes(bytes);
        Assert.Equal(200, (await door.SendAsync("PUT", "/kv/a", bytes: bytes)).Status);
        Assert.Equal(200, (await door.SendAsync("PUT", "/kv/b", $"{{\"valueBase64\":\"{Convert.ToBase64String(bytes)}\"}}")).Status);
        Assert.Equal(bytes, (await door.GetAsync("/kv/b", ("Accept", "application/octet-stream"))).Bytes);
        Assert.Equal(bytes, Convert.FromBase64String((await door.GetAsync("/kv/a")).Of("valueBase64")!));

        // Every byte as a JSON escape of six characters.
        var escaped = new StringBuilder("{\"value\":\"").Insert(10, "\\u0001", Mebibyte).Append("\"}").ToString();
        Assert.Equal(200, (await door.SendAsync("PUT", "/kv/c", escaped)).Status);
        Assert.Equal(Mebibyte, door.Gateway.Writes.Last().Command.Value.Length);
    }

    [Fact]
    public async Task A_value_one_byte_over_the_limit_is_too_large_however_it_is_written()
    {
        await using var door = await HttpFixture.StartAsync(o => o with { MaxValueBytes = 1000 });
        var text = new string('v', 1001);
        var bytes = Encoding.ASCII.GetBytes(text);
        Assert.Contains(
            "1000 bytes", (await door.SendAsync("PUT", "/kv/a", bytes: bytes)).IsProblem(413, "too_large"), StringComparison.Ordinal);
        (await door.SendAsync("PUT", "/kv/a", bytes: bytes, headers: ("Transfer-Encoding", "chunked"))).IsProblem(413, "too_large");
        (await door.PutAsync("/kv/a", text)).IsProblem(413, "too_large");
        (await door.SendAsync("PUT", "/kv/a", $"{{\"value\":\"\\u0076{text[1..]}\"}}")).IsProblem(413, "too_large");
        (await door.SendAsync("PUT", "/kv/a", $"{{\"valueBase64\":\"{Convert.ToBase64String(bytes)}\"}}")).IsProblem(413, "too_large");
        (await door.GetAsync("/put?key=a&val=" + text)).IsProblem(413, "too_large");
        Assert.Empty(door.Gateway.Writes);
        Assert.Equal(200, (await door.PutAsync("/kv/a", text[1..])).Status);
        Assert.Equal(200, (await door.SendAsync("PUT", "/kv/a", bytes: bytes[1..], headers: ("Transfer-Encoding", "chunked"))).Status);
    }

    [Fact]
    public async Task A_key_over_the_limit_is_too_large_to_write_and_can_still_be_read_and_deleted()
    {
        await using var door = await HttpFixture.StartAsync();
        var key = string.Concat(Enumerable.Repeat("%C3", 4096));
        Assert.Equal(200, (await door.PutAsync("/kv/" + key, "v")).Status);
        Assert.Contains("4097", (await door.PutAsync("/kv/" + key + "a", "v")).IsProblem(413, "too_large"), StringComparison.Ordinal);
        (await door.PutAsync("/kv?keyBase64=" + Convert.ToBase64String(new byte[4097]).Replace("+", "-", StringComparison.Ordinal), "v"))
            .IsProblem(413, "too_large");
        (await door.GetAsync("/kv/" + key + "a")).IsProblem(404, "not_found");
        Assert.Equal(200, (await door.SendAsync("DELETE", "/kv/" + key + "a")).Status);
        Assert.Equal(200, (await door.GetAsync("/kv?prefix=" + key + "a")).Status);
        (await door.GetAsync("/kv/" + new string('k', ReplicaOptions.LongestKeyBytes + 1))).IsProblem(413, "too_large");
    }

    [Fact]
    public async Task A_body_that_claims_to_be_huge_is_refused_before_it_is_sent()
    {
        await using var door = await HttpFixture.StartAsync();
        var answer = await door.RawAsync(
            "PUT /kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999999999\r\n\r\n{", until: "too_large");
        Assert.StartsWith("HTTP/1.1 413", answer, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_chunked_body_is_refused_as_soon_as_it_is_over_the_limit()
    {
        await using var door = await HttpFixture.StartAsync(o => o with { MaxValueBytes = 1000 });
        using var client = await door.ConnectAsync();
        var stream = client.GetStream();
        await stream.WriteAsync(
            "PUT /kv/a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n"u8.ToArray(),
            TestContext.Current.CancellationToken);
        var chunk = Encoding.ASCII.GetBytes("2000\r\n" + new string(' ', 0x2000) + "\r\n");

        // The body never ends, so the server can only answer if it counts the bytes while it reads.
        await stream.WriteAsync(chunk, TestContext.Current.CancellationToken);
        await stream.WriteAsync(chunk, TestContext.Current.CancellationToken);
        Assert.StartsWith("HTTP/1.1 413", await HttpFixture.ReadAsync(client, until: "too_large"), StringComparison.Ordinal);
        Assert.Empty(door.Gateway.Writes);
    }

    [Fact]
    [Trait("Hazard", "62")]
    public async Task Bodies_held_at_once_are_bounded_by_bytes_not_by_count()
    {
        var answer = new TaskCompletionSource<Answer>();
        var gateway = new FakeGateway { OnExecute = (_, _) => new(answer.Task) };
        await using var door = await HttpFixture.StartAsync(o => o with { Memory = new(2500) }, gateway);
        var first = door.SendAsync("PUT", "/kv/a", bytes: new byte[1000]);
        var second = door.SendAsync("PUT", "/kv/b", bytes: new byte[1000]);
        await gateway.WritesAsync(2);

        (await door.SendAsync("PUT", "/kv/c", bytes: new byte[1000])).IsProblem(429, "overloaded");
        (await door.SendAsync("PUT", "/kv/c", bytes: new byte[1000], headers: ("Transfer-Encoding", "chunked")))
            .IsProblem(429, "overloaded");
        Assert.Contains("flotilla_http_body_bytes_in_flight 2000\n", (await door.GetAsync("/metrics")).Text, StringComparison.Ordinal);
        var small = door.SendAsync("PUT", "/kv/d", bytes: new byte[10]);
        await gateway.WritesAsync(3);

        answer.SetResult(FakeGateway.Answered(ResultCode.Ok));
        Assert.All(await Task.WhenAll(first, second, small), reply => Assert.Equal(200, reply.Status));
        await door.ShowsMetricAsync("flotilla_http_body_bytes_in_flight 0");
    }

    [Theory]
    [InlineData("plain text ")]
    [InlineData("\"quoted\"\n\u0001 ä € 😀 \\ ")]
    [InlineData(null)]
    public async Task A_long_value_is_answered_whole_with_its_length_in_each_form(string? text)
    {
        // Lengths below and above the limit for writing in chunks, and none a multiple of three or of a buffer.
        foreach (var length in new[] { 32 << 10, (32 << 10) + 1, 500_003 })
        {
            var value = new byte[length];
            new Random(length).NextBytes(value);
            if (text is not null)
            {
                var unit = Encoding.UTF8.GetBytes(text);
                value = [.. Enumerable.Repeat(unit, (length / unit.Length) + 1).SelectMany(static u => u)];
            }

            var answer = new Answer(
                new CommandResult(ResultCode.Ok, new Data.Version(1, 0, 42, 3), value), new ShardId(1), default, null, null);
            await using var door = await HttpFixture.StartAsync(gateway: new FakeGateway { OnGet = _ => new(answer) });
            using var json = await door.Client.GetAsync(
                "/kv/a", HttpCompletionOption.ResponseHeadersRead, TestContext.Current.CancellationToken);
            var said = json.Content.Headers.ContentLength;
            var body = await json.Content.ReadAsByteArrayAsync(TestContext.Current.CancellationToken);
            Assert.Equal(body.Length, said);
            using var document = JsonDocument.Parse(body);
            Assert.Equal("1.0.42.3", document.RootElement.GetProperty("version").GetString());
            Assert.Equal(
                value,
                text is null
                    ? document.RootElement.GetProperty("valueBase64").GetBytesFromBase64()
                    : Encoding.UTF8.GetBytes(document.RootElement.GetProperty("value").GetString()!));

            Assert.Equal(value, (await door.GetAsync("/kv/a", ("Accept", "application/octet-stream"))).Bytes);
        }
    }

    [SimulatedFact]
    public async Task Long_answers_count_with_bodies_and_are_refused_when_there_is_no_space()
    {
        var answer = new Answer(new CommandResult(ResultCode.Ok, default, new byte[100_000]), new ShardId(1), default, null, null)
        {
            HoldsValue = true,
        };
        await using var door = await HttpFixture.StartAsync(
            o => o with { Memory = new(200_000) }, new FakeGateway { OnGet = _ => new(answer) });
        (await door.GetAsync("/kv/a")).IsProblem(429, "overloaded");
        answer = answer with { HoldsValue = false };
        Assert.Equal(200, (await door.GetAsync("/kv/a")).Status);
        await Claim.WithinAsync(
            0.01,
            async () => (await door.GetAsync("/metrics")).Text.Contains("flotilla_http_body_bytes_in_flight 0\n", StringComparison.Ordinal),
            "all bytes are given back");
    }

    [SimulatedFact]
    public async Task More_requests_than_allowed_are_told_to_come_back_and_probes_still_pass()
    {
        var answer = new TaskCompletionSource<Answer>();
        var gateway = new FakeGateway { OnExecute = (_, _) => new(answer.Task) };
        await using var door = await HttpFixture.StartAsync(o => o with { MaxInFlight = 1 }, gateway);
        var first = door.PutAsync("/kv/a", "v");
        await Claim.WithinAsync(0.01, () => !gateway.Writes.IsEmpty, "the write has reached the gateway");

        var refused = await door.GetAsync("/kv/a");
        refused.IsProblem(429, "overloaded");
        Assert.Equal(TimeSpan.FromSeconds(1), refused.Message.Headers.RetryAfter!.Delta);
        Assert.Equal(200, (await door.GetAsync("/livez")).Status);
        Assert.Equal(200, (await door.GetAsync("/readyz")).Status);
        Assert.Equal(200, (await door.GetAsync("/metrics")).Status);

        answer.SetResult(FakeGateway.Answered(ResultCode.Ok));
        Assert.Equal(200, (await first).Status);
        await Claim.WithinAsync(0.01, async () => (await door.GetAsync("/status")).Status == 200, "there is capacity again");
    }

    [Fact]
    public async Task A_body_that_stalls_is_aborted_and_writes_nothing()
    {
        await using var door = await HttpFixture.StartAsync(o => o with { SlowBodyGrace = TimeSpan.FromSeconds(1.2) });
        var answer = await door.RawAsync("PUT /kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n{\"value\":");
        Assert.StartsWith("HTTP/1.1 408", answer, StringComparison.Ordinal);
        Assert.Empty(door.Gateway.Writes);
        Assert.Equal(200, (await door.PutAsync("/kv/a", "v")).Status);
    }

    [Fact]
    public async Task A_body_in_many_chunks_is_put_together()
    {
        await using var door = await HttpFixture.StartAsync();
        using var client = await door.ConnectAsync();
        var stream = client.GetStream();
        stream.Socket.NoDelay = true;
        var body = "{\"value\":\"" + new string('x', 300) + "ü\\u00fc\\n\",\"ttlSeconds\":5}";
        var bytes = Encoding.UTF8.GetBytes(body);
        await stream.WriteAsync(
            Encoding.ASCII.GetBytes($"PUT /kv/a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n"),
            TestContext.Current.CancellationToken);
        foreach (var b in bytes)
        {
            await stream.WriteAsync(new byte[] { (byte)'1', 13, 10, b, 13, 10 }, TestContext.Current.CancellationToken);
        }

        await stream.WriteAsync("0\r\n\r\n"u8.ToArray(), TestContext.Current.CancellationToken);
        Assert.StartsWith("HTTP/1.1 200", await HttpFixture.ReadAsync(client), StringComparison.Ordinal);
        Assert.Equal(new string('x', 300) + "üü\n", Encoding.UTF8.GetString(door.Gateway.Writes.Single().Command.Value.Span));
    }
}
