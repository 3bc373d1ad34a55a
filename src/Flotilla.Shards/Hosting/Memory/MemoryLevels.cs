using Flotilla.Raft;

namespace Flotilla.Shards.Hosting.Memory;

/// <summary>
/// The nodes that have no memory for more records, from their own reports. Immutable.
/// </summary>
/// <remarks>
/// A node is full from <see cref="FullPercent"/> of its budget until it is below <see cref="RecoveredPercent"/>, so that it
/// does not switch at every write. It may exceed its budget, for example after a partition. From
/// <see cref="OverfullPercent"/> on, it is <em>overfull</em>: other nodes hold back all data for it that is not urgent.
/// </remarks>
public sealed class MemoryLevels
{
    /// <summary>The percentage of its budget from which a node gets a warning.</summary>
    public const int WarningPercent = 85;

    /// <summary>The percentage of its budget from which a node takes no more records.</summary>
    public const int FullPercent = 95;

    /// <summary>Below this, a full node takes records again.</summary>
    public const int RecoveredPercent = 92;

    /// <summary>From this percentage the process is in danger. Data that can wait does so until the node is below its budget.</summary>
    public const int OverfullPercent = 110;

    private MemoryLevels(IReadOnlyList<NodeId> full, IReadOnlyList<NodeId> overfull) => (Full, Overfull) = (full, overfull);

    /// <summary>No node is known to be full.</summary>
    public static MemoryLevels None { get; } = new([], []);

    /// <summary>The full nodes, in order.</summary>
    public IReadOnlyList<NodeId> Full { get; }

    /// <summary>The full nodes that are far above their budget, in order.</summary>
    public IReadOnlyList<NodeId> Overfull { get; }

    /// <summary>The nodes whose disks are down to their reserve.</summary>
    public IReadOnlyList<NodeId> LowOnDisk { get; private init; } = [];

    /// <summary>A copy with the given nodes as <c>LowOnDisk</c>. Returns this object if nothing changes.</summary>
    public MemoryLevels WithLowDisks(IReadOnlyList<NodeId> nodes) =>
        nodes.SequenceEqual(LowOnDisk) ? this : new(Full, Overfull) { LowOnDisk = nodes };

    /// <summary>The new levels after reports from the live nodes. Returns this object if nothing changes.</summary>
    /// <param name="reports">Each live node with the used percentage of its budget. A node without a report does not count as full.</param>
    public MemoryLevels After(IEnumerable<(NodeId Node, int Percent)> reports)
    {
        ArgumentNullException.ThrowIfNull(reports);
        var full = new List<NodeId>();
        var overfull = new List<NodeId>();
        foreach (var (node, percent) in reports)
        {
            // A node that has reached a level stays there down to a lower threshold.
            var fullFromPercent = Full.Contains(node) ? RecoveredPercent : FullPercent;
            if (percent >= fullFromPercent)
            {
                full.Add(node);
            }

            var overfullFromPercent = Overfull.Contains(node) ? 100 : OverfullPercent;
            if (percent >= overfullFromPercent)
            {
                overfull.Add(node);
            }
        }

        full.Sort();
        overfull.Sort();
        return full.SequenceEqual(Full) && overfull.SequenceEqual(Overfull) ? this : new(full, overfull) { LowOnDisk = LowOnDisk };
    }
}
