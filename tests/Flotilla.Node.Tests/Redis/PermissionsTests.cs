using Flotilla.Node.Access;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Redis;
using Flotilla.Testing;

namespace Flotilla.Node.Tests.Redis;

/// <summary>
/// What Redis clients with few permissions may do. Tokens need TLS or the loopback address, so the node has real sockets.
/// </summary>
public sealed class PermissionsTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromMinutes(1);

    [Fact]
    public Task A_source_needs_only_read_permission() => WithUserAsync(["read {t}shared", "write {t}own", "write far"], async (ann, all) =>
    {
        Assert.Equal(":2 +OK :1", await CallAsync(all, "SADD {t}shared 1 2, SET {t}shared-text a, ZADD {t}shared-z 1 a"));
        (string Command, string Reply)[] allowed =
        [
            ("COPY {t}shared {t}own REPLACE", ":1"), ("SUNIONSTORE {t}own {t}shared", ":2"), ("ZINTERSTORE {t}own 1 {t}shared", ":2"),
            ("ZRANGESTORE {t}own {t}shared-z 0 -1", ":1"), ("BITOP NOT {t}own {t}shared-text", ":1"), ("SORT {t}shared STORE {t}own", ":2"),
            ("SORT {t}shared", "*[$1 $2]"), ("BITFIELD {t}shared-text GET u8 0", "*[:97]"),
        ];
        foreach (var (command, reply) in allowed)
        {
            Assert.Equal($"{reply} +OK +QUEUED *[{reply}] {reply}", await InEveryFormAsync(ann, command));
        }

        string[] refused =
        [
            "COPY {t}own {t}shared REPLACE", "COPY {t}secret {t}own", "SDIFFSTORE {t}shared {t}shared {t}shared", "RENAME {t}shared {t}own",
            "SMOVE {t}shared {t}own 1", "SORT {t}shared STORE {t}own STORE {t}shared", "SORT {t}shared GET {t}secret*",
            "BITFIELD {t}shared-text GET u8 0 incrby u8 0 1",
        ];
        foreach (var command in refused)
        {
            Assert.Equal("-NOPERM +OK -NOPERM -EXECABORT -ERR", await InEveryFormAsync(ann, command));
        }

        Assert.Equal(":1 $a -NOPERM", await CallAsync(ann, "COPY {t}shared-text far, GET far, COPY far {t}shared REPLACE"));
        Assert.Equal("*[$1 $2] $a", await CallAsync(all, "SMEMBERS {t}shared, GET {t}shared-text"));
    });

    [Fact, Trait("Hazard", "120")]
    public Task A_tracking_client_learns_only_of_keys_that_it_may_read() => WithUserAsync(["read {t}own"], async (ann, all) =>
    {
        _ = await ann.CallAsync("HELLO", "3");
        var otherUsersId = (await all.CallAsync("CLIENT", "ID"))![1..];
        Assert.Equal("-NOPERM +OK", await CallAsync(ann, $"CLIENT TRACKING ON REDIRECT {otherUsersId}, CLIENT TRACKING ON BCAST"));

        // The node may reply before its watch is open. It then flushes the cache when the watch opens, and names keys only after that.
        string? message;
        do
        {
            Assert.Equal("+OK +OK", await CallAsync(all, "SET {t}secret 1, SET {t}own 1"));
            message = await ann.ReadAsync();
        }
        while (message == ">[$invalidate _]");

        Assert.Equal(">[$invalidate *[${t}own]]", message);
    });

    [Fact]
    public Task A_user_without_permissions_runs_no_command_for_records_and_stores_no_script() => WithUserAsync([], async (ann, all) =>
    {
        var sha = Scripts.Script.ShaOf("return"u8);
        var lines = DataCommand.All.Where(static row => row is { MayBlock: false, Name: not ("object" or "memory") })
            .Select(static row => row.Name + string.Concat(Enumerable.Repeat(" 0", Math.Abs(row.Arity) - 1)))
            .Concat(["BLPOP k 0", "BLMOVE k k LEFT LEFT 0", "BZMPOP 0 1 k MIN", "XREAD STREAMS k 0", "XREADGROUP GROUP g c STREAMS k >"])
            .Concat(["OBJECT ENCODING k", "MEMORY USAGE k", "SCAN 0", "RANDOMKEY", "FLUSHALL", "EVAL return 0", "SCRIPT LOAD return"])
            .Concat([$"SCRIPT EXISTS {sha}", $"SCRIPT SHOW {sha}", "SCRIPT FLUSH"]);
        foreach (var line in lines)
        {
            Assert.Equal($"{line}: +OK -NOPERM +OK -NOPERM", $"{line}: {await CallAsync(ann, $"SELECT 0, {line}, SELECT 1, {line}")}");
        }

        Assert.Equal("+OK -NOPERM -NOPERM -EXECABORT", await CallAsync(ann, "MULTI, SCRIPT LOAD return, EVAL return 0, EXEC"));
        Assert.Equal("+PONG :0", await CallAsync(ann, "PING, PUBLISH news hello"));
        Assert.Equal("*[:0]", await CallAsync(all, $"SCRIPT EXISTS {sha}"));
    });

    [Fact]
    public Task A_reader_loads_and_runs_scripts_that_read() => WithUserAsync(["read r"], async (ann, _) =>
    {
        var sha = Scripts.Script.ShaOf("return(7)"u8);
        Assert.Equal("-NOPERM *[:0]", await CallAsync(ann, $"EVAL return(7) 1 r, SCRIPT EXISTS {sha}"));
        Assert.Equal($"${sha} :7 :7", await CallAsync(ann, $"SCRIPT LOAD return(7), EVALSHA_RO {sha} 1 r, EVALSHA {sha} 0"));
    });

    [Fact]
    public Task One_missing_permission_refuses_the_whole() => WithUserAsync(["write own"], async (ann, all) =>
    {
        // So many keys would be written one by one.
        var pairs = string.Join(' ', Enumerable.Range(0, 1001).Select(static number => $"own{number} v"));
        Assert.Equal("-NOPERM", await CallAsync(ann, $"MSET {pairs} other v"));
        foreach (var command in new[] { "GET other", "SCRIPT FLUSH", "CLIENT LIST", "SLOWLOG RESET" })
        {
            Assert.Equal("+OK +QUEUED -NOPERM -EXECABORT", await CallAsync(ann, $"MULTI, SET own v, {command}, EXEC"));
        }

        Assert.Equal(":0", await CallAsync(all, "DBSIZE"));
    });

    [Fact]
    public Task A_subscriber_hears_only_of_keys_that_it_may_read() => WithUserAsync(["read own"], async (ann, all) =>
    {
        Assert.Equal("-NOPERM", await CallAsync(ann, "CONFIG SET notify-keyspace-events KE$"));
        Assert.Equal("+OK", await CallAsync(all, "CONFIG SET notify-keyspace-events KE$"));
        Assert.Equal("+OK *[$psubscribe $* :1]", await CallAsync(ann, "CONFIG SET notify-keyspace-events KE$, PSUBSCRIBE *"));
        Assert.Equal("+OK +OK", await CallAsync(all, "SET {own}secret v, SET own v"));
        Assert.Equal("*[$pmessage $* $__keyspace@0__:own $set]", await ann.ReadAsync());
        Assert.Equal("*[$pmessage $* $__keyevent@0__:set $own]", await ann.ReadAsync());
    });

    [Fact]
    public async Task The_Sentinel_port_needs_TLS_and_a_user_like_the_others()
    {
        var folder = Directory.CreateTempSubdirectory("flotilla-rights-");
        using var certificates = new TestCertificates();
        try
        {
            await using var node = await RealNode.StartAsync(folder, options => options with
            {
                Auth = new AuthOptions(AuthMode.On),
                Credentials = certificates.NodeCredentials(),
                RespSentinel = RealNode.AnyPort,
            });
            await Eventually.IsTrueAsync(() => node.Access.State.IsKnown, "the node knows its users");
            using var client = await RedisConnection.OpenTlsAsync(node.RespSentinel!.Value.Port, certificates);
            const string Request = "SENTINEL get-master-addr-by-name flotilla";
            Assert.Equal("-NOAUTH", await CallAsync(client, Request));
            await AuthenticateAsync(new UserChanges(node.Access), client, "ann", ["read own"]);
            await Eventually.IsTrueAsync(
                async () => await CallAsync(client, Request) == $"*[$127.0.0.1 ${node.Resp!.Value.Port}]", "the node names itself");
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    /// <summary>Runs a test with two clients: one with these permissions, and one that may write all keys.</summary>
    private static async Task WithUserAsync(string[] permissions, Func<RedisConnection, RedisConnection, Task> test)
    {
        var folder = Directory.CreateTempSubdirectory("flotilla-rights-");
        try
        {
            await using var node = await RealNode.StartAsync(folder, static o => o with { Auth = new AuthOptions(AuthMode.On) });
            await Eventually.IsTrueAsync(() => node.Access.State.IsKnown, "the node knows its users");
            using var ann = await RedisConnection.OpenAsync(node.Resp!.Value);
            using var all = await RedisConnection.OpenAsync(node.Resp!.Value);
            await AuthenticateAsync(new UserChanges(node.Access), ann, "ann", permissions);
            await AuthenticateAsync(new UserChanges(node.Access), all, "all", ["write", "operate"]);
            await test(ann, all);
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    private static async Task AuthenticateAsync(UserChanges users, RedisConnection client, string name, string[] permissions)
    {
        await users.SetAsync(name, [.. permissions.Select(static permission => Permission.Parse(permission, out _)!)], Timeout);
        Assert.Equal("+OK", await client.CallAsync("AUTH", (await users.AddTokenAsync(name, life: null, Timeout)).Token!));
    }

    private static Task<string> InEveryFormAsync(RedisConnection client, string command) =>
        CallAsync(client, $"{command}, MULTI, {command}, EXEC, EVAL return(redis.call(unpack(ARGV))) 1 {{t}}own {command}");

    private static async Task<string> CallAsync(RedisConnection client, string commands)
    {
        var replies = new List<string?>();
        foreach (var command in commands.Split(", "))
        {
            var reply = await client.CallAsync(command.Split(' '));
            replies.Add(reply is ['-', ..] ? reply.Split(' ')[0] : reply);
        }

        return string.Join(' ', replies);
    }
}
