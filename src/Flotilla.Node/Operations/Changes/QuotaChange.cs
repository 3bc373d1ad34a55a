using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Primitives;
using Flotilla.Shards;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Changes;

/// <summary>
/// The steps of a change of quotas. The table changes in the access document, and each leader then copies it into its log.
/// </summary>
internal static class QuotaChange
{
    /// <summary>How long the change of the table may take.</summary>
    public static readonly TimeSpan Timeout = TimeSpan.FromSeconds(3);

    /// <summary>Why a quota can't be set (or removed, if the argument is null); null if it can.</summary>
    public static ChangeAnswer? Refusal(ClusterState cluster, Quota? quota)
    {
        if (cluster.Level < FormatLevel.Quotas)
        {
            return UserChanges.NeedsUpgrade("quotas");
        }

        var bypassing = cluster.Table.Shards.FirstOrDefault(static route => route.Facts.Mode is ShardMode.Quorum or ShardMode.Async);
        return quota is null || bypassing is null ? null : new ChangeAnswer(
            ChangeCode.Refused, [],
            $"Shard {bypassing.Shard} is in mode {ClusterState.NameOf(bypassing.Facts.Mode)}, whose writes no quota can count. "
                + "Nothing was changed: run flotilla mode raft first.");
    }

    /// <summary>Why a shard with quotas does not switch to a mode.</summary>
    public static string ForbidsMode(ShardMode mode) =>
        $"there are quotas, which could not count the writes of mode {ClusterState.NameOf(mode)}. Remove them first (flotilla quota list)";

    /// <summary>
    /// Makes a leader copy the newest table that its node knows, and reports whether its log has the given version. Runs on the replica's
    /// loop.
    /// </summary>
    public static (ChangeReply Reply, string? Detail) Follow(Replica replica, ulong version, ClusterState cluster)
    {
        replica.Quotas.Follow(cluster.Quotas());
        if (replica.Ownership.Quotas.Version >= version || replica.Ownership.State == ShardState.Retired)
        {
            return (new ChangeReply(ChangeCode.Done), null);
        }

        var mode = ClusterState.NameOf(replica.Ownership.Mode);
        var lostRace = $"it has switched to mode {mode}. The quota is set, and counts there after flotilla mode raft";
        return replica.Quotas.BypassesLog
            ? (new ChangeReply(ChangeCode.Refused), lostRace)
            : (new ChangeReply(ChangeCode.UnderWay), "it is applying the new quotas");
    }

    /// <summary>Tells a leader of the reads at a follower. On its loop.</summary>
    public static (ChangeReply Reply, string? Detail) NoteReads(Replica replica, ReadOnlyMemory<byte> reads)
    {
        replica.Quotas.NoteReads(reads.Span);
        return (new ChangeReply(ChangeCode.Done), null);
    }
}
