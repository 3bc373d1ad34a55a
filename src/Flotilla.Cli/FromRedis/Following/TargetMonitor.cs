using Flotilla.Backup.Rebuild;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>Ends a <see cref="FollowSession"/> with a <see cref="Gap"/> if Flotilla may have lost writes during it. Thread-safe.</summary>
/// <param name="atStart">Flotilla's state before the session has compared anything.</param>
/// <param name="retries">Prints messages.</param>
internal sealed class TargetMonitor(TargetState atStart, CopyRetries retries)
{
    private TargetState _latest = atStart;

    /// <summary>Flotilla's state before the session has compared anything.</summary>
    public TargetState AtStart { get; } = atStart;

    /// <summary>Takes a new state.</summary>
    /// <exception cref="CopyException">There was a gap, or the state is that of another cluster.</exception>
    public void Check(TargetState now)
    {
        now.ThrowIfOtherCluster(AtStart);

        // A quota or a mode may have come and gone since the start, so each state is also compared with the one before it.
        var previous = Interlocked.Exchange(ref _latest, now);
        if ((now.FindLossSince(previous) ?? now.FindLossSince(AtStart)) is { } loss)
        {
            throw Gap.Because(loss);
        }

        if (previous.AsyncShard is null && now.AsyncShard is { } shard)
        {
            retries.Say($"warning: {shard}. Switch to the mode raft before you switch over");
        }
    }
}
