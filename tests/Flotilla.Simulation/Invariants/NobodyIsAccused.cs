using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// Only a data directory that was really restored from an older copy is reported as such. A false report would cost the cluster a
/// healthy voter and a copy of all data (hazard 17). And no replicas are found to differ, which would stop their shard.
/// </summary>
public sealed class NobodyIsAccused : Invariant
{
    /// <inheritdoc/>
    public override void Stepped(HostedReplica hosted)
    {
        if (hosted.Replica.Raft.Rollback is { } rollback && !hosted.Node.HasForgotten)
        {
            throw Broken($"the data directory of {hosted.Name} {rollback}, but it never was");
        }

        if (hosted.Replica.Raft.Divergence is { } sides)
        {
            throw Broken($"{hosted.Name} says that {string.Join(" and ", sides.One)} and {string.Join(" and ", sides.Other)} differ");
        }
    }
}
