using Flotilla.Raft;
using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// Leaves followers behind, so that they need streams. It damages chunks, and causes faults within milliseconds of an imported one. Often
/// only the leader has compacted its log, so that the next leader's entries overtake the stream.
/// </summary>
public sealed class StreamStrikes
{
    private readonly World _world;
    private readonly Chance _chance;
    private readonly Func<bool> _stopped;

    /// <summary>Begins to cause faults.</summary>
    public StreamStrikes(World world, Chance chance, Func<bool> stopped)
    {
        _world = world;
        _chance = chance;
        _stopped = stopped;
        world.Streamed = Streamed;
        world.Tamper = Damage;
        world.Scheduler.After(1_000_000, LeaveBehind);
    }

    private void LeaveBehind()
    {
        if (_stopped())
        {
            return;
        }

        Partition(_chance.Pick(_world.Nodes), 1_500_000);
        _world.Scheduler.After(1_300_000, CutLogs);
        _world.Scheduler.After(_chance.Between(2_500_000, 5_000_000), LeaveBehind);
    }

    private void CutLogs()
    {
        foreach (var leader in _world.Shards.Select(shard => _world.LeaderOf(shard.Shard)).OfType<HostedReplica>())
        {
            leader.Node.Post(leader, (replica, clock) => replica.Saves.LetGo(replica.LastApplied, replica.LastApplied, clock));
        }
    }

    private Message Damage(Message message)
    {
        if (message is not InstallSnapshot { Data.IsEmpty: false } chunk || _stopped() || !_chance.Hit(0.02))
        {
            return message;
        }

        _world.Count("damaged chunk");
        var data = chunk.Data.ToArray();
        data[_chance.Below(data.Length)] ^= 1;
        return chunk with { Data = data };
    }

    private void Streamed(HostedReplica follower, bool isWhole)
    {
        if (_chance.Hit(isWhole ? 0.4 : 0.03))
        {
            _world.Scheduler.After(_chance.Exponential(_chance.Hit(0.5) ? 3_000 : 100_000), () => Strike(follower));
        }
    }

    private void Strike(HostedReplica follower)
    {
        if (_stopped() || !follower.Node.Up || _world.LeaderOf(follower.Genesis.Shard) is not { } leader)
        {
            return;
        }

        _world.Count("strike at a stream");
        var node = _chance.Hit(0.6) ? follower.Node : leader.Node;
        switch (_chance.Below(5))
        {
            case < 2:
                node.Stop(power: _chance.Hit(0.5));
                _world.Scheduler.After(_chance.Between(10_000, 900_000), () => _world.StartIfDown(node));
                break;
            case 2:
                Partition(node, _chance.Between(50_000, 4_000_000));
                break;
            default:
                leader.Node.Post(leader, (replica, clock) => replica.TransferLeadership(default, clock));
                break;
        }
    }

    private void Partition(SimulatedNode node, long us) =>
        _world.Network.PartitionFor(us, node.Number, [.. _world.Nodes.Where(other => other != node).Select(static other => other.Number)]);
}
