using Flotilla.Registers.Scanning;

namespace Flotilla.Registers.Async;

/// <summary>
/// Mode async: this replica alone serves reads and writes. It answers a write once its own disk has it, and then sends it to the
/// others.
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
    private readonly SortedDictionary<ulong, Waiting> _waiting = [];
    private readonly SortedDictionary<Voter, Outbox> _outboxes = [];
    private readonly Comparison _comparison;
    private readonly AsyncScans _scans;
    private ulong _calls;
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

        _comparison = new Comparison(context, acceptor, _outboxes, Take);
        _scans = new AsyncScans(context, acceptor, HoldExpired);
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
        var number = Acceptor.Overlay.UnsyncedIn(get.Key);
        if (item.IsDue(Context.Now.WallMs))
        {
            item = item.AsExpired();
            number = HoldExpired(item);
        }

        AnswerWhen(number, get.Call, get.Key, get.DeadlineUs, AnswerOf(in item), new RegisterAnswer.NoQuorum());
    }

    public override void Scan(RegisterInput.Scan scan) => _scans.Begin(scan);

    public override void Write(RegisterInput.Write write)
    {
        if (NameOf(write, Context.Now.WallMs) is not { } name)
        {
            Context.Answer(write.Call, OfAnotherEpoch(write));
        }
        else if (ItemOf(write, name) is var item && !Acceptor.Takes(in item, forRead: false))
        {
            Context.Answer(write.Call, write.Retry is null ? new RegisterAnswer.NoSpace([Self]) : new RegisterAnswer.Indeterminate(name));
        }
        else if (write.NamesOnly)
        {
            Context.Answer(write.Call, new RegisterAnswer.Named(name));
        }
        else
        {
            var number = HoldAndTell(item);
            AnswerWhen(
                number,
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
                var number = 0UL;
                foreach (var item in spread.Items)
                {
                    number = Math.Max(number, Take(item));
                }

                Context.Send(from, new SpreadReply(spread.Epoch, spread.Question), number);
                break;
            case SpreadReply reply:
                if (_outboxes[from].Answered(reply.Question))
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
            foreach (var (number, waiting) in _waiting.Where(w => w.Value.DeadlineUs <= Context.Now.NowUs).ToArray())
            {
                _ = _waiting.Remove(number);
                Context.Answer(waiting.Call, waiting.InVain);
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

    // Writes that wait for the disk come before the seal's milestone there. They are answered once they are durable, and the merge
    // reads them.
    public override void Sealed() => _scans.Stop();

    public override void Ended(IMergedState? merged)
    {
        _scans.Stop();
        foreach (var (number, waiting) in _waiting.ToArray())
        {
            _ = _waiting.Remove(number);
            Context.Answer(
                waiting.Call,
                waiting.InVain is not RegisterAnswer.Indeterminate { Name: var name } ? new RegisterAnswer.NotOpen()
                : merged is null || !Terms.State.Fetch(waiting.Key.Span) ? waiting.InVain
                : merged.VersionOf(waiting.Key.Span).CompareTo(name.Version) >= 0 ? new RegisterAnswer.Written(name.Version)
                : new RegisterAnswer.NotOpen());
        }
    }

    /// <summary>Stores an item from another replica. Returns the persist that makes it durable.</summary>
    private ulong Take(Item item)
    {
        Saw(item.Stamp);
        return Acceptor.Hold(in item);
    }

    // If the disk has no space to store the expiry, the clock gives the same result at the next read. The item that was read must still be
    // durable.
    private ulong HoldExpired(Item item) =>
        Acceptor.Takes(in item, forRead: true) ? HoldAndTell(item) : Acceptor.Overlay.UnsyncedIn(item.Key);

    private ulong HoldAndTell(Item item)
    {
        var number = Take(item);
        Context.When(number, () =>
        {
            foreach (var (_, outbox) in _outboxes)
            {
                outbox.Add(item.Key);
            }
        });
        return number;
    }

    private void AnswerWhen(
        ulong number,
        CallId call,
        ReadOnlyMemory<byte> key,
        long deadlineUs,
        RegisterAnswer answer,
        RegisterAnswer inVain)
    {
        var index = ++_calls;
        _deadlineUs = Math.Min(_deadlineUs, deadlineUs);
        _waiting.Add(index, new Waiting(call, key, deadlineUs, inVain));
        Context.When(number, () =>
        {
            if (_waiting.Remove(index))
            {
                Context.Answer(call, answer);
            }
        });
    }

    private readonly record struct Waiting(CallId Call, ReadOnlyMemory<byte> Key, long DeadlineUs, RegisterAnswer InVain);
}
