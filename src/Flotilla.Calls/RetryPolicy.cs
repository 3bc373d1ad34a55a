using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Calls;

/// <summary>
/// The retry state of one call: where its next attempt goes, after what pause, and which error the client gets if the time runs out. It
/// follows redirects to a new leader or a new owner of the slot, and otherwise backs off exponentially. Most calls succeed at once, and
/// never need one.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). While an epoch is <i>open</i>,
/// any voter executes calls, and the shard's Raft log does not.</para>
/// </summary>
internal sealed class RetryPolicy
{
    private const string NothingKnown = "this process has not learned yet which shards there are: no node of the cluster has answered it";
    private const string TimeRanOut = "time ran out; nothing was written: ";
    private const double MinPauseMs = 4;
    private const double MaxPauseMs = 100;

    // A moving slot is frozen for only a few milliseconds, and a retry costs its shard almost nothing.
    private const double MinMovePauseMs = 2;
    private const double MaxMovePauseMs = 20;
    private const double MovePauseGrowth = 1.3;

    private double _backoffMs = MinPauseMs;
    private double _movePauseMs = MinMovePauseMs;
    private SlotEpoch _movedAt; // The slot epoch (count of moves) of the last redirect that was followed.
    private double? _waitMs; // The pause before the next attempt; null for exponential backoff.
    private string? _lastFailure; // Why the last attempt failed.
    private bool _isMoving; // The last attempt failed because the slot is moving or has moved.
    private IRoute? _route;
    private int _votersTried; // The number of voters tried in a row, without a pause.
    private int _repliesWithoutSpace; // The number of consecutive replies that reported no free space for the write.

    // A replica may reply that the shard is not in the mode that the attempt assumed. The two flags below apply only after such a reply.
    private int _modeSwitches; // The number of such replies.
    private bool _replicaReportedOpen; // Whether an epoch is open according to the last such reply.
    private bool _tableShowedOpen; // Whether the routing table showed an open epoch at the time of that reply.

    /// <summary>The number of attempts so far, including those for which there was no target.</summary>
    public int Attempts { get; private set; }

    /// <summary>The leader that the last reply named, to be tried instead of the presumed leader; or none.</summary>
    public NodeId Hint { get; private set; }

    /// <summary>The change notification that signals newer routing information than the last attempt used.</summary>
    public object? News { get; private set; }

    /// <summary>
    /// The shard to ask instead of the one in the routing table: the new owner of the key's slot, according to the latest redirect from a
    /// former owner. Default to follow the table. Only redirects with a higher slot epoch are followed, so they never form a cycle.
    /// </summary>
    public ShardId Moved { get; private set; }

    /// <summary>Every voter of the register epoch has reported that it has no free space for the write.</summary>
    public bool NobodyHasSpace => _repliesWithoutSpace > 0 && _repliesWithoutSpace >= VoterCountOf(_route!);

    /// <summary>
    /// The next attempt of a call. It follows the key's slot to its new shard, and uses the mode that the shard reported.
    /// </summary>
    public ReplicaRequest Next(in ReplicaRequest request)
    {
        // The mode that a replica reported overrides the routing table, until the table shows another mode than it did then.
        var overridesTable = _modeSwitches > 0 && IsOpen(_route) == _tableShowedOpen;
        bool? asOpen = overridesTable ? _replicaReportedOpen : null;
        var next = asOpen == request.AsOpen ? request : request with { AsOpen = asOpen };

        var followsRedirect = next.Shard == default && Moved != default;
        return followsRedirect ? next with { Shard = Moved } : next;
    }

    /// <summary>Records the outcome of an attempt, and derives the target and pause of the next one.</summary>
    public void Note(in Target target, in Outcome outcome)
    {
        _repliesWithoutSpace = outcome.Code == ResultCode.NoSpace ? _repliesWithoutSpace + 1 : 0;
        _isMoving = outcome.Code is ResultCode.SlotMoving or ResultCode.NotOwner;
        if (_isMoving)
        {
            Hint = default;
            var isRedirected = TryFollowRedirect(in outcome);
            CountAttempt(target, outcome.Detail, waitMs: isRedirected ? 0 : NextMovePause());
            News = target.TableNews;
            return;
        }

        if (outcome.Code == ResultCode.InOtherMode)
        {
            NoteOtherMode(target, outcome.Detail);
            return;
        }

        if (target.IsOpen)
        {
            // Another voter may succeed, so try it at once, and pause only after each voter was tried.
            Hint = default;
            _votersTried = (_votersTried + 1) % Math.Max(VoterCountOf(target.Route!), 1);
            var hasTriedAll = _votersTried == 0;
            CountAttempt(target, outcome.Detail, waitMs: hasTriedAll ? null : 0);
            return;
        }

        // A reply that names another leader than the presumed one is worth an immediate attempt. Two hints in a row are not followed,
        // so that nodes which name each other can't keep the call retrying without a pause.
        var reported = outcome.Leader;
        var namesOtherLeader = !reported.IsNone && reported != target.Leader;
        var hasFollowedHint = !Hint.IsNone;
        Hint = namesOtherLeader && !hasFollowedHint ? reported : default;
        var why = outcome.Code == ResultCode.Locked ? StepCall.KeyIsLocked : outcome.Detail;
        CountAttempt(target, why, waitMs: Hint.IsNone ? target.WaitMs : 0);
    }

    /// <summary>
    /// Records that the shard has switched between its Raft log and a leaderless mode, so that the next attempt uses the other path. The
    /// first retry follows at once. Later ones wait, because the replicas are still switching.
    /// </summary>
    public void NoteOtherMode(in Target target, string? why)
    {
        Hint = default;
        _tableShowedOpen = IsOpen(target.Route);
        _replicaReportedOpen = !target.IsOpen;
        _modeSwitches++;
        CountAttempt(target, why ?? $"shard {target.Route!.Shard} was between two modes", waitMs: _modeSwitches == 1 ? 0 : null);
    }

    /// <summary>Records an attempt for which there was no target.</summary>
    public void NoteNowhere(in Target target)
    {
        Hint = default;
        CountAttempt(target, target.Why, waitMs: Moved == default ? target.WaitMs : NextMovePause());
        Moved = default; // The slot may have moved on from that shard.
    }

    /// <summary>How long to wait for newer routing information than the last attempt had, in milliseconds; 0 to retry at once.</summary>
    public double NextPause()
    {
        var ms = _waitMs ?? _backoffMs;
        _backoffMs = Math.Min(_backoffMs * 2, MaxPauseMs);
        return ms;
    }

    /// <summary>The outcome of a call whose deadline has passed, if certainly nothing was written.</summary>
    public Outcome OutOfTime()
    {
        if (_isMoving)
        {
            return Outcome.Of(
                ResultCode.SlotMoving,
                "the key's slot is moving to another shard, and that took too long; nothing was written",
                _route?.Leader.Node ?? default);
        }

        if (IsOpen(_route) && _route is { } open)
        {
            var mode = ShardModes.NameOf(open.Mode);
            var voters = string.Join(", ", open.EpochVoters);
            var tooFewAnswered = $"shard {open.Shard} is in mode {mode}, and not enough of its voters ({voters}) answered";
            return OutOfTime(_lastFailure ?? tooFewAnswered, default);
        }

        return OutOfTime(_route, _lastFailure);
    }

    /// <summary>The outcome of a call whose deadline has passed with nothing written, for a shard that is not in a register mode.</summary>
    /// <param name="route">The shard; null while none is known.</param>
    /// <param name="why">The message of the last refusal, or null.</param>
    public static Outcome OutOfTime(IRoute? route, string? why)
    {
        var noLeader = route is null ? NothingKnown : NoLeaderMessage(route);
        return OutOfTime(NotBegunMessage(route) ?? why ?? noLeader, route?.Leader.Node ?? default);
    }

    /// <summary>The immediate outcome for a client that wants to contact the leader itself, if the shard has no leader.</summary>
    public static Outcome Leaderless(IRoute route) =>
        Outcome.Of(ResultCode.NoQuorum, $"nothing was written: {NotBegunMessage(route) ?? NoLeaderMessage(route)}", default);

    private static string NoLeaderMessage(IRoute route) =>
        $"shard {route.Shard} had no leader that a majority of its voters ({string.Join(", ", route.Voters)}) follows";

    // The last refusal may itself be a timeout message, which already has the prefix.
    private static Outcome OutOfTime(string why, NodeId leader) =>
        Outcome.Of(ResultCode.NoQuorum, why.StartsWith(TimeRanOut, StringComparison.Ordinal) ? why : TimeRanOut + why, leader);

    /// <summary>
    /// A message if the local replica knows that the shard still waits for its initial replicas to start; otherwise null.
    /// </summary>
    private static string? NotBegunMessage(IRoute? route) => route is { Leader.Node.IsNone: true, Awaited: { Count: > 0 } awaited }
        ? $"shard {route.Shard} has not begun: its replica here is waiting for first contact with node {string.Join(", ", awaited)}. "
            + "All initial replicas of a new shard must be up at the same time once; start the missing nodes"
        : null;

    private static bool IsOpen(IRoute? route) => route is { EpochVoters.Count: > 0 };

    private static int VoterCountOf(IRoute route) => Math.Max(route.EpochVoters.Count, route.Voters.Count);

    // Follows a redirect. Returns true if the outcome names a shard that got the slot later than any shard named before.
    private bool TryFollowRedirect(in Outcome outcome)
    {
        if (outcome.Result.Reason is Reason.Moved hint && hint.Epoch > _movedAt)
        {
            _movedAt = hint.Epoch;
            Moved = hint.Shard;
            return true;
        }

        if (outcome.Code == ResultCode.NotOwner)
        {
            Moved = default; // This shard neither has the slot nor knows a newer owner, so go back to the routing table.
        }

        return false;
    }

    private double NextMovePause()
    {
        var pause = _movePauseMs;
        _movePauseMs = Math.Min(pause * MovePauseGrowth, MaxMovePauseMs);
        return pause;
    }

    // Counts an attempt. A wait of 0 means a retry at once, and null means exponential backoff.
    private void CountAttempt(in Target target, string? why, double? waitMs)
    {
        Attempts++;
        News = target.News;
        _route = target.Route;
        _lastFailure = why;
        _waitMs = waitMs;
    }
}
