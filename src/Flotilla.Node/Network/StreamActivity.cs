using Flotilla.Raft;

namespace Flotilla.Node.Network;

/// <summary>When something last arrived on one stream, and whether its silence since then is suspicious. Thread-safe.</summary>
/// <param name="events">Reports the event loop lag of this process.</param>
internal sealed class StreamActivity(IPeerEvents events)
{
    /// <summary>The longest silence that overload can excuse.</summary>
    private const int MaxSilenceMs = 10_000;

    private long _lastHeardUs = NodeClock.Now.Microseconds;
    private long _suspectedAtUs;

    /// <summary>When something last arrived.</summary>
    public Instant LastHeard => new(Volatile.Read(ref _lastHeardUs));

    /// <summary>The event loop lag that the other side has last reported, in milliseconds.</summary>
    public int PeerLoopLagMs { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>When the stream was last pinged because it was silent. Only the <see cref="StreamMonitor"/> uses this.</summary>
    public Instant ProbedAt { get; set; }

    /// <summary>Nothing has arrived since a request waited for an answer in vain.</summary>
    public bool IsSuspect => Volatile.Read(ref _suspectedAtUs) > Volatile.Read(ref _lastHeardUs);

    /// <summary>Records that a frame has arrived.</summary>
    public void NoteHeard() => Volatile.Write(ref _lastHeardUs, NodeClock.Now.Microseconds);

    /// <summary>Reports that a request waited for an answer in vain, and nothing else arrived meanwhile.</summary>
    public void Suspect() => Volatile.Write(ref _suspectedAtUs, NodeClock.Now.Microseconds);

    /// <summary>
    /// Whether nothing has arrived for this many milliseconds. While the event loops of either process lag, a longer silence is tolerated,
    /// because a new connection would only add to the overload.
    /// </summary>
    public bool IsSilent(double ms)
    {
        var silenceMs = NodeClock.Now.MsSince(LastHeard);
        var excusedMs = Math.Min(4 * Math.Max(PeerLoopLagMs, events.LoopLagMs), MaxSilenceMs);
        return silenceMs > Math.Max(ms, excusedMs);
    }
}
