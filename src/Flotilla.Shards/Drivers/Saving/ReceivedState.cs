using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Raft.Snapshots;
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
public sealed record ReceivedState(StreamId Stream, SnapshotMeta Snapshot, StateMachine Machine, Configuration Configuration);
