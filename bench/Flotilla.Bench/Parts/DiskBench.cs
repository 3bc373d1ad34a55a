using System.Diagnostics;
using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Storage;

namespace Flotilla.Bench.Parts;

/// <summary>The log and snapshots on a real disk, in elapsed time.</summary>
internal static class DiskBench
{
    private static readonly TimeSpan LogTime = TimeSpan.FromSeconds(3);
    private static readonly GroupId Group = new(1);

    /// <summary>Runs a benchmark in a new folder of a directory, and removes the folder.</summary>
    public static void In(string directory, Action<string> run)
    {
        var root = Directory.CreateDirectory(Path.Combine(directory, $"flotilla-bench-{Environment.ProcessId}"));
        try
        {
            run(root.FullName);
        }
        finally
        {
            root.Delete(recursive: true);
        }
    }

    /// <summary>Appends and syncs batches of entries of 150 bytes.</summary>
    public static void Log(string root)
    {
        Log(Path.Combine(root, "one"), 1);
        Log(Path.Combine(root, "many"), 64);
    }

    private static void Log(string path, int perBatch)
    {
        using var wal = Wal.Open(new FileDisk(path), new WalOptions());
        var payload = new byte[150];
        var spare = Task.CompletedTask;
        ulong next = 1;
        wal.PrepareSpare();
        var watch = Stopwatch.StartNew();
        Print($"log, batches of {perBatch}, synced", _ => watch.Elapsed < LogTime, () =>
        {
            var entries = new Entry[perBatch];
            for (var i = 0; i < perBatch; i++)
            {
                entries[i] = new Entry(new LogIndex(next++), new Term(1), EntryKind.Command, payload);
            }

            wal.Append(Group, new Effect.Persist(default, null, null, entries, MustSync: true));
            wal.Sync();

            // As in a long-running node: another thread prepares the next segment, and snapshots free files for reuse.
            if (wal.WantsSpare && spare.IsCompleted)
            {
                spare = Task.Run(wal.PrepareSpare);
            }

            if (next % 65536 < (ulong)perBatch)
            {
                wal.Release(Group, new LogIndex(next - 1));
            }
        });
        spare.Wait();
    }

    private static void Print(string name, Func<int, bool> goesOn, Action operation)
    {
        var ms = new List<double>();
        while (goesOn(ms.Count))
        {
            var began = Stopwatch.GetTimestamp();
            operation();
            ms.Add(Stopwatch.GetElapsedTime(began).TotalMilliseconds);
        }

        ms.Sort();
        Console.WriteLine($"{name}: p50 {ms[ms.Count / 2]:N3} ms, p99 {ms[(int)(0.99 * ms.Count)]:N3} ms, of {ms.Count:N0} rounds");
    }
}
