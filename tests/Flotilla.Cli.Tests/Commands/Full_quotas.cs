using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Every kind of write is refused at once by a full quota, and tells it from an outage.</summary>
public sealed class Full_quotas
{
    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Fact]
    public async Task Each_kind_of_write_is_sent_once_and_names_the_quota()
    {
        await using var cluster = await RealCluster.StartAsync(nodes: 1, shards: 2);
        using var db = FlotillaDatabase.Connect($"{cluster.Nodes[0].Http},timeout=1m");
        async Task<QuotaDocument> QuotaAsync() => (await db.Client.QuotasAsync(Cancel)).Document!.Quotas[0];
        await db.PutAsync("queue/{t}/filler", "x", cancel: Cancel);
        Assert.Equal(0, (await Terminal.RunAsync(["quota", "set", "queue/{t}/", "1"], cluster.Env)).Exit);
        await Eventually.IsTrueAsync(async () => (await QuotaAsync()).Counted, "the quota is counted");

        var queue = new JobQueue<string>("t");
        var withOtherShards = Enumerable.Range(0, 20).Aggregate(new AtomicBatch(), static (all, i) => all.Put($"free/{i}", "1"));
        Func<Task>[] writes =
        [
            async () => await db.PutAsync("queue/{t}/a", "1", cancel: Cancel),
            async () => await db.IncrementAsync("queue/{t}/n", 1, Cancel),
            async () => await db.CommitAsync(new AtomicBatch().Put("queue/{t}/a", "1").Put("queue/{t}/b", "2"), Cancel),
            async () => await db.CommitAsync(withOtherShards.Put("queue/{t}/a", "1"), Cancel),
            async () => await db.TransactAsync(async tx => tx.Put("queue/{t}/a", (await tx.GetAsync("queue/{t}/filler"))!.Value), Cancel),
            async () => await db.EnqueueAsync(queue, "hello", cancel: Cancel),
        ];
        foreach (var write in writes)
        {
            Assert.Equal(ExhaustedResource.Quota, (await Assert.ThrowsAsync<FlotillaException>(write)).Exhausted);
        }

        var results = await db.Client.BatchAsync([BatchCommand.Put("queue/{t}/a"u8.ToArray(), "1"u8.ToArray())], cancel: Cancel);
        Assert.Equal(ExhaustedResource.Quota, results[0].Error!.Exhausted);

        var put = await Terminal.RunAsync(["put", "queue/{t}/a", "1"], cluster.Env);
        Assert.Equal(1, put.Exit);
        Assert.StartsWith("failed: the quota for", put.Err, StringComparison.Ordinal);
        var batch = await Terminal.RunAsync(["batch"], cluster.Env, """{"op":"put","key":"queue/{t}/a","value":"1"}""");
        Assert.Equal(1, batch.Exit);
        Assert.StartsWith("failed: the quota for", batch.Err, StringComparison.Ordinal);

        // The shard reports its count with a delay. Retries would have raised it far higher.
        Assert.InRange((await QuotaAsync()).Refused, 0, writes.Length + 3);
    }
}
