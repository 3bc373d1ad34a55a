using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Progress;

/// <summary>Work of one replica that is repeated after a failure. It stalls if its attempts fail for some time. Thread-safe.</summary>
/// <param name="what">The work, to begin a sentence with: "writing a checkpoint".</param>
internal sealed class RetriedWork(string what)
{
    /// <summary>Work that nobody repeats for so long is not needed any more. It is longer than every pause before a retry.</summary>
    private const double AbandonedAfterMs = 15_000;

    private readonly Lock _gate = new();
    private Instant? _failsSince;
    private Instant _triedAt;
    private Stall? _stall;

    /// <summary>Why the work makes no progress, or null.</summary>
    public Stall? Stall
    {
        get
        {
            lock (_gate)
            {
                if (_failsSince is not null && NodeClock.Now.MsSince(_triedAt) > AbandonedAfterMs)
                {
                    End();
                }

                return _stall;
            }
        }
    }

    /// <summary>A long attempt is still under way, so earlier failures still count.</summary>
    public void Continue()
    {
        lock (_gate)
        {
            _triedAt = NodeClock.Now;
        }
    }

    /// <summary>An attempt has failed.</summary>
    public void Fail(Exception failure)
    {
        lock (_gate)
        {
            _triedAt = NodeClock.Now;
            _failsSince ??= _triedAt;
            if (_triedAt.MsSince(_failsSince.Value) >= ProgressMonitor.FailsForMs)
            {
                _stall = Stall.Fails(what, failure);
            }
        }
    }

    /// <summary>The work has succeeded, or is not needed any more.</summary>
    public void End()
    {
        lock (_gate)
        {
            _failsSince = null;
            _stall = null;
        }
    }
}
