using Flotilla.Data.Cache;
using Flotilla.Machines;
using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Node.Replicas.Progress;
using Flotilla.Raft;
using Flotilla.Storage.Records;

namespace Flotilla.Node.Replicas.Records;

/// <summary>
/// Threads that read records for the loops. A failed read is retried, so it never counts as a missing record. A damaged file terminates the
/// node. A job is a few reads of one replica. Its answers are unused until the replica's loop has taken them, and the memory of unused
/// answers is limited. Thread-safe.
/// </summary>
internal sealed class RecordReaders(RecordStores stores, Obstacles obstacles, Action<Exception> failed) : IDisposable
{
    /// <summary>An SSD needs several reads at once.</summary>
    private const int MaxThreads = 8;

    /// <summary>Waking a thread costs more than a read from the kernel's cache, so reads of keys go together.</summary>
    private const int ReadsPerJob = 8;

    /// <summary>Answers are handed over once they have this size, so that they can be used and evicted.</summary>
    private const int AnswerBytes = 256 << 10;

    /// <summary>No read begins while answers of this size wait for their loops.</summary>
    private const int MaxUnusedBytes = 2 << 20;

    /// <summary>
    /// A shorter answer counts as this much, so about 64 wait at most. The loop takes them all in one pass, applies the writes that waited
    /// for them, and may have to share its CPU core with the next reads.
    /// </summary>
    private const int LeastAnswerBytes = 32 << 10;

    private const string Reading = "reading records from the disk";
    private const int PauseAfterFailureMs = 200;

    private readonly Lock _gate = new();
    private readonly Queue<LinkedListNode<Job>> _waiting = new();
    private readonly LinkedList<Job> _unanswered = new(); // oldest first
    private readonly List<Executor> _threads = [];
    private readonly Stack<Executor> _idle = new();
    private volatile bool _hasEnded;
    private long _unusedBytes;

    /// <summary>Why a read gets no answer, or null. A read that only waits behind other advancing reads is not stalled.</summary>
    public Stall? Stall
    {
        get
        {
            lock (_gate)
            {
                var cutoff = NodeClock.Now.PlusMs(-ProgressMonitor.FailsForMs);
                var overdueJobs = _unanswered.TakeWhile(job => job.Since < cutoff).ToList();
                if (overdueJobs.Find(job => job.FailsSince < cutoff) is { Failure: { } failure })
                {
                    return Stall.Fails(Reading, failure);
                }

                // Only a job that a thread has been running for long counts as hanging. A queued job may just be waiting for a busy loop.
                return overdueJobs.Exists(job => job.TakenAt < cutoff) ? Stall.Hangs(Reading) : null;
            }
        }
    }

    /// <summary>Reads for a replica, which gets the answers as inputs.</summary>
    public void Read(HostedReplica hosted, List<RecordRead> reads, Instant now)
    {
        NodeMetrics.RecordReads.Add(reads.Count);
        lock (_gate)
        {
            foreach (var readsOfJob in reads.Chunk(ReadsPerJob))
            {
                Enqueue(_unanswered.AddLast(new Job(hosted, now) { Reads = readsOfJob }));
            }
        }
    }

    /// <summary>Ends the threads. It does not wait for a read that hangs.</summary>
    public void Dispose()
    {
        lock (_gate)
        {
            _hasEnded = true;
            _threads.ForEach(static thread => thread.Dispose());
        }
    }

    private void Enqueue(LinkedListNode<Job> job)
    {
        lock (_gate)
        {
            job.Value.TakenAt = null;
            _waiting.Enqueue(job);
            DispatchJobs(usedBytes: 0);
        }
    }

    /// <summary>
    /// Notes that a loop has used answers of this size, and gives waiting jobs to a thread if the limit on unused answers allows.
    /// </summary>
    private void DispatchJobs(long usedBytes)
    {
        lock (_gate)
        {
            var unusedBytes = Interlocked.Add(ref _unusedBytes, -usedBytes);
            if (unusedBytes >= MaxUnusedBytes || _waiting.Count == 0)
            {
                return;
            }

            if (_idle.Count == 0 && _threads.Count < MaxThreads && !_hasEnded)
            {
                _threads.Add(Machine.Current.StartThread("record-reader"));
                _idle.Push(_threads[^1]);
            }

            if (_idle.TryPop(out var thread))
            {
                thread.Post(() => Work(thread));
            }
        }
    }

    private void Work(Executor thread)
    {
        while (Take(thread) is { } job)
        {
            try
            {
                Execute(job);
            }
            catch (IOException) when (stores.IsDropped(job.Value.Reads[0].Cache.Store!.Number))
            {
                End(job); // The store was deleted, since a snapshot has replaced it or the replica is gone. Nobody needs the answer.
            }
            catch (IOException e) when (e is not DamagedRecordsException)
            {
                obstacles.Note(Reading, e);
                _ = RetryAsync(job, e);
            }
            catch (Exception e)
            {
                if (!_hasEnded)
                {
                    failed(e);
                }
            }
        }
    }

    /// <summary>Returns the next job for a thread. If no job may begin, it marks the thread as idle and returns null.</summary>
    private LinkedListNode<Job>? Take(Executor thread)
    {
        lock (_gate)
        {
            if (!_hasEnded && _unusedBytes < MaxUnusedBytes && _waiting.TryDequeue(out var job))
            {
                job.Value.TakenAt = NodeClock.Now;
                return job;
            }

            _idle.Push(thread);
            return null;
        }
    }

    /// <summary>Executes reads of a job until their answers are large enough to hand over. The job's remaining reads queue again.</summary>
    private void Execute(LinkedListNode<Job> job)
    {
        var hosted = job.Value.Hosted;
        var reads = job.Value.Reads;
        var executed = 0;
        var bytes = 0L;
        for (; executed < reads.Count && bytes < AnswerBytes; executed++)
        {
            try
            {
                var read = reads[executed];
                var answerBytes = read.Execute(stores.RecordsOf(read.Cache));
                bytes += Math.Max(LeastAnswerBytes, answerBytes);
            }
            catch (OutOfMemoryException e)
            {
                // When threads allocate large values at the heap limit, one may fail even though a garbage collection frees enough.
                throw new IOException($"There was no memory for a record. If that lasts: {MemoryBudget.OfProcess.AdviceToGrow}", e);
            }
        }

        job.Value.Reads = reads[executed..];
        Interlocked.Add(ref _unusedBytes, bytes);
        var answers = LoopInput.ForAct(hosted, (replica, _) =>
        {
            foreach (var read in reads[..executed])
            {
                replica.RecordsFetched(read);
            }
        });

        // The answers are dropped if the replica is gone, so a separate input releases their bytes.
        hosted.Loop.Inbox.Post(answers, LoopInput.ForRun(() => DispatchJobs(bytes)));
        if (executed == reads.Count)
        {
            End(job);
        }
        else
        {
            Enqueue(job);
        }
    }

    // Retries the reads one by one, so that a bad block delays only the reads that need it.
    private async Task RetryAsync(LinkedListNode<Job> job, IOException failure)
    {
        lock (_gate)
        {
            job.Value.Failure = failure;
            job.Value.FailsSince ??= NodeClock.Now;
        }

        await Machine.Current.Delay(PauseAfterFailureMs);
        lock (_gate)
        {
            foreach (var read in job.Value.Reads)
            {
                Enqueue(_unanswered.AddBefore(job, job.Value with { Reads = new[] { read } }));
            }

            End(job);
        }
    }

    private void End(LinkedListNode<Job> job)
    {
        lock (_gate)
        {
            _unanswered.Remove(job);

            // The warning about failing reads ends with the last job that has failed.
            if (_unanswered.Count == 0 || (job.Value.HasFailed && !_unanswered.Any(static other => other.HasFailed)))
            {
                obstacles.End(Reading);
            }
        }
    }

    private sealed record Job(HostedReplica Hosted, Instant Since)
    {
        public required ArraySegment<RecordRead> Reads { get; set; }

        /// <summary>When a thread began to run the job; null while the job waits for a thread.</summary>
        public Instant? TakenAt { get; set; }

        /// <summary>Why the job's last attempt failed, or null.</summary>
        public IOException? Failure { get; set; }

        /// <summary>When the job first failed, or null.</summary>
        public Instant? FailsSince { get; set; }

        public bool HasFailed => Failure is not null;
    }
}
