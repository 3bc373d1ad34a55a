using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Ownership;

namespace Flotilla.Simulation.Moves;

/// <summary>
/// Changes the document of users and permissions during all other faults, at the leader that keeps it by its own view of the cluster. Like
/// the product, that leader first copies the newest version of a retired shard. Sometimes it repeats an old change.
/// </summary>
public sealed class AccessChanges(World world, Chance chance)
{
    private bool _stopped;

    /// <summary>Begins to change the document.</summary>
    public void Begin() => world.Scheduler.After(chance.Between(20_000, 600_000), () =>
    {
        foreach (var hosted in world.Nodes.Where(static node => node.Up).SelectMany(static node => node.Replicas).ToList())
        {
            hosted.Node.Post(hosted, (replica, _) => Change(hosted, replica));
        }

        Begin();
    });

    /// <summary>Changes nothing more. The last version is still copied from retired shards.</summary>
    public void Stop() => _stopped = true;

    private void Change(HostedReplica hosted, Replica replica)
    {
        var present = replica.Ownership.Access;
        if (replica.Raft.Role != Role.Leader || replica.LastTerm != replica.Raft.Term || replica.Ownership.State == ShardState.Retired)
        {
            return;
        }

        if (hosted.Node.Topology is { } topology)
        {
            var shards = topology.View.Shards;
            if (!topology.IsCompared
                || !topology.View.Unowned.IsEmpty
                || AccessHolders.KeeperOf(shards)?.Key != new ShardKey(hosted.Genesis.Shard, hosted.Genesis.Group.Value)
                || AccessHolders.DocumentOf(shards, topology.Table.Access) is not { } newest)
            {
                return;
            }

            AccessPage[] missing = [.. newest.NewerThan(present)];
            if (missing.Length > 0)
            {
                world.Count("users copied");
                _ = replica.Moves.Propose(Step(replica, [.. missing.Take((int)chance.Between(1, missing.Length))]));
                return;
            }
        }
        else if (hosted.Genesis != world.Shards[0])
        {
            return;
        }

        if (_stopped)
        {
            return;
        }

        if (present.Version > 0 && chance.Hit(0.2))
        {
            _ = replica.Moves.Propose(new ShardLogEntry.SetAccess(present.Version - (ulong)chance.Below(2), present.Write()));
        }
        else if (replica.Moves.Propose(Step(replica, [.. Numbers().Select(Next)])))
        {
            world.Count(replica.Registers.EpochVoters.Count > 0 ? "users changed in an epoch" : "users changed");
        }

        AccessPage Next(int number) => AccessPage.Of(
            number, (present[number]?.Version ?? 0) + 1, [0, .. BitConverter.GetBytes(chance.Next())]);
    }

    private int[] Numbers() => [.. Enumerable.Range(0, 4).Where(number => number == 3 || chance.Hit(0.3))];

    private static ShardLogEntry.SetAccess Step(Replica replica, IReadOnlyList<AccessPage> pages) =>
        new(replica.Ownership.Access.With(pages).Version, AccessPages.Write(pages));
}
