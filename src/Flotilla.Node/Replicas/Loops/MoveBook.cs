using System.Collections.Immutable;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Statistics about the moves of hash slots from and to one shard: when they began, how long writes to the slots were frozen, and how they
/// ended. They are only for users and metrics. Every replica keeps them, so that the next leader knows when moves began, but only the
/// leader publishes them. On the loop's thread.
/// </summary>
internal sealed class MoveBook
{
    private readonly Dictionary<MoveId, MoveStatistics> _seen = [];
    private readonly List<MoveId> _gone = [];
    private ulong _round;

    /// <summary>
    /// A hash of the open moves and their phases, which changes whenever a move begins, takes a step or ends; 0 without moves.
    /// </summary>
    public static ulong SignOf(Ownership ownership)
    {
        if (ownership.IsSettled)
        {
            return 0;
        }

        var hash = 1UL;
        foreach (var move in ownership.Outgoing)
        {
            hash = (hash * 1_000_003) ^ (move.Begin.Value << 4) ^ (ulong)move.Phase;
        }

        foreach (var move in ownership.Incoming)
        {
            hash = (hash * 1_000_033) ^ (move.Id.Begin.Value << 4) ^ move.Id.Source.Value ^ (ulong)move.Phase;
        }

        return hash == 0 ? 1 : hash;
    }

    /// <summary>Updates the statistics after each flush.</summary>
    /// <param name="replica">The replica.</param>
    /// <param name="leads">Whether the replica leads. Only then do the metrics count the changes.</param>
    /// <param name="now">The monotonic clock.</param>
    public void Note(Replica replica, bool leads, Instant now)
    {
        var ownership = replica.Ownership;
        if (ownership.IsSettled && _seen.Count == 0)
        {
            return;
        }

        // Each move that still exists gets the new round number. The moves that keep an old number are then forgotten.
        _round++;
        foreach (var move in ownership.Outgoing)
        {
            Note(MarkAsSeen(new MoveId(ownership.Group, move.Begin), ownership.Time.ToWall(replica.LogTimeMs)), move.Phase, leads, now);
        }

        foreach (var move in ownership.Incoming)
        {
            var seen = MarkAsSeen(move.Id, ownership.Time.ToWall(replica.LogTimeMs));
            if (leads && move.StagedRecords > seen.Staged)
            {
                NodeMetrics.MovedRecords.Add(move.StagedRecords - seen.Staged);
            }

            seen.Staged = move.StagedRecords;
        }

        foreach (var (id, seen) in _seen)
        {
            if (seen.Round != _round)
            {
                _gone.Add(id);
            }
        }

        foreach (var id in _gone)
        {
            _seen.Remove(id);
        }

        _gone.Clear();
    }

    /// <summary>Moves from this shard that are not settled.</summary>
    public ImmutableArray<MoveProgress> Outgoing(Replica replica)
    {
        var ownership = replica.Ownership;
        if (ownership.IsSettled)
        {
            return [];
        }

        var statusByBegin = replica.Moves.MoveStatus().ToDictionary(static p => p.Id.Begin);
        return
        [
            .. ownership.Outgoing.Take(DescriptorCodec.MaxMoves).Select(move =>
            {
                statusByBegin.TryGetValue(move.Begin, out var known);
                return new MoveProgress(
                    new ShardKey(move.TargetShard, move.Target.Value),
                    PhaseOf(move.Phase, known.Stage),
                    move.Slots.Count,
                    (ulong)known.RecordsSent,
                    (ulong)replica.Moves.RecordsIn(move.Slots.Slots),
                    (ulong)known.BytesSent,
                    BeganMs(new MoveId(ownership.Group, move.Begin)));
            }),
        ];
    }

    /// <summary>Moves to this shard that are not settled.</summary>
    public ImmutableArray<MoveProgress> Incoming(Replica replica) => replica.Ownership.IsSettled
        ? []
        :
        [
            // A move that was aborted before its offer arrived names no source shard.
            .. replica.Ownership.Incoming
                .Where(static m => m.SourceShard.Value > 0)
                .Take(DescriptorCodec.MaxMoves)
                .Select(move => new MoveProgress(
                    new ShardKey(move.SourceShard, move.Id.Source.Value),
                    move.Phase switch
                    {
                        IncomingPhase.Staging => MovePhase.Staging,
                        IncomingPhase.Prepared => MovePhase.Prepared,
                        _ => MovePhase.Ending,
                    },
                    move.Slots.Count,
                    (ulong)move.StagedRecords,
                    0,
                    0,
                    BeganMs(move.Id))),
        ];

    private static MovePhase PhaseOf(OutgoingPhase phase, MoveStage stage) => (phase, stage) switch
    {
        (OutgoingPhase.Frozen, _) => MovePhase.Frozen,
        (OutgoingPhase.Copying, MoveStage.Offering) => MovePhase.Offering,
        (OutgoingPhase.Copying, MoveStage.Comparing) => MovePhase.Comparing,
        (OutgoingPhase.Copying, MoveStage.Copying) => MovePhase.Staging,
        (OutgoingPhase.Copying, MoveStage.CatchingUp) => MovePhase.CatchingUp,
        (OutgoingPhase.Copying, _) => MovePhase.Prepared,
        _ => MovePhase.Ending,
    };

    private static void Note(MoveStatistics seen, OutgoingPhase phase, bool leads, Instant now)
    {
        var before = seen.Phase;
        if (phase == before)
        {
            return;
        }

        seen.Phase = phase;
        if (phase == OutgoingPhase.Frozen)
        {
            seen.FrozenAt = now;
            return;
        }

        if (!leads || phase is not (OutgoingPhase.Released or OutgoingPhase.Cancelled))
        {
            return;
        }

        NodeMetrics.MoveEnded((phase, before) switch
        {
            (OutgoingPhase.Released, _) => "done",
            (_, OutgoingPhase.Frozen) => "aborted",
            _ => "cancelled",
        });
        if (before == OutgoingPhase.Frozen)
        {
            NodeMetrics.MoveFrozenSeconds.Record(now.MsSince(seen.FrozenAt) / 1000);
        }
    }

    private ulong BeganMs(MoveId id) => _seen.TryGetValue(id, out var seen) ? (ulong)Math.Max(0, seen.BeganMs) : 0;

    private MoveStatistics MarkAsSeen(MoveId id, long logTimeMs)
    {
        if (!_seen.TryGetValue(id, out var seen))
        {
            seen = new MoveStatistics(logTimeMs);
            _seen.Add(id, seen);
        }

        seen.Round = _round;
        return seen;
    }

    private sealed class MoveStatistics(long beganMs)
    {
        public long BeganMs { get; } = beganMs;

        public ulong Round { get; set; }

        public OutgoingPhase Phase { get; set; } = OutgoingPhase.Copying;

        public Instant FrozenAt { get; set; }

        public long Staged { get; set; }
    }
}
