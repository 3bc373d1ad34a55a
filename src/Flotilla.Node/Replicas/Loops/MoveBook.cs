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
    private readonly Dictionary<MoveId, MoveStatistics> _statistics = [];
    private readonly List<MoveId> _endedMoves = [];
    private ulong _round;

    /// <summary>
    /// A hash of the open moves and their phases, which changes whenever a move begins, takes a step or ends; 0 without moves.
    /// </summary>
    public static ulong FingerprintOf(Ownership ownership)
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

        return hash == 0 ? 1 : hash; // 0 is reserved for "no moves".
    }

    /// <summary>Updates the statistics after each flush.</summary>
    /// <param name="replica">The replica.</param>
    /// <param name="leads">Whether the replica leads. Only then do the metrics count the changes.</param>
    /// <param name="now">The monotonic clock.</param>
    public void Note(Replica replica, bool leads, Instant now)
    {
        var ownership = replica.Ownership;
        if (ownership.IsSettled && _statistics.Count == 0)
        {
            return;
        }

        // Each move that still exists gets the new round number. The moves that keep an old number are then forgotten.
        _round++;
        foreach (var move in ownership.Outgoing)
        {
            var id = new MoveId(ownership.Group, move.Begin);
            var statistics = GetOrAddForThisRound(id, ownership.Time.ToWall(replica.LogTimeMs));
            NotePhase(statistics, move.Phase, leads, now);
        }

        foreach (var move in ownership.Incoming)
        {
            var statistics = GetOrAddForThisRound(move.Id, ownership.Time.ToWall(replica.LogTimeMs));
            if (leads && move.StagedRecords > statistics.StagedRecords)
            {
                NodeMetrics.MovedRecords.Add(move.StagedRecords - statistics.StagedRecords);
            }

            statistics.StagedRecords = move.StagedRecords;
        }

        ForgetEndedMoves();
    }

    private void ForgetEndedMoves()
    {
        foreach (var (id, statistics) in _statistics)
        {
            if (statistics.Round != _round)
            {
                _endedMoves.Add(id);
            }
        }

        foreach (var id in _endedMoves)
        {
            _statistics.Remove(id);
        }

        _endedMoves.Clear();
    }

    /// <summary>The progress of the unfinished moves from this shard.</summary>
    public ImmutableArray<MoveProgress> Outgoing(Replica replica)
    {
        var ownership = replica.Ownership;
        if (ownership.IsSettled)
        {
            return [];
        }

        var statusByBegin = replica.Moves.MoveStatus().ToDictionary(static status => status.Id.Begin);
        return
        [
            .. ownership.Outgoing.Take(DescriptorCodec.MaxMoves).Select(move =>
            {
                // A move that this replica does not drive has no status, and shows zeros.
                statusByBegin.TryGetValue(move.Begin, out var status);
                return new MoveProgress(
                    new ShardKey(move.TargetShard, move.Target.Value),
                    PhaseOf(move.Phase, status.Stage),
                    move.Slots.Count,
                    (ulong)status.RecordsSent,
                    (ulong)replica.Moves.RecordsIn(move.Slots.Slots),
                    (ulong)status.BytesSent,
                    BeganMs(new MoveId(ownership.Group, move.Begin)));
            }),
        ];
    }

    /// <summary>The progress of the unfinished moves to this shard.</summary>
    public ImmutableArray<MoveProgress> Incoming(Replica replica)
    {
        if (replica.Ownership.IsSettled)
        {
            return [];
        }

        // A move that was aborted before its offer arrived names no source shard, and is left out.
        var moves = replica.Ownership.Incoming.Where(static move => move.SourceShard.Value > 0).Take(DescriptorCodec.MaxMoves);
        return
        [
            .. moves.Select(move => new MoveProgress(
                new ShardKey(move.SourceShard, move.Id.Source.Value),
                PhaseOf(move.Phase),
                move.Slots.Count,
                (ulong)move.StagedRecords,
                RecordsTotal: 0,
                Bytes: 0,
                BeganMs(move.Id))),
        ];
    }

    private static MovePhase PhaseOf(IncomingPhase phase) => phase switch
    {
        IncomingPhase.Staging => MovePhase.Staging,
        IncomingPhase.Prepared => MovePhase.Prepared,
        _ => MovePhase.Ending,
    };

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

    /// <summary>Records the phase of an outgoing move, and counts the move in the metrics when it ends.</summary>
    private static void NotePhase(MoveStatistics statistics, OutgoingPhase phase, bool leads, Instant now)
    {
        var before = statistics.Phase;
        if (phase == before)
        {
            return;
        }

        statistics.Phase = phase;
        if (phase == OutgoingPhase.Frozen)
        {
            statistics.FrozenAt = now;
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
            NodeMetrics.MoveFrozenSeconds.Record(now.MsSince(statistics.FrozenAt) / 1000);
        }
    }

    private ulong BeganMs(MoveId id) =>
        _statistics.TryGetValue(id, out var statistics) ? (ulong)Math.Max(0, statistics.BeganMs) : 0;

    private MoveStatistics GetOrAddForThisRound(MoveId id, long logTimeMs)
    {
        if (!_statistics.TryGetValue(id, out var statistics))
        {
            statistics = new MoveStatistics(logTimeMs);
            _statistics.Add(id, statistics);
        }

        statistics.Round = _round;
        return statistics;
    }

    private sealed class MoveStatistics(long beganMs)
    {
        public long BeganMs { get; } = beganMs;

        public ulong Round { get; set; }

        public OutgoingPhase Phase { get; set; } = OutgoingPhase.Copying;

        public Instant FrozenAt { get; set; }

        public long StagedRecords { get; set; }
    }
}
