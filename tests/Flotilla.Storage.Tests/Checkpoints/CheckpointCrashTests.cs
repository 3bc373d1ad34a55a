using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Storage.Checkpoints;
using Flotilla.Testing;

namespace Flotilla.Storage.Tests.Checkpoints;

/// <summary>
/// Two groups write register records and checkpoints to a disk that may lose power at any operation, also during recovery. Synced records
/// must survive, in order. Beyond them only unsynced records may appear.
/// </summary>
[Trait("Hazard", "12")]
[Trait("Hazard", "14")]
[Trait("Hazard", "15")]
[Trait("Hazard", "27")]
public sealed class CheckpointCrashTests
{
    private static readonly GroupId[] Groups = [Registers.G, Registers.Other];

    [Fact]
    public void Log_and_checkpoints_hold_all_that_was_synced_over_hundreds_of_seeds_of_crashes()
    {
        // FLOTILLA_CHECKPOINT_SEEDS=20000 runs more.
        var seeds = ulong.Parse(Environment.GetEnvironmentVariable("FLOTILLA_CHECKPOINT_SEEDS") ?? "300");
        for (ulong seed = 1; seed <= seeds; seed++)
        {
            try
            {
                Live(seed);
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                throw new Xunit.Sdk.XunitException($"Seed {seed}: {e.Message}\n{e.StackTrace}", e);
            }
        }
    }

    private static void Live(ulong seed)
    {
        var random = new SplitMix64(seed);
        var disk = new SimulatedDisk();
        var options = new WalOptions { SegmentBytes = random.Below(2) == 0 ? 2 << 10 : 8 << 10, GenerationSeed = seed };
        var node = new Node();
        for (var life = 0; life < 8; life++)
        {
            node.OpenUnderFire(disk, options, ref random);
            if (random.Chance(0.9))
            {
                disk.PowerOffAfter(random.Below(150));
            }

            try
            {
                for (var deeds = 20 + random.Below(150); deeds > 0; deeds--)
                {
                    node.Act(disk, ref random);
                }

                disk.Kill();
            }
            catch (PowerOffException)
            {
                Die(disk, ref random);
            }
        }

        node.OpenUnderFire(disk, options, ref random);
    }

    private static void Die(SimulatedDisk disk, ref SplitMix64 random)
    {
        if (random.Chance(0.3))
        {
            disk.Kill();
        }
        else
        {
            disk.Crash(random.Next());
        }
    }

    /// <summary>A node, with the register values that were synced, and those that may become durable.</summary>
    private sealed class Node
    {
        private readonly Dictionary<GroupId, List<ulong>> _synced = Groups.ToDictionary(static g => g, static _ => new List<ulong>());
        private readonly Dictionary<GroupId, List<ulong>> _appended = Groups.ToDictionary(static g => g, static _ => new List<ulong>());
        private readonly List<(GroupId Group, CheckpointWriter Writer, ulong Through, Queue<ulong[]> Blocks)> _writing = [];
        private Wal _wal = null!;
        private CheckpointStore _store = null!;
        private ulong _entries;
        private ulong _next;

        public void Act(SimulatedDisk disk, ref SplitMix64 random)
        {
            var group = Groups[random.Below(2)];
            switch (random.Below(20))
            {
                case < 9:
                    _appended[group].Add(++_next);
                    Assert.Equal((ulong)_appended[group].Count, Registers.Append(_wal, _next, group));
                    break;
                case < 11:
                    _wal.Append(group, Workload.Persist(Workload.Entries(_wal.Recovered(group).LastIndex.Value + 1, 1, 1, 60)));
                    _wal.Release(group, _wal.Recovered(group).LastIndex);
                    Sync();
                    break;
                case < 15:
                    Sync();
                    break;
                case 15:
                    _wal.PrepareSpare();
                    break;
                default:
                    var fails = (DiskOperation)random.Below(6);
                    disk.Fail(fails, random.Chance(0.05) ? 1 : 0);
                    Checkpoint(group, ref random);
                    disk.Fail(fails, 0);
                    break;
            }

            _entries++;
        }

        public void OpenUnderFire(SimulatedDisk disk, WalOptions options, ref SplitMix64 random)
        {
            _writing.Clear();
            for (var attempt = 0; ; attempt++)
            {
                if (attempt < 5 && random.Chance(0.5))
                {
                    disk.PowerOffAfter(random.Below(20));
                }

                try
                {
                    _wal = Wal.Open(disk.Folder("wal"), options);
                    _store = CheckpointStore.Open(disk.Folder("snapshots"), random.Next());
                    foreach (var group in Groups)
                    {
                        var found = Registers.Recover(_store, _wal, group);
                        Assert.True(
                            found.Count >= _synced[group].Count && found.Count <= _appended[group].Count,
                            $"{_entries}: {found.Count} of {_synced[group].Count} to {_appended[group].Count}");
                        Assert.Equal(_appended[group].Take(found.Count).ToArray(), found.ToArray());
                        _synced[group].Clear();
                        _synced[group].AddRange(found);
                        _appended[group].Clear();
                        _appended[group].AddRange(found);
                    }

                    disk.PowerOffAfter(long.MaxValue);
                    return;
                }
                catch (PowerOffException)
                {
                    Die(disk, ref random);
                }
            }
        }

        private void Sync()
        {
            _wal.Sync();
            foreach (var group in Groups)
            {
                _synced[group].Clear();
                _synced[group].AddRange(_appended[group]);
            }
        }

        // A checkpoint holds only durable records. It is written in chunks while the log goes on, and the records are released at its end.
        private void Checkpoint(GroupId group, ref SplitMix64 random)
        {
            var at = _writing.FindIndex(w => w.Group == group);
            try
            {
                if (at < 0 && _synced[group].Count > 0)
                {
                    var through = (ulong)_synced[group].Count;
                    var blocks = new Queue<ulong[]>(_synced[group].Chunk(1 + (int)random.Below(50)));
                    _writing.Add((group, _store.Create(group, through), through, blocks));
                }
                else if (at >= 0)
                {
                    var (_, writer, through, blocks) = _writing[at];
                    if (blocks.TryDequeue(out var block))
                    {
                        writer.Append(block.SelectMany(BitConverter.GetBytes).ToArray());
                        return;
                    }

                    _writing.RemoveAt(at);
                    _ = writer.Complete();
                    _wal.ReleaseRegisters(group, through);
                }
            }
            catch (IOException e) when (e is not PowerOffException)
            {
                // The disk refused a write: nothing is released, and a later checkpoint starts anew.
                _ = _writing.RemoveAll(w => w.Group == group);
            }
        }
    }
}
