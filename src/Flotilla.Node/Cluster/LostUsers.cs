using Flotilla.Raft;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Cluster;

/// <summary>
/// Keeps a router from using a change of users or quotas that a recovery has lost. If a node knows such a change, the recovered shard takes
/// it over. But nodes accept no users from routers. So a router that alone knows it would differ for good, and could even ignore the next
/// change, which gets the same version.
/// </summary>
internal static class LostUsers
{
    /// <summary>Makes a router learn the users anew if a message shows that the shard that keeps them was recovered.</summary>
    public static void ForgetAfterRecovery(GossipMessage message, Gossiper gossiper, KnownAccess access)
    {
        IEnumerable<GossipItem> items = message switch
        {
            GossipMessage.News news => news.Items,
            GossipMessage.Difference difference => difference.Items,
            _ => [],
        };
        if (gossiper.IsRouter && items.OfType<ShardItem>().Any(item => ShowsRecovery(item.Descriptor, gossiper.Table)))
        {
            gossiper.ForgetUsers();
            access.Forget();
        }
    }

    private static bool ShowsRecovery(ShardDescriptor heard, GossipTable table) =>
        table.Find(heard.Key)?.Descriptor is { AccessVersion: > 0, State: not ShardState.Retired } known
        && Raft.Raft.RecoveredAtMs(new Term(known.Version.Term), new Term(heard.Version.Term)) is not null;
}
