using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Calls;

/// <summary>What a call has learned from attempts that gave no answer: whom to ask next, and after what pause. Most calls need
/// none.</summary>
internal sealed class RetryPolicy
{
    private const string NothingKnown = "this process has not learned yet which shards there are: no node of the cluster has answered it";
    private const string TimeRanOut = "time ran out; nothing was written: ";
    private const double MinPauseMs = 4;
    private const double MaxPauseMs = 100;

    // A slot is frozen for some milliseconds, and to ask costs its shard next to nothing.
    private const double MinMovePauseMs = 2;
    private const double MaxMovePauseMs = 20;
    private const double MovePauseGrowth = 1.3;

    private double _pauseMs = MinPauseMs;
    private double _movePauseMs = MinMovePauseMs;
    private SlotEpoch _movedAt;
    private double? _waitMs;
    private string? _why;
    private bool _isMoving;
    private IRoute? _route;
    private int _votersTried; // In a row, without a pause.
    private int _withoutSpace; // So many in a row said that they have no room for the write.
    private bool? _asOpen;
    private bool _wasOpen; // What the table said when it was found to be wrong.
    private int _turns;

    /// <summary>How many attempts there were, those included for which nobody could be asked.</summary>
    public int Attempts { get; private set; }

    /// <summary>Whom to ask although another was believed to lead; or none.</summary>
    public NodeId Hint { get; private set; }

    /// <summary>Tells that something newer is known than the last attempt went by.</summary>
    public object? News { get; private set; }

    /// <summary>
    /// The shard to ask although the table names another: the one that got the key's slot, by the newest word of a shard that had it.
    /// Default for whom the table names. Only words of higher epochs are followed, so it never goes in a circle.
    /// </summary>
    public ShardId Moved { get; private set; }

    /// <summary>Each voter of the register epoch has said that it has no room for the write.</summary>
    public bool NobodyHasSpace => _withoutSpace > 0 && _withoutSpace >= VotersOf(_route!);

    /// <summary>The next attempt at a call, which goes where the key's slot went, and the way that the shard answers.</summary>
    public ReplicaRequest Next(in ReplicaRequest request)
    {
        // What a replica said of the way stands until the table says something else than it did then.
        var asOpen = _asOpen is not null && IsOpen(_route) == _wasOpen ? _asOpen : null;
        var next = asOpen == request.AsOpen ? request : request with { AsOpen = asOpen };
        return next.Shard == default && Moved != default ? next with { Shard = Moved } : next;
    }

    /// <summary>Takes note of an attempt.</summary>
    public void Note(in Target target, in Outcome outcome)
    {
        _withoutSpace = outcome.Code == ResultCode.NoSpace ? _withoutSpace + 1 : 0;
        _isMoving = outcome.Code is ResultCode.SlotMoving or ResultCode.NotOwner;
        if (_isMoving)
        {
            Hint = default;
            Note(target, outcome.Detail, Follow(in outcome) ? 0 : NextMovePause());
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
            // Another voter may do better at once, and there are no more than so many.
            Hint = default;
            _votersTried = (_votersTried + 1) % Math.Max(VotersOf(target.Route!), 1);
            Note(target, outcome.Detail, _votersTried == 0 ? null : 0);
            return;
        }

        // An answer that names another leader than we knew is worth one attempt at once.
        var reported = outcome.Leader;
        Hint = Hint.IsNone && !reported.IsNone && reported != target.Leader ? reported : default;
        Note(target, outcome.Code == ResultCode.Locked ? StepCall.KeyIsLocked : outcome.Detail, Hint.IsNone ? target.WaitMs : 0);
    }

    /// <summary>
    /// The shard now executes such calls with its registers instead of its log, or the reverse. The first repetition follows at once. Later
    /// ones wait, because the replicas are still switching.
    /// </summary>
    public void NoteOtherMode(in Target target, string? why)
    {
        Hint = default;
        _wasOpen = IsOpen(target.Route);
        _asOpen = !target.IsOpen;
        Note(target, why ?? $"shard {target.Route!.Shard} was between two modes", _turns++ == 0 ? 0 : null);
    }

    /// <summary>Takes note that there is nobody to ask.</summary>
    public void NoteNowhere(in Target target)
    {
        Hint = default;
        Note(target, target.Why, Moved == default ? target.WaitMs : NextMovePause());
        Moved = default; // It may have gone on from there.
    }

    /// <summary>How long to wait for something newer than the last attempt knew, in milliseconds; 0 for not at all.</summary>
    public double NextPause()
    {
        var ms = _waitMs ?? _pauseMs;
        _pauseMs = Math.Min(_pauseMs * 2, MaxPauseMs);
        return ms;
    }

    /// <summary>The answer when time is up and certainly nothing was written.</summary>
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
            var (mode, voters) = (ShardModes.NameOf(open.Mode), string.Join(", ", open.EpochVoters));
            var silent = $"shard {open.Shard} is in mode {mode}, and not enough of its voters ({voters}) answered";
            return OutOfTime(_why ?? silent, default);
        }

        return OutOfTime(_route, _why);
    }

    /// <summary>The same of a shard that goes by its log.</summary>
    /// <param name="route">The shard; null while none is known.</param>
    /// <param name="why">What was said last, or null.</param>
    public static Outcome OutOfTime(IRoute? route, string? why)
    {
        var unled = route is null ? NothingKnown : Unled(route);
        return OutOfTime(NotBegun(route) ?? why ?? unled, route?.Leader.Node ?? default);
    }

    /// <summary>The answer at once, for a client that wants to ask the leader itself, when there is none.</summary>
    public static Outcome Leaderless(IRoute route) =>
        Outcome.Of(ResultCode.NoQuorum, $"nothing was written: {NotBegun(route) ?? Unled(route)}", default);

    private static string Unled(IRoute route) =>
        $"shard {route.Shard} had no leader that a majority of its voters ({string.Join(", ", route.Voters)}) follows";

    // What was said may be such an answer itself.
    private static Outcome OutOfTime(string why, NodeId leader) =>
        Outcome.Of(ResultCode.NoQuorum, why.StartsWith(TimeRanOut, StringComparison.Ordinal) ? why : TimeRanOut + why, leader);

    /// <summary>What keeps a shard from ever having had a leader, as far as its replica here knows; null if it is not that.</summary>
    private static string? NotBegun(IRoute? route) => route is { Leader.Node.IsNone: true, Awaited: { Count: > 0 } awaited }
        ? $"shard {route.Shard} has not begun: its replica here is waiting for first contact with node {string.Join(", ", awaited)}. "
            + "All initial replicas of a new shard must be up at the same time once; start the missing nodes"
        : null;

    private static bool IsOpen(IRoute? route) => route is { EpochVoters.Count: > 0 };

    private static int VotersOf(IRoute route) => Math.Max(route.EpochVoters.Count, route.Voters.Count);

    // True if it names a shard that got the slot later than any named before.
    private bool Follow(in Outcome outcome)
    {
        if (outcome.Result.Reason is Reason.Moved hint && hint.Epoch > _movedAt)
        {
            _movedAt = hint.Epoch;
            Moved = hint.Shard;
            return true;
        }

        Moved = outcome.Code == ResultCode.NotOwner ? default : Moved;
        return false;
    }

    private double NextMovePause()
    {
        var pause = _movePauseMs;
        _movePauseMs = Math.Min(pause * MovePauseGrowth, MaxMovePauseMs);
        return pause;
    }

    private void Note(in Target target, string? why, double? waitMs)
    {
        Attempts++;
        News = target.News;
        _route = target.Route;
        _why = why;
        _waitMs = waitMs;
    }
}
