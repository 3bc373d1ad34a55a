using Flotilla.Simulation.Nodes;
using Flotilla.Testing;

namespace Flotilla.Simulation.Faults;

/// <summary>Faults of processes, machines, disks and clocks, and actions of an operator at a bad moment.</summary>
internal sealed class NodeFaults(World world, Chance chance, Func<bool> stopped)
{
    private bool _wiped;

    public IEnumerable<Fault> All() =>
    [
        new("crash", () => Crash("crash", Nemesis.Running(world, chance)), 3),
        new("crash of a leader", () => Crash("crash of a leader", Nemesis.Leading(world, chance)), 3),
        new("power loss", StopDuringSync, 3) { IsConditional = true },
        new("power loss everywhere", StopAll, 1),
        new("pause", Pause, 2),
        new("slow disk", SlowDisk, 1),
        new("stalled disk", StallDisk, 2),
        new("stalled disk without heirs", StallDiskWithoutHeirs, 1),
        new("failed sync", FailSync, 1),
        new("clock drift", BendClock, 1),
        new("wall clock jump", SetWallClock, 1),
        new("transfer of leadership", Transfer, 2),
        new("avoids leadership", AvoidLeadership, 1),
        new("full disk", FillDisks, 2),
        new("false hint", FalseHint, 1),
        new("wipe", Wipe, world.Options.Wipes ? 2 : 0) { IsConditional = true },
    ];

    private void Crash(string name, SimulatedNode? node)
    {
        if (node is { Up: true })
        {
            world.Count(name);
        }

        Stop(node, power: chance.Hit(0.6));
    }

    private void Stop(SimulatedNode? node, bool power)
    {
        if (node is null || !node.Up)
        {
            return;
        }

        world.Count(power ? "power loss" : "kill");
        node.Stop(power);
        Hint(node);
        var downUs = chance.Hit(0.3) ? chance.Between(1_000, 50_000) : chance.Between(50_000, 5_000_000);
        world.Scheduler.After(downUs, () => world.StartIfDown(node));
    }

    // Waits until half a batch is on its way to the disk.
    private void StopDuringSync()
    {
        var node = Nemesis.Leading(world, chance);
        if (node is not null)
        {
            Watch(node, 200);
        }
    }

    private void Watch(SimulatedNode node, int timeout) => world.Scheduler.After(chance.Between(100, 2_000), () =>
    {
        if (stopped() || !node.Up || timeout == 0)
        {
            return;
        }

        if (node.Syncing)
        {
            Stop(node, power: true);
        }
        else
        {
            Watch(node, timeout - 1);
        }
    });

    private void StopAll()
    {
        world.Count("power loss everywhere");
        foreach (var node in world.Nodes)
        {
            Stop(node, power: true);
        }
    }

    private void Pause()
    {
        if (Nemesis.Leading(world, chance) is not { Paused: false } node)
        {
            return;
        }

        world.Count("pause");
        node.Pause();
        world.Scheduler.After(chance.Between(50_000, 6_000_000), node.Continue);
    }

    private void SlowDisk()
    {
        if (Nemesis.Running(world, chance) is not { } node)
        {
            return;
        }

        world.Count("slow disk");
        node.Timing.Slowness = chance.Between(10, 200);
        world.Scheduler.After(chance.Between(500_000, 6_000_000), () => node.Timing.Slowness = 1);
    }

    private void StallDisk()
    {
        if (Nemesis.Leading(world, chance) is not { } node)
        {
            return;
        }

        world.Count("stalled disk");
        world.Say(node, "has a disk that stalls");
        node.Timing.StalledUntilUs = world.Scheduler.NowUs + chance.Between(200_000, 6_000_000);
    }

    // The other nodes would rather not lead either. The leader must hand over leadership nevertheless.
    private void StallDiskWithoutHeirs()
    {
        if (Nemesis.Leading(world, chance) is not { } node)
        {
            return;
        }

        world.Count("stalled disk without heirs");
        world.Say(node, "has a disk that stalls, and no heirs");
        node.Timing.StalledUntilUs = world.Scheduler.NowUs + chance.Between(3_000_000, 7_000_000);
        foreach (var other in world.Nodes.Where(n => n != node))
        {
            other.SetAvoidsLeadership(true);
            world.Scheduler.After(chance.Between(3_000_000, 7_000_000), () => other.SetAvoidsLeadership(false));
        }
    }

    private void FailSync()
    {
        if (Nemesis.Running(world, chance) is { } node)
        {
            world.Count("failed sync");
            node.Disk.Fail(DiskOperation.Sync);
        }
    }

    private void BendClock()
    {
        world.Count("clock drift");
        chance.Pick(world.Nodes).Clock.SetRate(chance.Between(900, 1101) / 1000.0);
    }

    private void SetWallClock()
    {
        world.Count("wall clock jump");
        world.Leaps++;
        chance.Pick(world.Nodes).Clock.WallSkewMs = chance.Hit(0.5) ? chance.Between(-3_600_000, 3_600_000) : chance.Between(-500, 500);
    }

    private void Transfer()
    {
        if (world.LeaderOf(chance.Pick(world.Shards).Shard) is not { } leader)
        {
            return;
        }

        world.Count("transfer of leadership");
        var target = chance.Hit(0.3) ? default : chance.Pick(world.Nodes).Id;
        leader.Node.Post(leader, (replica, clock) => replica.TransferLeadership(target, clock));
    }

    // A node behaves like this when its disk is almost full.
    private void AvoidLeadership()
    {
        if (Nemesis.Leading(world, chance) is { } node)
        {
            world.Count("avoids leadership");
            node.SetAvoidsLeadership(true);
            world.Scheduler.After(chance.Between(200_000, 5_000_000), () => node.SetAvoidsLeadership(false));
        }
    }

    // Fills one disk, several, or sometimes all.
    private void FillDisks()
    {
        world.Count("full disk");
        var share = chance.Between(10, 100) / 100.0;
        var first = chance.Pick(world.Nodes);
        foreach (var node in world.Nodes.Where(n => n == first || chance.Hit(share)))
        {
            world.Say(node, "has a full disk");
            node.SetFull(true);
            world.Scheduler.After(chance.Between(200_000, 8_000_000), () => node.SetFull(false));
        }
    }

    // A wrong hint must not break safety.
    private void FalseHint()
    {
        world.Count("false hint");
        Hint(chance.Pick(world.Nodes));
    }

    private void Hint(SimulatedNode gone)
    {
        foreach (var node in world.Nodes.Where(n => n != gone && n.Up && !world.Network.IsPartitioned(gone.Number, n.Number)))
        {
            if (chance.Hit(0.5))
            {
                world.Scheduler.After(chance.Between(200, 5_000), () =>
                {
                    foreach (var hosted in node.Replicas)
                    {
                        node.Post(hosted, (replica, clock) => replica.PeerGone(gone.Id, clock));
                    }
                });
            }
        }
    }

    // A cluster of one node can't tell that it was wiped. Only one disk is wiped: with two lost disks, three nodes could lose
    // acknowledged writes.
    private void Wipe()
    {
        if (Nemesis.Running(world, chance) is not { } node || !MayLose(node))
        {
            return;
        }

        _wiped = true;
        world.Count("wipe");
        world.MayLose |= world.Options.Async;
        node.Stop(power: true);
        node.Wipe();
        world.Scheduler.After(chance.Between(10_000, 3_000_000), () => world.StartIfDown(node));
    }

    private bool MayLose(SimulatedNode node)
    {
        if (!world.Options.Members)
        {
            return !_wiped && world.Nodes.Count > 1;
        }

        // Members are lost one at a time, from groups of three or more voters without a change under way. Otherwise no guarantee
        // would hold. A wiped node has forgotten the shards that began on it alone, while the simulation would begin them there again.
        var beganShard = world.Shards.Any(shard => shard.Voters.Count == 1 && shard.Voters[0] == node.Id);
        return !beganShard && !world.Nodes.Any(n => n.Wiped) && world.Nodes.SelectMany(n => n.Replicas).All(r =>
            r.Replica?.Raft.Configuration is { } configuration
            && (configuration.Find(node.Id) is null || configuration is { IsJoint: false, Voters.Count: >= 3 }));
    }
}
