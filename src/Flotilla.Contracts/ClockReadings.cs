namespace Flotilla.Contracts;

/// <summary>Helpers that read times and jitter from a <c>TimeProvider</c>.</summary>
internal static class ClockReadings
{
    /// <summary>Milliseconds that never go back.</summary>
    public static long MonotonicMs(this TimeProvider time) => (long)(time.GetTimestamp() / (time.TimestampFrequency / 1000.0));

    /// <summary>Milliseconds since 1970.</summary>
    public static long UtcMs(this TimeProvider time) => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>
    /// A pseudorandom number from 0 to below 1, for spreading retry delays. It is a hash of the current time (Fibonacci hashing), so it
    /// differs between clients, but is reproducible with a test's fake clock.
    /// </summary>
    public static double Jitter(this TimeProvider time)
    {
        const ulong goldenRatio = 0x9E3779B97F4A7C15;
        const int bitsOfDouble = 53;
        var hash = unchecked((ulong)time.GetTimestamp() * goldenRatio);
        var topBits = hash >> (64 - bitsOfDouble);
        return topBits / (double)(1L << bitsOfDouble);
    }
}
