using Flotilla.Raft;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Hosting;

/// <summary>
/// The base class of the components of a replica. It has no behavior, and only gives short names to the members of the shared
/// <see cref="ReplicaContext"/>.
/// </summary>
public abstract class ReplicaPart
{
    private protected ReplicaPart(ReplicaContext context) => Context = context;

    private protected ReplicaContext Context { get; }

    private protected ReplicaOptions Options => Context.Options;

    private protected Raft.Raft Raft => Context.Raft;

    private protected bool Leads => Raft.Role == Role.Leader;

    private protected StateMachine Machine => Context.Machine;

    private protected Ownership Ownership => Machine.Ownership;

    private protected LogIndex LastApplied => Machine.LastApplied;

    private protected bool HasUnapplied => LastApplied < Raft.CommitIndex;

    private protected ReplicaOutput Output => Context.Output;

    private protected Instant Now => Context.Now;
}
