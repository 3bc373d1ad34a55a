namespace Flotilla.Registers;

/// <summary>The coordinator role of a replica: carries out the requests of clients in one mode. Every voter is a coordinator.</summary>
internal abstract class Coordinator(RegisterContext context, RegisterAcceptor acceptor)
{
    private HybridClock _clock;

    /// <summary>The number of unanswered calls.</summary>
    public abstract int Calls { get; }

    /// <summary>When <see cref="Tick"/> must be called next.</summary>
    public abstract long NextDueUs { get; }

    protected RegisterContext Context => context;

    protected RegisterAcceptor Acceptor => acceptor;

    protected EpochTerms Terms => acceptor.Terms!;

    protected Voter Self => Terms.Self!.Value;

    public abstract void Get(RegisterInput.Get get);

    public abstract void Scan(RegisterInput.Scan scan);

    public abstract void Write(RegisterInput.Write write);

    public abstract void Receive(Voter from, RegisterMessage message);

    /// <summary>Handles deadlines and retries that are due.</summary>
    public abstract void Tick();

    /// <summary>The epoch was sealed, so no more writes are stored.</summary>
    public abstract void Sealed();

    /// <summary>
    /// The epoch has ended. Decides writes that the seal interrupted, from the state after the last merge entry; null if the
    /// replica skipped that entry.
    /// </summary>
    public abstract void Ended(IMergedState? merged);

    /// <summary>A version was received. Versions that are issued later are above it.</summary>
    public void Saw(Stamp stamp)
    {
        if (stamp.Version.ModeEpoch == Terms.ModeEpoch)
        {
            _clock.Saw(stamp.Version.Counter);
        }
    }

    public void Saw(ulong counter) => _clock.Saw(counter);

    /// <summary>
    /// Gives a first attempt a version above everything that was read and issued here. An attempt that already has a version
    /// keeps it; returns null if that version is of another epoch.
    /// </summary>
    protected RegisterName? NameOf(RegisterInput.Write write, long wallMs)
    {
        var slotEpoch = Terms.Slots[Topology.Slot.Of(write.Key.Span)].Value;
        if (write.Given is { } given)
        {
            // If the version is of an earlier epoch, this replica cannot know the result of the write.
            Saw(new Stamp(given.Version, Expired: false));
            return given.Version.ModeEpoch == Terms.ModeEpoch && given.Version.SlotEpoch == slotEpoch ? given : null;
        }

        var version = new Data.Version(slotEpoch, Terms.ModeEpoch, _clock.Issue(wallMs), Stamp.SubOf(Self, Context.Boot, Terms.Mark));
        var nowMs = Context.Now.WallMs;
        return new RegisterName(version, write.TtlMs == 0 ? 0 : write.TtlMs > long.MaxValue - nowMs ? long.MaxValue : nowMs + write.TtlMs);
    }

    /// <summary>The answer to a write with a version of another epoch. If this is its first attempt, it certainly had no effect.</summary>
    protected static RegisterAnswer OfAnotherEpoch(RegisterInput.Write write) =>
        write.Retry is { } retry ? new RegisterAnswer.Indeterminate(retry) : new RegisterAnswer.NotOpen();

    protected static Item ItemOf(RegisterInput.Write write, RegisterName name)
    {
        var stamp = new Stamp(name.Version, Expired: false);
        return write.Deletes ? Item.Gone(write.Key, stamp) : Item.Of(write.Key, stamp, write.Value, name.ExpiresAtMs);
    }

    /// <summary>The answer to a read with this result.</summary>
    protected static RegisterAnswer AnswerOf(in Item item) => item.IsGone ? new RegisterAnswer.Absent() : new RegisterAnswer.Found(item);
}
