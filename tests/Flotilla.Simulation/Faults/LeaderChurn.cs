using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// For several elections in a row, stops or partitions the winner within milliseconds, while it replicates old entries. This leads to the
/// schedules of figure 8 of the Raft paper (hazard 1), which independent faults hardly ever produce.
/// </summary>
internal sealed class LeaderChurn
{
    private readonly World _world;
    private readonly Chance _chance;
    private readonly Func<bool> _stopped;
    private int _left;
    private double _timeoutUs;

    public LeaderChurn(World world, Chance chance, Func<bool> stopped)
    {
        _world = world;
        _chance = chance;
        _stopped = stopped;
        world.LeaderElected = Elected;
    }

    public void Begin()
    {
        _world.Count("leader churn");
        _left = (int)_chance.Between(3, 16);
        _timeoutUs = _chance.Between(500, 6_000);
        if (Nemesis.Leading(_world, _chance) is { } leader)
        {
            Strike(leader);
        }
    }

    /// <summary>Ends this fault.</summary>
    public void Cease() => _left = 0;

    /// <summary>Partitions a leader, and tells the others that it is dead. For some 300 ms two nodes believe that they lead.</summary>
    public void Depose()
    {
        _world.Count("deposed leader");
        _left = 0;
        if (Nemesis.Leading(_world, _chance) is { } leader)
        {
            Isolate(leader);
            SpreadRumour(_world, leader);
        }
    }

    private void Elected(HostedReplica leader)
    {
        if (_left > 0 && !_stopped())
        {
            _left--;
            var boot = leader.Node.Boot;
            _world.Scheduler.After(_chance.Exponential(_timeoutUs), () =>
            {
                if (!_stopped() && leader.Node.Up && leader.Node.Boot == boot)
                {
                    Strike(leader.Node);
                }
            });
        }
    }

    private void Strike(SimulatedNode node)
    {
        if (_chance.Hit(0.5))
        {
            node.Stop(power: _chance.Hit(0.5));
            _world.Scheduler.After(_chance.Between(20_000, 900_000), () => _world.StartIfDown(node));
            return;
        }

        Isolate(node);
    }

    private void Isolate(SimulatedNode node)
    {
        var peers =
            _world.Nodes.Where(n => n != node && !_world.Network.IsPartitioned(node.Number, n.Number)).Select(n => n.Number).ToList();
        peers.ForEach(other => _world.Network.SetPartition(node.Number, other, true));
        _world.Scheduler.After(
            _chance.Between(50_000, 1_500_000),
            () => peers.ForEach(other => _world.Network.SetPartition(node.Number, other, false)));
    }

    /// <summary>
    /// Makes the other nodes believe that the leader is dead. They hold an election at once, while it still believes that it
    /// leads (hazard 31).
    /// </summary>
    internal static void SpreadRumour(World world, SimulatedNode gone)
    {
        foreach (var node in world.Nodes.Where(n => n != gone && n.Up))
        {
            foreach (var hosted in node.Replicas)
            {
                node.Post(hosted, (replica, clock) => replica.PeerGone(gone.Id, clock));
            }
        }
    }
}
