using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Raft.Snapshots;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Drivers.Saving;

/// <summary>
/// The state that a follower has received as a complete snapshot stream from its leader. The records are already on disk, in a new store.
/// That store becomes valid with its first checkpoint, which adds the <em>head</em>: the rest of the state, such as sessions.
/// </summary>
/// <param name="Stream">The stream.</param>
/// <param name="Snapshot">What its sender has announced.</param>
/// <param name="Machine">The state, which the replica takes over.</param>
/// <param name="Configuration">The group's configuration in that state.</param>
public sealed record ReceivedState(StreamId Stream, SnapshotMeta Snapshot, StateMachine Machine, Configuration Configuration)
{
    /// <summary>The checkpoint that gives the store its head, and so drops the replica's old store.</summary>
    internal StateCheckpoint TakeCheckpoint()
    {
        Machine.Level = Configuration.Level;
        var image = Machine.TakeImage(ConfigurationCodec.Encode(Configuration));
        return new StateCheckpoint(Machine.LastApplied, Machine.LastTerm, image.Changes!, new Head(image, Machine, withEvents: false));
    }
}
