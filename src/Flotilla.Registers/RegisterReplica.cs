using Flotilla.Registers.Async;
using Flotilla.Registers.Merging;
using Flotilla.Registers.Overlays;
using Flotilla.Registers.Quorum;

namespace Flotilla.Registers;

/// <summary>
/// Leaderless replication of one shard on one node, as a deterministic state machine (docs/internals/registers.md). It stores items,
/// carries out requests of clients, and lets the leader read its overlay when an epoch ends. Inputs go to <see cref="Step"/>, and
/// <see cref="TakeEffects"/> returns the effects once per batch of inputs, so that they share one write to the disk. Not thread-safe.
/// <para>Each key is replicated on its own, and the literature calls such a key a <i>register</i>. A <i>register epoch</i> is a period in
/// which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's state is frozen, and each replica stores new
/// writes in its own <i>overlay</i> on top of that state. To end the epoch, the leader <i>seals</i> it, which stops writes, and then
/// <i>merges</i> the overlays into the state through the Raft log.</para>
/// </summary>
/// <remarks>
/// It learns from the log only which epoch is open, sealed or ended. Replicas apply their logs at different times, so some learn
/// it earlier than others. <see cref="EpochMilestones"/>, <c>RegisterAcceptor</c>, <c>QuorumCoordinator</c>, <c>AsyncCoordinator</c> and
/// <c>MergeReader</c> explain why this is safe.
/// </remarks>
public sealed class RegisterReplica
{
    private readonly RegisterContext _context;
    private readonly RegisterAcceptor _acceptor;
    private Coordinator? _coordinator;
    private MergeReader? _merge;

    /// <summary>Starts a replica with the state on its disk. It serves nothing until its log opens an epoch.</summary>
    /// <param name="options">Times and limits.</param>
    /// <param name="boot">
    /// The boot number of this process, higher than at all earlier starts of this data directory. Up to 2^48 - 1.
    /// </param>
    /// <param name="recovered">The state on the disk. The replica owns it from now on.</param>
    public RegisterReplica(RegisterOptions options, ulong boot, RegisterRecovery recovered)
    {
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(recovered);
        _context = new RegisterContext(options, boot, recovered.Milestones);
        _acceptor = new RegisterAcceptor(_context, recovered.Overlay);
    }

    /// <summary>The state of the current epoch here.</summary>
    public EpochStanding Standing => _acceptor.Standing;

    /// <summary>The open or sealed epoch in which this replica is a voter; null if there is none.</summary>
    public EpochTerms? Terms => _acceptor.Terms;

    /// <summary>The milestones, including those that are being written to the disk.</summary>
    public EpochMilestones Milestones => _context.Milestones;

    /// <summary>This replica's overlay, for reading.</summary>
    public Overlay Overlay => _acceptor.Overlay;

    /// <summary>The number of unanswered calls.</summary>
    public int Calls => _coordinator?.Calls ?? 0;

    /// <summary>The number of keys that still have to be sent to a peer; only in mode async.</summary>
    public int Unsent => (_coordinator as AsyncCoordinator)?.Unsent ?? 0;

    /// <summary>
    /// During a merge: voters whose overlays have not been read beyond the returned keys. The required ones among them delay the
    /// merge.
    /// </summary>
    public IReadOnlyList<Voter> MergeLacks => _merge?.Lagging ?? [];

    /// <summary>A merge here has returned or passed some keys, so the voters that it reads are fixed.</summary>
    public bool HasHandedOut => _merge?.HasHandedOut ?? false;

    /// <summary>The overlay is so large that the leader should restart the epoch.</summary>
    public bool WantsRenewal => Overlay.Count > Math.Min(_context.Options.RenewAboveKeys, _context.Options.MaxOverlayKeys / 2)
        || Overlay.Bytes > Math.Min(_context.Options.RenewAboveBytes, _context.Options.MaxOverlayBytes / 2);

    /// <summary>
    /// This replica's disk is full (see <c>RegisterAcceptor.TryReserveSpace</c>). The host sets this; it takes effect with the next input.
    /// </summary>
    public bool HasNoSpace
    {
        get => _acceptor.HasNoSpace;
        set => _acceptor.HasNoSpace = value;
    }

    /// <summary>
    /// Voters whose memory is overfull, one bit each. In mode async they get no more values. Takes effect with the next input.
    /// </summary>
    public ulong Overfull
    {
        get => _acceptor.Overfull;
        set => _acceptor.Overfull = value;
    }

    /// <summary>
    /// When <see cref="RegisterInput.Tick"/> must be sent next, if there is no other input; <see cref="Clocks.Never"/> if it need
    /// not be.
    /// </summary>
    public long NextDueUs => Math.Min(_coordinator?.NextDueUs ?? Clocks.Never, _merge?.NextDueUs ?? Clocks.Never);

    /// <summary>Processes an input.</summary>
    /// <param name="input">The input.</param>
    /// <param name="now">The time. The monotonic clock never goes back.</param>
    public void Step(RegisterInput input, Clocks now)
    {
        _context.Now = now;
        switch (input)
        {
            case RegisterInput.Open open:
                Open(open.Terms);
                break;
            case RegisterInput.Seal seal:
                if (_acceptor.Seal(seal.Epoch, seal.Index))
                {
                    _coordinator?.Sealed();
                }

                break;
            case RegisterInput.End end:
                End(end);
                break;
            case RegisterInput.Persisted persisted:
                _context.Persisted(persisted.Number.Value);
                Overlay.Synced(persisted.Number.Value);
                break;
            case RegisterInput.Fetched:
                _context.Fetched();
                break;
            case RegisterInput.Received { From: var from, Message: var message }:
                Receive(from, message);
                break;
            case RegisterInput.Get get:
                if (Refusal(get.Key) is { } refusal)
                {
                    _context.Answer(get.Call, refusal);
                }
                else
                {
                    _coordinator!.Get(get);
                }

                break;
            case RegisterInput.Scan scan:
                if (Refusal() is { } scanRefusal)
                {
                    _context.Answer(scan.Call, scanRefusal);
                }
                else
                {
                    _coordinator!.Scan(scan);
                }

                break;
            case RegisterInput.Write write:
                Write(write);
                break;
            case RegisterInput.Merge merge:
                Merge(merge);
                break;
            case RegisterInput.MergeOn on when _merge?.Epoch == on.Epoch:
                _merge.Continue();
                break;
            case RegisterInput.MergeOff:
                _merge?.Stop();
                _merge = null;
                break;
            default:
                break; // A tick, which is handled below; or an input for a cancelled merge.
        }

        _context.DoReady();
        _coordinator?.Tick();
        _merge?.Tick();
        _context.DoReady();
    }

    /// <summary>The effects of all inputs since the last call.</summary>
    public IReadOnlyList<RegisterEffect> TakeEffects() => _context.Take();

    /// <summary>The state that the disk must hold, in O(1). Call <see cref="TakeEffects"/> first.</summary>
    public RegisterCheckpoint TakeCheckpoint() => new(_context.LastPersist, _context.Milestones, Overlay.Snapshot());

    private void Open(EpochTerms terms)
    {
        ArgumentNullException.ThrowIfNull(terms);
        if (Milestones.Opened > Milestones.Ended && Milestones.Opened < terms.Origin)
        {
            // The state is beyond the end of the previous epoch. This replica was not notified of that end, or lost its milestone in a
            // crash.
            End(new RegisterInput.End(Milestones.Opened, terms.Origin.Value, Merged: null));
        }

        var previousEpoch = Terms?.Epoch;
        var isAnotherEpoch = _acceptor.Open(terms);
        if (Terms?.Epoch != _merge?.Epoch)
        {
            _merge = null; // A merge of another epoch is dropped.
        }

        if (Terms is null || isAnotherEpoch)
        {
            // If a coordinator is left, this replica has missed the end of its epoch, and cannot learn the results of its calls. The new
            // epoch gets a coordinator for its mode, unless this replica takes no part in it.
            _coordinator?.Ended(null);
            _coordinator = Terms is null ? null : CreateCoordinator(terms.Kind);
            _coordinator?.Saw(Overlay.HighestCounter);
        }
        else if (previousEpoch != terms.Epoch)
        {
            (_coordinator as QuorumCoordinator)?.Reopened();
        }
    }

    private Coordinator CreateCoordinator(RegisterKind kind) =>
        kind == RegisterKind.Quorum ? new QuorumCoordinator(_context, _acceptor) : new AsyncCoordinator(_context, _acceptor);

    private void End(RegisterInput.End end)
    {
        if (Terms is null || end.Epoch >= Terms.Epoch)
        {
            _coordinator?.Ended(end.Merged);
            _coordinator = null;
            _merge = null;
        }

        _acceptor.End(end.Epoch, end.Index);
    }

    private void Receive(Voter from, RegisterMessage message)
    {
        if (Terms is null || message.Epoch != Terms.Epoch || from.Number >= Terms.Voters || from == Terms.Self)
        {
            return; // A message of another epoch. Its sender retries, or that epoch is over.
        }

        switch (message)
        {
            case MergeQuery query:
                _acceptor.Receive(query, ReplyTo(from));
                break;
            case MergeReply reply:
                _merge?.Receive(from, reply);
                break;
            case Stored reply:
                _coordinator!.Receive(from, reply); // Valid even after the seal, because the sender was not sealed yet.
                break;
            case var any when !_acceptor.Serves(any.Epoch):
                break; // The epoch is not open here, so the remaining kinds of messages are ignored.
            case Query query:
                _acceptor.Receive(query, ReplyTo(from));
                break;
            case RangeQuery query:
                _acceptor.Receive(query, ReplyTo(from));
                break;
            case Spread or PageReply when HasNoSpace:
                break; // Async: comparing overlays finds the items once there is free space.
            case Store store:
                _coordinator!.Saw(store.Item.Stamp);
                _acceptor.Receive(store, ReplyTo(from));
                break;
            default:
                _coordinator!.Receive(from, message);
                break;
        }
    }

    private Action<RegisterMessage, ulong> ReplyTo(Voter to) => (reply, after) => _context.Send(to, reply, after);

    /// <summary>
    /// Why a call for this key cannot be served now; null if it can. A slot epoch of 0 means that the shard does not own the slot.
    /// </summary>
    private RegisterAnswer? Refusal(ReadOnlyMemory<byte> key)
    {
        if (Standing == EpochStanding.Open && Terms!.Slots[Topology.Slot.Of(key.Span)].Value == 0)
        {
            return new RegisterAnswer.NotOwner();
        }

        return Refusal();
    }

    /// <summary>Why no call can be served now; null if calls can be served.</summary>
    private RegisterAnswer? Refusal()
    {
        if (Standing != EpochStanding.Open)
        {
            return new RegisterAnswer.NotOpen();
        }

        return Calls >= _context.Options.MaxCalls ? new RegisterAnswer.Overloaded { IsBusy = true } : null;
    }

    // An earlier attempt of a retry may have been stored, so the answer must not say that nothing happened.
    private void Write(RegisterInput.Write write)
    {
        var refusal = Refusal(write.Key);
        if (refusal is null && (write.Retry is not null || _acceptor.HasSpaceFor(write.Key, write.Value.Length)))
        {
            _coordinator!.Write(write);
        }
        else
        {
            _context.Answer(
                write.Call,
                write.Retry is { } name
                    ? new RegisterAnswer.Indeterminate(name)
                    : refusal ?? new RegisterAnswer.Overloaded());
        }
    }

    private void Merge(RegisterInput.Merge merge)
    {
        if (Standing != EpochStanding.Sealed || Terms!.Epoch != merge.Epoch)
        {
            return;
        }

        if (_merge is { } underWay)
        {
            underWay.Require(merge.Needed, merge.Among);
        }
        else
        {
            _merge = new MergeReader(_context, _acceptor, merge.Needed, merge.Among);
        }
    }
}
