using Flotilla.Simulation.Nodes;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// Leaders and last replicas of a chain that have been replaced and do not know it yet (hazards 48 and 49). The leader or the last replica
/// of a shard in mode sync or chain is partitioned from the other nodes, but not from clients, perhaps until the others continue without
/// it. A replica that passes entries on is stopped meanwhile, and continues when another node leads. During this time clients write one
/// key, and read it at alternating nodes.
/// </summary>
/// <remarks>
/// Without this fault, 60 seeds did not find a leader that serves reads although others may have written (bug 48). With it, one seed does.
/// </remarks>
internal sealed class OldLeaders(World world, Workload.Workload workload, Chance chance, Func<bool> stopped)
{
    private const int Reads = 30;

    public void Begin()
    {
        var leaders = world.Shards.Select(s => world.LeaderOf(s.Shard)).OfType<HostedReplica>()
            .Where(l => !l.Node.Paused && l.Replica.Ownership.Mode is ShardMode.Sync or ShardMode.Chain).ToList();
        if (leaders.Count == 0)
        {
            return;
        }

        var leader = chance.Pick(leaders);
        var keys = workload.Keys.Registers.Where(k => world.OwnerOf(Workload.Keys.Bytes(k)) == leader.Genesis.Shard).ToList();
        if (keys.Count == 0)
        {
            return; // The shard was created later.
        }

        var chain = leader.Replica.Modes.Chain;
        var isTail = chain.Count > 1 && chance.Hit(0.4);
        var old = isTail ? world.NodeOf(chain[^1]) : leader.Node;
        world.Count(isTail ? "old tail" : "old leader");
        var key = chance.Pick(keys);
        if (!isTail && chain.Count > 2 && chance.Hit(0.5))
        {
            StopRelay(world.NodeOf(chain[1]));
        }

        workload.Write(key, leader.Node);
        world.Scheduler.After(chance.Between(500, 4_000), () =>
        {
            if (stopped())
            {
                return;
            }

            // If it led, the others elect a new leader at once. They continue without the last replica only after this time.
            var healUs = isTail ? world.Options.Replica.HealAfterMs * 1000L : 0;
            world.Network.PartitionFor(
                healUs + chance.Between(300_000, 1_000_000),
                old.Number,
                [.. world.Nodes.Where(n => n != old && !world.Network.IsPartitioned(old.Number, n.Number)).Select(static n => n.Number)]);
            if (!isTail)
            {
                LeaderChurn.SpreadRumour(world, old);
            }

            workload.ReadAround(key, Reads, () => chance.Exponential(10_000 + (healUs / 10)), left =>
            {
                var other = chance.Pick(world.Nodes);
                if (left % 4 == 0)
                {
                    workload.Write(key, other);
                }

                return left % 2 == 0 ? other : old;
            });
        });
    }

    // Messages to the relay stay unread until it continues.
    private void StopRelay(SimulatedNode relay)
    {
        if (relay is { Up: true, Paused: false })
        {
            world.Count("stopped relay");
            relay.Pause();
            world.Scheduler.After(chance.Between(60_000, 600_000), relay.Continue);
        }
    }
}
