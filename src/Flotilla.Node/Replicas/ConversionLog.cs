using Flotilla.Node.Replicas.Loops;
using Flotilla.Primitives;
using Flotilla.Raft;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas;

/// <summary>Tells the operator that a leader converts the data of its shard, and what that changes for clients.</summary>
internal static class ConversionLog
{
    /// <summary>Call it on the replica's loop, after each change of its configuration.</summary>
    public static void Note(HostedReplica hosted, ILogger log)
    {
        var replica = hosted.Replica;
        var oldLevel = replica.Raft.ConfigurationAt(replica.LastApplied).Level;
        var hasProposedConversion = replica is { IsConverting: true, Raft: { Role: Role.Leader, Level: >= FormatLevel.Oldest } };

        // A shard that is added to an old cluster begins at the cluster's first level, but has no data then.
        if (!hasProposedConversion || replica.Records.Count == 0)
        {
            return;
        }

        log.ShardIsConverted(hosted.Genesis.Shard, oldLevel, FormatLevel.Oldest);
        if (oldLevel < ReplayRule.RedisDatabases && replica.InDatabases.Keys > 0)
        {
            log.KeysMoveToDatabases(hosted.Genesis.Shard, replica.InDatabases.Keys);
        }
    }
}
