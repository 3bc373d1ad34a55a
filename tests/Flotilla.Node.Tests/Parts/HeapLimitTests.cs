using Flotilla.Machines.Real;
using Flotilla.Node.Replicas.Memory;

namespace Flotilla.Node.Tests.Parts;

public sealed class HeapLimitTests
{
    private const long MiB = 1 << 20;

    [Theory]
    [InlineData(16_384, 14_745, 16_384)] // a machine
    [InlineData(384, 460.8, 512)] // a container of 512 MiB
    [InlineData(300, 460.8, null)] // a process with a configured heap limit
    public void The_memory_of_machine_or_container_follows_from_what_the_runtime_says(long availableMiB, double markMiB, int? thereMiB) =>
        Assert.Equal(thereMiB * MiB, HeapLimit.MemoryThere(availableMiB * MiB, (long)(markMiB * MiB)));

    [Theory]
    [InlineData(4096, 3072)]
    [InlineData(256, 160)]
    [InlineData(128, 80)]
    public void The_heap_of_a_small_node_leaves_more_beside_it(long memoryMiB, long heapMiB) =>
        Assert.Equal(heapMiB * MiB, HeapLimit.HeapOf(memoryMiB * MiB));
}
