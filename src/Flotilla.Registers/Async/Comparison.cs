using Flotilla.Registers.Overlays;
using Flotilla.Topology;

namespace Flotilla.Registers.Async;

/// <summary>
/// Anti-entropy for mode async: two replicas find and repair the differences between their overlays. An <i>overlay</i> holds the writes
/// that a replica has stored in this mode, each with a <i>stamp</i> (its version).
/// <para>This replica compares with one peer at a time, in turn. As in a Merkle tree, they narrow the differences down: first by the
/// digests of groups of slots, then by the digests of the slots in groups that differ, and then by the keys and stamps in slots that
/// differ, page by page.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>The reply to a page contains the peer's newer items. This side's newer items go through the peer's
/// <see cref="Outbox"/>.</item>
/// <item>A comparison without replies is cancelled, and starts again at the peer's next turn.</item>
/// <item>While overlays are equal and there are no writes, the pauses between comparisons grow up to <see cref="MaxPauseFactor"/>
/// times the usual one. Most of hundreds of shards are idle. A replica that sends or receives a change returns to the usual
/// pause.</item>
/// <item>A replica whose memory is overfull takes no part, because a comparison would send it the items that it lacks, and so use even more
/// memory.</item>
/// </list>
/// </remarks>
internal sealed class Comparison
{
    private const int MaxTries = 6;
    private const int MaxPauseFactor = 16;

    private readonly RegisterContext _context;
    private readonly RegisterAcceptor _acceptor;
    private readonly SortedDictionary<Voter, Outbox> _outboxes;
    private readonly Func<Item, ulong> _store;
    private readonly Voter[] _peers;
    private readonly Queue<ushort> _slots = new(); // The slots that differ. The first one is being compared.
    private int _turn; // The index in _peers of the current or next peer.
    private long _nextAtUs; // When the next comparison starts.
    private (Voter With, QuestionId Question, int Tries, long AgainAtUs)? _pendingRequest; // The unanswered request; null if none.
    private bool _comparesKeys; // The comparison has passed from digests to pages of keys.
    private bool _hasMoreGroups; // The peer has reported as many differing groups as it may, so there may be others.
    private ReadOnlyMemory<byte> _after; // The next page starts after this key; empty at the start of a slot.
    private int _pauseFactor = 1; // A multiple of the usual pause.
    private int _equalInARow; // The number of successive comparisons without a difference.
    private ulong _changesAtLastTick; // Shows whether the overlay has changed since.

    public Comparison(RegisterContext context, RegisterAcceptor acceptor, SortedDictionary<Voter, Outbox> outboxes, Func<Item, ulong> store)
    {
        _context = context;
        _acceptor = acceptor;
        _outboxes = outboxes;
        _store = store;
        _peers = [.. outboxes.Keys];
        _nextAtUs = context.Now.NowUs + (long)(context.Options.CompareMs * 1000);
    }

    public long NextDueUs => _peers.Length == 0 ? Clocks.Never : _pendingRequest?.AgainAtUs ?? _nextAtUs;

    private SlotDigests Digests => _acceptor.Overlay.Digests!;

    private bool IsEitherOverfull(Voter peer) => _acceptor.IsOverfull(peer) || _acceptor.IsOverfull(_acceptor.Terms!.Self!.Value);

    private RegisterEpoch Epoch => _acceptor.Terms!.Epoch;

    /// <summary>Compares with this peer next, without a pause.</summary>
    public void Hurry(Voter peer)
    {
        if (_pendingRequest is null)
        {
            _turn = Array.IndexOf(_peers, peer);
            _nextAtUs = _context.Now.NowUs;
        }
    }

    public void Tick()
    {
        if (_peers.Length == 0)
        {
            return;
        }

        if (_changesAtLastTick != Digests.Changes)
        {
            _changesAtLastTick = Digests.Changes;
            ResetPause();
        }

        if (IsEitherOverfull(_pendingRequest?.With ?? _peers[_turn]))
        {
            var isDue = _pendingRequest is not null || _nextAtUs <= _context.Now.NowUs;
            if (isDue)
            {
                GiveUpOnPeer();
            }
        }
        else if (_pendingRequest is { } request)
        {
            if (request.AgainAtUs > _context.Now.NowUs)
            {
                return;
            }

            if (request.Tries >= MaxTries)
            {
                GiveUpOnPeer();
            }
            else
            {
                Send(request.With, request.Question, request.Tries + 1);
            }
        }
        else if (_nextAtUs <= _context.Now.NowUs)
        {
            _comparesKeys = false;
            _hasMoreGroups = false;
            _slots.Clear();
            Send(_peers[_turn], _context.NextQuestion(), tries: 0);
        }
    }

    public void Receive(Voter from, RegisterMessage message)
    {
        if (IsEitherOverfull(from))
        {
            return;
        }

        switch (message)
        {
            case Compare compare:
                Answer(from, compare);
                break;
            case Page page:
                Answer(from, page);
                break;
            case CompareReply reply when !_comparesKeys && IsAwaited(from, reply.Question):
                FindSlots(reply);
                Continue(from);
                break;
            case PageReply reply when _comparesKeys && IsAwaited(from, reply.Question):
                Repair(from, reply);
                Continue(from);
                break;
            default:
                break;
        }
    }

    /// <summary>Goes on to the next peer. Differences may remain, so the next comparison follows after the usual pause at most.</summary>
    private void GiveUpOnPeer()
    {
        Finish(keepsPeer: false);
        ResetPause();
    }

    private bool IsAwaited(Voter from, QuestionId question) =>
        _pendingRequest is { } request && request.With == from && request.Question == question;

    private void Send(Voter to, QuestionId question, int tries)
    {
        _context.Send(to, _comparesKeys ? PageOf(question) : new Compare(Epoch, question, Digests.Groups()));
        var waitMs = Math.Min(_context.Options.SlowRetryMs, _context.Options.RetryMs * Math.Pow(2, tries));
        _pendingRequest = (to, question, tries, _context.Now.NowUs + (long)(waitMs * 1000));
    }

    private void Continue(Voter with)
    {
        if (_slots.Count == 0)
        {
            Finish(keepsPeer: _hasMoreGroups);
        }
        else
        {
            _comparesKeys = true;
            Send(with, _context.NextQuestion(), tries: 0);
        }
    }

    /// <summary>Ends the comparison and schedules the next one: soon with the same peer, or after the pause with the next peer.</summary>
    private void Finish(bool keepsPeer)
    {
        _pendingRequest = null;

        // After a whole round of peers without a difference, the pause doubles.
        // (A comparison that finds a difference resets this count, in ResetPause.)
        _equalInARow++;
        if (_equalInARow > _peers.Length)
        {
            _equalInARow = 0;
            _pauseFactor = Math.Min(MaxPauseFactor, _pauseFactor * 2);
        }

        if (!keepsPeer)
        {
            _turn = (_turn + 1) % _peers.Length;
        }

        var waitMs = keepsPeer ? _context.Options.RetryMs : _pauseFactor * _context.Options.CompareMs;
        _nextAtUs = _context.Now.NowUs + (long)(waitMs * 1000);
    }

    // There was a write or a difference, so return to the usual pause.
    private void ResetPause()
    {
        _equalInARow = 0;
        _pauseFactor = 1;
        _nextAtUs = Math.Min(_nextAtUs, _context.Now.NowUs + (long)(_context.Options.CompareMs * 1000));
    }

    /// <summary>Queues the slots whose digests differ from those in the peer's reply.</summary>
    private void FindSlots(CompareReply reply)
    {
        _hasMoreGroups = reply.Groups.Count >= _context.Options.MaxGroups;
        if (reply.Groups.Count > 0)
        {
            ResetPause();
        }

        _after = default;
        var theirs = new Dictionary<ushort, ulong>();
        foreach (var slot in reply.Slots)
        {
            theirs[slot.Slot] = slot.Digest;
        }

        foreach (var group in reply.Groups.Where(static g => g is >= 0 and < SlotDigests.GroupCount))
        {
            for (var slot = group * SlotDigests.GroupSlots; slot < (group + 1) * SlotDigests.GroupSlots; slot++)
            {
                if (Digests.OfSlot(slot) != theirs.GetValueOrDefault((ushort)slot))
                {
                    _slots.Enqueue((ushort)slot);
                }
            }
        }
    }

    private Page PageOf(QuestionId question)
    {
        var keys = new List<ReadOnlyMemory<byte>>();
        var isLast = Digests.Keys(_slots.Peek(), _after.Span, _context.Options.MaxItems, keys);
        return new Page(
            Epoch,
            question,
            _slots.Peek(),
            _after,
            [.. keys.Select(key => new KeyStamp(key, _acceptor.Overlay.StampOf(key.Span)))],
            isLast);
    }

    /// <summary>Stores the peer's newer items, queues this replica's newer items for the peer, and moves on to the next page.</summary>
    private void Repair(Voter from, PageReply reply)
    {
        foreach (var item in reply.Newer)
        {
            _ = _store(item);
        }

        foreach (var key in reply.Wanted)
        {
            _outboxes[from].Add(key);
        }

        _after = reply.IsLast ? default : reply.Through;
        if (reply.IsLast)
        {
            _ = _slots.Dequeue();
        }
    }

    /// <summary>Replies with the groups whose digests differ, and the digests of their non-empty slots.</summary>
    private void Answer(Voter from, Compare compare)
    {
        var groups = new List<int>();
        var slots = new List<SlotDigest>();
        var groupCount = Math.Min(compare.Groups.Count, SlotDigests.GroupCount);
        for (var group = 0; group < groupCount && groups.Count < _context.Options.MaxGroups; group++)
        {
            if (compare.Groups[group] == Digests.OfGroup(group))
            {
                continue;
            }

            groups.Add(group);
            for (var slot = group * SlotDigests.GroupSlots; slot < (group + 1) * SlotDigests.GroupSlots; slot++)
            {
                var digest = Digests.OfSlot(slot);
                if (digest != 0)
                {
                    slots.Add(new SlotDigest((ushort)slot, digest));
                }
            }
        }

        _context.Send(from, new CompareReply(Epoch, compare.Question, groups, slots));
    }

    /// <summary>
    /// Compares the peer's page of keys with this replica's keys. Both lists are sorted, and either may end before the slot does. The
    /// comparison stops where the first incomplete list ends, and the peer's next page continues from there.
    /// </summary>
    private void Answer(Voter from, Page page)
    {
        if (page.Slot >= Slot.Count)
        {
            return;
        }

        var mine = new List<ReadOnlyMemory<byte>>();
        var mineIsComplete = Digests.Keys(page.Slot, page.After.Span, _context.Options.MaxItems, mine);
        var newer = new List<Item>();
        var wanted = new List<ReadOnlyMemory<byte>>();
        var through = page.After;
        var isLast = mineIsComplete && page.IsLast;
        var persist = 0UL;
        var myIndex = 0;
        var theirIndex = 0;
        var bytes = 0;
        while (myIndex < mine.Count || theirIndex < page.Keys.Count)
        {
            var mineEnded = myIndex == mine.Count;
            var theirsEnded = theirIndex == page.Keys.Count;
            var incompleteListEnded = (mineEnded && !mineIsComplete) || (theirsEnded && !page.IsLast);
            if (incompleteListEnded || bytes >= _context.Options.MaxBytes)
            {
                isLast = false;
                break;
            }

            // The lowest remaining key is in one of the lists, or in both.
            var order = mineEnded || theirsEnded ? 0 : KeyOrder.Instance.Compare(mine[myIndex], page.Keys[theirIndex].Key);
            var isInMine = !mineEnded && order <= 0;
            var isInTheirs = !theirsEnded && order >= 0;
            through = isInMine ? mine[myIndex] : page.Keys[theirIndex].Key;
            var myStamp = isInMine ? _acceptor.Overlay.StampOf(through.Span) : Stamp.None;
            var theirStamp = isInTheirs ? page.Keys[theirIndex].Stamp : Stamp.None;
            if (myStamp > theirStamp)
            {
                _ = _acceptor.Overlay.TryGet(through, out var item);
                newer.Add(item);
                bytes += item.Cost;
                persist = Math.Max(persist, _acceptor.Overlay.UnsyncedIn(through));
            }
            else if (theirStamp > myStamp)
            {
                wanted.Add(through);
            }

            myIndex += isInMine ? 1 : 0;
            theirIndex += isInTheirs ? 1 : 0;
        }

        _context.Send(from, new PageReply(page.Epoch, page.Question, newer, wanted, through, isLast), persist);
    }
}
