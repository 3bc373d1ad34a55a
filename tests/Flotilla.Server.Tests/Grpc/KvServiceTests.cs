using Flotilla.Contracts.Protos;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Testing.Machines;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Google.Protobuf;
using static Flotilla.Server.Tests.Grpc.KvFixture;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Tests.Grpc;

public sealed class KvServiceTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(60);

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public async Task What_was_put_is_got_with_its_version_until_it_is_deleted()
    {
        await using var kv = await StartAsync();
        var put = await kv.PutAsync(new PutRequest { Key = Bytes("k"), Value = Bytes("v") });
        var got = await kv.GetAsync(new GetRequest { Key = Bytes("k") });
        Assert.Equal(("v", put.Version), (got.Value.ToStringUtf8(), got.Version));
        Assert.True((await kv.DeleteAsync(new DeleteRequest { Key = Bytes("k") })).Deleted);
        Assert.False((await kv.DeleteAsync(new DeleteRequest { Key = Bytes("k") })).Deleted);
        Assert.Equal("not_found", (await FailsAsync(() => kv.GetAsync(new GetRequest { Key = Bytes("k") }))).FlotillaCode);
    }

    [Fact]
    public async Task Every_kind_of_command_reaches_the_gateway_as_it_was_sent()
    {
        await using var kv = await StartAsync();
        var version = new Version(1, 2, 3, 4);
        kv.Gateway.AnswerAll(
            () => Task.FromResult(new Answer(new CommandResult(ResultCode.Ok, version, "41"u8.ToArray()), new(1), default, null, null)));
        var key = Bytes("k");
        var value = Bytes("v");

        await kv.PutAsync(new PutRequest { Key = key, Value = value, TtlMs = 1500 });
        Assert.Equal((CommandKind.Put, 1500L), (kv.Gateway.LastCommand.Kind, kv.Gateway.LastCommand.TtlMs));
        Assert.True(kv.Gateway.LastCommand.Key.Span.SequenceEqual("k"u8) && kv.Gateway.LastCommand.Value.Span.SequenceEqual("v"u8));

        await kv.PutAsync(new PutRequest { Key = key, Value = value, ExpectedVersion = "1.2.3.4" });
        Assert.Equal((CommandKind.CompareAndSwap, version), (kv.Gateway.LastCommand.Kind, kv.Gateway.LastCommand.Expected));

        await kv.PutAsync(new PutRequest { Key = key, Value = value, OnlyIfAbsent = true });
        Assert.Equal(CommandKind.PutIfAbsent, kv.Gateway.LastCommand.Kind);

        var incremented = await kv.PutAsync(new PutRequest { Key = key, Increment = -3 });
        Assert.Equal((CommandKind.Increment, -3L), (kv.Gateway.LastCommand.Kind, kv.Gateway.LastCommand.Delta));
        Assert.Equal(41, incremented.Number);

        await kv.PutAsync(new PutRequest { Key = key, Increment = 0 });
        Assert.Equal(CommandKind.Increment, kv.Gateway.LastCommand.Kind);

        await kv.DeleteAsync(new DeleteRequest { Key = key, ExpectedVersion = "1.2.3.4" });
        Assert.Equal((CommandKind.CompareAndDelete, version), (kv.Gateway.LastCommand.Kind, kv.Gateway.LastCommand.Expected));

        await kv.DeleteAsync(new DeleteRequest { Key = key });
        Assert.Equal(CommandKind.Delete, kv.Gateway.LastCommand.Kind);
    }

    [Fact]
    public async Task A_refusal_names_the_mode_and_claims_no_consistency()
    {
        await using var kv = await StartAsync();
        kv.Gateway.AnswerAll(() => Task.FromResult(FakeGateway.Answered(ResultCode.UnsupportedInMode) with { Mode = ShardMode.Quorum }));
        kv.Gateway.OnScan = _ => new ScanAnswer(ResultCode.NoQuorum, [], null, default, default, null, null) { Modes = [ShardMode.Async] };
        var put = await FailsAsync(() => kv.PutAsync(new PutRequest { Key = Bytes("k"), Increment = 1 }));
        Assert.Equal(("quorum", null), (put.Trailer("flotilla-mode"), put.Trailer("flotilla-consistency")));
        var scan = await FailsAsync(() => kv.ScanAsync(new Contracts.Protos.ScanRequest()));
        Assert.Equal(("async", null), (scan.Trailer("flotilla-mode"), scan.Trailer("flotilla-consistency")));
    }

    [Fact, Trait("Hazard", "34")]
    public async Task Writes_carry_the_idempotency_key_of_their_metadata()
    {
        await using var kv = await StartAsync();
        await kv.PutAsync(new PutRequest { Key = Bytes("k"), Increment = 1 }, ("idempotency-key", "\"an id\";life=60"));
        var once = Assert.IsType<WriteIdentity.ByKey>(kv.Gateway.LastCommand.WriteIdentity);
        Assert.Equal(("an id", 60_000L), (System.Text.Encoding.ASCII.GetString(once.Key.Span), once.Terms.LifeMs));
        Assert.False(kv.Gateway.LastOptions.IsRetry);

        await kv.DeleteAsync(new DeleteRequest { Key = Bytes("k") }, ("idempotency-key", "id-2"), ("idempotency-retry", "true"));
        Assert.IsType<WriteIdentity.ByKey>(kv.Gateway.LastCommand.WriteIdentity);
        Assert.True(kv.Gateway.LastOptions.IsRetry);

        await kv.PutAsync(new PutRequest { Key = Bytes("k") });
        Assert.Null(kv.Gateway.LastCommand.WriteIdentity);
        foreach (var wrong in new[] { "", "\"", "a b" })
        {
            Assert.Equal(
                "bad_request",
                (await FailsAsync(() => kv.PutAsync(new PutRequest { Key = Bytes("k") }, ("idempotency-key", wrong)))).FlotillaCode);
            Assert.Equal(
                "bad_request",
                (await FailsAsync(() => kv.DeleteAsync(new DeleteRequest { Key = Bytes("k") }, ("idempotency-key", wrong)))).FlotillaCode);
        }
    }

    [Fact, Trait("Hazard", "34")]
    public async Task A_key_for_a_write_is_asked_for_with_the_write_and_an_expired_one_names_the_stretch_to_draw_for()
    {
        await using var kv = await StartAsync();
        kv.Gateway.OnExecute = static (_, _) => new(
            FakeGateway.Answered(ResultCode.Ok) with { Result = new CommandResult(ResultCode.Ok, default, "an:id;until=5"u8.ToArray()) });
        Assert.Equal("an:id;until=5", (await kv.PutAsync(new PutRequest { Key = Bytes("k"), Prepare = true })).IdempotencyKey);
        Assert.IsType<WriteIdentity.NameWanted>(kv.Gateway.LastCommand.WriteIdentity);
        Assert.Equal("an:id;until=5", (await kv.DeleteAsync(new DeleteRequest { Key = Bytes("k"), Prepare = true })).IdempotencyKey);
        Assert.Equal(
            "bad_request",
            (await FailsAsync(
                () => kv.PutAsync(new PutRequest { Key = Bytes("k"), Prepare = true }, ("idempotency-key", "id")))).FlotillaCode);

        kv.Gateway.OnExecute = static (_, _) => new(FakeGateway.Answered(ResultCode.KeyExpired) with
        {
            Result = new CommandResult(ResultCode.KeyExpired, new Data.Version(3, 4, 0, 0), default),
        });
        var expired = await FailsAsync(() => kv.PutAsync(new PutRequest { Key = Bytes("k") }, ("idempotency-key", "flotilla:log:1.0:a")));
        Assert.Equal(("key_expired", "3.4"), (expired.FlotillaCode, expired.Trailer("flotilla-stretch")));
    }

    [Theory]
    [InlineData(ResultCode.VersionMismatch, RpcCode.FailedPrecondition, "version_mismatch")]
    [InlineData(ResultCode.BadRequest, RpcCode.InvalidArgument, "bad_request")]
    [InlineData(ResultCode.NotLeader, RpcCode.FailedPrecondition, "not_leader")]
    [InlineData(ResultCode.NotOwner, RpcCode.Unavailable, "slot_moving")]
    [InlineData(ResultCode.SlotMoving, RpcCode.Unavailable, "slot_moving")]
    [InlineData(ResultCode.Overloaded, RpcCode.ResourceExhausted, "overloaded")]
    [InlineData(ResultCode.NoQuorum, RpcCode.Unavailable, "no_quorum")]
    [InlineData(ResultCode.Indeterminate, RpcCode.DeadlineExceeded, "indeterminate")]
    [InlineData(ResultCode.TooLarge, RpcCode.InvalidArgument, "too_large")]
    [InlineData(ResultCode.KeyReused, RpcCode.InvalidArgument, "bad_request")]
    [InlineData(ResultCode.SessionExpired, RpcCode.DeadlineExceeded, "indeterminate")]
    public async Task Every_result_has_its_status_and_its_stable_code(ResultCode result, RpcCode code, string name)
    {
        await using var kv = await StartAsync();
        kv.Gateway.AnswerAll(
            () => Task.FromResult(
                new Answer(new CommandResult(result, new Version(1, 0, 9, 0), default), new(1), new NodeId("n2"), "127.0.0.1:8002", null)));
        var status = await FailsAsync(() => kv.PutAsync(new PutRequest { Key = Bytes("k") }));
        Assert.Equal((code, name), (status.Code, status.FlotillaCode));
        Assert.False(string.IsNullOrEmpty(status.Message));
        Assert.Equal(result == ResultCode.NotLeader ? "n2" : null, status.Trailer("flotilla-leader-node"));
        Assert.Equal(result == ResultCode.NotLeader ? "127.0.0.1:8002" : null, status.Trailer("flotilla-leader-http"));
        Assert.Equal(result == ResultCode.VersionMismatch ? "1.0.9.0" : null, status.Trailer("flotilla-version"));
    }

    [Theory, InlineData(true, "quota", "-1"), InlineData(false, null, null)]
    public void A_full_quota_ends_automatic_retries_unless_it_evicts(bool needsSpace, string? exhausted, string? pushback)
    {
        var refusal = CommandResult.Of(new Reason.OverQuota("full", needsSpace));
        var status = Flotilla.Server.Grpc.KvStatus.Of(new Answer(refusal, new(1), default, null, null));
        Assert.Equal((RpcCode.ResourceExhausted, "overloaded"), (status.Code, status.FlotillaCode));
        Assert.Equal((exhausted, pushback), (status.Trailer("flotilla-exhausted"), status.Trailer("grpc-retry-pushback-ms")));
    }

    [Fact]
    public async Task What_makes_no_sense_never_reaches_the_gateway()
    {
        await using var kv = await StartAsync();
        kv.Gateway.AnswerAll(() => throw new InvalidOperationException("the gateway was asked"));
        var key = Bytes("k");
        var bad = new PutRequest[]
        {
            new(),
            new() { Key = key, ExpectedVersion = "nonsense" },
            new() { Key = key, ExpectedVersion = "1.2.3.4", OnlyIfAbsent = true },
            new() { Key = key, TtlMs = ulong.MaxValue },
            new() { Key = key, Increment = 1, Value = key },
            new() { Key = key, Increment = 1, OnlyIfAbsent = true },
            new() { Key = key, Increment = 1, TtlMs = ulong.MaxValue },
        };
        foreach (var request in bad)
        {
            Assert.Equal("bad_request", (await FailsAsync(() => kv.PutAsync(request))).FlotillaCode);
        }

        Assert.Equal("bad_request", (await FailsAsync(() => kv.GetAsync(new GetRequest()))).FlotillaCode);
        Assert.Equal(
            "bad_request", (await FailsAsync(() => kv.DeleteAsync(new DeleteRequest { Key = key, ExpectedVersion = "x" }))).FlotillaCode);
        Assert.Equal(
            "bad_request", (await FailsAsync(() => kv.ScanAsync(new Contracts.Protos.ScanRequest { Limit = 10_001 }))).FlotillaCode);
        var longKey = Bytes(new string('k', 4097));
        Assert.Equal("too_large", (await FailsAsync(() => kv.PutAsync(new PutRequest { Key = longKey }))).FlotillaCode);
        Assert.Equal(
            "too_large",
            (await FailsAsync(
                () => kv.PutAsync(new PutRequest { Key = key, Value = Bytes(new string('v', (1 << 20) + 1)) }))).FlotillaCode);
    }

    [Fact]
    public async Task Forwarding_staleness_and_the_deadline_reach_the_gateway()
    {
        await using var kv = await StartAsync();
        await kv.PutAsync(new PutRequest { Key = Bytes("k") });
        Assert.Equal(CallOptions.Default, kv.Gateway.LastOptions with { Trace = null });
        await kv.GetAsync(new GetRequest { Key = Bytes("k"), Stale = true, Forward = false });
        Assert.Equal(new CallOptions(false, true, 0), kv.Gateway.LastOptions with { Trace = null });
        await kv.GetAsync(new GetRequest { Key = Bytes("k") }, TimeSpan.FromSeconds(20));
        Assert.InRange(kv.Gateway.LastOptions.TimeoutMs, 1, 20_000);

        await using var proud = await StartAsync(new RequestLimits { ForwardDefault = false });
        await proud.PutAsync(new PutRequest { Key = Bytes("k") });
        Assert.False(proud.Gateway.LastOptions.Forward);
        await proud.PutAsync(new PutRequest { Key = Bytes("k"), Forward = true });
        Assert.True(proud.Gateway.LastOptions.Forward);
    }

    [Fact]
    public async Task A_scan_goes_on_where_its_page_says()
    {
        await using var kv = await StartAsync();
        foreach (var i in Enumerable.Range(0, 25))
        {
            await kv.PutAsync(new PutRequest { Key = Bytes($"a{i:d2}"), Value = Bytes($"{i}") });
        }

        await kv.PutAsync(new PutRequest { Key = Bytes("b") });
        var keys = new List<string>();
        var request = new Contracts.Protos.ScanRequest { Prefix = Bytes("a"), Limit = 10 };
        for (var pages = 1; ; pages++)
        {
            Assert.True(pages <= 3, "the scan does not come to an end");
            var page = await kv.ScanAsync(request);
            keys.AddRange(page.Records.Select(r => r.Key.ToStringUtf8()));
            if (!page.HasNext)
            {
                break;
            }

            request.From = page.Next;
        }

        Assert.Equal(Enumerable.Range(0, 25).Select(i => $"a{i:d2}"), keys, StringComparer.Ordinal);
        await kv.ScanAsync(new Contracts.Protos.ScanRequest());
        Assert.Equal((100, 1 << 20), (kv.Gateway.LastScan.Limit, kv.Gateway.LastScan.MaxBytes));

        // After a page that ends with the longest key, the next key is one byte longer.
        var next = Bytes(new string('k', ReplicaOptions.LongestKeyBytes) + '\0');
        await kv.ScanAsync(new Contracts.Protos.ScanRequest { From = next });
        Assert.Equal(next.Length, kv.Gateway.LastScan.From.Length);
    }

    [Fact]
    public async Task Too_many_calls_at_once_are_told_so_and_the_place_comes_free_again()
    {
        await using var kv = await StartAsync(new RequestLimits { MaxInFlight = 1 });
        var release = new TaskCompletionSource<Answer>();
        kv.Gateway.AnswerAll(() => release.Task);
        var first = kv.PutAsync(new PutRequest { Key = Bytes("k") });
        await kv.Gateway.WritesAsync(1);
        Assert.Equal("overloaded", (await FailsAsync(() => kv.GetAsync(new GetRequest { Key = Bytes("k") }))).FlotillaCode);
        release.SetResult(new Answer(CommandResult.Of(ResultCode.Ok), new(1), default, null, null));
        await first;
        await kv.PutAsync(new PutRequest { Key = Bytes("k") });
    }

    [Fact]
    public async Task Adding_a_node_asks_for_it_and_says_how_it_stands()
    {
        var changes = new FakeChanges();
        await using var kv = await StartAsync(changes: changes);
        Task<AddNodeResponse> AddAsync(string id, string address) =>
            kv.Channel.UnaryAsync(
                "/flotilla.v1.KV/AddNode", new AddNodeRequest { Id = id, Address = address }, AddNodeResponse.Parser, null, Token);
        await AddAsync("n4", "127.0.0.1:50054");
        Assert.Equal("add n4 at 127.0.0.1:50054 hosted 30", Assert.Single(changes.Requested));
        Assert.Equal("bad_request", (await FailsAsync(() => AddAsync("", "127.0.0.1:50054"))).FlotillaCode);
        Assert.Equal("bad_request", (await FailsAsync(() => AddAsync("n4", "nowhere"))).FlotillaCode);

        changes.Answer = new(ChangeCode.UnderWay, [new(new(2), ChangeCode.UnderWay, "n4 is a learner")], null);
        var status = await FailsAsync(() => AddAsync("n4", "127.0.0.1:50054"));
        Assert.Equal((RpcCode.DeadlineExceeded, "under_way"), (status.Code, status.FlotillaCode));
        Assert.Contains("shard 2: n4 is a learner", status.Message, StringComparison.Ordinal);
        changes.Answer = new(ChangeCode.MembershipIsTaken, [], "remove it first");
        status = await FailsAsync(() => AddAsync("n4", "127.0.0.1:50054"));
        Assert.Equal((RpcCode.FailedPrecondition, "seat_taken", "remove it first"), (status.Code, status.FlotillaCode, status.Message));
    }

    [Fact]
    public async Task Monitor_tells_the_state_at_once_and_each_change_when_it_happens()
    {
        await using var kv = await StartAsync();
        await using var events = kv.MonitorAsync(new MonitorRequest { IntervalMs = 60_000 }).GetAsyncEnumerator(Token);
        Assert.True(await events.MoveNextAsync());
        var first = events.Current;
        Assert.Equal(("n1", "0000000000000abc", 3), (first.Node, first.ClusterId, first.Nodes.Count));
        Assert.Equal(("n1", 3ul, 16383u), (first.Shards[0].Leader, first.Shards[0].Term, first.Shards[0].Ranges[0].Last));
        Assert.Equal(("candidate", 10ul), (first.Replicas[0].Role, first.Replicas[0].CommitIndex));

        // Numbers that change with every write cause no event of their own. A new leader does.
        kv.Gateway.Status = Statuses.OneShard("n1", 3, commit: 11);
        kv.Gateway.Status = Statuses.OneShard("n2", 4, commit: 12);
        Assert.True(await events.MoveNextAsync().AsTask().WaitAsync(Timeout, Token));
        Assert.Equal(
            ("n2", 4ul, 12ul), (events.Current.Shards[0].Leader, events.Current.Shards[0].Term, events.Current.Replicas[0].CommitIndex));
    }

    [SimulatedFact]
    public async Task Long_requests_held_at_once_are_bounded_by_bytes_whatever_they_ask_for()
    {
        var answer = new TaskCompletionSource<Answer>();
        var options = new RequestLimits { Memory = new(100_000) };
        await using var kv = await KvFixture.StartAsync(options);
        kv.Gateway.OnExecute = (_, _) => new(answer.Task);
        var first = kv.PutAsync(new PutRequest { Key = Bytes("a"), Value = ByteString.CopyFrom(new byte[60_000]) });
        await Claim.WithinAsync(0.01, () => kv.Gateway.Writes.Count == 1, "the write has reached the gateway");
        Assert.InRange(options.Memory.Held, 60_000, 60_100);
        Assert.Equal(
            "overloaded",
            (await FailsAsync(
                () => kv.PutAsync(new PutRequest { Key = Bytes("b"), Value = ByteString.CopyFrom(new byte[60_000]) }))).FlotillaCode);
        Assert.Equal(
            "overloaded",
            (await FailsAsync(() => kv.GetAsync(new GetRequest { Key = ByteString.CopyFrom(new byte[60_000]) }))).FlotillaCode);
        Assert.Single(kv.Gateway.Writes);

        answer.SetResult(FakeGateway.Answered(ResultCode.Ok));
        await first;
        await Claim.WithinAsync(0.01, () => options.Memory.Held == 0, "all bytes are given back");
    }

    [Fact]
    public async Task A_request_longer_than_all_memory_for_requests_is_not_asked_to_retry()
    {
        await using var kv = await KvFixture.StartAsync(new RequestLimits { Memory = new(100_000) });
        var status = await FailsAsync(() => kv.PutAsync(new PutRequest { Key = Bytes("a"), Value = Bytes(new string('x', 100_000)) }));
        Assert.Equal("overloaded", status.FlotillaCode);
        Assert.Contains("Make it smaller", status.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Monitor_repeats_itself_at_the_interval_asked_for()
    {
        await using var kv = await StartAsync();
        await using var events = kv.MonitorAsync(new MonitorRequest { IntervalMs = 100 }).GetAsyncEnumerator(Token);
        for (var i = 0; i < 3; i++)
        {
            Assert.True(await events.MoveNextAsync().AsTask().WaitAsync(Timeout, Token));
        }

        var error = await Assert.ThrowsAsync<RpcException>(
            async () => await kv.MonitorAsync(new MonitorRequest { IntervalMs = 7 }).GetAsyncEnumerator(Token).MoveNextAsync());
        Assert.Equal("bad_request", error.Status.FlotillaCode);
    }

    private static async Task<RpcStatus> FailsAsync<T>(Func<Task<T>> call) => (await Assert.ThrowsAsync<RpcException>(() => call())).Status;
}
