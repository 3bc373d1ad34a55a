using Flotilla.Registers.Overlays;

namespace Flotilla.Registers.Async;

/// <summary>
/// The replication queue for one peer in mode async: the keys whose writes the peer has not confirmed yet. The queue holds only keys, and
/// values are read from the overlay (this replica's store of async writes) when they are sent. So only the newest value of a frequently
/// written key is sent, and an absent peer costs a limited amount of memory. A batch is repeated until the peer confirms it.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Keys that do not fit are dropped. <see cref="Comparison"/> finds them, and starts at once when the peer answers
/// again.</item>
/// <item>A silent peer gets only one batch, at growing intervals, and the other batches wait.</item>
/// <item>A peer whose memory is overfull gets only deletions. Comparing overlays finds the values once there is memory.</item>
/// </list>
/// </remarks>
internal sealed class Outbox(RegisterContext context, RegisterAcceptor acceptor, Voter to)
{
    private const int TriesBeforeSilent = 2;

    private readonly Queue<ReadOnlyMemory<byte>> _queue = new();
    private readonly SortedSet<ReadOnlyMemory<byte>> _queued = new(KeyOrder.Instance);
    private readonly List<Batch> _underWay = [];
    private bool _hasDroppedKeys; // The queue was full and has dropped a key since the peer's last reply.

    /// <summary>The number of keys that wait or were sent without a reply.</summary>
    public int Count => _queue.Count + _underWay.Sum(static b => b.Keys.Count);

    public long NextDueUs
    {
        get
        {
            var next = CanSend ? context.Now.NowUs : Clocks.Never;
            foreach (var batch in _underWay)
            {
                next = Math.Min(next, batch.AgainAtUs);
            }

            return next;
        }
    }

    /// <summary>The oldest batch was sent several times without a reply, so the peer is probably down.</summary>
    private bool IsSilent => _underWay.Count > 0 && _underWay[0].Tries > TriesBeforeSilent;

    private bool CanSend => _queue.Count > 0 && _underWay.Count < context.Options.MaxBatches && !IsSilent;

    public void Add(ReadOnlyMemory<byte> key)
    {
        if (_queue.Count >= context.Options.MaxQueuedKeys)
        {
            _hasDroppedKeys |= !_queued.Contains(key);
        }
        else if (_queued.Add(key))
        {
            _queue.Enqueue(key);
        }
    }

    /// <summary>
    /// Removes a batch that the peer has confirmed as durable. Returns true if keys were dropped since the peer's previous reply. The
    /// caller should then start anti-entropy to find those keys.
    /// </summary>
    public bool Answered(QuestionId question)
    {
        var wasSilent = IsSilent;
        var confirmed = _underWay.RemoveAll(batch => batch.Question == question);
        if (confirmed == 0)
        {
            return false;
        }

        if (wasSilent)
        {
            foreach (var batch in _underWay)
            {
                batch.Tries = 0;
                batch.AgainAtUs = context.Now.NowUs;
            }
        }

        var dropped = _hasDroppedKeys;
        _hasDroppedKeys = false;
        return dropped;
    }

    public void Tick()
    {
        var repeatable = IsSilent ? 1 : _underWay.Count; // A silent peer gets only the oldest batch.
        for (var i = 0; i < repeatable; i++)
        {
            if (_underWay[i].AgainAtUs <= context.Now.NowUs)
            {
                Send(_underWay[i]);
            }
        }

        for (var i = repeatable; i < _underWay.Count; i++)
        {
            _underWay[i].AgainAtUs = Clocks.Never; // Until the peer confirms the first batch.
        }

        while (CanSend)
        {
            var batch = new Batch(context.NextQuestion(), DequeueBatch());
            _underWay.Add(batch);
            Send(batch);
        }
    }

    private List<ReadOnlyMemory<byte>> DequeueBatch()
    {
        var keys = new List<ReadOnlyMemory<byte>>();
        var bytes = 0;
        while (keys.Count < context.Options.MaxItems && bytes < context.Options.MaxBytes && _queue.TryDequeue(out var key))
        {
            _ = _queued.Remove(key);
            keys.Add(key);
            bytes += acceptor.Overlay.TryGet(key, out var item) ? item.Cost : 0;
        }

        return keys;
    }

    // Each attempt sends the newest items, because the reply confirms an item or a newer one. Values may have grown since the
    // keys were chosen. Items that no longer fit go back to the queue, so that the message stays below the peer's limit.
    private void Send(Batch batch)
    {
        var persist = 0UL;
        var items = new List<Item>(batch.Keys.Count);
        var taken = 0; // The number of the batch's keys that this message covers.
        var bytes = 0;
        for (; taken < batch.Keys.Count && bytes < context.Options.MaxBytes; taken++)
        {
            var key = batch.Keys[taken];
            if (acceptor.Overlay.TryGet(key, out var item) && (item.IsGone || !acceptor.IsOverfull(to)))
            {
                items.Add(item);
                bytes += item.Cost;
            }

            persist = Math.Max(persist, acceptor.Overlay.UnsyncedIn(key));
        }

        // The keys that no longer fit return to the queue even if it is full. There are few, and the queue had accepted them before.
        foreach (var key in batch.Keys.Skip(taken))
        {
            if (_queued.Add(key))
            {
                _queue.Enqueue(key);
            }
        }

        batch.Keys.RemoveRange(taken, batch.Keys.Count - taken);

        context.Send(to, new Spread(acceptor.Terms!.Epoch, batch.Question, items), persist);
        var waitMs = Math.Min(context.Options.SlowRetryMs, context.Options.RetryMs * Math.Pow(2, batch.Tries));
        batch.Tries++;
        batch.AgainAtUs = context.Now.NowUs + (long)(waitMs * 1000);
    }

    private sealed class Batch(QuestionId question, List<ReadOnlyMemory<byte>> keys)
    {
        public QuestionId Question => question;

        public List<ReadOnlyMemory<byte>> Keys => keys;

        public int Tries { get; set; }

        public long AgainAtUs { get; set; }
    }
}
