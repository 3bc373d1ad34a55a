using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Redis;

namespace Flotilla.Shards.Tests.Collections;

/// <summary>Short commands for large collections take neither all memory nor all time.</summary>
public sealed class BatchLimitTests
{
    private readonly TwoReplicas _replicas = new(cacheBytes: long.MaxValue);

    [Fact, Slow]
    public void A_transaction_counts_the_long_pages_that_it_shortens()
    {
        var indexes = Enumerable.Range(0, 20).ToList();
        indexes.ForEach(_ => _replicas.Run($"RPUSH k {Batches.Long(1 << 20)} {Batches.Long(1000)}"));
        Assert.Equal("it would write more than 16 MiB", RefusalOf(indexes.Select(static i => $"LSET k {2 * i} done")));
    }

    [Fact, Slow]
    public void The_steps_of_a_batch_add_up()
    {
        _replicas.Run($"RPUSH k {string.Join(' ', Enumerable.Repeat('a', 40_000))}");
        var searches = Enumerable.Repeat("LREM k 0 b", 200);
        Assert.Equal("its commands would take more than four million steps", RefusalOf(searches));
        var subBatch = Of(BatchForm.SubBatch, searches);
        Assert.InRange(RedisBatch.CountOf(in subBatch, _replicas.Apply(subBatch)[0]), 2, 30);
    }

    [Fact]
    public void Picks_of_one_batch_differ()
    {
        _replicas.Run($"SADD k {string.Join(' ', Enumerable.Range(0, 10_000))}");
        Assert.Distinct(_replicas.Multi([.. Enumerable.Repeat("SRANDMEMBER k", 5)]).Split(), StringComparer.Ordinal);
    }

    [Fact]
    public void A_long_read_keeps_no_page_until_its_turn()
    {
        var (cold, budget, tries) = (new TwoReplicas(), int.MaxValue, 0);
        cold.Run($"RPUSH k {string.Join(' ', Enumerable.Repeat(Batches.Long(1000), 500))}");
        var subBatch = Of(BatchForm.SubBatch, ["LPOS k b"]);
        var read = new RedisRead(RedisBatch.Decode(in subBatch), Topology.Slot.Of(subBatch.Key.Span)) { LacksTurn = true };
        cold.Until(() => read.Run(cold.Cold, cold.NowMs, ref budget, out _).State == ReadState.Answered || ++tries == 100);
        Assert.Equal(0, read.Answered);
        Assert.InRange(cold.Cold.Store.Cache!.CachedBytes, 0, 4096);
        read.LacksTurn = false;
        cold.Until(() => read.Run(cold.Cold, cold.NowMs, ref budget, out _).State == ReadState.Answered);
    }

    private Command Of(BatchForm form, IEnumerable<string> commands) =>
        RedisBatch.Of([.. commands.Select(Batches.ArgumentsOf)], [], _replicas.Head with { Form = form });

    private string RefusalOf(IEnumerable<string> commands) => Words.Text(_replicas.Apply(Of(BatchForm.Transaction, commands))[0].Value);
}
