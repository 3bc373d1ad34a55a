using Flotilla.Raft;
using Flotilla.Shards.State;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Recoveries;

/// <summary>
/// Destroys all voters of a shard but one, and sometimes other nodes. That survivor often falls behind first, because it is down or
/// partitioned. Both happen at a chosen step of a slot move, or at a random time.
/// </summary>
internal sealed class MoveDisaster(WholeRun run)
{
    private static readonly Func<Ownership, bool>[] Steps =
    [
        static ownership => !ownership.Leaving.IsEmpty,
        static ownership => ownership.Incoming.Any(static move => move.StagedRecords > 0),
        static ownership => !ownership.Frozen.IsEmpty,
        static ownership => !ownership.ToPurge.IsEmpty,
        static ownership => ownership.State == Topology.Descriptors.ShardState.Retired,
        static _ => false,
    ];

    public List<WholeNode> Lost { get; private set; } = [];

    private List<WholeNode> Nodes => run.Supervisor.Nodes;

    public async Task StrikeAsync()
    {
        await AwaitStepAsync();
        var leaders = Nodes.SelectMany(static node => node.Replicas).Where(static replica => replica.Raft.Role == Role.Leader).ToList();
        var targets = leaders.FindAll(static leader => leader.Ownership.Incoming.Any());
        var voters = run.Pick(targets.Count > 0 && run.Random.Next(3) > 0 ? targets : leaders).Raft.Configuration.Voters;
        var survivor = run.Pick(Nodes.FindAll(node => voters.Contains(node.Options.NodeId)));
        Lost = Nodes.FindAll(node => node != survivor && (voters.Contains(node.Options.NodeId) || run.Random.Next(4) == 0));
        switch (run.Random.Next(4))
        {
            case 0 or 1:
                Nodes.FindAll(node => node != survivor).ForEach(node => run.World.Network.Partition(node.Host, survivor.Host));
                break;
            case 2:
                run.Supervisor.Held.Add(survivor);
                await survivor.KillAsync(losesPower: run.Random.Next(2) == 0);
                break;
        }

        await run.PauseAsync(run.Pick([0, 0.05, 2]));
        await AwaitStepAsync();
        SpareOneReplica();
        run.World.Say($"DISASTER: {string.Join(", ", Lost.Select(static node => node.Host))} are lost");
        await run.Supervisor.DestroyAsync(Lost);
        run.World.Network.HealAll();
        run.Supervisor.Held.Clear();
    }

    // The survivor's shard may have retired. If no other shard keeps a replica, only a restore helps, which is the other kind of disaster.
    private void SpareOneReplica()
    {
        var voters = Nodes.Where(static node => node.Runs).SelectMany(static node => node.Replicas)
            .Where(static replica => replica.Ownership.State != Topology.Descriptors.ShardState.Retired)
            .SelectMany(static replica => replica.Raft.Configuration.Voters)
            .ToHashSet();
        var holders = Nodes.FindAll(node => voters.Contains(node.Options.NodeId));
        if (holders.Count > 0 && holders.TrueForAll(Lost.Contains))
        {
            Lost.Remove(holders[0]);
        }
    }

    // Waits until a replica is at a random step of a move, but not for long.
    private async Task AwaitStepAsync()
    {
        var isAtStep = run.Pick(Steps);
        var end = run.World.Now + TimeSpan.FromSeconds(3 * run.Random.NextDouble());
        while (run.World.Now < end && !Nodes.Exists(node => node.Runs && node.Replicas.Any(replica => isAtStep(replica.Ownership))))
        {
            await Claim.PassAsync(0.001);
        }
    }
}
