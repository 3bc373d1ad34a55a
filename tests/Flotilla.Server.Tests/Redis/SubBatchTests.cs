using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Tests.Redis;

/// <summary>What becomes of a pipeline if its shard runs only a part of a sub-batch, or refuses it.</summary>
public sealed class SubBatchTests : RedisTest
{
    private readonly List<string> _subBatches = [];

    [Fact]
    public async Task Each_run_of_a_slot_gets_one_sub_batch_and_then_what_has_not_run()
    {
        Answer(static _ => null, most: 2);
        var replies = await CallAsync(await StartAsync(), "INCR a", "STRLEN {a}1", "DECR a", "EXISTS a", "HLEN b", "EXISTS b");
        Assert.Equal(":1 :1 :1 :1 :1 :1", replies);
        Assert.Equal(["incr strlen decr exists", "decr exists", "hlen exists"], _subBatches);
    }

    [Fact]
    public async Task A_full_shard_still_deletes_and_reads()
    {
        Answer(static subBatch => subBatch.Contains("append", StringComparison.Ordinal) ? ResultCode.Overloaded : null);
        Assert.Equal(":1 -OOM :1", await CallAsync(await StartAsync(), "HLEN a", "APPEND a x", "HDEL a f"));
        Assert.Equal(["hlen append hdel", "hlen hdel"], _subBatches);
    }

    [Theory]
    [InlineData(ResultCode.TooLarge, "-ERR")]
    [InlineData(ResultCode.Forbidden, "-NOPERM")]
    public async Task A_command_that_is_refused_does_not_fail_its_neighbours(ResultCode code, string error)
    {
        Answer(subBatch => subBatch.Contains("hset", StringComparison.Ordinal) ? code : null);
        Assert.Equal($":1 {error} :1", await CallAsync(await StartAsync(), "INCR a", "HSET a f v", "DECR a"));
        Assert.Equal(["incr hset decr", "incr", "hset", "decr"], _subBatches);
    }

    [Fact]
    public async Task A_sub_batch_whose_outcome_is_unclear_is_never_sent_again()
    {
        Answer(static _ => ResultCode.Indeterminate);
        Assert.Equal("-UNAVAILABLE -UNCERTAIN -CLUSTERDOWN", await CallAsync(await StartAsync(), "GET a", "INCR a", "GET a"));
        Assert.Single(_subBatches);
    }

    // Every reply is 1.
    private void Answer(Func<string, ResultCode?> refusal, int most = int.MaxValue)
    {
        Probes.Capabilities = new ShardCapabilities(FormatLevel.Oldest, ShardReplication.Log);
        Store.OnExecute = (command, _) =>
        {
            var commands = RedisBatch.Decode(in command).Commands;
            _subBatches.Add(string.Join(' ', commands.Select(static one => one.Command.Name)));
            var replies = commands.Take(most).SelectMany(static _ => "\u0004:1\r\n\0"u8.ToArray()).ToArray();
            return new(refusal(_subBatches[^1]) is { } code
                ? FakeGateway.Answered(code)
                : FakeGateway.Answered(ResultCode.Ok) with { Result = new(ResultCode.Ok, default, replies) });
        };
    }
}
