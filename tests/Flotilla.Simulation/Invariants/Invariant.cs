using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Invariants;

/// <summary>A condition that must hold at every step of every run. It checks changes, not the whole state.</summary>
public abstract class Invariant
{
    /// <summary>A node has read its disk at a start. <paramref name="hosted"/> still has the state from before the stop.</summary>
    public virtual void Recovered(HostedReplica hosted, RaftRecovery recovered, LogMirror log, bool blank)
    {
    }

    /// <summary>A replica has started.</summary>
    public virtual void Started(HostedReplica hosted)
    {
    }

    /// <summary>A replica begins to write to disk. Its mirror already has the new data.</summary>
    public virtual void Persisting(HostedReplica hosted, Effect.Persist persist)
    {
    }

    /// <summary>A message leaves a node.</summary>
    public virtual void Sending(HostedReplica hosted, NodeId to, Message message)
    {
    }

    /// <summary>A replica has taken a step.</summary>
    public virtual void Stepped(HostedReplica hosted)
    {
    }

    /// <summary>A node has read a replica's registers from its disk at a start.</summary>
    public virtual void Recovered(HostedReplica hosted, RegisterRecovery recovered, bool blank)
    {
    }

    /// <summary>A replica's registers begin to write to disk.</summary>
    public virtual void Registering(HostedReplica hosted, RegisterEffect.Persist persist)
    {
    }

    /// <summary>A message of a replica's registers leaves its node.</summary>
    public virtual void Sending(HostedReplica hosted, RegisterSend send)
    {
    }

    /// <summary>Creates the exception that ends the run.</summary>
    protected SimulationException Broken(string what) => new($"{GetType().Name}: {what}");
}
