using System.Runtime.InteropServices;
using Flotilla.Machines.Disk;
using Flotilla.Machines.Sockets;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Progress;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Storage;

namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// Writes the node's log. A write takes the waiting batches of all loops, appends them, and makes them durable with one sync (group commit
/// over all shards). It then sends the messages that waited for the sync, and reports to the loops. One thread writes at a time: the loop
/// of the batch while only that loop writes and syncs are quick, and otherwise the log's own thread. The writer never retries after a
/// failure, because the contents of the disk are unknown after a failed sync: a second one may succeed although data was lost. The node
/// stops, and no message or report leaves for data that is not durable.
/// </summary>
internal sealed partial class WalWriter
{
    private const int PauseWithoutSpaceMs = 100;
    private const int HangsAfterMs = 250;
    private const int StallsAfterMs = 5000;

    private readonly Lock _gate = new();
    private readonly Wal _wal;
    private readonly Action<Exception> _fatal;
    private readonly Func<bool> _mayPrepare;
    private readonly Executor _thread = Machine.Current.StartThread("wal-writer");
    private readonly TaskCompletionSource _stopped = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Action _writeWaiting;
    private readonly List<HostedReplica> _awaitingReport = [];
    private readonly List<LoopInput> _reports = [];
    private readonly RegisterRecordWriter _records = new();
    private readonly List<(HostedReplica Hosted, RegisterCheckpoint Checkpoint, ulong Through)> _checkpoints = [];
    private readonly LinkedList<Instant> _reads = new(); // when each read of old entries began, oldest first
    private WalRelief _relief = WalRelief.None;
    private Action<List<OutboundMessage>>? _send;
    private List<WalJob> _waiting = [];
    private List<WalJob> _taken = []; // The batches that are being written.
    private Writer _writer;
    private EventLoop? _lastLoop; // The loop that offered to write the previous batch.
    private bool _mustSync;
    private bool _shortens;
    private bool _isReportAwaited;
    private bool _awaitsSpace;
    private volatile IOException? _noSpace; // why the present batch waits
    private volatile bool _stopping;
    private volatile bool _failed;
    private int _preparing;
    private long _writeBeganAt;
    private long _bytesInMetric;
    private long _busySinceUs; // When a writer was chosen for the present batches; 0 while there are none.

    /// <summary>Creates a writer for an open log.</summary>
    /// <param name="wal">The log. Only the writer may use it until <see cref="StopAsync"/> has ended.</param>
    /// <param name="fatal">Called once, when the disk fails.</param>
    /// <param name="mayPrepare">Whether the disk has space to preallocate a segment. If not, the segment is created on demand.</param>
    /// <param name="upkeep">Decides which group frees old segments, and when.</param>
    public WalWriter(Wal wal, Action<Exception> fatal, Func<bool> mayPrepare, LogUpkeep upkeep)
    {
        Reclaimer = new SegmentReclaimer(wal, upkeep, Submit, failure =>
        {
            _failed = true;
            fatal(failure);
        });
        _wal = wal;
        _mayPrepare = mayPrepare;
        _fatal = fatal;
        _writeWaiting = WriteWaiting;
    }

    private enum Writer
    {
        Nobody,
        Loop,
        OwnThread,
        Ended,
    }

    /// <summary>
    /// Called after each attempt to prepare the next segment, with null or the reason why there was no space. Any thread.
    /// </summary>
    public Action<IOException?> SpareTried { get; set; } = static _ => { };

    /// <summary>Frees old segments.</summary>
    public SegmentReclaimer Reclaimer { get; }

    /// <summary>How long the batches take that need a sync.</summary>
    public SyncTimes SyncTimes { get; } = new();

    /// <summary>Whether the last syncs were quick.</summary>
    public SyncLatency SyncLatency { get; } = new();

    /// <summary>Why the log can't be written or read, or null. Any thread.</summary>
    public Stall? Stall
    {
        get
        {
            lock (_gate)
            {
                var now = NodeClock.Now;
                if (_busySinceUs > 0 && now.MsSince(new(_busySinceUs)) > StallsAfterMs)
                {
                    return _noSpace is { } failure ? Stall.Fails("writing the log", failure) : Stall.Hangs("writing the log");
                }

                var readHangs = _reads.First is { } oldest && now.MsSince(oldest.Value) > ProgressMonitor.HangsAfterMs;
                return readHangs ? Stall.Hangs("reading the log") : null;
            }
        }
    }

    /// <summary>Prepares for the first batch.</summary>
    /// <param name="send">Sends the messages that waited for the disk.</param>
    /// <param name="relief">Frees segments of the log.</param>
    public void Start(Action<List<OutboundMessage>> send, WalRelief relief)
    {
        _send = send;
        _relief = relief;
        PrepareSpare();
    }

    /// <summary>Adds a batch. Never blocks. Raft's limits on uncommitted and in-flight bytes also limit the waiting batches.</summary>
    public void Submit(WalJob job)
    {
        lock (_gate)
        {
            _waiting.Add(job);
            if (_writer == Writer.Nobody)
            {
                ChooseWriter();
            }
        }
    }

    /// <summary>Deletes a group after its earlier writes. Completes once that is durable, and never if the log fails first.</summary>
    public Task ForgetAsync(GroupId group)
    {
        var done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var job = WalJob.Rent();
        job.Forgets.Add((group, done));
        Submit(job);
        return done.Task;
    }

    /// <summary>Whether the present batch has waited long, for its thread or the disk. Any thread.</summary>
    public bool Hangs(Instant now)
    {
        var busySinceUs = Volatile.Read(ref _busySinceUs);
        return busySinceUs > 0 && now.MsSince(new Instant(busySinceUs)) > HangsAfterMs;
    }

    /// <summary>Reads old entries on the thread pool. The replica's loop gets them as an input.</summary>
    public void Fetch(HostedReplica hosted, Effect.Fetch fetch) => Machine.Current.Pool.Post(() => ReadBack(hosted, fetch));

    /// <summary>Writes the waiting batches, syncs, and ends the thread. The log may be closed afterwards.</summary>
    public Task StopAsync()
    {
        lock (_gate)
        {
            _stopping = true;
            if (_writer == Writer.Nobody)
            {
                ChooseWriter();
            }
        }

        return _stopped.Task;
    }

    /// <summary>Ends the thread without writing the waiting batches, like a crash.</summary>
    public Task AbortAsync()
    {
        _failed = true;
        return StopAsync();
    }

    /// <summary>Finds a thread for the waiting batches. Call it under the lock, while nobody writes.</summary>
    private void ChooseWriter()
    {
        var isIdle = _waiting.Count == 0 || _failed;
        Volatile.Write(ref _busySinceUs, isIdle ? 0 : NodeClock.Now.Microseconds);
        if (isIdle && _stopping)
        {
            _writer = Writer.Ended;
            _thread.Post(End);
        }
        else if (isIdle)
        {
            _writer = Writer.Nobody;
        }
        else if (TryScheduleOnLoop())
        {
            _writer = Writer.Loop;
        }
        else
        {
            _writer = Writer.OwnThread;
            _thread.Post(_writeWaiting);
        }
    }

    /// <summary>
    /// Lets the loop of the first batch write after its present pass, if syncs are quick and that loop has the log to itself. While
    /// several loops keep the log busy, a loop that writes would hold up the requests that the others pass to it.
    /// </summary>
    private bool TryScheduleOnLoop()
    {
        var loop = _waiting[0].Loop;
        var isAlone = _writer == Writer.Nobody || (loop == _lastLoop && _waiting.TrueForAll(job => job.Loop == loop));
        _lastLoop = loop;
        return loop is not null && isAlone && SyncLatency.IsQuick && loop.TryAfterPass(_writeWaiting);
    }

    private void End()
    {
        if (_awaitingReport.Count > 0)
        {
            WriteOrFailNode(static writer => writer._wal.Sync());
        }

        _thread.Dispose();
        _stopped.SetResult();
    }

    private void WriteWaiting()
    {
        lock (_gate)
        {
            (_waiting, _taken) = (_taken, _waiting);
        }

        _writeBeganAt = Machine.Current.GetTimestamp();
        WriteOrFailNode(static writer => writer.Append());
        Finish();
    }

    /// <summary>
    /// Syncs what was appended. If the disk has no space for the next segment, the batch waits: nothing of it is written.
    /// </summary>
    private void Finish()
    {
        _awaitsSpace = false;
        WriteOrFailNode(static writer => writer.Commit());
        if (_awaitsSpace)
        {
            _ = FinishLaterAsync();
            return;
        }

        _taken.Clear();
        lock (_gate)
        {
            ChooseWriter();
        }
    }

    private async Task FinishLaterAsync()
    {
        await Machine.Current.Delay(PauseWithoutSpaceMs);
        await _thread;
        Finish();
    }

    private void WriteOrFailNode(Action<WalWriter> write)
    {
        try
        {
            if (!_failed)
            {
                write(this);
            }
        }
        catch (Exception e)
        {
            _failed = true;
            _fatal(new NodeFailedException(
                $"The write-ahead log could not be written: {e.Message} What was acknowledged is safe; what was under way is unknown. "
                    + "The node stops at once and never retries, because after a failed write or sync the disk's contents can't be "
                    + "trusted. Check the disk (dmesg, free space), then start the node again: it recovers what is durable and "
                    + "catches up from its peers.", e));
        }
    }

    private void Append()
    {
        _mustSync = false;
        _shortens = false;
        foreach (var job in _taken)
        {
            foreach (var (hosted, persist) in job.Persists)
            {
                _wal.Append(hosted.Genesis.Group, persist);
                hosted.OnDisk.Appended = persist.Sequence;
                MarkReportDue(hosted);
            }

            AppendRegisters(job);
            Reclaimer.HandleCopiesAndRefusals(job);

            foreach (var (hosted, through) in job.Releases)
            {
                _wal.Release(hosted.Genesis.Group, through);
            }

            foreach (var (group, _) in job.Forgets)
            {
                _wal.Forget(group);
            }

            // A deleted group needs a sync, and so may the reuse of old segments.
            _mustSync |= job.MustSync || job.Forgets.Count > 0 || (job.Shortens && _wal.PrepareRecycling());
            _shortens |= job.Shortens;
            _isReportAwaited |= job.IsReportAwaited;
        }
    }

    /// <summary>Syncs the log if a batch needs that, and then does everything that has waited for the batches to be durable.</summary>
    private void Commit()
    {
        if (_mustSync)
        {
            var start = Machine.Current.GetTimestamp();
            if (_wal.TrySync() is { } noSpace)
            {
                SpareTried(noSpace);
                if (_stopping)
                {
                    throw noSpace;
                }

                _noSpace = noSpace;
                _awaitsSpace = true;
                return;
            }

            _noSpace = null;
            var took = Machine.Current.GetElapsedTime(start);
            NodeMetrics.Synced(took);
            NodeMetrics.WalBytes.Add(_wal.WrittenBytes - _bytesInMetric);
            _bytesInMetric = _wal.WrittenBytes;
            PrepareSpare();
            SyncLatency.Note(Machine.Current.GetElapsedTime(_writeBeganAt));
            SyncTimes.Add(NodeClock.Now.MsSince(new Instant(_busySinceUs)));
        }

        if (_failed)
        {
            return;
        }

        HandOverCheckpoints();

        // Messages go first, because a follower's acknowledgement still has to cross the network.
        foreach (var job in _taken)
        {
            if (job.Sends.Count > 0)
            {
                _send!(job.Sends);
            }

            job.Forgets.ForEach(static forget => forget.Done.SetResult());
            job.Return();
        }

        if (_mustSync)
        {
            ReportToLoops();
        }

        if (_mustSync || _shortens)
        {
            Reclaimer.Relieve(_relief, _shortens);
        }
    }

    private void MarkReportDue(HostedReplica hosted)
    {
        if (!hosted.OnDisk.IsReportDue)
        {
            hosted.OnDisk.IsReportDue = true;
            _awaitingReport.Add(hosted);
        }
    }

    private void ReportToLoops()
    {
        // Each round takes all replicas of one loop out of the list, so that this loop wakes only once for all its shards.
        while (_awaitingReport.Count > 0)
        {
            var loop = _awaitingReport[^1].Loop;
            _reports.Clear();
            for (var i = _awaitingReport.Count - 1; i >= 0; i--)
            {
                var hosted = _awaitingReport[i];
                if (hosted.Loop == loop)
                {
                    hosted.OnDisk.IsReportDue = false;
                    AddReports(hosted);
                    _awaitingReport.RemoveAt(i);
                }
            }

            if (_isReportAwaited)
            {
                loop.Inbox.Post(CollectionsMarshal.AsSpan(_reports));
            }
            else
            {
                loop.Inbox.PostDeferred(CollectionsMarshal.AsSpan(_reports));
            }
        }

        _isReportAwaited = false;
    }

    /// <summary>
    /// Fills the next segment's file with zeros on the thread pool, before it is needed. So no sync has to wait for that. One at a
    /// time; any thread.
    /// </summary>
    public void PrepareSpare()
    {
        if (!_wal.WantsSpare)
        {
            SpareTried(_noSpace); // The spare is of no use to a waiting batch that is larger than a segment.
        }
        else if (Interlocked.Exchange(ref _preparing, 1) == 0)
        {
            Machine.Current.Pool.Post(FillSpare);
        }
    }

    private void FillSpare()
    {
        try
        {
            if (_mayPrepare())
            {
                _wal.PrepareSpare();
                SpareTried(_noSpace);
            }
        }
        catch (IOException e) when (NoSpace.IsCauseOf(e))
        {
            SpareTried(e);
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException)
        {
            // Nothing is lost. A failing disk fails again when the log needs the segment, and the node stops then. Or the node is
            // stopping now.
        }
        finally
        {
            Volatile.Write(ref _preparing, 0);
        }
    }

    private void ReadBack(HostedReplica hosted, Effect.Fetch fetch)
    {
        LinkedListNode<Instant> read;
        lock (_gate)
        {
            read = _reads.AddLast(NodeClock.Now);
        }

        try
        {
            var entries = new List<Entry>();
            if (!_wal.TryRead(hosted.Genesis.Group, fetch.From, fetch.Through, fetch.MaxBytes, entries))
            {
                // The entries were overwritten meanwhile. The empty answer ends the fetch, and the replica asks again if it still
                // needs them.
                entries.Clear();
            }

            hosted.Loop.Inbox.Post(LoopInput.ForFetched(hosted, fetch.To, entries));
        }
        catch (ObjectDisposedException)
        {
            // The node is stopping, so the entries are not needed.
        }
        catch (Exception e)
        {
            _failed = true;
            _fatal(new NodeFailedException(
                $"Old entries of shard {hosted.Genesis.Shard} could not be read back from the write-ahead log: {e.Message}", e));
        }
        finally
        {
            lock (_gate)
            {
                _reads.Remove(read);
            }
        }
    }
}
