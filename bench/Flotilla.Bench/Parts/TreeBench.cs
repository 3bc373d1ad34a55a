using Flotilla.Data;
using Version = Flotilla.Data.Version;

namespace Flotilla.Bench.Parts;

/// <summary>Fills and reads a tree in random order, and builds one from sorted records, as a restart does.</summary>
internal static class TreeBench
{
    private const int KeyBytes = 16;
    private const int ValueBytes = 100;

    public static string Run(int records)
    {
        var random = new Random(1);
        var keys = Enumerable.Range(0, records).Select(static _ => new byte[KeyBytes]).ToArray();
        Array.ForEach(keys, random.NextBytes);
        var value = new byte[ValueBytes];

        var heap = Measure.HeapBytes();
        var tree = new BTree();
        var inserts = Measure.Cpu(() =>
        {
            for (var i = 0; i < records; i++)
            {
                tree.Put(keys[i], value, new Version(1, 0, (ulong)i + 1, 0), 0);
            }
        });
        var overhead = OverheadSince(heap, tree);

        random.Shuffle(keys);
        var gets = Measure.Cpu(() =>
        {
            if (!Array.TrueForAll(keys, key => tree.TryGet(key, out _)))
            {
                throw new InvalidOperationException("A record is missing.");
            }
        });

        Array.Sort(keys, static (a, b) => a.AsSpan().SequenceCompareTo(b));
        heap = Measure.HeapBytes();
        var inOrder = new BTree();
        Array.ForEach(keys, key => inOrder.Put(key, value, new Version(1, 0, 1, 0), 0));
        var loadedOverhead = OverheadSince(heap, inOrder);
        GC.KeepAlive(keys);

        return $"{tree.Count:N0} records of {KeyBytes} + {ValueBytes} bytes: {records / inserts.TotalSeconds:N0} inserts and "
            + $"{records / gets.TotalSeconds:N0} gets a second; {overhead:N0} bytes of overhead each, {loadedOverhead:N0} after a restart";
    }

    private static double OverheadSince(long heap, BTree tree) =>
        ((Measure.HeapBytes() - heap) / (double)tree.Count) - KeyBytes - ValueBytes;
}
