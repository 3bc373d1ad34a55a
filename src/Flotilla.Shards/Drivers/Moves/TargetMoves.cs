using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// The receiving side of slot moves, during one term of this shard's leader. A source shard offers slots and sends their records in chunks.
/// This shard <em>stages</em> the chunks (stores them without serving them), promises to accept, and finally accepts the slots.
/// <para>For each message from a source, this class proposes the log entry that the message asks for, if that could have an effect. It
/// answers only from the applied state, so no answer is ever withdrawn.</para>
/// </summary>
internal sealed class TargetMoves(MoveOptions options, ShardId shard)
{
    /// <summary>
    /// Sources are asked to pause once the allowance (the bytes that the node's rate limit still permits) is this far below 0. With a
    /// smaller tolerance they would pause between any two refills of the allowance.
    /// </summary>
    private const int ToleratedDebtBytes = 128 << 10;

    private readonly Queue<MoveMessage> _inbox = [];
    private readonly SortedDictionary<MoveId, MoveSource> _sources = [];

    /// <summary>The slots that the ring assigns to this shard; it refuses others. All slots until this is set.</summary>
    public SlotSet DesiredSlots { get; set; } = SlotSet.All;

    /// <summary>Whether this shard's nodes have memory and disk space for more records.</summary>
    public bool HasMemory { get; set; } = true;

    /// <summary>The time of this shard, for the answers to offers.</summary>
    public ShardClock Clock { get; set; }

    /// <summary>The slots of the last offer that had to wait until this shard has purged (deleted) its old records of them.</summary>
    public SlotSet Postponed { get; private set; } = SlotSet.Empty;

    /// <summary>The last log entry that all in-sync members hold; null in modes where a majority is enough.</summary>
    public LogIndex? HeldByAll { get; set; }

    /// <summary>The lowest entry that all in-sync members must hold before the next Accept is reported; null if none waits.</summary>
    public LogIndex? Awaited { get; private set; }

    /// <summary>Chunks arrive from another node, so this shard needs an allowance.</summary>
    public bool StagesForOtherNodes { get; private set; }

    /// <summary>Queues a message from a source for the next <see cref="Step"/>.</summary>
    public void Hear(MoveMessage message) => _inbox.Enqueue(message);

    /// <summary>Discards the queued messages. Their sources repeat them.</summary>
    public void DropMessages() => _inbox.Clear();

    /// <summary>Handles received messages, and reports changes.</summary>
    public void Step(StateMachine machine, Instant now, long allowance, MoveOutput output)
    {
        while (_inbox.TryDequeue(out var message))
        {
            Handle(message, machine, now, output);
        }

        var exceedsRateLimit = allowance - output.Spent < -ToleratedDebtBytes;
        Awaited = null;
        StagesForOtherNodes = false;
        foreach (var (id, source) in _sources.ToArray())
        {
            Report(id, source, machine, exceedsRateLimit, output);
        }
    }

    private void Handle(MoveMessage message, StateMachine machine, Instant now, MoveOutput output)
    {
        if (ResetsLargeSlot(message, machine))
        {
            message = new MoveMessage.GiveUp(message.Id, message.From);
        }

        if (!_sources.TryGetValue(message.Id, out var source))
        {
            source = new MoveSource();
            _sources.Add(message.Id, source);
        }

        source.Shard = message.From;

        // A message that leads to a log entry is answered when that entry changes the state. Any other is answered in this step.
        var awaitsEntry = TryProposeFor(message, source, machine.Ownership, now, output);
        source.NeedsAnswer |= !awaitsEntry;
    }

    // Answers a source if the state of its move has changed, or if it is owed an answer. Forgets the source if nothing more can happen.
    private void Report(MoveId id, MoveSource source, StateMachine machine, bool exceedsRateLimit, MoveOutput output)
    {
        var (state, attempt, chunks) = StateOf(id, machine.Ownership);
        if (state == TargetState.Accepted && !MayReportAccept(source, machine.LastApplied))
        {
            source.NeedsAnswer = true;
            return;
        }

        var isRateLimited = source.IsOnOtherNode && state == TargetState.Staging;
        StagesForOtherNodes |= isRateLimited;
        var mustPause = isRateLimited && exceedsRateLimit;
        source.NeedsAnswer |= source.IsPaused != mustPause;
        source.IsPaused = mustPause;

        var hasChanged = (state, attempt, chunks) != source.Reported;
        if (hasChanged || source.NeedsAnswer)
        {
            if (state == TargetState.Unknown && source.Refusal is { } refusal)
            {
                state = refusal;
            }

            source.Reported = (state, attempt, chunks);
            source.NeedsAnswer = false;
            source.Refusal = null;

            // Before the first chunk, the answer has a checksum of each staged slot, so that the source can skip what has arrived earlier.
            var digests = chunks == 0 ? StagedDigestsOf(id, machine.Ownership) : null;
            var answer = new MoveMessage.Answer(id, shard, state, attempt, chunks, digests) { RequestsPause = source.IsPaused };
            output.Messages.Add((source.Shard, id.Source, answer with { Clock = digests is null ? null : Clock }));
        }

        var isOverOrRefused = state is TargetState.Over or TargetState.NotDesired or TargetState.Busy;
        var hasNeverBegun = state == TargetState.Unknown && source.Proposed is null;
        if (isOverOrRefused || hasNeverBegun)
        {
            _sources.Remove(id);
        }
    }

    private static IReadOnlyList<UInt128>? StagedDigestsOf(MoveId id, Ownership ownership) =>
        ownership.IncomingById.TryGetValue(id, out var move) && move.IsUndecided ? [.. move.Digests] : null;

    // The source deletes its copies once it knows of the Accept, so all in-sync members must hold the Accept first. The log index of the
    // Accept is not stored. Instead this waits for the index that was applied when this leader first saw the Accept, which is not lower.
    private bool MayReportAccept(MoveSource source, LogIndex applied)
    {
        source.AppliedAtAccept ??= applied;
        if (HeldByAll is null || HeldByAll >= source.AppliedAtAccept)
        {
            return true;
        }

        Awaited = Awaited is { } lowest ? LogIndex.Min(lowest, source.AppliedAtAccept.Value) : source.AppliedAtAccept;
        return false;
    }

    private static ShardLogEntry.Receive ReceiveOf(MoveMessage.Offer m) => new(m.Id, m.Attempt, m.From, m.Slots, m.Lineages);

    private static ShardLogEntry.Accept AcceptOf(MoveMessage.Decide m) =>
        new(m.Id, m.Attempt, m.Chunks, m.Digest, m.LogTimeMs) { Renewal = m.Renewal, ReachedWallMs = m.ReachedWallMs };

    // Proposes the log entry that a message asks for. True if that entry is now under way; false if the message calls for no entry.
    private bool TryProposeFor(MoveMessage message, MoveSource source, Ownership ownership, Instant now, MoveOutput output)
    {
        ownership.IncomingById.TryGetValue(message.Id, out var move);

        // The floor is the source's log index up to which all its moves to this shard are over.
        var mayBeOpen = message.Id.Begin > ownership.FloorOf(message.Id.Source);
        switch (message)
        {
            case MoveMessage.Offer m when move is null && mayBeOpen:
                if (ownership.ToPurge.Overlaps(m.Slots.Slots))
                {
                    Postponed = m.Slots.Slots;
                }

                source.Refusal = RefusalOf(m, ownership);
                if (source.Refusal is not null)
                {
                    return false;
                }

                Propose(ReceiveOf(m), (StepKind.Receive, m.Attempt), source, now, output);
                return true;
            case MoveMessage.Offer m when move is { IsUndecided: true } && m.Attempt > move.Attempt:
                Propose(ReceiveOf(m), (StepKind.Receive, m.Attempt), source, now, output);
                return true;
            case MoveMessage.Data or MoveMessage.Ready when !HasMemory && move is { Phase: IncomingPhase.Staging }:
                return false; // The source retries, and cancels the move if that takes too long, since nothing is frozen yet.
            case MoveMessage.Data m when move is { IsUndecided: true } && m.Attempt == move.Attempt && m.Number >= move.Chunks:
                Stage(m, move, source, now, output);
                return true;
            case MoveMessage.Ready m
                when move is { Phase: IncomingPhase.Staging } && m.Attempt == move.Attempt
                    && ownership.State is ShardState.Joining or ShardState.Active:
                Propose(new ShardLogEntry.Prepare(m.Id, m.Attempt), (StepKind.Prepare, m.Attempt), source, now, output);
                return true;
            case MoveMessage.Decide m
                when move is { Phase: IncomingPhase.Prepared } && m.Attempt == move.Attempt && HasAllChunks(m, move, source):
                Propose(AcceptOf(m), (StepKind.Accept, m.Attempt), source, now, output);
                return true;
            case MoveMessage.GiveUp m when move is { IsUndecided: true } || (move is null && mayBeOpen):
                Propose(new ShardLogEntry.Abort(m.Id), (StepKind.Abort, default), source, now, output);
                return true;
            case MoveMessage.Over m when mayBeOpen:
                Propose(new ShardLogEntry.Settle(m.Id.Source, m.Floor), (StepKind.Settle, default), source, now, output);
                return true;
            default:
                return false;
        }
    }

    // Chunks that are only proposed count too, because the Accept follows them in the log.
    private static bool HasAllChunks(MoveMessage.Decide decide, IncomingMove move, MoveSource source) =>
        decide.Chunks == move.Chunks || (decide.Attempt == source.StagingAttempt && decide.Chunks == source.NextChunk);

    // Why an offer is refused; null if it is not.
    private TargetState? RefusalOf(MoveMessage.Offer offer, Ownership ownership)
    {
        if (!offer.Slots.Slots.IsSubsetOf(DesiredSlots))
        {
            return TargetState.NotDesired;
        }

        return HasMemory && MayReceive(offer, ownership) ? null : TargetState.Busy;
    }

    private static bool MayReceive(MoveMessage.Offer offer, Ownership ownership) =>
        ownership.State is ShardState.Joining or ShardState.Active
        && ownership.IncomingById.Count < Ownership.MaxMoves
        && ownership.MayTake(offer.Slots)
        && !ownership.Staged.Overlaps(offer.Slots.Slots)
        && !ownership.ToPurge.Overlaps(offer.Slots.Slots);

    // Proposes a chunk if it is the next one in order and is well-formed. It does not wait until the earlier chunks are applied.
    private void Stage(MoveMessage.Data data, IncomingMove move, MoveSource source, Instant now, MoveOutput output)
    {
        var proposalsMayBeLost = now.MsSince(source.LastChunkProposedAt) >= options.RetryMs;
        if (source.StagingAttempt != data.Attempt || source.NextChunk < move.Chunks || proposalsMayBeLost)
        {
            // Continue after the last chunk that is applied.
            source.StagingAttempt = data.Attempt;
            source.NextChunk = move.Chunks;
        }

        if (data.Number != source.NextChunk || TryRead(data.Items) is not { } items)
        {
            return; // The source repeats each chunk until it is acknowledged.
        }

        source.LastChunkProposedAt = now;
        source.NextChunk++;
        source.IsOnOtherNode = data.IsFromOtherNode;
        output.Spent += data.IsFromOtherNode ? MoveContent.CostOf(items.Count, data.Items.Length) : 0;
        output.Steps.Add(new ShardLogEntry.Stage(data.Id, data.Attempt, data.Number, data.Items));
    }

    // Proposes a step, unless a step of the same kind and attempt was proposed a moment ago.
    private void Propose(ShardLogEntry step, (StepKind Kind, MoveAttempt Attempt) key, MoveSource source, Instant now, MoveOutput output)
    {
        if (source.Proposed is not { } last || last.Key != key || now.MsSince(last.At) >= options.RetryMs)
        {
            source.Proposed = (key, now);
            output.Steps.Add(step);
        }
    }

    // A Reset deletes all staged records of a slot in one entry, which would hold up this shard's clients. So the move is aborted instead.
    // Purge then deletes them in steps, and the source begins a new move. Resets are the first items of their chunks.
    private bool ResetsLargeSlot(MoveMessage message, StateMachine machine)
    {
        if (message is not MoveMessage.Data { Items.Span: [(byte)ChunkItemKind.Reset, ..] } data)
        {
            return false;
        }

        var isNewChunk = machine.Ownership.IncomingById.TryGetValue(data.Id, out var move)
            && data.Attempt == move.Attempt && data.Number >= move.Chunks;
        return isNewChunk && TryRead(data.Items) is { } items
            && items.Exists(item => item.Kind == ChunkItemKind.Reset && options.IsLarge(item.Slot, machine.Store));
    }

    private static List<ChunkItem>? TryRead(ReadOnlyMemory<byte> items)
    {
        try
        {
            return Chunk.Read(items);
        }
        catch (MalformedPayloadException)
        {
            return null; // A malformed chunk in the log would stop every replica.
        }
    }

    private static (TargetState State, MoveAttempt Attempt, uint Chunks) StateOf(MoveId id, Ownership ownership)
    {
        if (!ownership.IncomingById.TryGetValue(id, out var move))
        {
            return (id.Begin <= ownership.FloorOf(id.Source) ? TargetState.Over : TargetState.Unknown, default, 0);
        }

        var state = move.Phase switch
        {
            IncomingPhase.Staging => TargetState.Staging,
            IncomingPhase.Prepared => TargetState.Prepared,
            IncomingPhase.Accepted => TargetState.Accepted,
            _ => TargetState.Aborted,
        };
        return (state, move.Attempt, move.Chunks);
    }

    private enum StepKind
    {
        Receive,
        Prepare,
        Accept,
        Abort,
        Settle,
    }

    // The source of a move, the last report sent to it, and the step that was proposed but is not applied yet.
    private sealed class MoveSource
    {
        public ShardId Shard { get; set; }

        public bool NeedsAnswer { get; set; }

        public bool IsOnOtherNode { get; set; }

        /// <summary>The last answer has asked the source for a pause.</summary>
        public bool IsPaused { get; set; }

        /// <summary>Why the last offer was refused, until an answer has said so.</summary>
        public TargetState? Refusal { get; set; }

        public (TargetState State, MoveAttempt Attempt, uint Chunks) Reported { get; set; }

        public ((StepKind Kind, MoveAttempt Attempt) Key, Instant At)? Proposed { get; set; }

        /// <summary>The applied index when the Accept was first found here.</summary>
        public LogIndex? AppliedAtAccept { get; set; }

        public MoveAttempt StagingAttempt { get; set; }

        /// <summary>The number of the next chunk of <see cref="StagingAttempt"/> to propose.</summary>
        public uint NextChunk { get; set; }

        public Instant LastChunkProposedAt { get; set; }
    }
}
