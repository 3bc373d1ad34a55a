using Flotilla.Shards.Requests.Scripting;
using Flotilla.Topology;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Applies the effects of a Lua script at a replica. Only the leader runs the script itself. The log carries its <see cref="ScriptTrace"/>:
/// the Redis commands that the script has called, and its reply. This class repeats those calls one at a time, so that the replica can
/// pause between them.
/// <para>The replay counts only if the records are as the leader saw them. A <see cref="ScriptGuard"/> checks that before the batch begins.
/// Without a guard, a digest of the replies must match the leader's.</para>
/// </summary>
internal sealed class ScriptReplay
{
    private readonly IEnumerator<ScriptCall> _calls;
    private readonly bool _isGuarded;
    private StableHash _digest = new(0);
    private bool _hasMetLimit;

    /// <param name="trace">The trace.</param>
    /// <param name="isGuarded">A <see cref="ScriptGuard"/> has admitted its batch.</param>
    public ScriptReplay(ScriptTrace trace, bool isGuarded)
    {
        Trace = trace;
        _isGuarded = isGuarded;
        _calls = trace.ReadCalls().GetEnumerator();
        HasEnded = !_calls.MoveNext();
    }

    public ScriptTrace Trace { get; }

    public bool HasEnded { get; private set; }

    /// <summary>All calls have done what they did at the leader.</summary>
    public bool IsConfirmed => _isGuarded ? !_hasMetLimit : HasSameReplies;

    private bool HasSameReplies => Trace.Calls.IsEmpty || _digest.Value == Trace.Digest;

    /// <summary>False if the call has requested records from the disk.</summary>
    public bool TryRunNext(Workspace records)
    {
        // A guarded trace omits the script's reads. So each call says how many random numbers the script had drawn before it.
        if (_isGuarded)
        {
            records.Picks = _calls.Current.Picks;
        }

        if (!records.TryRun(_calls.Current))
        {
            return false;
        }

        _hasMetLimit |= records.Exceeded is not null;
        _digest.Add(records.Reply.Last.Span);
        HasEnded = !_calls.MoveNext();

        // A guarded trace has a digest only if scripts are audited, as in the simulator.
        var isAudited = _isGuarded && Trace.Digest != 0;
        if (HasEnded && isAudited && !_hasMetLimit && !HasSameReplies)
        {
            throw new InvalidOperationException("A guard has admitted a script whose commands get other replies than at its leader.");
        }

        return true;
    }
}
