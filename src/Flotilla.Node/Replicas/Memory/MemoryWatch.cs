using Flotilla.Data;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.Memory;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>
/// Guards against full memory (docs/operate/plan.md). It measures how much of its budget this node uses, tells the other nodes, and knows
/// which nodes are full. The replicas decide what to refuse.
/// </summary>
internal sealed class MemoryWatch : PeriodicTask
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan PauseWithLittleRoom = TimeSpan.FromMilliseconds(25);

    private readonly NodeId _node;
    private readonly long _budget;
    private readonly Func<IReadOnlyCollection<HostedReplica>> _replicas;
    private readonly IMemoryMeter _live;
    private readonly PeerTransport _transport;
    private readonly ILogger _log;
    private volatile MemoryLevels _levels = MemoryLevels.None;
    private volatile int _percent;
    private long _bytes;
    private long _measuredRecords;

    /// <param name="node">This node.</param>
    /// <param name="budget">The node's limits.</param>
    /// <param name="replicas">The replicas here.</param>
    /// <param name="transport">Sends the fill level to other nodes.</param>
    /// <param name="log">The log for warnings about full memory.</param>
    public MemoryWatch(
        NodeId node,
        MemoryBudget budget,
        Func<IReadOnlyCollection<HostedReplica>> replicas,
        PeerTransport transport,
        ILogger log)
        : base("the check of the memory")
    {
        _node = node;
        _budget = budget.DataBytes;
        _replicas = replicas;
        _live = Machine.Current.MeasureMemory(() => RecordBytes(replicas()));
        _transport = transport;
        _log = log;
    }

    /// <summary>The living nodes whose memory is full, possibly including this one. Any thread.</summary>
    public MemoryLevels Levels => _levels;

    /// <summary>The bytes in use, and their limit. Any thread.</summary>
    public MemoryView View => new(Volatile.Read(ref _bytes), _budget);

    /// <summary>
    /// How many bytes the records of one replica here may grow by before the process is in danger. Snapshots that are arriving for
    /// other replicas are subtracted. Any thread.
    /// </summary>
    public long RoomFor(HostedReplica replica)
    {
        // A snapshot that was installed since the last check is neither arriving nor measured, so count it here.
        var unmeasured = Math.Max(0, RecordBytes(_replicas()) - Volatile.Read(ref _measuredRecords));
        return ((MemoryLevels.OverfullPercent - _percent) * (_budget / 100)) - unmeasured
            - _replicas().Where(other => other != replica).Sum(static other => other.ArrivingBytes);
    }

    /// <summary>How many bytes a node's data may grow by before it is full; unlimited if the node has not reported. Any thread.</summary>
    public long RoomAt(NodeId node)
    {
        var (percent, budget) = node == _node ? (_percent, _budget)
            : _transport.LinkOf(node)?.Session is { MemoryBudget: > 0 } session ? (session.MemoryPercent, session.MemoryBudget)
            : (0, long.MaxValue);
        return Math.Max(0, MemoryLevels.FullPercent - percent) * (budget / 100);
    }

    /// <summary>Warnings for operators. Any thread.</summary>
    public IEnumerable<string> Warnings => _replicas()
        .Where(static hosted => hosted.View.UnaffordableBytes > 0)
        .Select(hosted =>
            $"shard {hosted.Genesis.Shard} takes {hosted.View.UnaffordableBytes >> 20} MiB, for which node {_node} has no memory: "
                + "its replica here stays behind. Start the node with more memory (--memory), or remove it from the shard")
        .Prepend(Fullness)
        .OfType<string>();

    // Null while there is room.
    private string? Fullness => _percent < MemoryLevels.WarningPercent
        ? null
        : $"node {_node} uses {_percent} % of its memory for data ({_budget >> 20} MiB){(_levels.Full.Contains(_node)
            ? ": no shard with a replica there takes new records"
            : $"; from {MemoryLevels.FullPercent} % on no shard with a replica there takes new records")}. "
            + "Delete records, or start the node with more memory (--memory)";

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> LookAsync(CancellationToken stop)
    {
        var records = RecordBytes(_replicas());
        var percent = Measure();
        var reports = new List<(NodeId, int)> { (_node, percent) };
        foreach (var link in _transport.Links)
        {
            if (link is { IsRouter: false, Session: { } session })
            {
                session.TellMemory(percent, _budget);
                if (_transport.IsAlive(link.Peer))
                {
                    reports.Add((link.Peer, session.MemoryPercent));
                }
            }
        }

        var (before, wasFull) = (_percent, _levels.Full.Contains(_node));
        (_percent, _levels) = (percent, _levels.After(reports));
        Volatile.Write(ref _measuredRecords, records);
        Say(before, wasFull);
        return ValueTask.FromResult<TimeSpan?>(reports.Exists(static report => report.Item2 >= 50) ? PauseWithLittleRoom : Pause);
    }

    /// <summary>The approximate bytes of a replica's records, including the overlay of a register epoch.</summary>
    public static long BytesOf(ReplicaView replica) =>
        RecordMemory.Of(replica.Bytes, replica.Keys) + (replica.Epoch is { } epoch ? RecordMemory.Of(epoch.Bytes, epoch.Keys) : 0);

    private static long RecordBytes(IReadOnlyCollection<HostedReplica> replicas)
    {
        var bytes = 0L;
        foreach (var hosted in replicas)
        {
            bytes += BytesOf(hosted.View);
        }

        return bytes;
    }

    private int Measure()
    {
        var bytes = _live.Read();
        if (PercentOf(bytes) >= MemoryLevels.RoomPercent)
        {
            _live.Collect();
            bytes = _live.Read();
        }

        Volatile.Write(ref _bytes, bytes);
        return PercentOf(bytes);
    }

    private int PercentOf(long bytes) => (int)Math.Clamp(bytes * 100 / _budget, 1, 1000);

    private void Say(int before, bool wasFull)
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
