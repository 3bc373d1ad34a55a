using Flotilla.Machines.Memory;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;

namespace Flotilla.Node.Tests.Parts;

public sealed class MemoryBudgetTests
{
    private const long MiB = 1 << 20;

    [Theory]
    [InlineData(160, 1)]
    [InlineData(160, 3)]
    [InlineData(80, 3)]
    [InlineData(3072, 3)]
    [InlineData(3072, 64)]
    public void What_deletes_and_increments_leave_behind_fits_beside_full_data(long heapMiB, int shards)
    {
        var budget = new MemoryBudget(heapMiB * MiB);
        var replica = budget.Fit(new ReplicaOptions(), shards);
        var left = shards * (replica.IdempotencyKeys.MaxBytes + (replica.Sessions.MaxResults * 64L));
        Assert.InRange(budget.DataBytes + left, 0, budget.HeapBytes * 15 / 16);
        Assert.True(replica.IdempotencyKeys.IsValid && replica.Sessions.IsValid);
    }

    [Theory]
    [InlineData(128, 1, 853)]
    [InlineData(256, 1, 1706)]
    [InlineData(256, 3, 1706)]
    [InlineData(2048, 3, 16 << 10)]
    [InlineData(2048, 48, 1 << 10)]
    [InlineData(65_536, 4, 64 << 10)]
    public void The_watch_history_follows_the_memory(long memoryMiB, int replicas, long shareKiB)
    {
        var budget = new MemoryBudget(new MemoryPlan(memoryMiB * MiB).MaxHeap);
        Assert.Equal(shareKiB, budget.WatchHistoryShare(wanted: null, replicas) >> 10);
    }

    [Fact]
    public void Small_nodes_keep_fewer_idempotency_keys_and_large_ones_as_many_as_ever()
    {
        Assert.Equal(160 * MiB / 24, new MemoryBudget(160 * MiB).Fit(new ReplicaOptions(), 3).IdempotencyKeys.MaxBytes);
        var large = new MemoryBudget(3072 * MiB).Fit(new ReplicaOptions(), 3);
        Assert.Equal((KeyTerms.Default, SessionTerms.Default.MaxResults), (large.IdempotencyKeys, large.Sessions.MaxResults));
    }
}
