using System.Text;
using Flotilla.Data.Cache;
using Flotilla.Data.Pages;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Bench.Parts;

/// <summary>Applies writes to a collection of 100,000 elements, as a follower does: one command in each batch, behind a cache.</summary>
internal sealed class CollectionBench
{
    private const int Elements = 100_000;
    private const int PerEntry = 20;
    private const int Rounds = 5;

    private readonly CachedStore _store = new(1, new HeapSlabs());
    private readonly StateMachine _machine;
    private readonly EntryRun _run;

    private CollectionBench()
    {
        var slots = Enumerable.Range(0, Slot.Count).Select(static i => new Slot((ushort)i));
        _machine = new StateMachine(_store.Records, [.. slots], level: FormatLevel.Newest);
        _run = new EntryRun(_machine);
    }

    public static IEnumerable<string> Run(int writes)
    {
        var random = new Random(1);
        var value = new string('v', 100);
        yield return Run(writes, i => $"ZADD key {random.Next(Elements)} {i * 7919L % Elements:D12}");
        yield return Run(writes, _ => $"SADD key {random.Next():D12}");
        yield return Run(writes, i => $"HSET key {i * 7919L % Elements:D12} {value}");
        yield return Run(writes, _ => $"LPUSH key {value}");
        yield return Run(writes, _ => $"XADD key * job {value}");
    }

    // Reports the fastest round, because the first rounds compile the code.
    private static string Run(int writes, Func<int, string> commandOf)
    {
        var bench = new CollectionBench();
        bench.Apply(bench.EntriesOf(Elements, commandOf));
        var rounds = new List<(double Microseconds, long Bytes)>();
        for (var round = 0; round < Rounds; round++)
        {
            var entries = bench.EntriesOf(writes, commandOf);
            var allocated = GC.GetAllocatedBytesForCurrentThread();
            var time = Measure.Cpu(() => bench.Apply(entries));
            rounds.Add((time.TotalMicroseconds / writes, (GC.GetAllocatedBytesForCurrentThread() - allocated) / writes));
        }

        var (microseconds, bytes) = rounds.Min();
        return $"{commandOf(0).Split(' ')[0]}: {microseconds:F2} µs, {bytes} bytes allocated";
    }

    private static Command BatchOf(string command)
    {
        ReadOnlyMemory<byte>[] arguments = [.. command.Split(' ').Select(Encoding.ASCII.GetBytes)];
        return RedisBatch.Of([arguments], [], new BatchHead(BatchForm.SubBatch, default));
    }

    private Entry[] EntriesOf(int count, Func<int, string> commandOf) =>
    [
        .. Enumerable.Range(0, count).Select(i => BatchOf(commandOf(i))).Chunk(PerEntry).Select((some, i) => new Entry(
            new LogIndex(_machine.LastApplied.Value + 1 + (ulong)i), new Term(1), EntryKind.Command, CommandCodec.Encode(1000, some))),
    ];

    private void Apply(Entry[] entries)
    {
        foreach (var entry in entries)
        {
            _run.Begin(in entry, null);
            _store.Evict();
        }

        _store.TakeCheckpoint().Committed();
    }

    private sealed class HeapSlabs : SlabPool
    {
        public override Memory<byte> Take() => GC.AllocateUninitializedArray<byte>(1 << 20, pinned: true);

        public override void Release(IReadOnlyList<Memory<byte>> slabs)
        {
        }
    }
}
