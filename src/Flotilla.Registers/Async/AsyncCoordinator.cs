using Flotilla.Registers.Scanning;

namespace Flotilla.Registers.Async;

/// <summary>
/// Serves clients in mode async: leaderless, asynchronous replication in which the last writer wins. This replica acknowledges a write once
/// its own disk has it, and sends it to the other voters afterwards.
/// <para>A <i>register epoch</i> is the period in which the mode is active. The epoch's writes are stored in each replica's <i>overlay</i>,
/// on top of the shard's frozen state. A <i>stamp</i> is the version of a write, plus a flag that says whether the value has expired. A
/// <i>persist</i> is a numbered write to the disk.</para>
/// </summary>
/// <remarks>
/// <para><b>Guarantees.</b> Replicas with the same items are equal, whatever the order of arrival, because the highest stamp of
/// each key wins (<see cref="Overlays.Overlay"/>). Each write is sent to every other voter until it confirms it
/// (<see cref="Outbox"/>). Comparing overlays finds writes that were lost with a process or a full queue
/// (<see cref="Comparison"/>; DeCandia and others, "Dynamo", 2007, section 4.7). So all replicas become equal once the network
/// works and writing stops. Versions come from hybrid clocks, and a write is newer than everything that its replica had seen. So
/// a client that uses one replica reads its own writes, or later ones.</para>
/// <para><b>No guarantees.</b> If two writes happen on both sides of a network partition, the one with the higher version stays.
/// The other one is lost, although it was acknowledged. Clocks decide which version is higher. If a replica is lost for ever, the
/// writes that it had not sent are lost too.</para>
/// <para>Tombstones stay until the epoch ends, so a late message cannot bring back a deleted value (hazard 51).</para>
/// </remarks>
internal sealed class AsyncCoordinator : Coordinator
{
    private readonly SortedDictionary<ulong, Waiting> _waiting = []; // The calls that wait for the disk, in the order of arrival.
    private readonly SortedDictionary<Voter, Outbox> _outboxes = [];
    private readonly Comparison _comparison;
    private readonly AsyncScans _scans;
    private ulong _lastCallNumber;
    private long _deadlineUs = Clocks.Never; // Never later than the earliest deadline in _waiting.

    public AsyncCoordinator(RegisterContext context, RegisterAcceptor acceptor)
        : base(context, acceptor)
    {
        for (ushort i = 0; i < Terms.Voters; i++)
        {
            if (i != Self.Number)
            {
                _outboxes.Add(new Voter(i), new Outbox(context, acceptor, new Voter(i)));
            }
        }

        _comparison = new Comparison(context, acceptor, _outboxes, StoreLocally);
        _scans = new AsyncScans(context, acceptor, StoreExpired);
    }

    public override int Calls => _waiting.Count + _scans.Count;

    public override long NextDueUs
    {
        get
        {
            var next = Math.Min(_scans.NextDueUs, _deadlineUs);
            if (Acceptor.Standing != EpochStanding.Open)
            {
                return next; // Nothing is sent or compared until the epoch is open again.
            }

            next = Math.Min(next, _comparison.NextDueUs);
            foreach (var (_, outbox) in _outboxes)
            {
                next = Math.Min(next, outbox.NextDueUs);
            }

            return next;
        }
    }

    /// <summary>The number of keys that still have to be sent to a peer.</summary>
    public int Unsent => _outboxes.Values.Sum(static o => o.Count);

    public override void Get(RegisterInput.Get get)
    {
        var item = Acceptor.ItemOf(get.Key);
        var persist = Acceptor.Overlay.UnsyncedIn(get.Key);
        if (item.IsDue(Context.Now.WallMs))
        {
            item = item.AsExpired();
            persist = StoreExpired(item);
        }

        AnswerWhenDurable(persist, get.Call, get.Key, get.DeadlineUs, AnswerOf(in item), new RegisterAnswer.NoQuorum());
    }

    public override void Scan(RegisterInput.Scan scan) => _scans.Begin(scan);

    public override void Write(RegisterInput.Write write)
    {
        if (NameOf(write, Context.Now.WallMs) is not { } name)
        {
            Context.Answer(write.Call, OfAnotherEpoch(write));
            return;
        }

        var item = ItemOf(write, name);
        if (!Acceptor.TryReserveSpace(in item, forRead: false))
        {
            // An earlier attempt of a retried write may have been stored, so a retry must not be told that nothing happened.
            Context.Answer(write.Call, write.Retry is null ? new RegisterAnswer.NoSpace([Self]) : new RegisterAnswer.Indeterminate(name));
        }
        else if (write.NamesOnly)
        {
            Context.Answer(write.Call, new RegisterAnswer.Named(name));
        }
        else
        {
            var persist = StoreAndReplicate(item);
            AnswerWhenDurable(
                persist,
                write.Call,
                write.Key,
                write.DeadlineUs,
                new RegisterAnswer.Written(name.Version),
                new RegisterAnswer.Indeterminate(name));
        }
    }

    public override void Receive(Voter from, RegisterMessage message)
    {
        switch (message)
        {
            case Spread spread:
                var persist = 0UL;
                foreach (var item in spread.Items)
                {
                    persist = Math.Max(persist, StoreLocally(item));
                }

                Context.Send(from, new SpreadReply(spread.Epoch, spread.Question), persist);
                break;
            case SpreadReply reply:
                var hasDroppedKeys = _outboxes[from].Answered(reply.Question);
                if (hasDroppedKeys)
                {
                    _comparison.Hurry(from);
                }

                break;
            default:
                _comparison.Receive(from, message);
                break;
        }
    }

    public override void Tick()
    {
        if (_deadlineUs <= Context.Now.NowUs)
        {
            foreach (var (callNumber, waiting) in _waiting.Where(w => w.Value.DeadlineUs <= Context.Now.NowUs).ToArray())
            {
                _ = _waiting.Remove(callNumber);
                Context.Answer(waiting.Call, waiting.OnTimeout);
            }

            _deadlineUs = _waiting.Count == 0 ? Clocks.Never : _waiting.Values.Min(static w => w.DeadlineUs);
        }

        _scans.Tick();
        if (Acceptor.Standing == EpochStanding.Open)
        {
            foreach (var (_, outbox) in _outboxes)
            {
                outbox.Tick();
            }

            _comparison.Tick();
        }
    }

    // A write that still waits for the disk was recorded before the seal, so it becomes durable first and the leader's merge will read it.
    // Such a write is answered as usual. Only scans have to stop.
    public override void Sealed() => _scans.Stop();

    public override void Ended(IMergedState? merged)
    {
        _scans.Stop();
        foreach (var (callNumber, waiting) in _waiting.ToArray())
        {
            _ = _waiting.Remove(callNumber);
            Context.Answer(waiting.Call, AnswerAfterEpoch(waiting, merged));
        }
    }

    /// <summary>The answer to a call that was still waiting for the disk when the epoch ended.</summary>
    private RegisterAnswer AnswerAfterEpoch(Waiting waiting, IMergedState? merged)
    {
        if (waiting.OnTimeout is not RegisterAnswer.Indeterminate { Name: var name })
        {
            return new RegisterAnswer.NotOpen(); // The call is a read, which the client can repeat in the next mode.
        }

        if (merged is null || !Terms.State.Fetch(waiting.Key.Span))
        {
            return waiting.OnTimeout; // The merged version of the key is not at hand, so the result of the write stays unknown.
        }

        var tookEffect = merged.VersionOf(waiting.Key.Span).CompareTo(name.Version) >= 0;
        return tookEffect ? new RegisterAnswer.Written(name.Version) : new RegisterAnswer.NotOpen();
    }

    /// <summary>Stores an item in the overlay, and advances the clock to its version. Returns the persist that makes it durable.</summary>
    private ulong StoreLocally(Item item)
    {
        Saw(item.Stamp);
        return Acceptor.Hold(in item);
    }

    /// <summary>
    /// Stores the tombstone of an expired value, and returns the persist that the read must wait for. If the disk is full, the tombstone is
    /// not stored: the next read will find the value expired too. The read then waits until the value itself is durable.
    /// </summary>
    private ulong StoreExpired(Item item) =>
        Acceptor.TryReserveSpace(in item, forRead: true) ? StoreAndReplicate(item) : Acceptor.Overlay.UnsyncedIn(item.Key);

    /// <summary>Stores an item, and queues its key for all peers once it is durable. Returns the persist that makes it durable.</summary>
    private ulong StoreAndReplicate(Item item)
    {
        var persist = StoreLocally(item);
        Context.When(persist, () =>
        {
            foreach (var (_, outbox) in _outboxes)
            {
                outbox.Add(item.Key);
            }
        });
        return persist;
    }

    /// <summary>Answers a call once a persist is durable. If the deadline passes first, the call gets the timeout answer instead.</summary>
    private void AnswerWhenDurable(
        ulong persist,
        CallId call,
        ReadOnlyMemory<byte> key,
        long deadlineUs,
        RegisterAnswer answer,
        RegisterAnswer onTimeout)
    {
        var callNumber = ++_lastCallNumber;
        _deadlineUs = Math.Min(_deadlineUs, deadlineUs);
        _waiting.Add(callNumber, new Waiting(call, key, deadlineUs, onTimeout));
        Context.When(persist, () =>
        {
            if (_waiting.Remove(callNumber))
            {
                Context.Answer(call, answer);
            }
        });
    }

    private readonly record struct Waiting(CallId Call, ReadOnlyMemory<byte> Key, long DeadlineUs, RegisterAnswer OnTimeout);
}
