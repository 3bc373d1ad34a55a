using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Testing.Machines;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Tests.Redis;

/// <summary>The errors that Redis clients get when the node can't serve them, and how their libraries handle them.</summary>
public sealed class FailureTests : RedisTest
{
    [Theory]
    [InlineData(ResultCode.NoQuorum, "WATCH a", "-CLUSTERDOWN", "_")]
    [InlineData(ResultCode.Overloaded, "WATCH a", "-OOM", "_")]
    [InlineData(ResultCode.Forbidden, "WATCH a", "-NOPERM", "-EXECABORT")]
    [InlineData(ResultCode.Internal, "WATCH a", "-ERR", "-EXECABORT")]
    [InlineData(ResultCode.NoQuorum, "GET a", "-CLUSTERDOWN", "_")]
    public async Task What_fails_between_WATCH_and_EXEC_makes_EXEC_fail(ResultCode code, string command, string error, string exec)
    {
        var client = await StartAsync();
        Assert.Equal("+OK", await CallAsync(client, command == "GET a" ? "WATCH a" : "UNWATCH"));
        Store.OnGet = _ => new(FakeGateway.Answered(code));
        Assert.Equal(error, await CallAsync(client, command));
        Store.OnGet = null;
        Assert.Equal($"+OK +OK +QUEUED {exec}", await CallAsync(client, "WATCH {a}b", "MULTI", "SET a 1", "EXEC"));
        Assert.Empty(Store.Writes);
        Assert.Equal("+OK +QUEUED *[+PONG]", await CallAsync(client, "MULTI", "PING", "EXEC"));
    }

    [Theory]
    [InlineData(ResultCode.NoQuorum, "-EXECABORT", "-CLUSTERDOWN")]
    [InlineData(ResultCode.SlotMoving, "-EXECABORT", "-TRYAGAIN")]
    [InlineData(ResultCode.ReplicaUnavailable, "-EXECABORT", "-NOREPLICAS")]
    [InlineData(ResultCode.Indeterminate, "-UNCERTAIN", "-UNCERTAIN")]
    public async Task No_error_makes_a_library_repeat_a_transaction_without_its_WATCH(ResultCode code, string watched, string unwatched)
    {
        var client = await StartAsync();
        Store.OnExecute = (_, _) => new(FakeGateway.Answered(code));
        Assert.Equal($"+OK +OK +QUEUED {watched}", await CallAsync(client, "WATCH a", "MULTI", "SET a 1", "EXEC"));
        Assert.Equal($"+OK +QUEUED {unwatched}", await CallAsync(client, "MULTI", "SET a 1", "EXEC"));
    }

    [Fact]
    public async Task A_WATCH_of_too_many_keys_makes_EXEC_fail_until_UNWATCH()
    {
        var client = await StartAsync();
        var watch = "WATCH" + string.Concat(Enumerable.Repeat(" a", 1001));
        Assert.Equal("-ERR +OK -EXECABORT", await CallAsync(client, watch, "MULTI", "EXEC"));
        Assert.Equal("-ERR +OK +OK *[]", await CallAsync(client, watch, "UNWATCH", "MULTI", "EXEC"));
    }

    [Fact]
    public async Task A_blocked_client_takes_no_place_of_a_request()
    {
        var waiter = await StartAsync(static options => options with { MaxInFlight = 1 });
        var requested = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        Store.OnExecute = (_, _) => requested.TrySetResult() ? new(new TaskCompletionSource<Node.Answer>().Task) : null;
        await waiter.SendAsync("BLPOP", "q", "0");
        await requested.Task;
        Assert.Equal("+OK", await CallAsync(await OpenAsync(), "SET a 1"));
    }

    [Fact]
    public async Task Too_many_requests_never_refuse_MULTI()
    {
        var client = await StartAsync(static options => options with { MaxInFlight = 0 });
        Assert.Equal("+PONG -TRYAGAIN +OK -TRYAGAIN -EXECABORT", await CallAsync(client, "PING", "WATCH a", "MULTI", "SET a 1", "EXEC"));
    }

    [Theory]
    [InlineData(ResultCode.NoQuorum, null, "-CLUSTERDOWN", "-UNAVAILABLE")]
    [InlineData(ResultCode.SlotMoving, null, "-TRYAGAIN", "-UNAVAILABLE")]
    [InlineData(ResultCode.ReplicaUnavailable, null, "-NOREPLICAS", "-UNAVAILABLE")]
    [InlineData(ResultCode.Overloaded, "the memory of n1 is full", "-OOM", "-OOM")]
    [InlineData(ResultCode.Overloaded, "the disks of n1 are full. Free space there", "-OOM", "-OOM")]
    public async Task No_error_makes_a_library_repeat_a_pipeline_with_a_write(ResultCode code, string? detail, string alone, string first)
    {
        var client = await StartAsync();
        Store.OnExecute = (command, _) => command.Kind == CommandKind.Increment ? null : new(FakeGateway.Answered(code, detail));
        Assert.Equal(alone, await CallAsync(client, "SET a 1"));
        Assert.Equal($"{alone} _", await CallAsync(client, "SET a 1", "GET b"));
        Assert.Equal($"{first} :1 {alone}", await CallAsync(client, "SET a 1", "INCR n", "SET a 1"));
        Assert.Equal($"{first} :2", await CallAsync(client, "RENAME a {a}b", "INCR n"));

        // The rest of these pipelines may still be in flight.
        Assert.Equal(first, await CallAsync(client, $"SET a {new string('x', 1400)}"));
        await client.WriteAsync("SET a 1\r\nINC");
        Assert.StartsWith(first, await client.ReadAsync(), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(BusyCause.Queue, "too many calls wait")]
    [InlineData(BusyCause.Scripts, "while scripts")]
    [InlineData(BusyCause.LargeWrites, "while large writes")]
    [InlineData(BusyCause.Checkpoint, "disk was behind")]
    public async Task A_request_that_got_no_turn_is_told_why_and_not_that_space_is_lacking(BusyCause cause, string words)
    {
        var client = await StartAsync();
        Store.OnExecute = (_, _) => new(FakeGateway.Answered(ResultCode.Overloaded, null) with { Result = CommandResult.Of(cause) });
        Assert.Matches($"^-TRYAGAIN .*{words}", await client.CallAsync("SET", "a", "1"));
    }

    [Fact]
    public async Task A_command_or_transaction_without_memory_is_refused_and_the_connection_stays()
    {
        var client = await StartAsync();
        Assert.True(Memory.TryTake(Memory.MaxBytes));
        var set = RedisConnection.Encode("SET", "a", new string('x', 1 << 20));
        await client.WriteAsync($"INCR n\r\n{set}INCR n\r\nMULTI\r\n{set}");
        foreach (var reply in new[] { ":1", "-OOM ", ":2", "+OK", "-OOM " })
        {
            Assert.StartsWith(reply, await client.ReadAsync(), StringComparison.Ordinal);
        }

        Assert.Equal("-EXECABORT +OK", await CallAsync(client, "EXEC", "MULTI"));
        for (var i = 0; i < 10; i++)
        {
            Assert.Equal("+QUEUED", await CallAsync(client, $"SET a {new string('x', 1000)}"));
        }

        Assert.Equal("-EXECABORT _", await CallAsync(client, "EXEC", "GET a"));
    }

    [Theory]
    [InlineData("SET dead 1")]
    [InlineData("MSET a 1 dead 1")]
    [InlineData("RENAME dead b")]
    [InlineData("MSET {x}a 1 {x}b 1")]
    [InlineData("MULTI\r\nSET a 1\r\nEXEC")]
    public async Task A_finished_reply_does_not_wait_for_a_later_command(string later)
    {
        var client = await StartAsync();
        Store.OnExecute = (_, _) => new(new TaskCompletionSource<Answer>().Task);
        await client.WriteAsync($"GET live\r\n{later}\r\n");
        Assert.Equal("_", await client.ReadAsync());
        Assert.All(Store.Reads, static options => Assert.True(options.FailsFast));
    }

    [Fact]
    public async Task A_node_that_cannot_serve_fails_PING_but_keeps_its_subscribers()
    {
        var (client, subscriber) = (await StartAsync(), await OpenAsync());
        Probes.CanServe = false;
        Assert.Equal("-CLUSTERDOWN", await CallAsync(client, "PING"));
        Assert.Equal("*[$subscribe $a :1] *[$pong $]", await CallAsync(subscriber, "SUBSCRIBE a", "PING"));
        Probes.CanServe = true;
        Assert.Equal("+PONG", await CallAsync(client, "PING"));
    }

    [Fact]
    public async Task A_node_that_loads_serves_what_Redis_serves_then()
    {
        var (client, subscriber) = (await StartAsync(isLoading: true), await OpenAsync());
        Assert.Equal("*[$subscribe $news :1] -LOADING", await CallAsync(subscriber, "SUBSCRIBE news", "PING"));
        Assert.Equal("-LOADING -LOADING -LOADING -LOADING", await CallAsync(client, "PING", "GET a", "DBSIZE", "WAIT 0 0"));
        Assert.Equal("+OK +OK $a +OK", await CallAsync(client, "AUTH default x", "SELECT 0", "ECHO a", "CLIENT SETNAME me"));
        Assert.Contains("loading:1", await client.CallAsync("INFO", "all"), StringComparison.Ordinal);
        Assert.DoesNotContain("-LOADING", await CallAsync(client, "HELLO 2", "CONFIG GET *", "COMMAND", "TIME"), StringComparison.Ordinal);
        Assert.Equal("+OK", await CallAsync(client, "WATCH a"));

        // The message waits, and the write behind it is still refused: a library repeats this pipeline.
        await client.WriteAsync("GET a\r\nPUBLISH news hello\r\nINCR n\r\n");
        Assert.StartsWith("-LOADING ", await client.ReadAsync(), StringComparison.Ordinal);
        Server.Serve(new Served(Store) { Probes = Probes });
        Assert.Equal(":1", await client.ReadAsync());
        Assert.StartsWith("-LOADING ", await client.ReadAsync(), StringComparison.Ordinal);
        Assert.Equal("*[$message $news $hello]", await subscriber.ReadAsync());
        Assert.Equal("+OK +QUEUED _ :1", await CallAsync(client, "MULTI", "SET a 1", "EXEC", "INCR n"));
    }

    [SimulatedFact]
    public async Task Nobody_passes_the_authorizer_while_the_node_loads_and_every_refusal_is_in_the_audit_log()
    {
        var access = new FakeAccess();
        var lines = SimulatedWorld.Current.Client.Logs["audit.log"] = [];
        var token = await access.AddAsync("ann", "read a");
        using (var audit = new AuditLog("audit.log", NullLogger.Instance))
        {
            var client = await StartAsync(options => options with { Audit = audit }, isLoading: true);
            await client.WriteAsync("GET a\r\nSUBSCRIBE news\r\n");
            Assert.StartsWith("-LOADING ", await client.ReadAsync(), StringComparison.Ordinal);
            Server.Serve(new Served(Store, new Authorizer(new AuthOptions(AuthMode.On, null), access, audit)));
            Assert.StartsWith("-NOAUTH ", await client.ReadAsync(), StringComparison.Ordinal);
            Assert.Equal(
                "-NOAUTH -WRONGPASS -WRONGPASS +OK -NOPERM -NOPERM",
                await CallAsync(client, "HELLO 3", "AUTH secret", $"AUTH bob {token}", $"AUTH ann {token}", "SET a 1", "CLIENT LIST"));
            await Claim.WithinAsync(0.01, () => lines.Count >= 6, "the lines are written");
        }

        Assert.Equal(
            "auth,auth,client list,hello,put,subscribe",
            string.Join(',', lines.Select(static line => line.Split("\"what\":\"")[1].Split('"')[0]).Order(StringComparer.Ordinal)));
        Assert.DoesNotContain(token, string.Concat(lines), StringComparison.Ordinal);
    }
}
