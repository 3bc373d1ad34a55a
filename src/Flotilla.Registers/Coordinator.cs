namespace Flotilla.Registers;

/// <summary>
/// The base class for serving clients in the leaderless modes, quorum and async. The replica that receives a request is its coordinator,
/// and any voter can be one.
/// <para>In these modes, writes bypass the Raft log, and the state that the log has built is frozen. Each voter stores new writes in its
/// own <i>overlay</i>, a layer on top of that frozen state.</para>
/// <para>A period in which writes go to the overlays is a <i>register epoch</i>. The Raft leader ends it in two steps. First it seals the
/// epoch, so that the overlays accept no more writes. Then it merges the overlays into the state, by entries of the Raft log.</para>
/// </summary>
internal abstract class Coordinator(RegisterContext context, RegisterAcceptor acceptor)
{
    private HybridClock _clock;

    /// <summary>The number of unanswered calls.</summary>
    public abstract int Calls { get; }

    /// <summary>When <see cref="Tick"/> must be called next.</summary>
    public abstract long NextDueUs { get; }

    protected RegisterContext Context => context;

    protected RegisterAcceptor Acceptor => acceptor;

    /// <summary>What is fixed for the current epoch, such as its voters and slots.</summary>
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
    /// The epoch has ended. Answers the writes that the seal interrupted, by looking their keys up in <paramref name="merged"/>, the state
    /// after the merge. That state is null if this replica skipped the last merge entry, and the results then stay unknown.
    /// </summary>
    public abstract void Ended(IMergedState? merged);

    /// <summary>Advances the clock past a version that was received, so that versions issued later are higher.</summary>
    public void Saw(Stamp stamp)
    {
        if (stamp.Version.ModeEpoch == Terms.ModeEpoch)
        {
            _clock.Saw(stamp.Version.Counter);
        }
    }

    public void Saw(ulong counter) => _clock.Saw(counter);

    /// <summary>
    /// Returns the <i>name</i> of a write: its version and its expiry time. Retries carry the same name, so they count as one write.
    /// <para>A write without a name gets a new version, above all that this replica has seen or issued. A write that already has a name
    /// keeps it. Returns null if that name was issued in another epoch, or for another owner of the slot.</para>
    /// </summary>
    protected RegisterName? NameOf(RegisterInput.Write write, long wallMs)
    {
        var slotEpoch = Terms.Slots[Topology.Slot.Of(write.Key.Span)].Value;
        if (write.Given is { } given)
        {
            // If the version is of an earlier epoch, this replica cannot know the result of the write.
            Saw(new Stamp(given.Version, Expired: false));
            var isOfThisEpoch = given.Version.ModeEpoch == Terms.ModeEpoch && given.Version.SlotEpoch == slotEpoch;
            return isOfThisEpoch ? given : null;
        }

        // Another coordinator may issue the same counter, so the version ends with a tie-breaker. Self distinguishes this voter from the
        // others. Boot counts the starts of this node, and so distinguishes this process from earlier ones. Mark is a number that a restore
        // or a forced recovery chooses, and distinguishes the new versions from those that the original cluster issued.
        var counter = _clock.Issue(wallMs);
        var tieBreaker = Stamp.SubOf(Self, Context.Boot, Terms.Mark);
        var version = new Data.Version(slotEpoch, Terms.ModeEpoch, counter, tieBreaker);
        return new RegisterName(version, ExpiryOf(write.TtlMs, Context.Now.WallMs));
    }

    /// <summary>The time at which a value expires; 0 (never) if it has no TTL. A sum that would overflow becomes the latest time.</summary>
    private static long ExpiryOf(long ttlMs, long nowMs)
    {
        if (ttlMs == 0)
        {
            return 0;
        }

        return ttlMs > long.MaxValue - nowMs ? long.MaxValue : nowMs + ttlMs;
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
