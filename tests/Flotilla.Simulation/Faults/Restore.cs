using Flotilla.Shards.State;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// The whole cluster is lost. Another one begins with the same flags, so that its logs have the same indexes and terms. As
/// <c>flotilla restore</c> does, an operator has each shard begin new versions before anybody writes. Leaders fail meanwhile. Clients
/// still hold versions and watch cursors of the lost cluster, and none of them may fit here (<see cref="Invariants.OneHistory"/>).
/// </summary>
internal static class Restore
{
    private const int Seconds = 6;
    private const long RequestIntervalUs = 50_000;

    /// <summary>Runs the new cluster.</summary>
    /// <param name="seed">The seed of the run.</param>
    /// <param name="lost">The lost cluster.</param>
    /// <param name="transcript">Gets the events; may be null.</param>
    public static void Run(ulong seed, World lost, TextWriter? transcript)
    {
        lost.History.BeginAnew();
        var held = lost.History.Versions;
        var chance = new Chance(seed ^ 0x4E5704ED);
        var beginUs = lost.Scheduler.NowUs;
        var options = lost.Options with
        {
            LostMajorities = false,
            IsRestored = false,
            Members = false,
            Seconds = (int)(beginUs / 1_000_000) + Seconds + 1,
        };
        var world = new World(chance.Next(), options, transcript, lost.History);
        var workload = new Workload.Workload(world) { Resting = true };
        var id = chance.Next() | 1;
        world.Scheduler.RunUntil(beginUs);
        foreach (var node in world.Nodes)
        {
            world.StartIfDown(node);
        }

        workload.Begin();
        Request();
        world.Scheduler.After(chance.Between(200_000, 1_500_000), FailLeader);
        world.Scheduler.RunUntil(beginUs + (Seconds * 1_000_000L));
        lost.Count(workload.Resting ? "restore without a leader" : "restore");
        lost.Counts["versions after a restore"] = lost.Counts.GetValueOrDefault("versions after a restore") + lost.History.Versions - held;

        void Request()
        {
            var leaders = world.Shards.Select(shard => world.LeaderOf(shard.Shard)).ToList();
            if (leaders.TrueForAll(leader => leader?.Replica.Renewal.Id == id))
            {
                workload.Resting = false;
                return;
            }

            foreach (var leader in leaders.OfType<Nodes.HostedReplica>().Where(leader => leader.Replica.Renewal.Id != id))
            {
                leader.Node.Post(leader, (replica, _) => replica.Moves.Propose(new ShardLogEntry.Renew(0, id)));
            }

            world.Scheduler.After(RequestIntervalUs, Request);
        }

        void FailLeader()
        {
            if (world.Nodes.Count > 1 && world.LeaderOf(chance.Pick(world.Shards).Shard) is { } leader)
            {
                leader.Node.Stop(power: chance.Hit(0.5));
                world.Scheduler.After(chance.Between(100_000, 1_000_000), () => world.StartIfDown(leader.Node));
            }
        }
    }
}
