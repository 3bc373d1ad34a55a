using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Node.Operations.Leading;

/// <summary>Why a shard should get another leader.</summary>
internal enum MoveReason
{
    /// <summary>The other node leads more shards, and the load is light.</summary>
    Together,

    /// <summary>The other node leads more shards, and the cluster has just begun.</summary>
    Beginning,

    /// <summary>This node is busy, and the shard's preferred node is not.</summary>
    Busy,

    /// <summary>Some node is set to keep leaders evenly spread over the nodes, whatever the load.</summary>
    Spread,
}

/// <summary>A shard that this node leads, and the node that should lead it and is fit to.</summary>
internal readonly record struct LeaderMove(ShardId Shard, NodeId To, MoveReason Reason);

/// <summary>
/// Decides when a wanted move of a leader happens. It is slow on purpose, because frequent changes of leader cost more than a leader
/// in the wrong place. Reads no clock and has no side effects; one thread at a time.
/// </summary>
internal sealed class HandoverSchedule
{
    /// <summary>How long a move must have been wanted without a break.</summary>
    public const double SteadyMs = 10_000;

    /// <summary>How long one handover may take before it counts as failed.</summary>
    public const double TimeoutMs = 3_000;

    /// <summary>
    /// The pause after an attempt, before the same shard is handed over again. It doubles with each further attempt. It returns to this
    /// value once the shard has had no attempt for its present pause plus <see cref="MaxBackoffMs"/>.
    /// </summary>
    public const double MinBackoffMs = 30_000;

    /// <summary>The longest pause before the same shard is handed over again.</summary>
    public const double MaxBackoffMs = 600_000;

    private readonly Dictionary<ShardId, (Instant At, double BackoffMs)> _attempts = [];
    private Dictionary<LeaderMove, Instant> _wantedSince = [];
    private (LeaderMove Move, Instant At)? _last;

    /// <summary>The last call has begun a handover, or found one that waits for its turn. So the next call should come soon.</summary>
    public bool IsMoving { get; private set; }

    /// <summary>Returns the move to begin now, or null. Call it at least once a second.</summary>
    /// <param name="wanted">The moves that are wanted now.</param>
    /// <param name="gapMs">The least time since the last handover began.</param>
    /// <param name="now">The time.</param>
    public LeaderMove? Next(IReadOnlyList<LeaderMove> wanted, double gapMs, Instant now)
    {
        var before = _wantedSince;
        _wantedSince = wanted.ToDictionary(static move => move, move => before.GetValueOrDefault(move, now));
        var due = wanted.Where(move => IsDue(move, now)).Cast<LeaderMove?>().FirstOrDefault();
        IsMoving = due is not null;

        if (due is not { } next || MustWaitForLast(gapMs, now))
        {
            return null;
        }

        // If the handover fails, or the shard returns at once, the next pause is longer.
        var hasRecentAttempt = _attempts.TryGetValue(next.Shard, out var attempt)
            && now.MsSince(attempt.At) < attempt.BackoffMs + MaxBackoffMs;
        var backoffMs = hasRecentAttempt ? Math.Min(attempt.BackoffMs * 2, MaxBackoffMs) : MinBackoffMs;
        _attempts[next.Shard] = (now, backoffMs);
        _last = (next, now);
        return next;
    }

    /// <summary>Keeps handovers apart: the next begins after the gap, and only when the last one has succeeded or timed out.</summary>
    private bool MustWaitForLast(double gapMs, Instant now)
    {
        if (_last is not var (lastMove, beganAt))
        {
            return false;
        }

        var isUnfinished = _wantedSince.ContainsKey(lastMove);
        return now.MsSince(beganAt) < Math.Max(gapMs, isUnfinished ? TimeoutMs : 0);
    }

    private bool IsDue(LeaderMove move, Instant now)
    {
        var isWantedLongEnough = move.Reason == MoveReason.Beginning || now.MsSince(_wantedSince[move]) >= SteadyMs;
        var isBackingOff = _attempts.TryGetValue(move.Shard, out var attempt) && now.MsSince(attempt.At) < attempt.BackoffMs;
        return isWantedLongEnough && !isBackingOff;
    }
}
