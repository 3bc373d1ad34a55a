using System.Globalization;
using Flotilla.Node.Cluster;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Ownership;

namespace Flotilla.Node.Operations.Shards;

/// <summary>
/// Warns operators if two Raft groups have the same shard number, which can happen when two nodes create a shard at the same time.
/// Thread-safe.
/// </summary>
internal static class DoubledShards
{
    /// <summary>One or two sentences for each number.</summary>
    public static IEnumerable<string> Warnings(OwnershipView view) => view.Doubled.Select(shard =>
    {
        var groups = view.Shards.Where(group => group.Shard == shard && group.State != ShardState.Retired).ToArray();
        var details = string.Join(" and ", groups.Select(static group => string.Create(
            CultureInfo.InvariantCulture,
            $"group {group.Key.Group:x16} ({ClusterState.NameOf(group.State)}, {group.Slots.Count} slots, "
                + $"on {string.Join(", ", group.Voters.Select(static voter => voter.Node))})")));
        var groupsWithSlots = groups.Count(static group => group.Slots.Count > 0);
        return groupsWithSlots > 1
            ? $"Two groups own slots under the number of shard {shard}: {details}. Both go on serving and neither takes part in a move. "
                + "Back both up, and put the records of one into the other by hand."
            : $"Two groups have the number of shard {shard}: {details}. One that owns no slots retires by itself.";
    });
}
