using Flotilla.Node;
using Flotilla.Node.Operations.Meters;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Server.Console;

/// <summary>
/// Counts the records of the cluster for the web console, from the reports of the nodes that answer. Each shard counts once, with the
/// numbers of its largest replica. If no replica of some shard has reported, the total is unknown instead of too small.
/// </summary>
/// <param name="status">The cluster as this process knows it, which tells the shards.</param>
/// <param name="reports">The reports.</param>
internal sealed class Holdings(ClusterStatus status, IReadOnlyList<ProcessReport> reports)
{
    // A shard without slots has no records.
    private readonly ShardId[] _shards =
        [.. status.Shards.Where(static shard => shard.Ranges.Count > 0).Select(static shard => shard.Shard)];

    private readonly ILookup<ShardId, (NodeId Node, ReplicaSample Replica)> _replicas = reports
        .SelectMany(static process => process.Report.Replicas.Select(replica => (process.Name, replica)))
        .Where(static reported => !reported.replica.IsRemoved)
        .ToLookup(static reported => reported.replica.Shard);

    /// <summary>The records and their bytes now; null if unknown.</summary>
    public (long Keys, long Bytes)? Now
    {
        get
        {
            if (!Array.TrueForAll(_shards, _replicas.Contains))
            {
                return null;
            }

            var keys = _shards.Sum(shard => _replicas[shard].Max(static reported => reported.Replica.Keys));
            var bytes = _shards.Sum(shard => _replicas[shard].Max(static reported => reported.Replica.Bytes));
            return (keys, bytes);
        }
    }

    /// <summary>
    /// The average number of copies of a record on the given nodes, based on the current placement; null if they have no replica of some
    /// shard. Each replica counts as one record larger than it is, so that empty shards count too.
    /// </summary>
    public double? CopiesOn(IReadOnlySet<NodeId> nodes)
    {
        var copies = 0.0;
        var distinctRecords = 0.0;
        foreach (var shard in _shards)
        {
            var replicasOnNodes = _replicas[shard].Where(reported => nodes.Contains(reported.Node)).ToArray();
            if (replicasOnNodes.Length == 0)
            {
                return null;
            }

            copies += replicasOnNodes.Sum(static reported => reported.Replica.Keys + 1.0);
            distinctRecords += _replicas[shard].Max(static reported => reported.Replica.Keys + 1.0);
        }

        return distinctRecords == 0 ? null : copies / distinctRecords;
    }
}
