using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// Flips bits in old data on a disk (hazard 11). The node must refuse to start or find all its data, because old data can't be a
/// torn tail. The damage is then undone. That equals a restored directory, since nothing was written in between.
/// </summary>
internal sealed class DiskDamage(World world, Chance chance, Func<bool> stopped)
{
    private const int Later = 3;

    public void Begin()
    {
        if (Nemesis.Running(world, chance) is not { Wiped: false, Paused: false, Syncing: false } node)
        {
            return;
        }

        // A damaged last batch may be ignored, because nothing behind it says that it was durable. So this damages data that is
        // some batches old.
        var old = Files(node);
        var boot = node.Boot;
        Await(node, boot, node.Batches + Later, 100, () => Strike(node, old));
    }

    private void Await(SimulatedNode node, int boot, int batches, int timeout, Action then) => world.Scheduler.After(20_000, () =>
    {
        if (stopped() || !node.Up || node.Boot != boot || timeout == 0)
        {
            return;
        }

        if (node.Batches >= batches)
        {
            then();
        }
        else
        {
            Await(node, boot, batches, timeout - 1, then);
        }
    });

    private void Strike(SimulatedNode node, SortedDictionary<string, byte[]> old)
    {
        node.Stop(power: chance.Hit(0.5));
        var now = Files(node);
        var (name, bytes) = now.ElementAt(chance.Below(now.Count));
        var unchanged = old.TryGetValue(name, out var before) ? bytes.AsSpan().CommonPrefixLength(before) : 0;
        if (Place(bytes, unchanged) is not { } at)
        {
            world.Scheduler.After(10_000, () => world.StartIfDown(node));
            return;
        }

        world.Count("damage");
        world.Say(node, $"has a damaged disk: {name}, offset {at}");
        var damaged = bytes.ToArray();
        if (chance.Hit(0.5))
        {
            damaged[at] ^= (byte)(1 << chance.Below(8));
        }
        else
        {
            // The rest of the sector, as far as it is old, reads as zeros.
            for (var i = at; i < unchanged && (i == at || i % 512 != 0); i++)
            {
                damaged[i] = 0;
            }
        }

        node.Disk.SetContent(name, damaged);
        var disk = node.Disk;
        node.Restore = () => disk.SetContent(name, bytes);
        world.Scheduler.After(chance.Between(10_000, 1_000_000), () => world.StartIfDown(node));
    }

    // Chooses a byte that is not zero, in front of the first change. Files are written from the beginning to the end, so this
    // byte is old. Bytes behind the change may be the same by chance, in a reused file or in the last batch.
    private int? Place(byte[] bytes, int unchanged)
    {
        for (var tries = 0; tries < 50; tries++)
        {
            var at = chance.Below(Math.Max(1, unchanged));
            if (at < unchanged && bytes[at] != 0)
            {
                return at;
            }
        }

        return null;
    }

    private static SortedDictionary<string, byte[]> Files(SimulatedNode node)
    {
        var files = new SortedDictionary<string, byte[]>(StringComparer.Ordinal);
        foreach (var name in node.Disk.List())
        {
            files.Add(name, node.Disk.Content(name));
        }

        return files;
    }
}
