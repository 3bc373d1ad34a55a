using Flotilla.Primitives;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Server.Tests.Redis;

public sealed class ScriptPermissionsTests : RedisTest
{
    [Fact]
    public async Task Declared_keys_are_checked_here_and_the_permissions_for_others_travel_with_the_script()
    {
        var (access, heads) = (new FakeAccess(), new List<BatchHead>());
        var token = await access.AddAsync("ann", "read r");
        Store.Status =
            Store.Status with { Shards = [.. Store.Status.Shards.Select(static shard => shard with { Level = FormatLevel.Newest })] };
        Store.OnExecute = (command, _) =>
        {
            heads.Add(RedisBatch.Decode(in command).Head);
            return new(FakeGateway.Answered(ResultCode.Overloaded));
        };
        await StartAsync(static options => options, isLoading: true);
        Server.Serve(new Served(Store, access.Authorizer()));

        var client = await OpenAsync();
        Assert.Equal("+OK -NOPERM -NOPERM", await CallAsync(client, $"AUTH {token}", "EVAL return 1 r1", "SCRIPT FLUSH"));
        _ = await CallAsync(client, "SELECT 1", "EVAL return 0", "MULTI", "EVAL_RO return 0", "EXEC");
        var permissions = Convert.ToHexString(ScriptPermissions.Of([(false, "r"u8.ToArray())]));
        Assert.Equal(
            [(BatchForm.SubBatch, permissions), (BatchForm.Transaction, permissions)],
            heads.Where(static head => head.HasScripts).Select(static head => (head.Form, Convert.ToHexString(head.Permissions.Span))));
    }
}
