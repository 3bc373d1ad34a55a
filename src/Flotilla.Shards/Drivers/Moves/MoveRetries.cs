using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// The retry timers of one slot move at the shard that sends the slots. Messages to the target shard may be lost, and proposals to the
/// shard's own log may be dropped, so both are repeated. Messages back off exponentially; proposals are repeated at a fixed interval.
/// </summary>
internal sealed class MoveRetries(MoveOptions options)
{
    private Instant _lastRequestAt; // Default means that the next request may be sent at once.
    private (ShardLogEntry Step, Instant At)? _lastProposal;

    /// <summary>The current pause before a request or a chunk of records is sent again.</summary>
    public double IntervalMs { get; private set; } = options.RetryMs;

    /// <summary>When the last request or the last proposal may be repeated, whichever is earlier.</summary>
    public Instant NextDue => Instant.Min(_lastRequestAt.PlusMs(IntervalMs), _lastProposal?.At.PlusMs(options.RetryMs) ?? Instant.Never);

    /// <summary>Doubles the interval, up to its maximum.</summary>
    public void BackOff() => IntervalMs = Math.Min(IntervalMs * 2, options.SlowRetryMs);

    /// <summary>Returns to the shortest interval.</summary>
    public void ResetBackoff() => IntervalMs = options.RetryMs;

    /// <summary>Lets the next request be sent without a pause.</summary>
    public void AllowRequestAtOnce() => _lastRequestAt = default;

    /// <summary>Records that a request is sent now. Returns false, and records nothing, if the last request is too recent.</summary>
    public bool TryBeginRequest(Instant now)
    {
        if (_lastRequestAt == default)
        {
            ResetBackoff();
        }
        else if (now.MsSince(_lastRequestAt) < IntervalMs)
        {
            return false;
        }
        else
        {
            BackOff();
        }

        _lastRequestAt = now;
        return true;
    }

    /// <summary>Records that a log entry is proposed now. Returns false if the same entry was proposed only a moment ago.</summary>
    public bool TryBeginProposal(ShardLogEntry step, Instant now)
    {
        if (_lastProposal is { } last && last.Step == step && now.MsSince(last.At) < options.RetryMs)
        {
            return false;
        }

        _lastProposal = (step, now);
        return true;
    }
}
