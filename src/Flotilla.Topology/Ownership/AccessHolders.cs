using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Topology.Ownership;

/// <summary>
/// Decides which shard stores the cluster's users and permissions (the <i>document</i>). The document is outside the key space. It is in
/// the Raft log of one shard, the <em>keeper</em>, whose leader publishes it by gossip with the shard's <i>descriptor</i> (its published
/// state). These are pure functions of the descriptors that a process knows.
/// </summary>
/// <remarks>
/// <para>No committed version is lost, and no version has two documents:</para>
/// <list type="number">
/// <item>Only the keeper's leader creates versions, each one above the last one in its log. If two concurrent changes claim the same
/// version, the first one in the log gets it, and the second has no effect.</item>
/// <item>The keeper changes only when its shard retires. Retirement is final, and the log of a retired shard accepts no more versions. The
/// descriptor that announces the retirement is created afterwards, so it also names the last version.</item>
/// <item>The next keeper is the remaining shard with the lowest number. Its leader first copies the newest version that it knows, and only
/// then creates new versions. A process that has just started neither copies nor creates a version until it has compared its gossip table
/// with another process, because it may lack the descriptor of the shard that retired last.</item>
/// <item>The replicas of the retired shard stay on their disks until the new keeper has the last version. So that version survives a
/// restart of all nodes at any moment.</item>
/// </list>
/// <para>A shard that has a version stays the keeper, even if a shard with a lower number joins later.</para>
/// <para>From format level 6 on the document has pages (<see cref="AccessPages"/>), and all of this holds for each page. A descriptor may
/// arrive before its pages, so a process uses a new version only once it has every page that the descriptor names.</para>
/// </remarks>
public static class AccessHolders
{
    /// <summary>
    /// The shard that keeps the document, or will keep the first one; null if none is known. A joining shard is never the keeper, because
    /// its shard number may still turn out to be a duplicate.
    /// </summary>
    /// <param name="shards">The known shards.</param>
    public static ShardDescriptor? KeeperOf(IEnumerable<ShardDescriptor> shards) => shards
        .Where(static shard => shard.State is ShardState.Active or ShardState.Leaving)
        .OrderByDescending(static shard => shard.AccessVersion)
        .ThenBy(static shard => shard.Key)
        .FirstOrDefault();

    /// <summary>The shard with the newest version, which may be retired; null if none has one.</summary>
    /// <param name="shards">The known shards.</param>
    public static ShardDescriptor? NewestOf(IEnumerable<ShardDescriptor> shards) => shards
        .Where(static shard => shard.AccessVersion > 0)
        .OrderByDescending(static shard => shard.AccessVersion)
        .ThenBy(static shard => shard.Key)
        .FirstOrDefault();

    /// <summary>The newest document; null while some of its pages are missing.</summary>
    /// <param name="shards">The known shards.</param>
    /// <param name="pages">The known pages that came without a descriptor.</param>
    public static AccessPages? DocumentOf(IReadOnlyCollection<ShardDescriptor> shards, AccessPages pages)
    {
        ArgumentNullException.ThrowIfNull(pages);
        var all = pages.With(shards.SelectMany(static shard => shard.Access.Present));
        return all.Cover(NewestOf(shards)?.AccessVersions ?? []) ? all : null;
    }
}
