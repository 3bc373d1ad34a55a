using Flotilla.Contracts.Http;
using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Progress;
using Flotilla.Raft;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// Guards against a full disk. Checks the free space once a second, and ten times as often when there is little. Registers store the writes
/// of the modes quorum and async. A checkpoint writes changed records to the record files.
/// - Below the reserve the disk is <em>low</em>. The node hands over leadership and accepts no new records. Its followers still
///   store entries of other leaders, and its registers still store writes of other nodes. This reserve includes space for the next
///   checkpoints, and for compactions of the record files, without which deletes would free nothing. It also includes a second copy of
///   the largest replica, because a node that has fallen behind keeps its old records until a snapshot has arrived whole.
/// - Below half of the log's reserve it is <em>full</em>. Replicas store no new entries or register writes, and no snapshot or
///   segment begins that would reduce the free space below that. The rest is for what a replica must always be able to write:
///   terms, votes and no-ops, and a segment for them.
/// - A quota, a file limit or a lack of inodes may stop the log although there is free space. If the log's next segment can't be
///   created, the disk is low at once, and full when half of the current segment is written. So the required records always fit.
///
/// If the data directory was deleted or replaced, whatever is written is lost at the next start. Then the disk counts as full, too.
///
/// Both states end by themselves. While the free space can't be read, the last known value counts; if the disk fills
/// meanwhile, the log can't grow, which shows at once. Thread-safe.
/// </summary>
/// <param name="node">This node.</param>
/// <param name="freeBytes">Returns the free bytes of the disk.</param>
/// <param name="reserve">Bytes that must be free. The disk is full at half of them.</param>
/// <param name="log">The log for changes of the state.</param>
internal sealed class DiskMonitor(NodeId node, Func<long> freeBytes, long reserve, ILogger log)
    : PeriodicTask("the check of the free disk space")
{
    private const int PeriodMs = 1000;
    private const int PeriodWithLittleSpaceMs = 100;

    /// <summary>Writes can use up this much space between two slow checks, however small the reserve is.</summary>
    private const long LittleSpaceBytes = 256 << 20;

    private Action? _handOver;
    private Action? _prepareSpare;
    private Func<bool>? _logIsHalfWritten;
    private volatile IOException? _segmentFailure;
    private Instant _spareTriedAt;
    private volatile Trouble? _trouble;
    private volatile bool _isFull;
    private volatile bool _logCannotGrow;
    private volatile bool _isGone;
    private long _unwrittenBytes;
    private long _compactingBytes;
    private long _totalBytes;

    /// <summary>Whether the data directory is still where the node opened it.</summary>
    public Func<bool> IsInPlace { get; init; } = static () => true;

    /// <summary>Returns the size of the file system.</summary>
    public Func<long> MeasureTotal { get; init; } = static () => 0;

    /// <summary>Returns the size of the records' files.</summary>
    public Func<long> MeasureRecords { get; init; } = static () => 0;

    /// <summary>The size of the record files at the last check.</summary>
    public long RecordBytes { get; private set; }

    /// <summary>Returns about the size of the changes that wait for a checkpoint.</summary>
    public Func<long> MeasureUnwritten { get; init; } = static () => 0;

    /// <summary>Returns the temporary space that the running compactions take now.</summary>
    public Func<long> MeasureCompacting { get; init; } = static () => 0;

    /// <summary>Returns the <see cref="CopyShare"/>.</summary>
    public Func<double> MeasureCopyShare { get; init; } = static () => 0;

    /// <summary>The fraction of the record files that the largest replica takes, among those that may have to import a snapshot.</summary>
    public double CopyShare { get; private set; }

    /// <summary>About the disk space of a second copy of that replica.</summary>
    public long CopyBytes => (long)(CopyShare * RecordBytes);

    /// <summary>The space available to the records and their compactions together. It does not depend on the amount of garbage.</summary>
    public long RecordSpace { get; private set; }

    /// <summary>The <see cref="RecordSpace"/> that a disk would have without the files of other programs.</summary>
    /// <param name="directoryBytes">The size of the data directory, with the records.</param>
    public long RecordSpaceAlone(long directoryBytes)
    {
        var bytesBesideRecords = Math.Max(0, directoryBytes - RecordBytes);
        return _totalBytes - bytesBesideRecords - reserve;
    }

    /// <summary>How many bytes may be written before the disk is low.</summary>
    public long UsableSpace => Math.Max(0, FreeBytes - LowBytes);

    /// <summary>The disk space of the largest new replica that fits, together with the reserve that it adds; 0 on a low disk.</summary>
    public long ReplicaSpace
    {
        get
        {
            if (UsableSpace == 0)
            {
                return 0;
            }

            // Disks fill a little beyond their limit before writes stop, and their replicas must still fit on an equal disk. So a replica
            // may use a quarter of the log's reserve.
            var space = BoundedFreeBytes + _compactingBytes - _unwrittenBytes - (reserve / 4 * 3);

            // The replica shares that space with the smaller of two reserves: all records, or a compaction and the largest copy.
            var besideAllRecords = (space - RecordBytes - _unwrittenBytes) / 2;
            var spaceBesideCompaction = space - IRecordDisk.CompactionBytes;
            var besideLargestCopy = Math.Min(spaceBesideCompaction - CopyBytes, spaceBesideCompaction / 2);
            return Math.Max(besideAllRecords, besideLargestCopy);
        }
    }

    /// <summary>Whether the disk is nearly low: its usable space is below both a tenth of the records' space and one compaction.</summary>
    public bool IsShort => UsableSpace < Math.Min(RecordSpace / 10, IRecordDisk.CompactionBytes);

    /// <summary>How large the records may be before the disk is low; 0 if the log can't grow.</summary>
    public long Capacity => _logCannotGrow ? 0 : Math.Max(0, BoundedFreeBytes + RecordBytes - LowBytes);

    /// <summary>Called at each check, with whether the disk is low.</summary>
    public Action<bool> Tell { get; init; } = static _ => { };

    /// <summary>The node accepts no new writes.</summary>
    public bool IsLow => _trouble is not null;

    /// <summary>The disk is more than halfway from low to full, or the log can't grow.</summary>
    public bool IsVeryLow => _logCannotGrow || FreeBytes < (LowBytes + FullBytes) / 2;

    /// <summary>The node stores no new entries, not even those of other leaders.</summary>
    public bool IsFull => _isFull;

    /// <summary>Whether the disk would not be full with this many bytes less. Reads the free space. Any thread.</summary>
    /// <exception cref="IOException">The free space can't be read.</exception>
    public bool HasSpaceFor(long bytes) => freeBytes() - bytes >= FullBytes;

    /// <summary>The free bytes at the last check.</summary>
    public long FreeBytes { get; private set; } = long.MaxValue;

    /// <summary>Why the node accepts no new writes, for clients and operators; null while there is enough free space.</summary>
    public string? Refusal => _trouble?.Refusal;

    /// <summary>The warning for <c>status</c> while the node accepts no new writes; otherwise null.</summary>
    public StatusProblem? Problem => _trouble is { } trouble
        ? new(StatusProblem.Warning, $"{trouble.Cause}. {trouble.Remedy}") { Kind = trouble.Kind, Node = node.Value }
        : null;

    /// <summary>Why the node accepts no writes, if the cause is not a lack of space; otherwise null.</summary>
    public Stall? Stall
    {
        get
        {
            if (_isGone)
            {
                return new Stall("its data directory was deleted or replaced");
            }

            return _segmentFailure is { } failure && !NoSpace.IsLackOfSpace(failure) ? Stall.Fails("extending the log", failure) : null;
        }
    }

    /// <summary>The disk counts as full below this many free bytes.</summary>
    private long FullBytes => reserve / 2;

    /// <summary>The disk is low below this many free bytes: the reserve, the next checkpoint, one compaction and one copy.</summary>
    private long LowBytes
    {
        get
        {
            // A compaction and a copy each write some of the records a second time, so together they need at most the size of all.
            var rewrittenBytes = Math.Min(RecordBytes + _unwrittenBytes, IRecordDisk.CompactionBytes + CopyBytes);

            // What a running compaction has taken so far comes out of that space. The rest stays reserved.
            return reserve + _unwrittenBytes + Math.Max(0, rewrittenBytes - _compactingBytes);
        }
    }

    /// <summary><see cref="FreeBytes"/> is <c>long.MaxValue</c> before the first measurement. With this bound, no sum overflows.</summary>
    private long BoundedFreeBytes => Math.Min(FreeBytes, long.MaxValue / 2);

    // Whether the log can grow has changed since the last check.
    private bool HasUncheckedChange => (_segmentFailure is not null) != _logCannotGrow;

    /// <summary>Starts to check the disk.</summary>
    /// <param name="handOver">Hands over leadership, and shortens the log. Called at each check while the disk is low.</param>
    /// <param name="prepareSpare">Prepares the log's next segment. Called once a second while that fails.</param>
    /// <param name="logIsHalfWritten">Returns whether half of the log's current segment is written.</param>
    /// <param name="obstacles">Receives the failures of checks.</param>
    /// <param name="fatal">Terminates the node after a bug.</param>
    public void Start(
        Action handOver, Action prepareSpare, Func<bool> logIsHalfWritten, Obstacles obstacles, Action<Exception> fatal)
    {
        _handOver = handOver;
        _prepareSpare = prepareSpare;
        _logIsHalfWritten = logIsHalfWritten;
        Start(obstacles, fatal, here: true);
    }

    /// <summary>Reports that the log's next segment is ready (null), or that there was no space for it. Any thread.</summary>
    public void SpareTried(IOException? refusal)
    {
        _segmentFailure = refusal;
        if (HasUncheckedChange)
        {
            Wake();
        }
    }

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        Check();
        if (HasUncheckedChange)
        {
            return new(TimeSpan.Zero);
        }

        var hasLittleSpace = _logCannotGrow || UsableSpace < Math.Max(reserve, LittleSpaceBytes);
        return new(TimeSpan.FromMilliseconds(hasLittleSpace ? PeriodWithLittleSpaceMs : PeriodMs));
    }

    private void Check()
    {
        if (IsGone())
        {
            _trouble = new Trouble(
                StatusKinds.DiskUnwritable,
                $"the data directory of node {node} was deleted or replaced while it runs, so it takes no writes, which would be lost",
                "If the other nodes have their data, remove this one and start it as a new node; if not, take a backup before you stop it");
            _isFull = true;
            Tell(true);
            _handOver?.Invoke();
            return;
        }

        Measure();
        var free = FreeBytes;
        var whyLogCannotGrow = _segmentFailure is { } failure ? NoSpace.ReasonOf(failure) : null;
        var logCannotGrow = whyLogCannotGrow is not null;

        // The limits for leaving a state are higher, so that the state does not flap.
        var lowLimit = IsLow ? LowBytes + (reserve / 4) : LowBytes;
        var fullLimit = _isFull ? FullBytes + (FullBytes / 4) : FullBytes;
        var isLow = logCannotGrow || free < lowLimit;
        var isFull = (logCannotGrow && _logIsHalfWritten?.Invoke() == true) || free < fullLimit;
        LogChanges(free, whyLogCannotGrow, isLow, isFull);

        // If the log can't grow simply because the disk is nearly full, operators get the usual warning with its remedy.
        var isOutOfSpace = free < lowLimit && _segmentFailure is { } cause && NoSpace.IsLackOfSpace(cause);

        // Set _trouble before _isFull, so that a thread that sees a full disk also finds the explanation.
        _logCannotGrow = logCannotGrow;
        _trouble = isLow ? Describe(isOutOfSpace ? null : whyLogCannotGrow, isFull) : null;
        _isFull = isFull;
        Tell(isLow);
        NodeMetrics.SawDisk(free, LowBytes, isLow);

        // Repeat the handover at each check. This node may have become leader since, or a handover may have failed.
        if (IsLow)
        {
            _handOver?.Invoke();
        }

        if (_logCannotGrow && NodeClock.Now.MsSince(_spareTriedAt) >= PeriodMs)
        {
            _spareTriedAt = NodeClock.Now;
            _prepareSpare?.Invoke();
        }
    }

    /// <summary>Logs how the new state differs from the one of the last check, which the fields still hold.</summary>
    private void LogChanges(long free, string? whyLogCannotGrow, bool isLow, bool isFull)
    {
        var wasLow = IsLow;
        var wasFull = _isFull;
        if (whyLogCannotGrow is not null)
        {
            // This message also explains why the disk counts as low or full.
            if (!_logCannotGrow)
            {
                log.LogCannotGrow(free, whyLogCannotGrow);
            }
        }
        else
        {
            if (isLow && !wasLow)
            {
                log.DiskLow(free, LowBytes);
            }

            if (isFull && !wasFull)
            {
                log.DiskFull(free, FullBytes);
            }

            if (_logCannotGrow)
            {
                log.LogGrowsAgain();
            }
        }

        if (!isFull && wasFull)
        {
            log.DiskKeepsAgain(free);
        }

        if (!isLow && wasLow)
        {
            log.DiskRecovered(free);
        }
    }

    private void Measure()
    {
        Obstacles.Try("reading the free disk space", () =>
        {
            // A compaction may advance or end while the free space is read, so its bytes are read both before and after that.
            var compactingBefore = MeasureCompacting();
            FreeBytes = freeBytes();
            _totalBytes = MeasureTotal();
            _compactingBytes = Math.Max(compactingBefore, MeasureCompacting());
        });
        RecordBytes = MeasureRecords();
        CopyShare = MeasureCopyShare();
        _unwrittenBytes = MeasureUnwritten();

        // Compactions had taken at most _compactingBytes when the free space was read. So the true RecordSpace lies in a range, and the
        // last value is kept as long as it is within that range.
        var leastRecordSpace = BoundedFreeBytes + RecordBytes - reserve;
        RecordSpace = Math.Clamp(RecordSpace, leastRecordSpace, leastRecordSpace + _compactingBytes);
    }

    private bool IsGone()
    {
        var wasGone = _isGone;
        Obstacles.Try("the check of the data directory", () => _isGone = !IsInPlace());
        if (_isGone && !wasGone)
        {
            log.DataIsGone();
        }

        return _isGone;
    }

    private Trouble Describe(string? whyLogCannotGrow, bool isFull)
    {
        var ifFull = isFull ? ", and does not follow the writes of other nodes either" : "";
        if (whyLogCannotGrow is not null)
        {
            return new Trouble(
                StatusKinds.DiskUnwritable,
                $"the log of node {node} can't grow since {whyLogCannotGrow}: it takes no writes until it can{ifFull}",
                "Writes resume automatically");
        }

        return new Trouble(
            StatusKinds.DiskNearlyFull,
            $"the disk of node {node} is nearly full: it takes no records before there are {MiBRoundedUp(LowBytes + (reserve / 4))} MiB "
                + $"free again{ifFull}",
            $"Free up space on the disk of its data directory{(isFull ? "" : ", or delete records")}; writes resume automatically");
    }

    private static long MiBRoundedUp(long bytes) => (bytes + (1 << 20) - 1) >> 20;

    /// <summary>Why the node accepts no new writes, and what an operator can do.</summary>
    private sealed record Trouble(string Kind, string Cause, string Remedy)
    {
        public string Refusal { get; } = $"{Cause}. Nothing was written. {Remedy}";
    }
}
