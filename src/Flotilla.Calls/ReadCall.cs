using Flotilla.Contracts.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Calls;

/// <summary>A call that reads one key, or one page of a shard's records.</summary>
public sealed class ReadCall : ClientCall
{
    private readonly bool _isStale;
    private bool _isBehind; // Async mode: a voter has reported a full disk, so it lacks the writes since the disk became full.
    // All voters that answer are behind. The data of any of them is better than nothing, unless the shard has left async mode meanwhile.
    private bool _takesAny;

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

    // A retired shard has no records.
    private protected override Step Rest(Instant now) => Wanted.Page is not null && Target.Route is null
        ? End(new Outcome(default, new ScanPage(ResultCode.Ok, [], More: false), default, null), now)
        : base.Rest(now);
}
