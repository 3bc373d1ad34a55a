using Flotilla.Simulation.Nodes;
using Flotilla.Testing;
using Flotilla.Topology;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// Restores an older copy of a disk at the worst moment. One of three nodes has missed everything since that copy. The other
/// up-to-date node dies as soon as the victim could have heard what it has forgotten. If the first two elected a leader now,
/// acknowledged writes would be lost (hazard 17). When the third node is back, the victim gets an empty disk, as a real node does
/// by itself.
/// </summary>
internal sealed class PastDisks
{
    private const long SettleUs = 1_500_000;
    private const long RestUs = 300_000;
    private const long TellUs = 700_000;
    private const long AloneUs = 2_500_000;
    private const long BackUs = 1_500_000;
    private readonly World _world;
    private readonly Workload.Workload _workload;
    private readonly Chance _chance;
    private readonly Action _over;
    private readonly SimulatedNode _victim;
    private readonly SimulatedNode _witness;
    private readonly SimulatedNode _laggard;

    private PastDisks(World world, Workload.Workload workload, Chance chance, Action over)
    {
        (_world, _workload, _chance, _over) = (world, workload, chance, over);
        var first = chance.Below(3);
        var step = chance.Hit(0.5) ? 1 : 2;
        (_victim, _witness, _laggard) = (world.Nodes[first], world.Nodes[(first + step) % 3], world.Nodes[(first + (2 * step)) % 3]);
    }

    /// <summary>Begins, after all other faults were repaired. <paramref name="over"/> is called at the end.</summary>
    public static void Begin(World world, Workload.Workload workload, Chance chance, Action over)
    {
        if (world.Nodes.Any(static node => node.Wiped))
        {
            over();
            return;
        }

        var past = new PastDisks(world, workload, chance, over);
        past.IsolateLaggard(true);
        world.Scheduler.After(SettleUs, past.TakeImage);
    }

    private void TakeImage()
    {
        var image = _victim.Disk.Copy();
        var before = _victim.Replicas.Select(static hosted => (hosted.DurableLog.Last, hosted.Replica.Raft.Registers)).ToArray();
        _world.Say(_victim, "has an image made of its disk");
        _world.Scheduler.After(_chance.Between(200_000, 2_000_000), () =>
        {
            // Gives heartbeats time to report the last commits.
            _workload.Resting = true;
            _world.Scheduler.After(RestUs, () => PutBack(image, before));
        });
    }

    private void PutBack(SimulatedDisk image, IReadOnlyList<(Raft.LogIndex Log, ulong Registers)> before)
    {
        var hasForgotten = _victim.Replicas
            .Where((hosted, i) =>
                hosted.Replica.Raft.CommitIndex > before[i].Log || ReportedRegisters(hosted.Genesis.Shard) > before[i].Registers)
            .Select(static hosted => hosted.Genesis.Shard)
            .ToArray();
        _world.Count(hasForgotten.Length > 0 ? "rolled-back disk" : "rolled-back disk without a loss");
        _victim.Stop(power: _chance.Hit(0.5));
        _victim.RollBack(image);
        _world.Scheduler.After(_chance.Between(10_000, 200_000), () => _world.StartIfDown(_victim));
        _world.Scheduler.After(200_000 + TellUs, () =>
        {
            foreach (var hosted in _victim.Replicas.Where(hosted => hasForgotten.Contains(hosted.Genesis.Shard)))
            {
                if (!hosted.Replica.Raft.IsRolledBack)
                {
                    throw new SimulationException($"PastDisks: {hosted.Name} was rolled back and does not know it (hazard 17)");
                }
            }

            _witness.Stop(power: false);
            IsolateLaggard(false);
            _world.Scheduler.After(AloneUs, () =>
            {
                _world.StartIfDown(_witness);
                _world.Scheduler.After(BackUs, Replace);
            });
        });
    }

    /// <summary>The highest register record that the victim has reported to the witness.</summary>
    private ulong ReportedRegisters(ShardId shard) =>
        _witness.Replicas
            .Single(hosted => hosted.Genesis.Shard == shard)
            .Replica.Raft.Promises
            .SingleOrDefault(known => known.Member == _victim.Id)
            .Promise.Registers;

    private void Replace()
    {
        if (_victim.Replicas.Any(static hosted => hosted.Replica.Raft.IsRolledBack))
        {
            _victim.Stop(power: false);
            _victim.Wipe();
            _world.StartIfDown(_victim);
        }

        _workload.Resting = false;
        _over();
    }

    private void IsolateLaggard(bool isPartitioned)
    {
        foreach (var other in new[] { _victim, _witness })
        {
            _world.Network.SetLastingPartition(_laggard.Number, other.Number, isPartitioned);
            _world.Network.SetLastingPartition(other.Number, _laggard.Number, isPartitioned);
        }
    }
}
