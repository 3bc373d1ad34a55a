using Flotilla.Machines;
using Flotilla.Raft;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>Logs the pauses of loops that are long enough to explain an election. Not thread-safe.</summary>
/// <param name="log">The node's log.</param>
internal sealed class PauseLog(ILogger log)
{
    /// <summary>The shortest logged pause. With the 50 ms heartbeat interval, it comes near the election timeout of 300 ms.</summary>
    private const int LongMs = 200;

    /// <summary>For this long after a log message, only a pause that is 25 % longer is logged. All loops notice the same pause.</summary>
    private const int QuietMs = 10_000;

    private readonly Machine _machine = Machine.Current;
    private TimeSpan _earlierGcPauses;
    private Instant _quietUntil;
    private double _loggedMs;

    /// <summary>A loop has not reacted for this time. Call it after each long pass, and often in between.</summary>
    public void Note(double ms, Instant now)
    {
        var gcPauses = _machine.CollectionPauses;
        var thresholdMs = now < _quietUntil ? 1.25 * _loggedMs : LongMs;
        if (ms >= thresholdMs)
        {
            // A garbage collection may also have run before the pause, while the loop was idle.
            var pauseMs = (long)ms;
            var collectionMs = Math.Min(pauseMs, (long)(gcPauses - _earlierGcPauses).TotalMilliseconds);
            log.Paused(pauseMs, collectionMs);
            _quietUntil = now.PlusMs(QuietMs);
            _loggedMs = ms;
        }

        _earlierGcPauses = gcPauses;
    }
}
