using Flotilla.Primitives;
using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Changes;

/// <summary>Begins new versions at a shard's leader, before data from a backup is written (<see cref="Renewal"/>).</summary>
internal static class VersionRenewal
{
    /// <summary>Proposes the renewal until it is applied.</summary>
    public static (ChangeReply Reply, string? Detail) Request(Replica replica, ShardChange change)
    {
        if (replica.Raft.Level < FormatLevel.Renewal)
        {
            return (new ChangeReply(ChangeCode.NeedsUpgrade), "its log is still in the format of earlier releases, "
                + "so its versions may repeat");
        }

        return replica.Renewal.Id == change.Index.Value ? (new ChangeReply(ChangeCode.Done), "its versions are new")
            : replica.Moves.Propose(new ShardLogEntry.Renew(change.Above, change.Index.Value))
                ? (new ChangeReply(ChangeCode.UnderWay), "it is about to begin new versions")
                : (new ChangeReply(ChangeCode.NotReady), "its leader is new, or is transferring leadership: try again");
    }
}
