using Flotilla.Contracts.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Calls;

/// <summary>A get, or a page of one shard's records.</summary>
public sealed class ReadCall : ClientCall
{
    private readonly bool _isStale;
    private bool _isBehind; // Async: a voter whose disk is full lacks what was written since, and says so.
    private bool _takesAny; // All that answer do: what one of them has is better than nothing, unless the shard has left async meanwhile.

    /// <summary>A call that has not begun.</summary>
    public ReadCall(ITargets targets, in ReplicaRequest request)
        : base(targets, in request)
    {
        _isStale = request.Stale;
    }

    private protected override Step? Judge(in Outcome outcome, Instant now)
    {
        var verdict = Verdicts.Of(Naming.Read, Answers.SaidIn(in outcome), inDoubt: false);
        return verdict == Verdict.Answer && (!_takesAny || outcome.Mode == ShardMode.Async) ? End(in outcome, now) : null;
    }

    private protected override Outcome? Ends(in Outcome outcome)
    {
        _isBehind |= outcome.Code == ResultCode.NoSpace;
        _takesAny = !_takesAny && _isBehind && RetryPolicy.Attempts >= Target.Route!.EpochVoters.Count;
        Wanted = Wanted with { Stale = _isStale || _takesAny };
        return null;
    }

    // A shard that is retired has nothing.
    private protected override Step Rest(Instant now) => Wanted.Page is not null && Target.Route is null
        ? End(new Outcome(default, new ScanPage(ResultCode.Ok, [], More: false), default, null), now)
        : base.Rest(now);
}
