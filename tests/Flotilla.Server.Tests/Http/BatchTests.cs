using System.Diagnostics.Tracing;
using System.Text;
using System.Text.Json.Nodes;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Server.Tests.Http;

/// <summary><c>POST /batch</c>.</summary>
[CollectionDefinition(nameof(BatchTests), DisableParallelization = true)] // One test counts the large buffers of the whole process.
[Collection(nameof(BatchTests))]
public sealed class BatchTests
{
    [Fact]
    public async Task Each_command_has_its_result_as_the_single_routes_give_it()
    {
        await using var door = await HttpFixture.StartAsync();
        await door.PutAsync("/kv/there", "x");
        var answer = await BatchAsync(
            door,
            """{"op":"put","key":"a","value":"1","ttlSeconds":1.5}""",
            """{"keyBase64":"YQ==","op":"put","valueBase64":"AP8=","ifVersion":"1.0.2.0","ifAbsent":null}""",
            """{"op":"get","key":"a"}""",
            """{"op":"get","key":"none"}""",
            """{"op":"put","key":"there","value":"y","ifAbsent":true}""",
            """{"op":"increment","key":"n","increment":-5}""",
            """{"op":"delete","key":"there","ifVersion":"1.0.9.0"}""",
            """{"op":"delete","key":"there"}""",
            """{"op":"delete","key":"there"}""");
        Assert.Equal((200, "application/json"), (answer.Status, answer.Type));
        Assert.Equal(
            [
                """{"status":200,"version":"1.0.2.0"}""",
                """{"status":200,"version":"1.0.3.0"}""",
                """{"status":200,"valueBase64":"AP8=","version":"1.0.3.0"}""",
                """{"status":404,"code":"not_found"}""",
                """{"status":412,"code":"version_mismatch","version":"1.0.1.0"}""",
                """{"status":200,"value":"-5","version":"1.0.4.0"}""",
                """{"status":412,"code":"version_mismatch","version":"1.0.1.0"}""",
                """{"status":200,"deleted":true}""",
                """{"status":200,"deleted":false}""",
            ],
            ResultsOf(answer));
        Assert.Equal(1500, door.Gateway.Writes.ElementAt(1).Command.TtlMs);
    }

    [Fact]
    public void Without_space_for_values_gets_are_refused_and_never_an_increment_which_was_carried_out()
    {
        Answer[] answers = [.. new[] { 100, long.MinValue.ToString().Length }.Select(
            static length =>
                FakeGateway.Answered(ResultCode.Ok) with { Result = new CommandResult(ResultCode.Ok, default, new byte[length]) })];
        BatchAnswerLimit.Share(answers, maxBytes: 1, static _ => false);
        Assert.Equal([ResultCode.Overloaded, ResultCode.Ok], answers.Select(static answer => answer.Result.Code));
    }

    [Fact]
    public async Task A_refusal_says_what_a_single_one_says()
    {
        var gateway = new FakeGateway { OnExecute = static (_, _) => new(FakeGateway.Answered(ResultCode.NotLeader, "n2 leads it")) };
        await using var door = await HttpFixture.StartAsync(gateway: gateway);
        var answer = await BatchAsync(door, """{"op":"delete","key":"a"}""");
        Assert.Equal(
            """{"results":[{"status":409,"code":"not_leader","detail":"n2 leads it","leader":{"node":"n2","http":"127.0.0.1:8002"}}]}""",
            answer.Text);
    }

    [Fact]
    public async Task The_headers_name_all_modes_and_say_stale_if_anything_is()
    {
        var modes = new Queue<ShardMode>([ShardMode.Async, ShardMode.Raft, ShardMode.Raft]);
        var gateway = new FakeGateway();
        gateway.AnswerAll(() =>
        {
            var mode = modes.Dequeue();
            return Task.FromResult(FakeGateway.Answered(ResultCode.Ok) with { Mode = mode, IsStale = mode == ShardMode.Async });
        });
        await using var door = await HttpFixture.StartAsync(gateway: gateway);
        var answer = await BatchAsync(door, """{"op":"get","key":"a"}""", """{"op":"delete","key":"a"}""", """{"op":"get","key":"b"}""");
        Assert.Equal("raft, async", answer.Message.Headers.GetValues("Flotilla-Mode").Single());
        Assert.Equal("stale", answer.Message.Headers.GetValues("Flotilla-Consistency").Single());
    }

    [Theory]
    [InlineData("""{"op":"get","key":"a","value":"x"}""", "\"get\" does not take \"value\"")]
    [InlineData("""{"op":"delete","key":"a","ttlSeconds":5}""", "\"delete\" does not take \"ttlSeconds\"")]
    [InlineData("""{"op":"increment","key":"a","increment":1,"ifAbsent":true}""", "\"increment\" does not take \"ifAbsent\"")]
    [InlineData("""{"op":"increment","key":"a"}""", "\"increment\" is missing")]
    [InlineData("""{"op":"increment","key":"a","increment":1.5}""", "integer")]
    [InlineData("""{"op":"put","key":"a"}""", "One of \"value\" and \"valueBase64\"")]
    [InlineData("""{"op":"put","key":"a","value":"x","valueBase64":"eA=="}""", "One of \"value\" and \"valueBase64\"")]
    [InlineData("""{"op":"put","key":"a","value":7}""", "\"value\" must be a string")]
    [InlineData("""{"op":"put","key":"a","value":"x","value":"y"}""", "\"value\" is given twice")]
    [InlineData("""{"op":"put","key":"a","value":"x","ttlSeconds":0}""", "\"ttlSeconds\"")]
    [InlineData("""{"op":"put","key":"a","value":"x","ifVersion":"7"}""", "\"ifVersion\" must be a version")]
    [InlineData("""{"op":"put","key":"a","value":"x","ifVersion":null}""", "\"ifAbsent\":true")]
    [InlineData("""{"op":"delete","key":"a","ifVersion":null}""", "\"ifVersion\" must not be null")]
    [InlineData("""{"op":"put","key":"a","value":"x","ifVersion":"1.0.1.0","ifAbsent":true}""", "exclude each other")]
    [InlineData("""{"op":"put","value":"x"}""", "key is missing")]
    [InlineData("""{"op":"put","key":"","value":"x"}""", "key is missing or empty")]
    [InlineData("""{"op":"get","key":"a","keyBase64":"YQ=="}""", "exclude each other")]
    [InlineData("""{"op":"get","keyBase64":"?"}""", "\"keyBase64\" is not base64")]
    [InlineData("""{"key":"a"}""", "\"op\" is missing")]
    [InlineData("""{"op":"cas","key":"a"}""", "\"op\" must be put, delete, increment, expire, get or check")]
    [InlineData("""{"op":"get","key":"a","ttl":5}""", "Unknown property at byte 62")]
    [InlineData("""{"op":"get","key":"\ud800"}""", "not valid Unicode")]
    [InlineData("""["get","a"]""", "must be an object")]
    public async Task A_command_that_makes_no_sense_is_named_and_nothing_is_done(string command, string why)
    {
        await using var door = await HttpFixture.StartAsync();
        var detail = (await BatchAsync(door, """{"op":"delete","key":"b"}""", command)).IsProblem(400, "bad_request");
        Assert.StartsWith("commands[1]: ", detail, StringComparison.Ordinal);
        Assert.Contains(why, detail, StringComparison.Ordinal);
        Assert.Empty(door.Gateway.Writes);
    }

    [Theory]
    [InlineData("", "body is missing")]
    [InlineData("[]", "must be an object")]
    [InlineData("{}", "\"commands\" must be an array")]
    [InlineData("""{"commands":{}}""", "\"commands\" must be an array")]
    [InlineData("""{"commands":[],"commands":[]}""", "Unknown property at byte 16")]
    [InlineData("""{"requests":[]}""", "Known here: commands")]
    [InlineData("""{"commands":[{"op":"get","key":"a"}""", "not valid JSON")]
    [InlineData("""{"commands":[]} x""", "not valid JSON")]
    public async Task A_body_that_makes_no_sense_is_refused(string body, string why)
    {
        await using var door = await HttpFixture.StartAsync();
        Assert.Contains(why, (await door.SendAsync("POST", "/batch", body)).IsProblem(400, "bad_request"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Up_to_10000_commands_go_in_one_request()
    {
        await using var door = await HttpFixture.StartAsync();
        var puts = Enumerable.Range(0, IGateway.MaxBatch + 1).Select(i => $$"""{"op":"put","key":"{{i}}","value":"{{i}}"}""").ToArray();
        Assert.Contains("at most 10000 commands", (await BatchAsync(door, puts)).IsProblem(413, "too_large"), StringComparison.Ordinal);
        Assert.Empty(door.Gateway.Writes);
        var results = ResultsOf(await BatchAsync(door, puts[1..]));
        Assert.Equal((IGateway.MaxBatch, """{"status":200,"version":"1.0.10000.0"}"""), (results.Length, results[^1]));
    }

    [Fact]
    public async Task Keys_values_and_the_body_have_their_limits()
    {
        await using var door = await HttpFixture.StartAsync(o => o with { MaxValueBytes = 100, Memory = new RequestMemory(8000) });
        var longKey = $$"""{"op":"increment","increment":1,"key":"{{new string('k', 4097)}}"}""";
        Assert.Contains("2000 bytes", (await BatchAsync(door, longKey)).IsProblem(413, "too_large"), StringComparison.Ordinal);
        await using var other = await HttpFixture.StartAsync(o => o with { MaxValueBytes = 100 });
        Assert.Contains("commands[0]: The key has 4097 bytes", (await BatchAsync(other, longKey)).IsProblem(
            413, "too_large"), StringComparison.Ordinal);
        var longValue = $$"""{"op":"put","key":"a","value":"{{new string('v', 101)}}"}""";
        Assert.Contains(
            "commands[0]: The value is over", (await BatchAsync(other, longValue)).IsProblem(413, "too_large"), StringComparison.Ordinal);
        Assert.Empty(other.Gateway.Writes);
    }

    [Fact]
    public async Task A_body_may_come_in_chunks_and_is_measured_as_it_comes()
    {
        await using var door = await HttpFixture.StartAsync(o => o with { Memory = new RequestMemory(80_000) });
        var body = $$"""{"commands":[{"op":"put","key":"a","value":"{{new string('v', 9000)}}"}]}""";
        Assert.Contains("HTTP/1.1 200", await ChunkedAsync(body), StringComparison.Ordinal);
        Assert.Equal(9000, door.Gateway.LastCommand.Value.Length);
        Assert.Contains("HTTP/1.1 413", await ChunkedAsync(new string(' ', 21_000)), StringComparison.Ordinal);

        Task<string> ChunkedAsync(string text) => door.RawAsync(
            "POST /batch HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
            + string.Concat(text.Chunk(4000).Select(static part => $"{part.Length:x}\r\n{new string(part)}\r\n")) + "0\r\n\r\n");
    }

    [Fact]
    public async Task A_body_that_has_not_arrived_takes_no_memory()
    {
        var memory = new RequestMemory(256 << 20);
        await using var door = await HttpFixture.StartAsync(o => o with { Memory = memory });
        using var rented = new LargeRents();
        using var client = await door.ConnectAsync();
        await client.GetStream().WriteAsync(
            "POST /batch HTTP/1.1\r\nHost: localhost\r\nContent-Length: 16000000\r\n\r\n{"u8.ToArray(),
            TestContext.Current.CancellationToken);
        await Eventually.IsTrueAsync(() => memory.Held > 0, "the first byte has arrived");
        Assert.Equal(0, rented.Count);
    }

    [Fact]
    public async Task Values_that_the_answer_has_no_space_for_are_to_be_read_again()
    {
        await using var door = await HttpFixture.StartAsync(o => o with { Memory = new RequestMemory(40_000) });
        await door.PutAsync("/kv/a", new string('a', 9000));
        await door.PutAsync("/kv/b", "b");
        var results =
            ResultsOf(await BatchAsync(door, """{"op":"get","key":"a"}""", """{"op":"get","key":"a"}""", """{"op":"get","key":"b"}"""));
        Assert.Equal("""{"status":429,"code":"overloaded"}""", results[1]);
        Assert.Equal("""{"status":200,"value":"b","version":"1.0.2.0"}""", results[2]);
        Assert.True(results[0].Length > 9000);
    }

    [Fact, Trait("Hazard", "34")]
    public async Task The_key_of_a_batch_names_each_write_by_its_place()
    {
        await using var door = await HttpFixture.StartAsync();
        string[] commands = ["""{"op":"get","key":"a"}""", """{"op":"increment","key":"a","increment":1}""",
            """{"op":"increment","key":"a","increment":1}"""];
        var first = ResultsOf(await BatchAsync(door, commands, ("Idempotency-Key", "k;life=90;until=1700000000123")));
        Assert.Equal("""{"status":200,"value":"2","version":"1.0.2.0"}""", first[2]);
        var once = door.Gateway.Writes.Select(static write => Assert.IsType<WriteIdentity.ByKey>(write.Command.WriteIdentity)).ToArray();
        Assert.Equal("k/1 k/2", string.Join(' ', once.Select(static o => Encoding.ASCII.GetString(o.Key.Span))));
        Assert.All(once, static o => Assert.Equal((90_000, 1_700_000_000_123), (o.Terms.LifeMs, o.UntilMs)));

        // Commands that are not sent again are null, so the others keep their places and so their idempotency keys.
        var again = ResultsOf(
            await BatchAsync(door, ["null", "null", commands[2]], ("Idempotency-Key", "k"), ("Idempotency-Retry", "true")));
        Assert.Equal(["null", "null", first[2]], again);
        Assert.True(door.Gateway.LastOptions.IsRetry);
        var single = await door.SendAsync("POST", "/kv/a", """{"increment":1}""", headers: ("Idempotency-Key", "k/2"));
        Assert.Equal("""{"key":"a","value":"2","version":"1.0.2.0"}""", single.Text);
    }

    [Fact]
    public async Task A_key_of_a_batch_leaves_room_for_places()
    {
        await using var door = await HttpFixture.StartAsync();
        Assert.Equal(200, (await BatchAsync(door, ["""{"op":"delete","key":"a"}"""], ("Idempotency-Key", new string('k', 250)))).Status);
        var detail = (await BatchAsync(door, ["""{"op":"delete","key":"a"}"""], ("Idempotency-Key", new string('k', 251)))).IsProblem(
            400, "bad_request");
        Assert.Contains("250", detail, StringComparison.Ordinal);
        (await BatchAsync(door, [], ("Idempotency-Retry", "true"))).IsProblem(400, "bad_request");
        Assert.Single(door.Gateway.Writes);
    }

    [Fact]
    public async Task The_query_says_how_to_carry_it_out()
    {
        await using var door = await HttpFixture.StartAsync();
        await door.SendAsync("POST", "/batch?forward=false&consistency=stale", """{"commands":[{"op":"get","key":"a"}]}""");
        Assert.Equal((false, true), (door.Gateway.LastOptions.Forward, door.Gateway.LastOptions.Stale));
        (await door.SendAsync("POST", "/batch?prepare=true", """{"commands":[]}""")).IsProblem(400, "bad_request");
        Assert.Equal("""{"results":[]}""", (await door.SendAsync("POST", "/batch", """{"commands":[]}""")).Text);
    }

    [Fact]
    public async Task A_page_elsewhere_may_not_send_one()
    {
        await using var door = await HttpFixture.StartAsync();
        (await BatchAsync(door, ["""{"op":"delete","key":"a"}"""], ("Origin", "http://elsewhere.example"))).IsProblem(403, "cross_site");
        Assert.Empty(door.Gateway.Writes);
    }

    private static Task<Reply> BatchAsync(HttpFixture door, params string[] commands) => BatchAsync(door, commands, []);

    private static Task<Reply> BatchAsync(HttpFixture door, string[] commands, params (string Name, string Value)[] headers) =>
        door.SendAsync("POST", "/batch", $$"""{"commands":[{{string.Join(',', commands)}}]}""", headers: headers);

    /// <summary>The results without their messages.</summary>
    private static string[] ResultsOf(Reply answer)
    {
        Assert.Equal(200, answer.Status);
        return [.. JsonNode.Parse(answer.Bytes)!["results"]!.AsArray().Select(static result =>
        {
            Assert.Equal(result?["code"] is not null, result?.AsObject().Remove("detail") ?? false);
            return result?.ToJsonString() ?? "null";
        })];
    }

    /// <summary>Counts pooled buffers of the size for the longest batch, which no other test uses.</summary>
    private sealed class LargeRents : EventListener
    {
        private int _count;

        public int Count => Volatile.Read(ref _count);

        protected override void OnEventSourceCreated(EventSource eventSource)
        {
            if (eventSource.Name == "System.Buffers.ArrayPoolEventSource")
            {
                EnableEvents(eventSource, EventLevel.Verbose);
            }
        }

        protected override void OnEventWritten(EventWrittenEventArgs eventData)
        {
            if (eventData.EventName == "BufferRented" && eventData.Payload![1] is 16 << 20)
            {
                Interlocked.Increment(ref _count);
            }
        }
    }
}
