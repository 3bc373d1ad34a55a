using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Memory;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>What all replicas of a loop must know of their node and its peers. The loop flushes them when it changes.</summary>
/// <param name="AvoidsLeadership">See <see cref="ILoopHost.AvoidsLeadership"/>.</param>
/// <param name="IsFull">See <see cref="ILoopHost.IsFull"/>.</param>
/// <param name="Memory">See <see cref="ILoopHost.Memory"/>.</param>
/// <param name="LoopLag">The event loop lag of the nodes.</param>
/// <param name="Clocks">See <see cref="ILoopHost.Clocks"/>.</param>
internal readonly record struct NodeCondition(bool AvoidsLeadership, bool IsFull, MemoryLevels Memory, LoopLag LoopLag, PeerClocks Clocks)
{
    /// <summary>The present condition.</summary>
    public static NodeCondition Of(LoopServices services) =>
        new(services.Host.AvoidsLeadership, services.Host.IsFull, services.Host.Memory, services.LoopLag.All, services.Host.Clocks);

    /// <summary>Gives the condition to a replica.</summary>
    public void ApplyTo(Replica replica)
    {
        replica.Raft.AvoidsLeadership = AvoidsLeadership;
        replica.HasNoSpace = IsFull;
        replica.Capacity.Memory = Memory;
        replica.Raft.LoopLag = LoopLag;
        replica.Clocks.Peers = Clocks;
    }
}
