using Flotilla.Machines.Memory;
using Flotilla.Machines.Real;

namespace Flotilla.Node.Tests.Parts;

public sealed class HeapLimitTests
{
    private const long MiB = 1 << 20;

    [Theory]
    [InlineData(16_384, 14_745, 16_384)] // a machine
    [InlineData(384, 460.8, 512)] // a container of 512 MiB
    [InlineData(76_800, 98_304, 102_400)] // a container of 100 GiB, with the mark at 96 %
    [InlineData(300, 460.8, null)] // a process with a configured heap limit
    public void The_memory_of_machine_or_container_follows_from_what_the_runtime_says(long availableMiB, double markMiB, int? thereMiB) =>
        Assert.Equal(thereMiB * MiB, HeapLimit.MemoryThere(availableMiB * MiB, (long)(markMiB * MiB)));

    [Theory]
    [InlineData(4096, 3072)]
    [InlineData(256, 160)]
    [InlineData(128, 80)]
    public void The_heap_of_a_small_node_leaves_more_beside_it(long memoryMiB, long heapMiB) =>
        Assert.Equal(heapMiB * MiB, new MemoryPlan(memoryMiB * MiB).MaxHeap);

    [Theory]
    [InlineData(null, 16_384, 14_745, 16_384, 8192)] // a machine
    [InlineData(20_000, 16_384, 14_745, 16_384, 13_425)]
    [InlineData(4096, 16_384, 14_745, 4096, 3134)]
    [InlineData(null, 3072, 3686.4, 4096, 2730)] // a container
    [InlineData(null, 1024, 14_745, 1245, 739)] // a configured heap limit
    public void The_cache_takes_most_of_a_limit_but_only_half_of_a_machine(
        int? flagMiB, long availableMiB, double markMiB, long totalMiB, long cacheMiB)
    {
        var accounts = HeapLimit.PlanFor(flagMiB * MiB, availableMiB * MiB, (long)(markMiB * MiB)).Divide(heap: 0, native: 0);
        Assert.Equal((totalMiB, cacheMiB), (accounts.Total / MiB, accounts.Cache / MiB));
    }

    [Theory]
    [InlineData(null, 4096, 4096, 2730)]
    [InlineData(8192, 4096, 4096, 3134)]
    [InlineData(4096, 8192, 4096, 3134)]
    [InlineData(null, 20_000, 16_384, 8192)]
    public void The_throttling_limit_of_a_control_group_counts_like_the_limit_of_a_container(
        int? flagMiB, long highMiB, long totalMiB, long cacheMiB)
    {
        var onMachine = HeapLimit.PlanFor(flagMiB * MiB, 16_384 * MiB, 14_745 * MiB);
        var accounts = HeapLimit.Below(onMachine, flagMiB * MiB, highMiB * MiB).Divide(heap: 0, native: 0);
        Assert.Equal((totalMiB, cacheMiB), (accounts.Total / MiB, accounts.Cache / MiB));
    }

    [Theory]
    [InlineData(512, 157)]
    [InlineData(512, 220)]
    [InlineData(512, 280)]
    [InlineData(4096, 900)]
    public void The_heap_may_not_take_what_the_cache_has_given_up_for_a_grown_program(long memoryMiB, long nativeMiB)
    {
        var plan = new MemoryPlan(memoryMiB * MiB);
        var cache = plan.Divide(heap: 0, nativeMiB * MiB).Cache;
        var heap = plan.HeapBeside(cache, nativeMiB * MiB);
        Assert.InRange(heap + cache + (nativeMiB * MiB), plan.Total - (8 * MiB), plan.Total);
    }

    [Fact]
    public void The_accounts_add_up_to_the_total_whatever_the_process_takes()
    {
        var random = new Random(1);
        for (var i = 0; i < 10_000; i++)
        {
            var total = (long)(MemoryPlan.LeastTotal * Math.Pow(2, 13 * random.NextDouble()));
            var heap = random.NextInt64(total);
            var accounts = new MemoryPlan(total).Divide(heap, native: random.NextInt64(total));
            Assert.Equal(total, accounts.Total);
            Assert.All([accounts.Program, accounts.RocksDb, accounts.Heap, accounts.Cache], static bytes => Assert.True(bytes > 2 * MiB));
            Assert.True(accounts.Heap >= heap || accounts.Cache <= total / 32, $"the cache gives way to a heap of {heap}: {accounts}");
        }
    }
}
