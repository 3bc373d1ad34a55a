namespace Flotilla.Contracts;

/// <summary>Helpers that read times and jitter from a <c>TimeProvider</c>.</summary>
internal static class ClockReadings
{
    /// <summary>Milliseconds that never go back.</summary>
    public static long MonotonicMs(this TimeProvider time) => (long)(time.GetTimestamp() / (time.TimestampFrequency / 1000.0));

    /// <summary>Milliseconds since 1970.</summary>
    public static long UtcMs(this TimeProvider time) => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>
    /// A number from 0 to below 1 that spreads pauses. It is a hash of the time (Fibonacci hashing), so it differs between clients, and
    /// repeats on a clock that a test moves.
    /// </summary>
    public static double Jitter(this TimeProvider time) =>
        (unchecked((ulong)time.GetTimestamp() * 0x9E3779B97F4A7C15) >> 11) / (double)(1L << 53);
}
