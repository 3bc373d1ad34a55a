using Flotilla.Raft;

namespace Flotilla.Storage.Snapshots;

/// <summary>Options of the snapshot store.</summary>
public sealed record SnapshotOptions
{
    /// <summary>
    /// A seed for the ids of snapshots, different at each start, so that simulations can be repeated. Null (the default) uses
    /// random ids.
    /// </summary>
    public ulong? IdSeed { get; init; }

    /// <summary>Retired groups. Their files are deleted without reading them when the directory is opened.</summary>
    public IReadOnlySet<GroupId> Retired { get; init; } = new HashSet<GroupId>();

    /// <summary>Returns the last entry of a group's durable checkpoint, or 0. Snapshots up to there are not needed for a start.</summary>
    public Func<GroupId, LogIndex> CheckpointOf { get; init; } = static _ => LogIndex.Zero;
}
