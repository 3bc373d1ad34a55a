namespace Flotilla.Machines.Memory;

/// <summary>How many bytes each part of a node may take now (docs/operate/plan.md).</summary>
/// <param name="Program">Code, the runtime, stacks and native buffers.</param>
/// <param name="RocksDb">The indexes, filters and blocks that RocksDB caches.</param>
/// <param name="Heap">The managed heap: requests, the newest log entries, unwritten changes, sessions, and garbage.</param>
/// <param name="Cache">The cached records.</param>
/// <param name="Free">What a node without <c>--memory</c> leaves to the kernel and to other programs.</param>
public sealed record MemoryAccounts(long Program, long RocksDb, long Heap, long Cache, long Free)
{
    /// <summary>The memory of the node.</summary>
    public long Total => Program + RocksDb + Heap + Cache + Free;
}
