using Flotilla.Raft;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Cluster;

/// <summary>
/// Keeps a router from using what a recovery has lost: a change of users or quotas, or a whole shard. If a node knows such news, the
/// recovery takes them into account. But nodes accept neither users nor shards from routers. So a router that alone knows them would differ
/// for good, and could even ignore the next change of the users, which gets the same version.
/// </summary>
internal static class LostNews
{
    /// <summary>If a message shows a recovery, makes a router learn anew what the recovery may have lost.</summary>
    public static void ForgetAfterRecovery(GossipMessage message, Gossiper gossiper, ClusterState cluster)
    {
        IEnumerable<GossipItem> items = message switch
        {
            GossipMessage.News news => news.Items,
            GossipMessage.Difference difference => difference.Items,
            _ => [],
        };
        var beforeRecovery = gossiper.IsRouter ? items.OfType<ShardItem>().SelectMany(KnownIfRecovered).ToList() : [];
        if (beforeRecovery.Count == 0)
        {
            return;
        }

        if (beforeRecovery.Exists(static shard => shard is { AccessVersion: > 0, State: not ShardState.Retired }))
        {
            gossiper.ForgetUsers();
            cluster.Access.Forget();
        }

        // A shard without a majority serves no request, so nothing fails if the next exchange brings its descriptor back.
        gossiper.ForgetShards(shard => shard.Voters.Count(voter => cluster.IsAlive(new NodeId(voter.Node))) * 2 <= shard.Voters.Length);

        IEnumerable<ShardDescriptor> KnownIfRecovered(ShardItem heard) =>
            gossiper.Table.Find(heard.Key)?.Descriptor is { } known
            && Raft.Raft.RecoveredAtMs(new Term(known.Version.Term), new Term(heard.Descriptor.Version.Term)) is not null
                ? [known]
                : [];
    }
}
