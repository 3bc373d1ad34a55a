using Flotilla.Primitives;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Tests.Redis;

namespace Flotilla.Shards.Tests.Scripting;

/// <summary>The random picks of batches that run in the same millisecond. The harness checks that replicas agree.</summary>
public sealed class RandomPickTests
{
    private const int Picks = 50;

    [Fact]
    public void The_scripts_of_a_round_pick_independently()
    {
        var shard = ShardWithSet(FormatLevel.Newest);
        var traces = shard.Trace([.. Enumerable.Repeat("return redis.call('srandmember', 's')", Picks)]);
        Assert.InRange(traces.Select(shard.Apply).Distinct(StringComparer.Ordinal).Count(), 45, Picks);
    }

    [Theory, InlineData(ReplayRule.BatchSeeds, 45, Picks), InlineData(ReplayRule.BatchSeeds - 1, 1, 1)]
    public void The_transactions_of_an_entry_pick_independently_from_the_new_level_on(int level, int fewest, int most)
    {
        var replicas = ShardWithSet(level).Replicas;
        var transaction = RedisBatch.Of([Batches.ArgumentsOf("SRANDMEMBER s")], [], replicas.Head with { Form = BatchForm.Transaction });
        var results = replicas.Apply([.. Enumerable.Repeat(transaction, Picks)]);
        Assert.InRange(results.Select(static result => Batches.Replies(result)).Distinct(StringComparer.Ordinal).Count(), fewest, most);
    }

    [Fact]
    public void Replicas_remove_the_members_that_the_scripts_have_popped_at_the_leader()
    {
        var shard = ShardWithSet(FormatLevel.Newest);
        var traces = shard.Trace([.. Enumerable.Repeat("return redis.call('sadd', 'popped', redis.call('spop', 's'))", 10)]);
        Assert.All(traces, trace => Assert.Equal(":1|", shard.Apply(trace)));
        Assert.Equal(":0|", shard.Run("return redis.call('sintercard', 2, 's', 'popped')"));
    }

    private static ScriptedReplicas ShardWithSet(int level)
    {
        var shard = new ScriptedReplicas(level: level);
        _ = shard.Replicas.Run($"SADD s {string.Join(' ', Enumerable.Range(0, 2000))}");
        return shard;
    }
}
