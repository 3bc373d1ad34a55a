using Flotilla.Contracts.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Calls;

/// <summary>
/// A call that reads one key, or one page of a shard's records. Reads are safe to repeat, so it simply retries.
/// <para>Mode async has a special case. A voter with a full disk refuses reads, because it lacks recent writes. After all voters were
/// tried, the call falls back to a stale read, because outdated data is better than none.</para>
/// </summary>
public sealed class ReadCall : ClientCall
{
    private readonly bool _isStale; // The client itself has asked for a stale read.
    private bool _hasMetFullDisk; // Async mode: a voter has reported a full disk, so it lacks the writes since the disk became full.
    // The current attempt is the stale read of the fallback. Its answer counts only if the shard is still in mode async.
    private bool _isFallback;

    /// <summary>A call that has not begun.</summary>
    public ReadCall(ITargets targets, in ReplicaRequest request)
        : base(targets, in request)
    {
        _isStale = request.Stale;
    }

    private protected override Step? Judge(in Outcome outcome, Instant now)
    {
        var verdict = Verdicts.Of(Naming.Read, Answers.SaidIn(in outcome), inDoubt: false);
        var isTooStale = _isFallback && outcome.Mode != ShardMode.Async;
        return verdict == Verdict.Answer && !isTooStale ? End(in outcome, now) : null;
    }

    private protected override Outcome? OutcomeInsteadOfRetry(in Outcome outcome)
    {
        _hasMetFullDisk |= outcome.Code == ResultCode.NoSpace;

        // Once all voters were tried, attempts alternate between the fallback and a normal read, in case the shard has left mode async.
        var lastWasNormalRead = !_isFallback;
        _isFallback = lastWasNormalRead && _hasMetFullDisk && HasTriedAllVoters();
        Wanted = Wanted with { Stale = _isStale || _isFallback };
        return null;
    }

    // A page of a shard that has no route any more is empty: the shard has retired, and has no records.
    private protected override Step WaitOrRedirect(Instant now) => Wanted.Page is not null && Target.Route is null
        ? End(new Outcome(default, new ScanPage(ResultCode.Ok, [], More: false), default, null), now)
        : base.WaitOrRedirect(now);

    private bool HasTriedAllVoters() => RetryPolicy.Attempts >= Target.Route!.EpochVoters.Count;
}
