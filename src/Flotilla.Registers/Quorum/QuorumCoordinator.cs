using System.Numerics;
using Flotilla.Registers.Overlays;
using Flotilla.Registers.Scanning;

namespace Flotilla.Registers.Quorum;

/// <summary>
/// Serves clients in mode quorum: reads and writes by majorities, without a leader. This is the ABD algorithm (Attiya, Bar-Noy and Dolev)
/// with several writers. Each key is linearizable, also if replicas crash and return. Requests succeed while a majority of the replicas is
/// alive.
/// <para>An <i>epoch</i> is the period in which the mode is active. To end it, the leader <i>seals</i> it, which stops writes, and
/// <i>merges</i> the replicas' writes into the shard's state. A <i>stamp</i> is the version of a write, plus a flag that says whether the
/// value has expired. Sets of voters are bit masks.</para>
/// </summary>
/// <remarks>
/// <para><b>A write</b> asks a majority for the key's version, and stores a higher version on a majority. <b>A read</b> asks a
/// majority for the newest item. Unless a majority is known to hold exactly this item, the read stores it on a majority before it
/// answers. Otherwise a read could return a write that is in progress, and a later read the value before it (hazard 50).</para>
/// <para><b>Why this is linearizable</b> (Lynch and Shvartsman 1997, theorem 4.1). Operations are ordered by stamp, and a read
/// comes after the write that it returns.</para>
/// <list type="number">
/// <item>Stamps at a replica only grow. Every reply comes from a disk, so this is also true across a crash.</item>
/// <item>When an operation with stamp s is answered, a majority holds s or a higher stamp.</item>
/// <item>A later operation asks a majority, which shares a replica with the first one. So a later read returns at least s, and a
/// later write chooses a stamp above s.</item>
/// <item>Two writes never have the same stamp (<see cref="Stamp.SubOf"/>).</item>
/// </list>
/// <para><b>Expiry</b> is a write too: before a read answers "absent", it stores the expired flag on a majority. The flag sorts
/// between the value's version and the next one. So no later read returns the value, and the flag never hides a later write,
/// whatever the clocks say.</para>
/// <para><b>When an epoch is sealed,</b> requests that have stored nothing fail without an effect. A write that may have been
/// stored waits. It can still succeed with replies from before the seal, and then the merge finds it. Otherwise it is decided
/// when this replica applies the last merge entry:</para>
/// <list type="number">
/// <item>The state has the write's version: the write took effect.</item>
/// <item>The state has a higher version: the write took effect just before that one. The higher one was not complete when this
/// write asked its majority, because this write's version would otherwise be above it.</item>
/// <item>The state has a lower version: the write had no effect. No read has returned it, because that read would have stored it
/// on a majority. No read can return it later, because its epoch is over.</item>
/// </list>
/// <para><b>Names.</b> A client of a coordinator that may die can first request a version, its <i>name</i>, which stores nothing.
/// Then it sends the write with that name to this or another replica. This is still one write in two steps. Its version is above
/// everything that was complete when the name was issued, after the write had begun. Writes that complete in between with a
/// higher version are concurrent with it.</para>
/// <para><b>Full disks</b> (hazard 16). Replicas without free space do not count in the first phase of a write, so the second phase
/// finds a majority that stores it. If too many are full, nothing is stored. Reads continue. If the replicas with free space are not a
/// majority or do not answer, full disks also store what reads need, up to a limit.</para>
/// <para><b>Deadlines.</b> If the deadline passes, a write that may have been stored ends as indeterminate. A retry names the
/// same attempt, and so stores the same item, which is harmless.</para>
/// </remarks>
internal sealed class QuorumCoordinator : Coordinator
{
    private readonly SortedDictionary<ulong, Operation> _operations = [];
    private readonly QuorumScans _scans;
    private long _dueUs = Clocks.Never; // Never later than the next deadline or retry.
    private ulong _fullVoters; // Voters whose last reply said that their disks are full.

    public QuorumCoordinator(RegisterContext context, RegisterAcceptor acceptor)
        : base(context, acceptor) => _scans = new QuorumScans(context, acceptor, ReplyToSelf, StoreForScan);

    public override int Calls => _operations.Count + _scans.Count;

    public override long NextDueUs => Math.Min(_dueUs, _scans.NextDueUs);

    private int Majority => (Terms.Voters / 2) + 1;

    public override void Get(RegisterInput.Get get)
    {
        var operation = Begin(get.Call, get.Key, get.DeadlineUs);
        operation.Best = Acceptor.ItemOf(get.Key);
        operation.Above = operation.Best.Stamp;
        Request(operation);
    }

    public override void Scan(RegisterInput.Scan scan) => _scans.Begin(scan);

    public override void Write(RegisterInput.Write write)
    {
        if (write.Given is null)
        {
            // The write has no version yet, so it begins with the first phase.
            var operation = Begin(write.Call, write.Key, write.DeadlineUs);
            operation.Write = write;
            operation.Best = Item.Gone(write.Key, Stamp.None);
            Request(operation);
        }
        else if (NameOf(write, wallMs: 0) is { } name)
        {
            // The write already has a version of this epoch, so it begins with the second phase.
            var operation = Begin(write.Call, write.Key, write.DeadlineUs);
            operation.Write = write;
            operation.Name = name;
            Store(operation, ItemOf(write, name), holders: 0);
        }
        else
        {
            Context.Answer(write.Call, OfAnotherEpoch(write));
        }
    }

    public override void Receive(Voter from, RegisterMessage message)
    {
        if (message is QueryReply { NoSpace: var isFull })
        {
            _fullVoters = isFull ? _fullVoters | Bit(from) : _fullVoters & ~Bit(from);
        }

        switch (message)
        {
            case QueryReply reply when OperationOf(reply.Question) is { } operation && IsValidReply(operation, reply):
                HandleQueryReply(operation, from, reply);
                break;
            case Stored reply when OperationOf(reply.Question) is { IsStoring: true } operation:
                operation.Holders |= Bit(from);
                FinishIfHeld(operation);
                break;
            case RangeReply reply:
                _scans.Receive(from.Number, reply);
                break;
            default:
                break; // A late reply, or one to an earlier process.
        }
    }

    public override void Tick()
    {
        _scans.Tick();
        if (Context.Now.NowUs < _dueUs)
        {
            return;
        }

        foreach (var operation in _operations.Values.Where(o => Math.Min(o.DeadlineUs, o.RequestAtUs) <= Context.Now.NowUs).ToArray())
        {
            if (operation.DeadlineUs <= Context.Now.NowUs)
            {
                Finish(
                    operation,
                    operation.MayHaveWritten
                        ? new RegisterAnswer.Indeterminate(operation.Name)
                        : new RegisterAnswer.NoQuorum());
            }
            else if (Acceptor.Standing is EpochStanding.Open or EpochStanding.Opening)
            {
                Request(operation);
            }
            else
            {
                operation.RequestAtUs = Clocks.Never; // Until the epoch is open again, or has ended.
            }
        }

        _dueUs = Clocks.Never;
        foreach (var operation in _operations.Values)
        {
            TickNoLaterThan(Math.Min(operation.DeadlineUs, operation.RequestAtUs));
        }
    }

    public override void Sealed()
    {
        _scans.Stop();
        foreach (var operation in _operations.Values.Where(static o => !o.MayHaveWritten).ToArray())
        {
            Finish(operation, new RegisterAnswer.NotOpen());
        }
    }

    /// <summary>The epoch was reopened under another name. Interrupted writes store their items again.</summary>
    public void Reopened()
    {
        _scans.Reopened();
        foreach (var operation in _operations.Values)
        {
            operation.Tries = 0;
            operation.RequestAtUs = Context.Now.NowUs;
            TickNoLaterThan(operation.RequestAtUs);
        }
    }

    public override void Ended(IMergedState? merged)
    {
        _scans.Stop();
        foreach (var operation in _operations.Values.ToArray())
        {
            Finish(operation, AnswerAfterEpoch(operation, merged));
        }
    }

    /// <summary>The answer to an operation that was still in progress when the epoch ended (see the remarks).</summary>
    private RegisterAnswer AnswerAfterEpoch(Operation operation, IMergedState? merged)
    {
        if (!operation.MayHaveWritten)
        {
            return new RegisterAnswer.NotOpen();
        }

        if (merged is null || !Terms.State.Fetch(operation.Key.Span))
        {
            return new RegisterAnswer.Indeterminate(operation.Name); // The merged version of the key is not at hand.
        }

        var tookEffect = merged.VersionOf(operation.Key.Span).CompareTo(operation.Name.Version) >= 0;
        return tookEffect ? new RegisterAnswer.Written(operation.Name.Version) : new RegisterAnswer.NotOpen();
    }

    /// <summary>The operation that sent this request; null if it has finished, or belonged to an earlier process.</summary>
    private Operation? OperationOf(QuestionId question) =>
        _operations.TryGetValue(question.Number, out var operation) && operation.Question == question ? operation : null;

    private IReadOnlyList<Voter> VotersIn(ulong mask) =>
        [.. Enumerable.Range(0, Terms.Voters).Select(static i => new Voter((ushort)i)).Where(voter => (mask & Bit(voter)) != 0)];

    private static ulong Bit(Voter voter) => 1UL << voter.Number;

    private Operation Begin(CallId call, ReadOnlyMemory<byte> key, long deadlineUs)
    {
        var operation = new Operation(Context.NextQuestion(), call, key, deadlineUs);
        _operations.Add(operation.Question.Number, operation);
        TickNoLaterThan(deadlineUs);
        return operation;
    }

    /// <summary>Sends the request to all voters that have not answered, including this replica.</summary>
    private void Request(Operation operation)
    {
        var skipped = operation.IsStoring ? operation.Holders : operation.Heard;

        // The first attempt of a read's write-back also skips the voters with full disks, if the others still form a majority.
        var isFirstWriteBack = operation is { IsStoring: true, Write: null, Tries: 0 };
        if (isFirstWriteBack && Terms.Voters - BitOperations.PopCount(_fullVoters) >= Majority)
        {
            skipped |= _fullVoters; // The space that full disks keep for reads is used only if the other voters do not answer.
        }

        for (ushort i = 0; i < Terms.Voters; i++)
        {
            if ((skipped & (1UL << i)) == 0)
            {
                Send(new Voter(i), operation);
            }
        }

        var waitMs = Math.Min(Context.Options.SlowRetryMs, Context.Options.RetryMs * Math.Pow(2, operation.Tries++));
        operation.RequestAtUs = Context.Now.NowUs + (long)(waitMs * 1000);
        TickNoLaterThan(operation.RequestAtUs);
    }

    private void TickNoLaterThan(long us) => _dueUs = Math.Min(_dueUs, us);

    private void Send(Voter to, Operation operation)
    {
        RegisterMessage message = operation.IsStoring
            ? new Store(Terms.Epoch, operation.Question, operation.Best, ForRead: operation.Write is null)
            : new Query(Terms.Epoch, operation.Question, operation.Key, WantsItem: operation.Write is null, operation.Above);
        if (to != Self)
        {
            Context.Send(to, message);
        }
        else if (message is Store store)
        {
            Acceptor.Receive(store, ReplyToSelf);
        }
        else
        {
            Acceptor.Receive((Query)message, ReplyToSelf);
        }
    }

    // A reply of this replica to itself waits for its disk, as replies to others do.
    private void ReplyToSelf(RegisterMessage reply, ulong after)
    {
        var epoch = Terms.Epoch;
        var self = Self;
        Context.When(after, () =>
        {
            if (Acceptor.Terms?.Epoch == epoch)
            {
                Receive(self, reply);
            }
        });
    }

    // Rejects replies that a correct replica never sends: a stamp of a later slot epoch or mode epoch, which no write could exceed, or an
    // item other than the requested one.
    private bool IsValidReply(Operation operation, QueryReply reply)
    {
        var version = reply.Stamp.Version;
        var slotEpoch = Terms.Slots[Topology.Slot.Of(operation.Key.Span)].Value;
        var isOfLaterEpoch = (version.SlotEpoch, version.ModeEpoch).CompareTo((slotEpoch, Terms.ModeEpoch)) > 0;
        if (isOfLaterEpoch)
        {
            return false;
        }

        return reply.Item is not { } item || (item.Stamp == reply.Stamp && KeyOrder.Instance.Compare(item.Key, operation.Key) == 0);
    }

    /// <summary>Handles a voter's reply to the first phase, and begins the second phase once a majority has replied.</summary>
    private void HandleQueryReply(Operation operation, Voter from, QueryReply reply)
    {
        Saw(reply.Stamp);
        if (operation.IsStoring)
        {
            // For a read, a late reply to the first phase also shows whether its sender has the item that is being stored.
            if (operation.Write is null && reply.Stamp >= operation.Best.Stamp)
            {
                operation.Holders |= Bit(from);
            }

            FinishIfHeld(operation);
            return;
        }

        if ((operation.Heard & Bit(from)) != 0)
        {
            return;
        }

        if (operation.Write is not null && reply.NoSpace)
        {
            operation.Full |= Bit(from);
            if (Terms.Voters - BitOperations.PopCount(operation.Full) < Majority)
            {
                Finish(operation, new RegisterAnswer.NoSpace(VotersIn(operation.Full)));
            }

            return; // The voter is asked again with the others, and may have free space by then.
        }

        operation.Full &= ~Bit(from);
        operation.Heard |= Bit(from);
        if (reply.Stamp > operation.Best.Stamp)
        {
            operation.Best = reply.Item ?? Item.Gone(operation.Key, reply.Stamp);
            operation.Holders = 0;
        }

        operation.Holders |= reply.Stamp == operation.Best.Stamp ? Bit(from) : 0;
        if (BitOperations.PopCount(operation.Heard) >= Majority)
        {
            EndFirstPhase(operation);
        }
    }

    /// <summary>A majority has answered. A write now gets its version, and a read writes back the newest item or its expiry.</summary>
    private void EndFirstPhase(Operation operation)
    {
        if (operation.Write is { } write)
        {
            var name = NameOf(write, wallMs: 0)!.Value;
            Invariant.Require(
                new Stamp(name.Version, Expired: false) > operation.Best.Stamp,
                "a write's version is above every one that was read");
            operation.Name = name;
            if (write.NamesOnly)
            {
                Finish(operation, new RegisterAnswer.Named(name));
                return;
            }

            Store(operation, ItemOf(write, name), holders: 0);
        }
        else if (operation.Best.IsDue(Context.Now.WallMs))
        {
            Store(operation, operation.Best.AsExpired(), holders: 0);
        }
        else
        {
            Store(operation, operation.Best, operation.Holders);
        }
    }

    /// <summary>Begins the second phase: stores an item on a majority. The voters in <paramref name="holders"/> already have it.</summary>
    private void Store(Operation operation, Item item, ulong holders)
    {
        operation.IsStoring = true;
        operation.Best = item;
        operation.Holders = holders;
        operation.Tries = 0;
        var isFinished = FinishIfHeld(operation);
        if (!isFinished)
        {
            Request(operation);
        }
    }

    /// <summary>Answers the client if a majority has the item on disk. Returns whether it did.</summary>
    private bool FinishIfHeld(Operation operation)
    {
        if (BitOperations.PopCount(operation.Holders) < Majority)
        {
            return false;
        }

        Finish(operation, operation.Write is null ? AnswerOf(operation.Best) : new RegisterAnswer.Written(operation.Name.Version));
        return true;
    }

    private void Finish(Operation operation, RegisterAnswer answer)
    {
        _ = _operations.Remove(operation.Question.Number);
        if (operation.Scan is { } scan)
        {
            _scans.Stored(scan, answer);
        }
        else
        {
            Context.Answer(operation.Call, answer);
        }
    }

    // The second phase of reading one key of a scan's page.
    private void StoreForScan(Scan scan, Newest newest)
    {
        var operation = Begin(scan.Call, newest.Item.Key, scan.DeadlineUs);
        operation.Scan = scan;
        Store(operation, newest.Item, newest.Holders);
    }

    /// <summary>A read or write in progress.</summary>
    private sealed class Operation(QuestionId question, CallId call, ReadOnlyMemory<byte> key, long deadlineUs)
    {
        public QuestionId Question => question;

        public CallId Call => call;

        public ReadOnlyMemory<byte> Key => key;

        public long DeadlineUs => deadlineUs;

        /// <summary>The write; null for a read.</summary>
        public RegisterInput.Write? Write { get; set; }

        /// <summary>The scan that reads this key; null if a client requested the key itself.</summary>
        public Scan? Scan { get; set; }

        /// <summary>The write's version, once it has one.</summary>
        public RegisterName Name { get; set; }

        /// <summary>The operation is in the second phase.</summary>
        public bool IsStoring { get; set; }

        /// <summary>The operation is a write in its second phase, so some replicas may have stored it.</summary>
        public bool MayHaveWritten => IsStoring && Write is not null;

        /// <summary>In the first phase the newest item so far. In the second phase the item that is being stored.</summary>
        public Item Best { get; set; }

        /// <summary>For a read: the stamp that this replica had at the beginning.</summary>
        public Stamp Above { get; set; }

        /// <summary>For a write: voters that have answered that their disks are full.</summary>
        public ulong Full { get; set; }

        /// <summary>Voters that have answered the first phase.</summary>
        public ulong Heard { get; set; }

        /// <summary>Voters with <see cref="Best"/>, or something newer, on disk.</summary>
        public ulong Holders { get; set; }

        public int Tries { get; set; }

        public long RequestAtUs { get; set; }
    }
}
