namespace Flotilla.Client;

/// <summary>
/// Decides whether requests should avoid an endpoint. After a failure, the endpoint is avoided until it answers a probe in the background.
/// So a node that hangs delays only the first request, and not another one every few seconds. The caller passes in all times, in
/// milliseconds. Thread-safe.
/// </summary>
internal sealed class EndpointHealth
{
    private long _avoidUntil;
    private bool _needsProbe;
    private int _isProbeRunning;

    /// <summary>Whether other endpoints are currently preferred to this one.</summary>
    public bool IsSuspect(long now) => Volatile.Read(ref _needsProbe) || now < Volatile.Read(ref _avoidUntil);

    /// <summary>The endpoint works, but others are better until this time.</summary>
    public void Avoid(long until) => Volatile.Write(ref _avoidUntil, until);

    /// <summary>The endpoint did not answer. It may be probed from this time on.</summary>
    public void Failed(long probeAt)
    {
        Volatile.Write(ref _avoidUntil, probeAt);
        Volatile.Write(ref _needsProbe, true);
    }

    /// <summary>The endpoint has answered.</summary>
    public void Answered()
    {
        if (Volatile.Read(ref _needsProbe) || Volatile.Read(ref _avoidUntil) != 0)
        {
            Volatile.Write(ref _needsProbe, false);
            Volatile.Write(ref _avoidUntil, 0);
        }
    }

    /// <summary>True if the caller must probe the endpoint now, and then call <see cref="Probed"/>.</summary>
    public bool BeginsProbe(long now)
    {
        var isDue = Volatile.Read(ref _needsProbe) && now >= Volatile.Read(ref _avoidUntil);
        if (!isDue)
        {
            return false;
        }

        var wasRunning = Interlocked.Exchange(ref _isProbeRunning, 1) != 0;
        return !wasRunning;
    }

    /// <summary>The probe has ended; <see cref="Answered"/> or <see cref="Failed"/> says how.</summary>
    public void Probed() => Volatile.Write(ref _isProbeRunning, 0);
}
