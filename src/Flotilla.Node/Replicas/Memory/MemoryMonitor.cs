using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Machines.Memory;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.Hosting.Memory;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>
/// Guards against full memory (docs/operate/plan.md). It measures how much of its budget (the limit of its working memory) this node uses,
/// tells the other nodes, and knows which nodes are full. The replicas decide what to refuse. Cached records do not count towards the
/// budget: each measurement gives the caches the memory that is left.
/// </summary>
internal sealed class MemoryMonitor : PeriodicTask
{
    /// <summary>How long the process may use more than its total memory limit before a warning is logged.</summary>
    private const double TolerableExcessMs = 10_000;

    /// <summary>If any node uses this much of its budget, the checks become more frequent.</summary>
    private const int FrequentChecksPercent = 50;

    /// <summary>A node with a smaller budget needs all its unused heap for garbage and buffers.</summary>
    private const long LeastBudgetWithSpare = 192 << 20;

    /// <summary>What a peer without usable disk space reports, because 0 means "unknown" on the wire.</summary>
    private const long ReportOfNoDiskSpace = 1;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan ShortPause = TimeSpan.FromMilliseconds(25);

    private readonly NodeId _node;
    private readonly long _budget;
    private readonly long _checkpointBytes;
    private readonly MemoryPlan _plan = Machine.Current.Memory;
    private readonly Func<IReadOnlyCollection<HostedReplica>> _replicas;
    private readonly CacheShares _shares = new();
    private readonly IMemoryMeter _meter;
    private readonly PeerTransport _transport;
    private readonly ILogger _log;
    private volatile MemoryLevels _levels = MemoryLevels.None;
    private volatile int _percent;
    private volatile MemoryStatus _status;
    private Instant _warnsOfExcessAt = NodeClock.Now.PlusMs(TolerableExcessMs);

    /// <param name="node">This node.</param>
    /// <param name="budget">The node's limits.</param>
    /// <param name="replicas">The replicas here.</param>
    /// <param name="transport">Sends the fill level to other nodes.</param>
    /// <param name="log">The log for warnings about full memory.</param>
    public MemoryMonitor(
        NodeId node,
        MemoryBudget budget,
        Func<IReadOnlyCollection<HostedReplica>> replicas,
        PeerTransport transport,
        ILogger log)
        : base("the check of the memory")
    {
        _node = node;
        _budget = budget.DataBytes;
        _checkpointBytes = budget.CheckpointBytes;
        _status = new MemoryStatus(0, _budget) { Accounts = _plan.Divide(heap: 0, native: 0) };
        _replicas = replicas;
        SmallestBudget = Math.Min(_budget, MemoryBudget.Least.DataBytes);
        _meter = Machine.Current.MeasureMemory(() => replicas().Sum(HeapOfRecords));
        _transport = transport;
        _log = log;
    }

    /// <summary>The living nodes whose memory is full, possibly including this one. Any thread.</summary>
    public MemoryLevels Levels => _levels;

    /// <summary>
    /// The present value of <see cref="MemoryBudget.CheckpointBytes"/>. Larger checkpoints need less compaction, so it is doubled
    /// while the node uses less than half of its budget. Any thread.
    /// </summary>
    public long CheckpointBytes => _budget >= LeastBudgetWithSpare && _percent < 50 ? 2 * _checkpointBytes : _checkpointBytes;

    /// <summary>The bytes in use, and their limit. Any thread.</summary>
    public MemoryStatus Status => _status;

    /// <summary>The least working memory among this node, the connected ones, and the absent members of its shards. Any thread.</summary>
    public long SmallestBudget { get => Volatile.Read(ref field); private set; }

    /// <summary>The budget of the smallest member of this node's shards; null if none is smaller than this node. Any thread.</summary>
    public MemoryBudget? SmallerMember { get => Volatile.Read(ref field); private set; }

    /// <summary>Remembers the budgets of other nodes.</summary>
    public required MemberBudgets Members { get; init; }

    /// <summary>Returns the size of the records on disk, and by how much it may grow.</summary>
    public required Func<(long Bytes, long UsableSpace)> Disk { get; init; }

    /// <summary>Returns the disk space that this node's records take for each of their bytes.</summary>
    public required Func<double> SpacePerByte { get; init; }

    /// <summary>Returns the disk space of the largest new replica that this node can take.</summary>
    public required Func<long> ReplicaSpace { get; init; }

    /// <summary>How many bytes of records fit into some disk space, if they compress like those of this node. Any thread.</summary>
    public long RecordBytesIn(long diskBytes) => (long)(diskBytes / SpacePerByte());

    /// <summary>
    /// How many bytes of records a slot move may bring to a node; unlimited if the node has not reported. Those records are on the disk
    /// twice for a while. Any thread.
    /// </summary>
    public long FreeSpaceAt(NodeId node) => RecordBytesIn(UsageAt(node).DiskSpace / 2);

    /// <summary>The bytes of the largest replica that fits at a node; unlimited if the node has not reported. Any thread.</summary>
    public long SpaceForReplicaAt(NodeId node)
    {
        var diskSpace = node == _node ? ReplicaSpace() : _transport.LinkOf(node)?.Session?.Space.ReplicaSpace;
        return RecordBytesIn(diskSpace ?? long.MaxValue);
    }

    /// <summary>A warning for operators; null while there is enough free memory. Any thread.</summary>
    public string? Warning
    {
        get
        {
            if (_percent < MemoryLevels.WarningPercent)
            {
                return null;
            }

            var consequence = _levels.Full.Contains(_node)
                ? ": no shard with a replica there takes new records"
                : $"; from {MemoryLevels.FullPercent} % on no shard with a replica there takes new records";
            return $"node {_node} uses {_percent} % of its working memory ({_budget >> 20} MiB){consequence}. "
                + "Delete records, or start the node with more memory (--memory)";
        }
    }

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var percent = Measure();
        List<(NodeId Node, int Percent)> reports = [(_node, percent)];
        List<NodeId> lowDisks = Disk().UsableSpace == 0 ? [_node] : [];
        var smallest = ExchangeWithPeers(percent, reports, lowDisks);

        // A null stands for a member that has never reported its budget. Min ignores the nulls.
        var memberBudgets = OtherMembers().Select(Members.Of).ToList();
        var smallestMember = memberBudgets.Min() ?? _budget;
        SmallerMember = smallestMember < _budget ? MemoryBudget.OfData(smallestMember) : null;
        smallest = Math.Min(smallest, smallestMember);
        if (memberBudgets.Contains(null))
        {
            // That member may be the smallest possible node, so large commands are limited accordingly. SmallerMember does not use this
            // guess, because it sets the limit of idempotency keys, and a limit that is too low would stop ordinary writes.
            smallest = Math.Min(smallest, MemoryBudget.Least.DataBytes);
        }

        var percentBefore = _percent;
        var wasFull = _levels.Full.Contains(_node);
        var levels = _levels.After(reports).WithLowDisks(lowDisks);
        _percent = percent;
        _levels = levels;
        SmallestBudget = smallest;
        LogLevelChange(percentBefore, wasFull);
        WarnIfProcessExceedsLimit();

        var hasLittleSpace = lowDisks.Count > 0 || reports.Exists(static report => report.Percent >= FrequentChecksPercent);
        return ValueTask.FromResult<TimeSpan?>(_shares.AreShrinking || hasLittleSpace ? ShortPause : Pause);
    }

    /// <summary>The approximate bytes of a replica's records, including its overlay (see <see cref="OverlayOf"/>).</summary>
    public static long BytesOf(ReplicaStatus replica) => RecordMemory.Of(replica.Bytes, replica.Keys) + OverlayOf(replica);

    /// <summary>The approximate bytes of a replica's overlay: its writes in mode quorum or async that are not in the log yet.</summary>
    public static long OverlayOf(ReplicaStatus replica) =>
        replica.Epoch is { } epoch ? RecordMemory.Of(epoch.Bytes, epoch.Keys) : 0;

    /// <summary>
    /// Reports this node's memory and disk space to the connected nodes, and adds what the living ones have reported to the two lists.
    /// </summary>
    /// <returns>The smallest budget among this node and the connected ones.</returns>
    private long ExchangeWithPeers(int percent, List<(NodeId Node, int Percent)> reports, List<NodeId> lowDisks)
    {
        var smallest = _budget;
        foreach (var link in _transport.Links)
        {
            if (link is not { IsRouter: false, Session: { } session })
            {
                continue;
            }

            session.ReportSpace(percent, _budget, Disk().UsableSpace, ReplicaSpace());
            if (session.Space.MemoryBudget > 0)
            {
                Members.Learn(link.Peer, session.Space.MemoryBudget);
                smallest = Math.Min(smallest, session.Space.MemoryBudget);
            }

            if (_transport.IsAlive(link.Peer))
            {
                reports.Add((link.Peer, session.Space.MemoryPercent));
                if (session.Space.DiskSpace == ReportOfNoDiskSpace)
                {
                    lowDisks.Add(link.Peer);
                }
            }
        }

        return smallest;
    }

    /// <summary>A node's use of its budget, that budget, and its usable disk space. A node that has not reported has no limits.</summary>
    private (int Percent, long Budget, long DiskSpace) UsageAt(NodeId node)
    {
        if (node == _node)
        {
            return (_percent, _budget, Disk().UsableSpace);
        }

        if (_transport.LinkOf(node)?.Session?.Space is { MemoryBudget: > 0 } peer)
        {
            return (peer.MemoryPercent, peer.MemoryBudget, peer.DiskSpace);
        }

        return (Percent: 0, Budget: long.MaxValue, DiskSpace: long.MaxValue);
    }

    /// <summary>The heap that a replica's records take: long values in its cache, changes that await a checkpoint, its overlay.</summary>
    private static long HeapOfRecords(HostedReplica hosted) =>
        hosted.Cache.LongBytes + hosted.Cache.UnwrittenBytes + OverlayOf(hosted.Status);

    // A replica that was removed hears of no later changes, so its members don't count.
    private IEnumerable<NodeId> OtherMembers() => _replicas()
        .Where(static hosted => hosted.Status.Standing != Standing.Removed)
        .SelectMany(static hosted => hosted.Members.Members)
        .Select(static member => member.Id)
        .Where(member => member != _node);

    /// <summary>Updates the limits of the caches and <see cref="Status"/>. Returns the percentage of the budget that is in use.</summary>
    private int Measure()
    {
        var caches = _replicas().Select(static hosted => hosted.Cache).ToList();
        var accounts = _meter.Divide(caches.Sum(static cache => cache.SlabBytes));
        _shares.Assign([.. _replicas()], CachedStore.MaxBytesWithin(accounts.Cache), _plan.LongValues);

        // Cached records and unwritten changes have their own limits, so they do not count towards the budget. The overlays do.
        var besideRecords = Math.Max(0, _meter.Read() - _replicas().Sum(HeapOfRecords));
        var bytes = MemoryBudget.WithoutBuffers(besideRecords) + _replicas().Sum(static hosted => OverlayOf(hosted.Status));
        var percent = PercentOf(bytes);

        // An idle node never runs a garbage collection by itself, so the garbage of a burst would keep the cache small.
        var isCacheSqueezed = accounts.Heap > _plan.UsualHeap && caches.Sum(static cache => cache.WholeBytes) > accounts.Cache;
        if (percent >= MemoryLevels.RecoveredPercent || isCacheSqueezed)
        {
            _meter.Collect();
        }

        _status = new MemoryStatus(bytes, _budget)
        {
            Accounts = accounts,
            Cache = caches.Sum(static cache => cache.CachedBytes),
            Unwritten = caches.Sum(static cache => cache.UnwrittenBytes),
            OnDisk = Disk().Bytes,
            UsableSpace = Disk().UsableSpace,
            Lookups = (caches.Sum(static cache => cache.Lookups.Hits), caches.Sum(static cache => cache.Lookups.Misses)),
        };
        return percent;
    }

    private int PercentOf(long bytes) => (int)Math.Clamp(bytes * 100 / _budget, 1, 1000);

    private void WarnIfProcessExceedsLimit()
    {
        if (_meter.ResidentBytes <= _plan.MaxResident)
        {
            _warnsOfExcessAt = NodeClock.Now.PlusMs(TolerableExcessMs);
        }
        else if (NodeClock.Now >= _warnsOfExcessAt)
        {
            _warnsOfExcessAt = Instant.Never;
            _log.MemoryExceeded(_meter.ResidentBytes >> 20, _plan.Total >> 20);
        }
    }

    private void LogLevelChange(int percentBefore, bool wasFull)
    {
        var isFull = _levels.Full.Contains(_node);
        if (isFull && !wasFull)
        {
            _log.MemoryFull(_percent, _budget >> 20);
        }
        else if (wasFull && !isFull)
        {
            _log.MemoryTakesAgain(_percent, _budget >> 20);
        }
        else if (_percent >= MemoryLevels.WarningPercent && percentBefore < MemoryLevels.WarningPercent)
        {
            _log.MemoryHigh(_percent, _budget >> 20);
        }
    }
}
