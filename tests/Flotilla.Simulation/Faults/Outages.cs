using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// Long outages, of which the cluster sees only the time on its clocks: all nodes are down, or too many of them, or the whole cluster
/// is suspended and goes on in the same term. Or one clock is hours ahead for a while. Other faults change the leaders meanwhile.
/// </summary>
internal sealed class Outages(World world, Chance chance)
{
    private const long LongestMs = 3L * 24 * 3_600_000;

    /// <summary>Begins one.</summary>
    public void Begin()
    {
        switch (chance.Below(4))
        {
            case 0:
                world.Count("suspended cluster");
                foreach (var node in world.Nodes.Where(static node => node is { Up: true, Paused: false }))
                {
                    node.Pause();
                    world.Scheduler.After(1_000, node.Continue);
                }

                Leap();
                break;
            case 1:
                world.Count("clock hours ahead");
                var ahead = chance.Pick(world.Nodes);
                world.Leaps++;
                ahead.Clock.WallSkewMs += chance.Between(600_000, LongestMs);
                break;
            default:
                world.Count("long outage");
                var survivor = chance.Hit(0.4) ? chance.Pick(world.Nodes) : null;
                foreach (var node in world.Nodes.Where(node => node != survivor))
                {
                    node.Stop(power: chance.Hit(0.5));
                    world.Scheduler.After(chance.Between(10_000, 2_000_000), () => world.StartIfDown(node));
                }

                Leap();
                break;
        }
    }

    // All clocks are correct afterwards.
    private void Leap()
    {
        world.Leaps++;
        var skewMs = world.Nodes.Max(static node => node.Clock.WallSkewMs) + chance.Between(600_000, LongestMs);
        foreach (var node in world.Nodes)
        {
            node.Clock.WallSkewMs = skewMs;
        }
    }
}
