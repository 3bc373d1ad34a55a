using System.Text;
using System.Text.Json;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Primitives;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Testing.Machines;

namespace Flotilla.Server.Tests.Redis;

public sealed class UserDatabaseTests : RedisTest
{
    [Fact]
    public async Task A_connection_keeps_the_database_of_its_user_when_the_setting_changes()
    {
        var access = new FakeAccess();
        var token = await access.AddAsync("ann");
        await SetAsync("shop");
        await SetAsync(null);
        Store.Status =
            Store.Status with { Shards = [.. Store.Status.Shards.Select(static shard => shard with { Level = FormatLevel.Newest })] };
        foreach (var key in "a {redis:1}b {redis:shop}c".Split(' '))
        {
            _ = await Store.ExecuteAsync(Command.Put(Encoding.UTF8.GetBytes(key), "v"u8.ToArray()), default);
        }

        // The store runs no Redis commands, so a flush must delete key by key.
        Store.OnExecute = static (command, _) =>
            command.Kind == CommandKind.RedisBatch ? new ValueTask<Answer>(FakeGateway.Answered(ResultCode.UnsupportedInMode)) : null;
        await StartAsync(static options => options with { ListenAsCluster = options.Listen }, isLoading: true);
        Server.Serve(new Served(Store, access.Authorizer()));
        using var sharded = await RedisConnection.OpenAsync(Server.ClusterAddress!.Value.Port);
        Assert.Equal("+OK", await sharded.CallAsync("AUTH", token));
        Assert.StartsWith("-ERR user ann has the database shop", await sharded.CallAsync("GET", "a"), StringComparison.Ordinal);

        var client = await OpenAsync();
        Assert.Equal("+OK :1", await CallAsync(client, $"AUTH {token}", "DBSIZE"));
        await SetAsync("0");
        Assert.Equal("+OK *[$a]", await CallAsync(await OpenAsync(), $"AUTH {token}", "KEYS *"));
        Assert.Equal("*[$c] +OK *[]", await CallAsync(client, "KEYS *", "FLUSHALL", "KEYS *"));
        Assert.Equal("+OK *[$b] -NOPERM", await CallAsync(client, "SELECT 1", "KEYS *", "FLUSHDB"));

        Task SetAsync(string? database) => access.Users.SetAsync(
            "ann", [Permission.Parse("read", out _)!, Permission.Parse("write {redis:shop}", out _)!], FakeAccess.Timeout, database);
    }

    [SimulatedFact]
    public async Task The_audit_log_says_who_has_flushed_which_database()
    {
        var access = new FakeAccess();
        var lines = SimulatedWorld.Current.Client.Logs["audit.log"] = [];
        var token = await access.AddAsync("ann", "write");
        Store.Status =
            Store.Status with { Shards = [.. Store.Status.Shards.Select(static shard => shard with { Level = FormatLevel.Newest })] };
        var client = await StartAsync(isLoading: true);
        Server.Serve(new Served(Store, access.Authorizer(auditLog: "audit.log")));
        await CallAsync(client, $"AUTH {token}", "KEYS *", "FLUSHALL", "SELECT 1", "FLUSHDB", "SELECT 2", "MULTI", "FLUSHDB", "EXEC");
        await Claim.WithinAsync(0.01, () => lines.Count >= 3, "the lines are written");
        Assert.Equal(
            ["user:ann flushall ", "user:ann flushdb {redis:1}", "user:ann flushdb {redis:2}"],
            lines.Select(static text => JsonElement.Parse(text))
                .Select(static line => $"{line.GetProperty("who")} {line.GetProperty("what")} {line.GetProperty("key")}"),
            StringComparer.Ordinal);
    }
}
