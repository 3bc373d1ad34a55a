using Flotilla.Shards.Requests.Scripting;
using Flotilla.Topology;

namespace Flotilla.Shards.Apply;

/// <summary>Repeats the calls of a <see cref="ScriptTrace"/> at a replica, one at a time, so that it can pause between them.</summary>
internal sealed class ScriptReplay(ScriptTrace trace)
{
    private readonly Queue<ScriptCall> _calls = new(trace.ReadCalls());
    private StableHash _digest = new(0);

    public ScriptTrace Trace => trace;

    public bool HasEnded => _calls.Count == 0;

    /// <summary>All calls have got the replies that the script has seen.</summary>
    public bool IsConfirmed => trace.Calls.IsEmpty || _digest.Value == trace.Digest;

    /// <summary>False if the call has requested records from the disk.</summary>
    public bool TryRunNext(Workspace records)
    {
        if (!records.TryRun(_calls.Peek()))
        {
            return false;
        }

        _calls.Dequeue();
        _digest.Add(records.Reply.Last.Span);
        return true;
    }
}
