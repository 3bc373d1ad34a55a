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
///   checkpoints, and for compactions of the record files, without which deletes would free nothing.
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

    private Action? _handOver;
    private Action? _prepareSpare;
    private Func<bool>? _logIsHalfWritten;
    private volatile IOException? _segmentFailure;
    private Instant _triedAt;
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

    /// <summary>Returns an upper bound for the bytes that the running compactions write.</summary>
    public Func<long> MeasureCompacting { get; init; } = static () => 0;

    /// <summary>The space available to the records and their compactions together. It does not depend on the amount of garbage.</summary>
    public long RecordSpace { get; private set; }

    /// <summary>The <see cref="RecordSpace"/> that a disk would have without the files of other programs.</summary>
    /// <param name="directoryBytes">The size of the data directory, with the records.</param>
    public long RecordSpaceAlone(long directoryBytes) => _totalBytes - Math.Max(0, directoryBytes - RecordBytes) - reserve;

    /// <summary>How many bytes may be written before the disk is low.</summary>
    public long UsableSpace => Math.Max(0, FreeBytes - LowBytes);

    /// <summary>Whether the disk is nearly low: its usable space is below both a tenth of the records' space and one compaction.</summary>
    public bool IsShort => UsableSpace < Math.Min(RecordSpace / 10, IRecordDisk.CompactionBytes);

    /// <summary>How large the records may be before the disk is low; 0 if the log can't grow.</summary>
    public long Capacity => _logCannotGrow ? 0 : Math.Max(0, Math.Min(FreeBytes, long.MaxValue / 2) + RecordBytes - LowBytes);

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

    // The disk is low below this many free bytes: the reserve, plus the next checkpoint, plus one compaction. A running compaction may
    // use the space that is reserved for it, so its bytes are subtracted.
    private long LowBytes =>
        reserve + _unwrittenBytes + Math.Max(0, Math.Min(RecordBytes + _unwrittenBytes, IRecordDisk.CompactionBytes) - _compactingBytes);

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

        var hasLittleSpace = _logCannotGrow || UsableSpace < reserve;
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

        // The limits for leaving a state are higher, so that the state does not flap.
        var wasLow = IsLow;
        var wasFull = _isFull;
        var refusal = _segmentFailure is { } failure ? NoSpace.ReasonOf(failure) : null;
        var lowLimit = wasLow ? LowBytes + (reserve / 4) : LowBytes;
        var fullLimit = wasFull ? FullBytes + (FullBytes / 4) : FullBytes;
        var isLow = refusal is not null || free < lowLimit;
        var isFull = (refusal is not null && _logIsHalfWritten?.Invoke() == true) || free < fullLimit;
        if (refusal is not null && !_logCannotGrow)
        {
            log.LogCannotGrow(free, refusal);
        }
        else if (refusal is null && isLow && !wasLow)
        {
            log.DiskLow(free, LowBytes);
        }

        if (refusal is null && isFull && !wasFull)
        {
            log.DiskFull(free, FullBytes);
        }

        if (refusal is null && _logCannotGrow)
        {
            log.LogGrowsAgain();
        }

        if (!isFull && wasFull)
        {
            log.DiskKeepsAgain(free);
        }

        if (!isLow && wasLow)
        {
            log.DiskRecovered(free);
        }

        // Set the text before the flag, because readers of IsFull use both.
        _logCannotGrow = refusal is not null;
        _trouble = isLow ? Describe(refusal, isFull) : null;
        _isFull = isFull;
        Tell(isLow);
        NodeMetrics.SawDisk(free, LowBytes, isLow);

        // Repeat it at each check. This node may have become leader since, or a handover may have failed.
        if (IsLow)
        {
            _handOver?.Invoke();
        }

        if (_logCannotGrow && NodeClock.Now.MsSince(_triedAt) >= PeriodMs)
        {
            _triedAt = NodeClock.Now;
            _prepareSpare?.Invoke();
        }
    }

    private void Measure()
    {
        var compacting = MeasureCompacting();
        Obstacles.Try("reading the free disk space", () =>
        {
            FreeBytes = freeBytes();
            _totalBytes = MeasureTotal();
        });
        RecordBytes = MeasureRecords();
        _unwrittenBytes = MeasureUnwritten();
        _compactingBytes = Math.Max(compacting, MeasureCompacting());

        // How much a running compaction has written is unknown, so keep the last figure as long as it may still be correct.
        var withoutCompaction = Math.Min(FreeBytes, long.MaxValue / 2) + RecordBytes - reserve;
        RecordSpace = Math.Clamp(RecordSpace, withoutCompaction, withoutCompaction + _compactingBytes);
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

    private Trouble Describe(string? refusal, bool isFull)
    {
        var also = isFull ? ", and does not follow the writes of other nodes either" : "";
        if (refusal is not null)
        {
            return new Trouble(
                StatusKinds.DiskUnwritable,
                $"the log of node {node} can't grow since {refusal}: it takes no writes until it can{also}",
                "Writes resume automatically");
        }

        // Release 1.9.0 looks for "the disk of node NAME is nearly full" at the start: keep it (PinnedPhraseTests).
        return new Trouble(
            StatusKinds.DiskNearlyFull,
            $"the disk of node {node} is nearly full: it takes no records before there are {ShowMiB(LowBytes + (reserve / 4))} MiB "
                + $"free again{also}",
            $"Free up space on the disk of its data directory{(isFull ? "" : ", or delete records")}; writes resume automatically");
    }

    private static long ShowMiB(long bytes) => (bytes + (1 << 20) - 1) >> 20;

    /// <summary>Why the node accepts no new writes, and what an operator can do.</summary>
    private sealed record Trouble(string Kind, string Cause, string Remedy)
    {
        public string Refusal { get; } = $"{Cause}. Nothing was written. {Remedy}";
    }
}
