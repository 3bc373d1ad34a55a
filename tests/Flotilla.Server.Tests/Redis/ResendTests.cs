using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Tests.Redis;

/// <summary>A command that a shard has left out of a batch is sent again, but only until it has run.</summary>
public sealed class ResendTests : RedisTest
{
    [Fact]
    public async Task A_SET_that_is_resent_as_a_plain_put_is_executed_once()
    {
        Probes.Capabilities = new ShardCapabilities(FormatLevel.Newest, ShardReplication.Log);
        var executed = FakeGateway.Answered(ResultCode.Ok);
        var leftOut = executed with { Result = CommandResult.Of(new Reason.NotRun(NotRunCause.Unknown)) };
        Store.OnExecute = (command, _) => new(command.Kind == CommandKind.RedisBatch ? leftOut : executed);
        var client = await StartAsync();

        Assert.Equal("+OK +OK", await CallAsync(client, "SET a 1", "SET a 2"));
        Assert.Equal([CommandKind.RedisBatch, CommandKind.Put, CommandKind.Put], Store.Writes.Select(static write => write.Command.Kind));
    }
}
