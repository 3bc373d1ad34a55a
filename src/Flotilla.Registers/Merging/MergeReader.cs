using Flotilla.Registers.Overlays;

namespace Flotilla.Registers.Merging;

/// <summary>
/// Collects the writes of a leaderless mode from the voters, so that the leader can copy them into the Raft log. It is a k-way merge of
/// sorted streams: it returns the newest item of each key, in key order, in batches that are called <i>parts</i>.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's
/// state is frozen, and each replica stores new writes in its own <i>overlay</i> on top of that state. The merge begins once the epoch is
/// <i>sealed</i>, which stops writes.</para>
/// </summary>
/// <remarks>
/// <para><b>Completeness.</b> A key is returned once the required number of voters has been read up to it. These may be different
/// voters for each range of keys. Only sealed replicas answer, so what they say is final. In mode quorum a majority is required,
/// and the result contains every write that was acknowledged or read (<see cref="RegisterAcceptor"/>, invariant 3). In mode async all
/// voters are required, and the result contains everything that any replica holds.</para>
/// <para><b>Only differences are sent,</b> because nearly all keys are equal at all voters. The leader first reads its own
/// overlay, one range at a time. It sends digests of that range to the others, and they answer with what differs
/// (<see cref="StretchDigests"/>). The leader keeps its own items of the range until they are returned, and always uses them,
/// even if its voter is not required. So a voter that has answered counts as read up to the end of the range. For 100,000 keys
/// this takes about half as long as sending all of them.</para>
/// <para><b>Leaving async.</b> An operator who forces the switch learns which voters were skipped. So the required voters are
/// named, and stay the same for all keys of a merge. A voter that returns during the merge was not read for the earlier
/// keys.</para>
/// <para><b>Progress.</b> The reader continues while parts are written to the log, and holds less than two parts of each voter. A
/// voter that is behind the others skips the keys that were already returned. If the leader dies, the next one starts again.
/// Items that are proposed twice have no effect (<see cref="Epochs.EpochLog"/>).</para>
/// </remarks>
internal sealed class MergeReader
{
    private readonly RegisterContext _context;
    private readonly EpochTerms _terms;
    private readonly RegisterAcceptor _acceptor;
    private readonly Source[] _sources;
    private readonly Source _own;

    // All keys up to this position have been returned to the leader.
    private Position _handedOut;

    // The voters that count, and how many of them must be read for each key.
    private Source[] _counted = [];
    private int _needed;

    // Whether the leader is ready for the next part, and whether the merge was cancelled.
    private bool _leaderWantsPart = true;
    private bool _isCancelled;

    public MergeReader(RegisterContext context, RegisterAcceptor acceptor, int needed, IReadOnlyList<Voter>? among)
    {
        _context = context;
        _acceptor = acceptor;
        _terms = acceptor.Terms!;
        _sources = [.. Enumerable.Range(0, _terms.Voters).Select(static i => new Source(new Voter((ushort)i)))];
        _own = _sources[_terms.Self!.Value.Number];
        Require(needed, among);
    }

    public RegisterEpoch Epoch => _terms.Epoch;

    /// <summary>The merge has returned keys, or has passed a range in which the required voters have none.</summary>
    public bool HasHandedOut => _handedOut > default(Position);

    /// <summary>Voters that have not been read beyond the returned keys.</summary>
    public IReadOnlyList<Voter> Lagging => [.. _sources.Where(s => !s.IsDone && s.Through <= _handedOut).Select(static s => s.Voter)];

    public long NextDueUs => _sources.Min(static s => s.RetryAtUs);

    /// <summary>
    /// Sets how many voters must be read for each key, and which ones count; null for all. Has no effect once keys were returned.
    /// </summary>
    public void Require(int needed, IReadOnlyList<Voter>? among)
    {
        if (!HasHandedOut)
        {
            _counted = among is null ? _sources : [.. among.Select(voter => _sources[voter.Number])];
            _needed = Math.Clamp(needed, 1, _counted.Length);
        }
    }

    /// <summary>The previous part is in the log, so the next one may be returned.</summary>
    public void Continue() => _leaderWantsPart = true;

    /// <summary>Cancels the merge. Answers of this replica's own disk that are still to come are ignored.</summary>
    public void Stop() => _isCancelled = true;

    public void Receive(Voter from, MergeReply reply)
    {
        var source = _sources[from.Number];
        if (_isCancelled || source.Requested is not { } request || request.Question != reply.Question)
        {
            return;
        }

        var exceedsRange = reply.Items.Count > 0 && request.Known is { } range && range.EndsBefore(reply.Items[^1].Key.Span);
        if (exceedsRange)
        {
            return;
        }

        source.Add(reply.Items, Later(source.Through, _handedOut));
        source.Through = EndOf(request, reply);
        source.Requested = null;
        source.Tries = 0;
        source.RetryAtUs = Clocks.Never;
    }

    /// <summary>
    /// How far a reply covers the voter's overlay. A partial reply covers the keys up to its last item. A complete reply covers the whole
    /// requested range, which ends where the leader's digests end, or else at the end of the overlay.
    /// </summary>
    private static Position EndOf(MergeQuery request, MergeReply reply)
    {
        if (!reply.IsLast)
        {
            return new Position(reply.Items[^1].Key);
        }

        return request.Known is { Through: { IsEmpty: false } lastKey } ? new Position(lastKey) : Position.End;
    }

    /// <summary>Returns the next part if it is complete, and sends requests that are due.</summary>
    public void Tick()
    {
        HandOut();
        foreach (var source in _sources)
        {
            // A pending request is repeated after its timeout. Otherwise a new one is sent if the voter may be read further.
            var isRequestDue = source.Requested is not null ? source.RetryAtUs <= _context.Now.NowUs : MayQuery(source);
            if (isRequestDue)
            {
                Request(source);
            }
        }
    }

    // A voter is read further if less than one part of its items is buffered. Another voter is read only where this replica's own overlay
    // has already been read, because the request carries digests of that range.
    private bool MayQuery(Source source)
    {
        if (_isCancelled || source.IsDone)
        {
            return false;
        }

        var hasBufferSpace = source.Count < _context.Options.MaxMergeItems && source.Cost < _context.Options.MaxBytes;
        return hasBufferSpace && (source == _own || _own.Through > Later(source.Through, _handedOut));
    }

    private void Request(Source source)
    {
        if (source.Requested is null)
        {
            var after = Later(source.Through, _handedOut);
            source.Requested = new MergeQuery(Epoch, _context.NextQuestion(), after.Key, source == _own ? null : _own.Digests(after));
        }

        var waitMs = Math.Min(_context.Options.SlowRetryMs, _context.Options.RetryMs * Math.Pow(2, source.Tries++));
        source.RetryAtUs = _context.Now.NowUs + (long)(waitMs * 1000);
        if (source != _own)
        {
            _context.Send(source.Voter, source.Requested);
        }
        else
        {
            _acceptor.Receive(source.Requested, (reply, after) => _context.When(after, () =>
            {
                Receive(source.Voter, (MergeReply)reply);
                Tick(); // There is no other input that would start the requests to the others.
            }));
        }
    }

    /// <summary>Emits the next part, if the leader waits for one and enough voters have been read beyond the previous part.</summary>
    private void HandOut()
    {
        // The furthest position that the required number of voters have reached.
        var readThrough = _counted.Select(static s => s.Through).OrderDescending().ElementAt(_needed - 1);
        var hasNothingNew = readThrough <= _handedOut && !readThrough.IsEnd;
        if (_isCancelled || !_leaderWantsPart || hasNothingNew)
        {
            return;
        }

        var part = new List<Item>(Math.Min(_own.Count, _context.Options.MaxMergeItems));
        var bytes = 0;
        var isPartFull = false;
        while (Newest(readThrough) is { } item)
        {
            var exceedsBytes = bytes > 0 && bytes + item.Cost > _context.Options.MaxBytes; // The first item may have any size.
            if (part.Count >= _context.Options.MaxMergeItems || exceedsBytes)
            {
                isPartFull = true;
                break;
            }

            part.Add(item);
            bytes += item.Cost;
            Drop(new Position(item.Key));
        }

        // Buffered items up to the new position came late from a slow voter, and are dropped. The required voters had already been read
        // for those keys.
        _handedOut = isPartFull ? new Position(part[^1].Key) : readThrough;
        Drop(_handedOut);
        if (part.Count > 0 || _handedOut.IsEnd)
        {
            _leaderWantsPart = false;
            _context.Emit(new RegisterEffect.Merged(Epoch, part, _handedOut.IsEnd));
        }
    }

    /// <summary>The newest item of the lowest unreturned key that is not above <paramref name="through"/>.</summary>
    private Item? Newest(Position through)
    {
        Item? found = null;
        foreach (var source in _sources)
        {
            if (source.Count == 0 || new Position(source.First.Key) > through)
            {
                continue;
            }

            var item = source.First;
            var order = found is { } best ? KeyOrder.Instance.Compare(item.Key, best.Key) : -1;
            if (order < 0 || (order == 0 && item.Stamp > found!.Value.Stamp))
            {
                found = item;
            }
        }

        return found;
    }

    /// <summary>Removes the buffered items of all voters up to and including a position.</summary>
    private void Drop(Position through)
    {
        foreach (var source in _sources)
        {
            while (source.Count > 0 && new Position(source.First.Key) <= through)
            {
                source.RemoveFirst();
            }
        }
    }

    private static Position Later(Position a, Position b) => a > b ? a : b;

    /// <summary>A reading position: before the first key, after a key, or at the end.</summary>
    private readonly record struct Position(ReadOnlyMemory<byte> Key, bool IsEnd = false) : IComparable<Position>
    {
        public static Position End => new(default, IsEnd: true);

        public int CompareTo(Position other) =>
            IsEnd != other.IsEnd ? IsEnd.CompareTo(other.IsEnd) : KeyOrder.Instance.Compare(Key, other.Key);

        public static bool operator >(Position a, Position b) => a.CompareTo(b) > 0;

        public static bool operator <(Position a, Position b) => a.CompareTo(b) < 0;

        public static bool operator >=(Position a, Position b) => a.CompareTo(b) >= 0;

        public static bool operator <=(Position a, Position b) => a.CompareTo(b) <= 0;
    }

    /// <summary>The state of reading one voter's overlay: how far it was read, the buffered items, and the unanswered request.</summary>
    private sealed class Source(Voter voter)
    {
        private readonly List<Item> _items = [];
        private int _next;

        public Voter Voter => voter;

        /// <summary>The number of items that were not returned yet.</summary>
        public int Count => _items.Count - _next;

        /// <summary>The size of the items that were not returned yet.</summary>
        public long Cost { get; private set; }

        /// <summary>The item with the lowest key.</summary>
        public Item First => _items[_next];

        /// <summary>How far the voter's overlay has been read.</summary>
        public Position Through { get; set; }

        public bool IsDone => Through.IsEnd;

        /// <summary>The request that has no reply yet; null if there is none.</summary>
        public MergeQuery? Requested { get; set; }

        public int Tries { get; set; }

        public long RetryAtUs { get; set; } = Clocks.Never;

        public void RemoveFirst() => Cost -= _items[_next++].Cost;

        /// <summary>Adds items that were read. Those up to the position <paramref name="neededAfter"/> are not needed any
        /// more.</summary>
        public void Add(IReadOnlyList<Item> items, Position neededAfter)
        {
            _items.RemoveRange(0, _next);
            _next = 0;
            foreach (var item in items)
            {
                if (new Position(item.Key) > neededAfter)
                {
                    _items.Add(item);
                    Cost += item.Cost;
                }
            }
        }

        /// <summary>The digests of the items after a position, as far as they were read.</summary>
        public StretchDigests Digests(Position after)
        {
            var digests = new StretchDigests(Through.Key);
            for (var i = _next; i < _items.Count; i++)
            {
                if (new Position(_items[i].Key) > after)
                {
                    digests.Add(_items[i].Key.Span, _items[i].Stamp);
                }
            }

            return digests;
        }
    }
}
