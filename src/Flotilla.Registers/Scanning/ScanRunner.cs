namespace Flotilla.Registers.Scanning;

/// <summary>A client's scan in progress.</summary>
internal sealed class Scan(RegisterInput.Scan call, RangePage page)
{
    public CallId Call => call.Call;

    public long DeadlineUs => call.DeadlineUs;

    public RangePage Page => page;

    /// <summary>The scan has its answer.</summary>
    public bool IsOver { get; set; }

    /// <summary>The scan is waiting for records of the state to be read from the disk.</summary>
    public bool IsFetching { get; set; }

    /// <summary>When the scan must continue.</summary>
    public long RequestAtUs { get; set; } = Clocks.Never;

    /// <summary>In mode quorum: the current request to the voters; none while items are being stored.</summary>
    public QuestionId Question { get; set; }

    /// <summary>In mode quorum: the replies to that request, by voter number.</summary>
    public RangeReply?[] Replies { get; set; } = [];

    public int Tries { get; set; }

    /// <summary>In mode quorum: the number of keys that must still be stored on a majority.</summary>
    public int PendingWriteBacks { get; set; }

    /// <summary>In mode async: the persist after which everything on the page is durable.</summary>
    public ulong AwaitedPersist { get; set; }
}

/// <summary>
/// Schedules the range scans of one replica in a leaderless mode (quorum or async), and handles their deadlines and retries. A subclass
/// reads the keys. Only a limited number of scans run at once, so that their pages fit into memory, and the others wait in order. A scan
/// changes no data, so an interrupted scan can simply be refused.
/// </summary>
internal abstract class ScanRunner(RegisterContext context, RegisterAcceptor acceptor)
{
    private readonly List<Scan> _running = [];
    private readonly Queue<Scan> _queued = new();
    private long _dueUs = Clocks.Never; // Never later than the next scan that must continue.

    /// <summary>The number of unanswered scans.</summary>
    public int Count { get; private set; }

    public long NextDueUs => _dueUs;

    protected RegisterContext Context => context;

    protected RegisterAcceptor Acceptor => acceptor;

    protected EpochTerms Terms => acceptor.Terms!;

    protected IReadOnlyList<Scan> Running => _running;

    public void Begin(RegisterInput.Scan call)
    {
        Count++;
        _queued.Enqueue(new Scan(call, new RangePage(context.Options, call.From, call.Prefix, call.Limit, call.MaxBytes)));
        TickNoLaterThan(call.DeadlineUs);
        StartQueued();
    }

    public void Tick()
    {
        if (_dueUs > context.Now.NowUs)
        {
            return;
        }

        foreach (var scan in Unanswered().Where(s => s.DeadlineUs <= context.Now.NowUs).ToArray())
        {
            Finish(scan, new RegisterAnswer.NoQuorum());
        }

        foreach (var scan in _running.Where(s => s.RequestAtUs <= context.Now.NowUs).ToArray())
        {
            if (acceptor.Standing == EpochStanding.Open)
            {
                Continue(scan);
            }
            else
            {
                scan.RequestAtUs = context.Now.NowUs + (long)(context.Options.RetryMs * 1000);
            }
        }

        _dueUs = Clocks.Never;
        foreach (var scan in Unanswered())
        {
            TickNoLaterThan(Math.Min(scan.DeadlineUs, scan.RequestAtUs));
        }
    }

    /// <summary>Refuses all unanswered scans, because the leaderless mode is ending and no voter answers any more.</summary>
    public void Stop()
    {
        foreach (var scan in Unanswered().ToArray())
        {
            Finish(scan, new RegisterAnswer.NotOpen());
        }
    }

    /// <summary>Starts or continues a scan.</summary>
    protected abstract void Continue(Scan scan);

    /// <summary>
    /// Returns true if the next records of the shard's state are not in memory. In that case it starts reading them, and schedules the scan
    /// to continue when records arrive, or after a timeout.
    /// </summary>
    protected bool WaitIfNotInMemory(Scan scan)
    {
        scan.IsFetching = !scan.Page.Fetch(Terms);
        if (!scan.IsFetching)
        {
            return false;
        }

        RequestAt(scan, context.Now.NowUs + (long)(context.Options.SlowRetryMs * 1000));
        context.WhenFetched(() =>
        {
            if (scan.IsFetching)
            {
                RequestAt(scan, context.Now.NowUs);
            }
        });
        return true;
    }

    /// <summary>Schedules the next call of <see cref="Continue"/> for a scan.</summary>
    protected void RequestAt(Scan scan, long us)
    {
        scan.RequestAtUs = us;
        TickNoLaterThan(us);
    }

    /// <summary>Answers a scan, unless it already has its answer, and starts the next queued one.</summary>
    protected void Finish(Scan scan, RegisterAnswer answer)
    {
        if (!scan.IsOver)
        {
            scan.IsOver = true;
            Count--;
            _ = _running.Remove(scan);
            context.Answer(scan.Call, answer);
            StartQueued();
        }
    }

    private IEnumerable<Scan> Unanswered() => _running.Concat(_queued.Where(static s => !s.IsOver));

    private bool MayStartScan => _running.Count < context.Options.MaxScans && acceptor.Standing == EpochStanding.Open;

    private void TickNoLaterThan(long us) => _dueUs = Math.Min(_dueUs, us);

    /// <summary>Starts queued scans while there is capacity, and discards those that have timed out in the queue.</summary>
    private void StartQueued()
    {
        while (_queued.TryPeek(out var next) && (next.IsOver || MayStartScan))
        {
            _ = _queued.Dequeue();
            if (!next.IsOver)
            {
                _running.Add(next);
                Continue(next);
            }
        }
    }
}
