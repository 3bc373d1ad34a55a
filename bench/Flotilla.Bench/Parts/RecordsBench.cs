using Flotilla.Machines.RocksDb;

namespace Flotilla.Bench.Parts;

/// <summary>Random gets from RocksDB alone, in the files of a stopped node.</summary>
internal static class RecordsBench
{
    private const int Gets = 300_000;

    /// <summary>The block cache size of a node with 512 MiB of memory.</summary>
    private const int BlockCacheBytes = 22 << 20;

    /// <summary>Returns the CPU time of one get.</summary>
    public static TimeSpan Run(string folder)
    {
        using var disk = new RocksDisk(folder, BlockCacheBytes);
        var (keys, random) = (new List<byte[]>(), new Random(1));
        disk.Read([0], [byte.MaxValue], (key, _) =>
        {
            keys.Add(key.ToArray());
            return true;
        });
        var requested = random.GetItems(keys.ToArray(), Gets);
        var time = Measure.Cpu(() =>
        {
            if (Array.Exists(requested, key => disk.Find(key) is null))
            {
                throw new InvalidDataException("A record is missing.");
            }
        });
        return time / Gets;
    }
}
