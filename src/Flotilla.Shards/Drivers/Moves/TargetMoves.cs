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
    /// <summary>Sources pause once the allowance is this far below 0. A smaller limit would stop them between any two refills.</summary>
    private const int ToleratedDebtBytes = 128 << 10;

    private readonly Queue<MoveMessage> _inbox = [];
    private readonly SortedDictionary<MoveId, MoveSource> _sources = [];

    /// <summary>The slots that the ring assigns to this shard; it refuses others. All slots until this is set.</summary>
    public SlotSet DesiredSlots { get; set; } = SlotSet.All;

    /// <summary>See <see cref="MoveDriver.HasMemory"/>.</summary>
    public bool HasMemory { get; set; } = true;

    /// <summary>The time of this shard, for the answers to offers; null below <see cref="FormatLevel.AgreedTime"/>.</summary>
    public ShardClock? Clock { get; set; }

    /// <summary>The slots of the last offer that had to wait for a purge.</summary>
    public SlotSet Postponed { get; private set; } = SlotSet.Empty;

    /// <summary>See <see cref="MoveDriver.HeldByAll"/>.</summary>
    public LogIndex? HeldByAll { get; set; }

    /// <summary>The lowest entry that all in-sync members must hold before the next Accept is reported; null if none waits.</summary>
    public LogIndex? Awaited { get; private set; }

    /// <summary>Chunks arrive from another node, so this shard needs an allowance.</summary>
    public bool StagesForOtherNodes { get; private set; }

    /// <summary>Receives a message from a source.</summary>
    public void Hear(MoveMessage message) => _inbox.Enqueue(message);

    /// <summary>Handles received messages, and reports changes.</summary>
    public void Step(StateMachine machine, Instant now, long allowance, MoveOutput output)
    {
        while (_inbox.TryDequeue(out var message))
        {
            message = ResetsLargeSlot(message, machine) ? new MoveMessage.GiveUp(message.Id, message.From) : message;
            if (!_sources.TryGetValue(message.Id, out var source))
            {
                source = new MoveSource();
                _sources.Add(message.Id, source);
            }

            source.Shard = message.From;

            // A message that leads to a log entry is answered when that entry changes the state. Any other is answered now.
            source.NeedsAnswer |= !LeadsToEntry(message, source, machine.Ownership, now, output);
        }

        // Now answer each source whose state has changed, or that is owed an answer.
        var exceedsRateLimit = allowance - output.Spent < -ToleratedDebtBytes && machine.Level >= FormatLevel.TargetThrottle;
        Awaited = null;
        StagesForOtherNodes = false;
        foreach (var (id, source) in _sources.ToArray())
        {
            var (state, attempt, chunks) = StateOf(id, machine.Ownership);
            if (state == TargetState.Accepted && !MayReport(source, machine.LastApplied))
            {
                source.NeedsAnswer = true;
                continue;
            }

            var isThrottled = source.IsOnOtherNode && state == TargetState.Staging;
            StagesForOtherNodes |= isThrottled;
            source.NeedsAnswer |= source.IsPaused != (isThrottled && exceedsRateLimit);
            source.IsPaused = isThrottled && exceedsRateLimit;
            if (state != source.Reported.State || attempt != source.Reported.Attempt || chunks != source.Reported.Chunks
                || source.NeedsAnswer)
            {
                state = source.Refusal is { } refusal && state == TargetState.Unknown ? refusal : state;
                source.Reported = (state, attempt, chunks);
                source.NeedsAnswer = false;
                source.Refusal = null;

                // Before the first chunk, the answer has a checksum of each staged slot, so that the source can skip what has arrived
                // earlier.
                IReadOnlyList<UInt128>? digests = chunks == 0
                    && machine.Ownership.IncomingById.TryGetValue(id, out var move) && move.IsUndecided
                    ? [.. move.Digests]
                    : null;
                var answer = new MoveMessage.Answer(id, shard, state, attempt, chunks, digests) { RequestsPause = source.IsPaused };
                output.Messages.Add((source.Shard, id.Source, answer with { Clock = digests is null ? null : Clock }));
            }

            if (state is TargetState.Over or TargetState.NotDesired or TargetState.Busy
                || (state == TargetState.Unknown && source.Proposed is null))
            {
                _sources.Remove(id);
            }
        }
    }

    // The source purges its copies once it knows of the Accept. So all members that must hold a write must hold these
    // records first. The index of the Accept is not stored. It is not above the applied index when this leader first
    // finds it, and members that hold an entry hold all earlier ones.
    private bool MayReport(MoveSource source, LogIndex applied)
    {
        source.AcceptedBy ??= applied;
        if (HeldByAll is null || HeldByAll >= source.AcceptedBy)
        {
            return true;
        }

        Awaited = Awaited is { } least ? LogIndex.Min(least, source.AcceptedBy.Value) : source.AcceptedBy;
        return false;
    }

    private static ShardLogEntry.Receive ReceiveOf(MoveMessage.Offer m) => new(m.Id, m.Attempt, m.From, m.Slots, m.Lineages);

    private static ShardLogEntry.Accept AcceptOf(MoveMessage.Decide m) =>
        new(m.Id, m.Attempt, m.Chunks, m.Digest, m.LogTimeMs) { Renewal = m.Renewal, ReachedWallMs = m.ReachedWallMs };

    // False if the message leads to no entry, and is therefore answered at once.
    private bool LeadsToEntry(MoveMessage message, MoveSource source, Ownership ownership, Instant now, MoveOutput output)
    {
        ownership.IncomingById.TryGetValue(message.Id, out var move);

        // The floor is the source's log index up to which all its moves to this shard are over.
        var mayBeOpen = message.Id.Begin > ownership.FloorOf(message.Id.Source);
        switch (message)
        {
            case MoveMessage.Offer m when move is null && mayBeOpen:
                Postponed = ownership.ToPurge.Overlaps(m.Slots.Slots) ? m.Slots.Slots : Postponed;
                source.Refusal = m.Slots.Slots.IsSubsetOf(DesiredSlots)
                    ? HasMemory && MayReceive(m, ownership) ? null : TargetState.Busy
                    : TargetState.NotDesired;
                return source.Refusal is null
                    && Propose(ReceiveOf(m), (0, m.Attempt), source, now, output);
            case MoveMessage.Offer m when move is { IsUndecided: true } && m.Attempt > move.Attempt:
                return Propose(ReceiveOf(m), (0, m.Attempt), source, now, output);
            case MoveMessage.Data or MoveMessage.Ready when !HasMemory && move is { Phase: IncomingPhase.Staging }:
                return false; // The source retries, and cancels the move if that takes too long, since nothing is frozen yet.
            case MoveMessage.Data m when move is { IsUndecided: true } && m.Attempt == move.Attempt && m.Number >= move.Chunks:
                return Stage(m, move, source, now, output);
            case MoveMessage.Ready m
                when move is { Phase: IncomingPhase.Staging } && m.Attempt == move.Attempt
                    && ownership.State is ShardState.Joining or ShardState.Active:
                return Propose(new ShardLogEntry.Prepare(m.Id, m.Attempt), (1, m.Attempt), source, now, output);
            case MoveMessage.Decide m
                when move is { Phase: IncomingPhase.Prepared } && m.Attempt == move.Attempt
                    && (m.Chunks == move.Chunks || (m.Attempt == source.StagedOf && m.Chunks == source.NextChunk)):
                return Propose(AcceptOf(m), (2, m.Attempt), source, now, output);
            case MoveMessage.GiveUp m when move is { IsUndecided: true } || (move is null && mayBeOpen):
                return Propose(new ShardLogEntry.Abort(m.Id), (3, default), source, now, output);
            case MoveMessage.Over m when mayBeOpen:
                return Propose(new ShardLogEntry.Settle(m.Id.Source, m.Floor), (4, default), source, now, output);
            default:
                return false;
        }
    }

    private static bool MayReceive(MoveMessage.Offer offer, Ownership ownership) =>
        ownership.State is ShardState.Joining or ShardState.Active
        && ownership.IncomingById.Count < Ownership.MaxMoves
        && ownership.MayTake(offer.Slots)
        && !ownership.Staged.Overlaps(offer.Slots.Slots)
        && !ownership.ToPurge.Overlaps(offer.Slots.Slots);

    // Chunks go into the log in order, several at a time. The next one must be well-formed.
    private bool Stage(MoveMessage.Data data, IncomingMove move, MoveSource source, Instant now, MoveOutput output)
    {
        if (source.StagedOf != data.Attempt || source.NextChunk < move.Chunks || now.MsSince(source.StagedAt) >= options.RetryMs)
        {
            source.StagedOf = data.Attempt;
            source.NextChunk = move.Chunks; // Chunks proposed before are applied, or count as lost after so long.
        }

        if (data.Number != source.NextChunk || TryRead(data.Items) is not { } items)
        {
            return true; // The chunk is under way, or too early. The source sends it again.
        }

        source.StagedAt = now;
        source.NextChunk++;
        source.IsOnOtherNode = data.IsFromOtherNode;
        output.Spent += data.IsFromOtherNode ? MoveContent.CostOf(items.Count, data.Items.Length) : 0;
        output.Steps.Add(new ShardLogEntry.Stage(data.Id, data.Attempt, data.Number, data.Items));
        return true;
    }

    // Proposes a step, unless the same one was proposed a moment ago. `what` identifies the step: its Kind is only a distinct number for
    // each type of step. Always returns true, for LeadsToEntry.
    private bool Propose(ShardLogEntry step, (int Kind, MoveAttempt Attempt) what, MoveSource source, Instant now, MoveOutput output)
    {
        if (source.Proposed is not { } last || last.What != what || now.MsSince(last.At) >= options.RetryMs)
        {
            source.Proposed = (what, now);
            output.Steps.Add(step);
        }

        return true;
    }

    // A Reset deletes all staged records of a slot in one entry, which would hold up this shard's clients. So the move is aborted instead.
    // Purge then deletes them in steps, and the source begins a new move. Resets are the first items of their chunks.
    private bool ResetsLargeSlot(MoveMessage message, StateMachine machine) =>
        message is MoveMessage.Data { Items.Span: [(byte)ChunkItemKind.Reset, ..] } data
        && machine.Ownership.IncomingById.TryGetValue(data.Id, out var move) && data.Attempt == move.Attempt && data.Number >= move.Chunks
        && TryRead(data.Items) is { } items
        && items.Exists(item => item.Kind == ChunkItemKind.Reset && options.IsLarge(item.Slot, machine.Store));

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

    // The source of a move, the last report sent to it, and the step that was proposed but is not applied yet.
    private sealed class MoveSource
    {
        public ShardId Shard { get; set; }

        public bool NeedsAnswer { get; set; }

        public bool IsOnOtherNode { get; set; }

        /// <summary>The last answer has asked the source for a pause.</summary>
        public bool IsPaused { get; set; }

        public TargetState? Refusal { get; set; }

        public (TargetState State, MoveAttempt Attempt, uint Chunks) Reported { get; set; }

        public ((int Kind, MoveAttempt Attempt) What, Instant At)? Proposed { get; set; }

        /// <summary>The applied index when the Accept was first found here.</summary>
        public LogIndex? AcceptedBy { get; set; }

        public MoveAttempt StagedOf { get; set; }

        public uint NextChunk { get; set; }

        public Instant StagedAt { get; set; }
    }
}
