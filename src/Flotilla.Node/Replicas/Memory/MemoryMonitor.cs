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
/// Gives the memory that is left to the caches, and guards against full memory (docs/operate/plan.md). It measures how much of its budget
/// this node uses, tells the other nodes, and knows which nodes are full. The replicas decide what to refuse.
/// </summary>
internal sealed class MemoryMonitor : PeriodicTask
{
    private const double TolerableExcessMs = 10_000;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan PauseWithLittleSpace = TimeSpan.FromMilliseconds(25);

    private readonly NodeId _node;
    private readonly long _budget;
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
        _status = new MemoryStatus(0, _budget) { Accounts = _plan.Divide(heap: 0, native: 0) };
        _replicas = replicas;
        SmallestBudget = Math.Min(_budget, MemoryBudget.Least.DataBytes);
        _meter = Machine.Current.MeasureMemory(() => replicas().Sum(HeldBy));
        _transport = transport;
        _log = log;
    }

    /// <summary>The living nodes whose memory is full, possibly including this one. Any thread.</summary>
    public MemoryLevels Levels => _levels;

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

    /// <summary>How many bytes of records may come to a node; unlimited if the node has not reported. Any thread.</summary>
    public long FreeSpaceAt(NodeId node)
    {
        // Use this node's own figures, or those that a connected node has reported, or else assume no limit.
        var (percent, budget, diskSpace) = node == _node ? (_percent, _budget, Disk().UsableSpace)
            : _transport.LinkOf(node)?.Session is { MemoryBudget: > 0 } peer ? (peer.MemoryPercent, peer.MemoryBudget, peer.DiskSpace)
            : (0, long.MaxValue, long.MaxValue);

        // With checkpoints only the disk limits the records. Without them (before an upgrade is finished) they must fit in memory too.
        return _replicas().Any(static hosted => hosted.Cache.HasCheckpoints)
            ? diskSpace / 2 // Records that arrive are on the disk twice for a while.
            : Math.Min(diskSpace / 2, Math.Max(0, MemoryLevels.FullPercent - percent) * (budget / 100));
    }

    /// <summary>A warning for operators; null while there is enough free memory. Any thread.</summary>
    public string? Warning => _percent < MemoryLevels.WarningPercent
        ? null
        : $"node {_node} uses {_percent} % of its working memory ({_budget >> 20} MiB){(_levels.Full.Contains(_node)
            ? ": no shard with a replica there takes new records"
            : $"; from {MemoryLevels.FullPercent} % on no shard with a replica there takes new records")}. "
            + "Delete records, or start the node with more memory (--memory)";

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var (percent, smallest) = (Measure(), _budget);
        var reports = new List<(NodeId, int)> { (_node, percent) };
        List<NodeId> lowDisks = Disk().UsableSpace == 0 ? [_node] : [];
        foreach (var link in _transport.Links)
        {
            if (link is { IsRouter: false, Session: { } session })
            {
                session.ReportSpace(percent, _budget, Disk().UsableSpace);
                if (session.MemoryBudget > 0)
                {
                    Members.Learn(link.Peer, session.MemoryBudget);
                    smallest = Math.Min(smallest, session.MemoryBudget);
                }

                if (_transport.IsAlive(link.Peer))
                {
                    reports.Add((link.Peer, session.MemoryPercent));
                    lowDisks.AddRange(session.DiskSpace == 1 ? [link.Peer] : []); // A frame encodes "no free space" as 1.
                }
            }
        }

        // A member that was never heard may be the smallest possible node. That guess bounds only large commands: a lower limit of
        // idempotency keys would stop ordinary writes.
        var members = OtherMembers().Select(Members.Of).ToList();
        var smallestMember = members.Min() ?? _budget;
        SmallerMember = smallestMember < _budget ? MemoryBudget.OfData(smallestMember) : null;
        smallest = Math.Min(smallest, smallestMember);
        if (members.Contains(null))
        {
            smallest = Math.Min(smallest, MemoryBudget.Least.DataBytes);
        }

        var (before, wasFull) = (_percent, _levels.Full.Contains(_node));
        (_percent, _levels, SmallestBudget) = (percent, _levels.After(reports).WithLowDisks(lowDisks), smallest);
        LogLevelChange(before, wasFull);
        CheckTotal();
        var hasLittleSpace = _shares.AreShrinking || lowDisks.Count > 0 || reports.Exists(static report => report.Item2 >= 50);
        return ValueTask.FromResult<TimeSpan?>(hasLittleSpace ? PauseWithLittleSpace : Pause);
    }

    /// <summary>The approximate bytes of a replica's records, including its overlay (see <see cref="OverlayOf"/>).</summary>
    public static long BytesOf(ReplicaStatus replica) => RecordMemory.Of(replica.Bytes, replica.Keys) + OverlayOf(replica);

    /// <summary>The approximate bytes of a replica's overlay: its writes in mode quorum or async that are not in the log yet.</summary>
    public static long OverlayOf(ReplicaStatus replica) =>
        replica.Epoch is { } epoch ? RecordMemory.Of(epoch.Bytes, epoch.Keys) : 0;

    private static long HeldBy(HostedReplica hosted) => hosted.Cache.LongBytes + hosted.Cache.UnwrittenBytes + OverlayOf(hosted.Status);

    // A replica that was removed hears of no later changes, so its members don't count.
    private IEnumerable<NodeId> OtherMembers() => _replicas()
        .Where(static hosted => hosted.Status.Standing != Standing.Removed)
        .SelectMany(static hosted => hosted.Members.Members)
        .Select(static member => member.Id)
        .Where(member => member != _node);

    private int Measure()
    {
        var caches = _replicas().Select(static hosted => hosted.Cache).ToList();
        var accounts = _meter.Divide(caches.Sum(static cache => cache.SlabBytes));
        _shares.Assign([.. _replicas()], CachedStore.MaxBytesWithin(accounts.Cache), _plan.LongValues);

        // Neither the cache nor the changes make a node full, since both have their own limits.
        var besideRecords = Math.Max(0, _meter.Read() - _replicas().Sum(HeldBy));
        var bytes = MemoryBudget.WithoutBuffers(besideRecords) + _replicas().Sum(static hosted => OverlayOf(hosted.Status));

        // Until an upgrade is finished, all records count. The earlier release must be able to load them.
        var withoutCheckpoints = caches.FindAll(static cache => !cache.HasCheckpoints);
        bytes += withoutCheckpoints.Sum(static cache => cache.WholeBytes);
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
            UsableSpace = withoutCheckpoints.Count > 0 ? FreeSpaceAt(_node) : Disk().UsableSpace,
            Lookups = (caches.Sum(static cache => cache.Lookups.Hits), caches.Sum(static cache => cache.Lookups.Misses)),
        };
        return percent;
    }

    private int PercentOf(long bytes) => (int)Math.Clamp(bytes * 100 / _budget, 1, 1000);

    private void CheckTotal()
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

    private void LogLevelChange(int before, bool wasFull)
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
        else if (_percent >= MemoryLevels.WarningPercent && before < MemoryLevels.WarningPercent)
        {
            _log.MemoryHigh(_percent, _budget >> 20);
        }
    }
}
