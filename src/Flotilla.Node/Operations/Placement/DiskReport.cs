using Flotilla.Contracts.Http;
using Flotilla.Machines.Disk;
using Flotilla.Node.Cluster;
using Flotilla.Node.Operations.Meters;
using Flotilla.Node.Operations.Quotas;
using Flotilla.Node.Replicas;
using Flotilla.Raft;
using Flotilla.Topology.Gossip;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Operations.Placement;

/// <summary>
/// Publishes how full and how fast this node's disk is, and gives up leadership while it is much slower than others. Numbers are published
/// only after a large change, since each update is sent to all nodes.
/// </summary>
/// <param name="cluster">Gets this node's <see cref="NodeTraits"/>.</param>
/// <param name="replicas">The replicas and their disk.</param>
/// <param name="removed">The replicas that will soon be deleted. Their bytes count as free already. Otherwise the node would stay crowded,
/// and give away further replicas in the meantime.</param>
/// <param name="directory">The size of the data directory.</param>
/// <param name="log">The log.</param>
internal sealed class DiskReport(
    ClusterState cluster, LocalReplicas replicas, RemovedReplicas removed, DirectorySize directory, ILogger log)
    : PeriodicTask("the report on the disk")
{
    /// <summary>A node is crowded if its records take more than this percentage of their disk capacity.</summary>
    public const int CrowdedPercent = 80;

    /// <summary>Balancing fills a node only up to this percentage, so that it never makes the node crowded.</summary>
    public const int SparePercent = 70;

    /// <summary>
    /// How long a node must stay over the limit to be crowded. Compactions and received snapshots take space only briefly.
    /// </summary>
    private const double CrowdedAfterMs = 10_000;

    private const int QuickMs = 5;
    private const int SlowMs = 50;
    private const int SlowFactor = 10;
    private const double SlowAfterMs = 30_000;

    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    private Instant _hadSpaceAt = NodeClock.Now;
    private Instant _stateConfirmedAt = NodeClock.Now; // When the measured speed last agreed with _isSlow.
    private double _syncMs;
    private volatile bool _isSlow;

    /// <summary>A warning while the disk is slow. Any thread.</summary>
    public IEnumerable<StatusProblem> Problems => !_isSlow ? [] :
    [
        new(
            StatusProblem.Warning,
            $"the disk of node {cluster.Self} is ten times slower than the others, so it does not lead. Check it. "
                + $"This ends by itself once the disk has been fast for {SlowAfterMs / 1000} s")
        { Kind = StatusKinds.SlowDisk, Node = cluster.Self.Value },
    ];

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        if (replicas.SyncTimes.TakeMeanMs() is { } meanMs)
        {
            _syncMs = ((3 * _syncMs) + meanMs) / 4; // An exponential moving average.
        }

        var reported = cluster.TraitsOf(cluster.Self) ?? default;
        var syncMs = _syncMs < QuickMs ? 0 : (long)_syncMs; // Differences among quick disks are not worth publishing.
        reported = reported with { SyncMs = (int)ValueToPublish(reported.SyncMs, syncMs) };
        reported = WithCacheLimit(reported);
        reported = reported with { IsFull = replicas.Disk.IsLow };
        if (reported.Zone is not null)
        {
            // Placement moves replicas only among nodes with a zone, so only they publish these traits.
            reported = WithSpace(reported) with { IsStalled = cluster.IsStalledHere };
        }

        cluster.LearnTraits(cluster.Self, reported);
        UpdateIsSlow();
        return new(Period);
    }

    /// <summary>Returns the value to publish: the reported one, unless the present value differs from it by more than an eighth.</summary>
    private static long ValueToPublish(long reported, long now) => Math.Abs(now - reported) > reported / 8 ? now : reported;

    private NodeTraits WithCacheLimit(NodeTraits reported)
    {
        // Read the space once for both CacheBytes and IsDiskShared. Otherwise a low limit that the files of other programs have caused
        // could be published without the flag that says so.
        var space = replicas.Disk.RecordSpace;
        var limit = ValueToPublish(reported.CacheBytes, CacheCapacity.AdaptToDisk(replicas, space));
        if (limit > 0)
        {
            directory.Wake(); // On a small disk the size of the directory changes quickly.
        }

        // The disk counts as shared if the files of other programs take more than half of the space that the records could have.
        var spaceAlone = replicas.Disk.RecordSpaceAlone(directory.Bytes);
        return reported with { CacheBytes = limit, IsDiskShared = limit > 0 && space < spaceAlone / 2 };
    }

    private NodeTraits WithSpace(NodeTraits reported)
    {
        var capacity = replicas.Disk.Capacity;
        var recordBytes = replicas.Disk.RecordBytes;

        // A new replica also grows the log and the reserve, each by at most its own size. So as little as a third of the space below the
        // limit may be available for its records. On a large disk, only the reserve for a copy keeps growing, with the largest replica.
        var bytesBelowLimit = (capacity / 100 * SparePercent) - recordBytes;
        var bytesOnLargeDisk = bytesBelowLimit - (2 * IRecordDisk.CompactionBytes);
        var spareBytes = Math.Max(bytesBelowLimit / 3, Math.Min(bytesOnLargeDisk, (bytesOnLargeDisk + replicas.Disk.CopyBytes) / 2));
        var leavingBytes = replicas.Records.BytesOnDisk(removed.DoomedBytes + replicas.Records.UnreclaimedBytes);
        var stayingBytes = Math.Max(0, recordBytes - leavingBytes);
        if (stayingBytes < capacity / 100 * CrowdedPercent)
        {
            _hadSpaceAt = NodeClock.Now;
        }

        return reported with
        {
            IsCrowded = NodeClock.Now.MsSince(_hadSpaceAt) >= CrowdedAfterMs,
            SpareBytes = ValueToPublish(reported.SpareBytes, Math.Max(0, spareBytes)),
        };
    }

    /// <summary>Switches between slow and normal once the measurements have contradicted the present state for a while.</summary>
    private void UpdateIsSlow()
    {
        if (LooksSlow() == _isSlow)
        {
            _stateConfirmedAt = NodeClock.Now;
        }

        if (NodeClock.Now.MsSince(_stateConfirmedAt) >= SlowAfterMs)
        {
            _isSlow = !_isSlow;
            _stateConfirmedAt = NodeClock.Now;
            cluster.SetAvoidsLeadership(AvoidanceReason.IsSlow, _isSlow);
            if (_isSlow)
            {
                log.DiskIsSlow((int)_syncMs);
            }
            else
            {
                log.DiskIsQuickAgain();
            }
        }

        if (_isSlow)
        {
            replicas.Handover.BeginWhereOthersAreWilling();
        }
    }

    // Compares this disk's sync time with the median of the other voters of this node's shards, which get the same writes.
    private bool LooksSlow()
    {
        if (_syncMs <= SlowMs)
        {
            return false;
        }

        var otherVoters = cluster.Table.Shards
            .Where(route => route.Voters.Contains(cluster.Self))
            .SelectMany(static route => route.Voters)
            .Distinct()
            .Where(node => node != cluster.Self && cluster.IsAlive(node));
        var syncTimesMs = otherVoters.Select(node => cluster.TraitsOf(node)?.SyncMs ?? 0).Order().ToList();
        if (syncTimesMs.Count == 0)
        {
            return false;
        }

        var medianMs = syncTimesMs[(syncTimesMs.Count - 1) / 2];
        return _syncMs >= SlowFactor * medianMs;
    }
}
