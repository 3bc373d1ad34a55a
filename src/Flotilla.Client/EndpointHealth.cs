namespace Flotilla.Client;

/// <summary>
/// Whether requests should go to an endpoint or to another one. After a failure the endpoint must answer a probe, so that a node that
/// hangs or a machine that is gone holds up one request and not one every few seconds. Has no clock: times are milliseconds.
/// Thread-safe.
/// </summary>
internal sealed class EndpointHealth
{
    private long _avoidUntil;
    private bool _mustAnswer;
    private int _isProbed;

    /// <summary>Whether other endpoints are currently preferred to this one.</summary>
    public bool IsSuspect(long now) => Volatile.Read(ref _mustAnswer) || now < Volatile.Read(ref _avoidUntil);

    /// <summary>The endpoint works, but others are better until this time.</summary>
    public void Avoid(long until) => Volatile.Write(ref _avoidUntil, until);

    /// <summary>The endpoint did not answer. It may be probed from this time on.</summary>
    public void Failed(long probeAt)
    {
        Volatile.Write(ref _avoidUntil, probeAt);
        Volatile.Write(ref _mustAnswer, true);
    }

    /// <summary>The endpoint has answered.</summary>
    public void Answered()
    {
        if (Volatile.Read(ref _mustAnswer) || Volatile.Read(ref _avoidUntil) != 0)
        {
            Volatile.Write(ref _mustAnswer, false);
            Volatile.Write(ref _avoidUntil, 0);
        }
    }

    /// <summary>True if the caller must probe the endpoint now, and then call <see cref="Probed"/>.</summary>
    public bool BeginsProbe(long now) =>
        Volatile.Read(ref _mustAnswer) && now >= Volatile.Read(ref _avoidUntil) && Interlocked.Exchange(ref _isProbed, 1) == 0;

    /// <summary>The probe has ended; <see cref="Answered"/> or <see cref="Failed"/> says how.</summary>
    public void Probed() => Volatile.Write(ref _isProbed, 0);
}
