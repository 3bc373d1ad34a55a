namespace Flotilla.Primitives;

/// <summary>
/// Converts between a shard's two clocks. Its <b>log time</b> (<see cref="LogTime"/>) never decreases, and decides when records expire. Its
/// <b>wall time</b> is what clients give and see. Both count milliseconds since the Unix epoch. They are equal until the system clocks of a
/// majority of the voters are stepped, and always equal in old entries. The shard is <em>set back</em> when its
/// wall time steps backwards.
/// <para>That matters to idempotency keys. Each has an <em>end time</em>: the wall time until which its client may retry the write, and
/// after which the stored result may be deleted. This struct is part of the replicated state; <c>LogClock</c> has the invariants.</para>
/// </summary>
/// <param name="OffsetMs">The log time minus the wall time.</param>
/// <param name="SetBackFromMs">The wall time from which the shard was last set back; 0 if it never was.</param>
/// <param name="SetBackByMs">How far it was set back then.</param>
public readonly record struct ShardTime(long OffsetMs, long SetBackFromMs, long SetBackByMs)
{
    /// <summary>A system clock that jumps by more than this counts as stepped. The log time simply follows smaller changes.</summary>
    public const long StepMs = 2000;

    /// <summary>A retry that is at most this much later than its end time is never executed twice, however the clocks are set.</summary>
    public const long LateRetryMs = 60_000;

    /// <summary>The furthest that the end time of an idempotency key may lie ahead of the shard's time.</summary>
    private const long LongestKeyLifeMs = 3_600_000;

    /// <summary>How much longer the stored results of idempotency keys must live after the shard was set back.</summary>
    /// <remarks>
    /// A client with a correct clock retries until the corrected wall time reaches the key's end time, so the result must usually live
    /// longer by the whole step. The exception is a shard that was ahead by more than the longest life of a key. That shard has refused the
    /// keys of all such clients as expired, so its stored results belong to clients whose clocks were wrong too.
    /// </remarks>
    public static long KeyExtensionMs(long setBackByMs) => setBackByMs <= LongestKeyLifeMs ? setBackByMs : LateRetryMs;

    /// <summary>
    /// Adds to a time, and clamps the result to the range from 1 to <see cref="long.MaxValue"/>. Special values are returned unchanged:
    /// times that are not positive (0 means never), and <see cref="long.MaxValue"/>.
    /// </summary>
    public static long Shift(long timeMs, long byMs)
    {
        if (byMs == 0 || timeMs is <= 0 or long.MaxValue)
        {
            return timeMs;
        }

        return byMs > long.MaxValue - timeMs ? long.MaxValue : Math.Max(1, timeMs + byMs);
    }

    /// <summary>The wall time for a log time.</summary>
    public long ToWall(long logTimeMs) => Shift(logTimeMs, -OffsetMs);

    /// <summary>The log time for a wall time.</summary>
    public long ToLog(long wallMs) => Shift(wallMs, OffsetMs);

    /// <summary>Returns the state after the offset has changed at the given log time.</summary>
    public ShardTime WithOffset(long offsetMs, long logTimeMs)
    {
        var next = this with { OffsetMs = offsetMs };
        var isSetBack = offsetMs > OffsetMs; // The wall time is the log time minus the offset.
        return isSetBack ? next.SetBackFrom(ReachedMs(logTimeMs), logTimeMs) : next;
    }

    /// <summary>
    /// Records that the shard was set back from <paramref name="wallMs"/>. Also used when the shard receives slots from another shard that
    /// had already reached that wall time.
    /// </summary>
    public ShardTime SetBackFrom(long wallMs, long logTimeMs) =>
        this with { SetBackFromMs = wallMs, SetBackByMs = wallMs - ToWall(logTimeMs) };

    /// <summary>The highest wall time that the shard has reached lately. Results of writes with earlier end times may be deleted.</summary>
    public long ReachedMs(long logTimeMs) => WasJustSetBack(ToWall(logTimeMs)) ? SetBackFromMs : ToWall(logTimeMs);

    /// <summary>
    /// The wall time that the end time of an idempotency key is compared with. An end time that had passed before the shard was set back
    /// stays in the past, because the result of its write may have been deleted.
    /// </summary>
    /// <param name="untilMs">The end time, a wall time.</param>
    /// <param name="lifeMs">How far in the future the end time may be.</param>
    /// <param name="logTimeMs">The present log time.</param>
    public long WallTimeForKey(long untilMs, long lifeMs, long logTimeMs)
    {
        var wallMs = ToWall(logTimeMs);
        if (!WasJustSetBack(wallMs))
        {
            return wallMs;
        }

        // Only end times after this one need protection against a second execution (see LateRetryMs).
        var protectedAfterMs = SetBackFromMs - LateRetryMs;
        var isProtected = untilMs > protectedAfterMs;

        // After a larger step, such an end time lies too far in the future to be accepted anyway.
        var isWithinKeyLife = protectedAfterMs - wallMs <= lifeMs;
        return isProtected && isWithinKeyLife ? SetBackFromMs : wallMs;
    }

    /// <summary>
    /// The time since a stored wall time, such as the delivery of a stream's entry. A stored time that is in the future was taken before
    /// the shard was set back.
    /// </summary>
    public long ElapsedSince(long storedWallMs, long logTimeMs)
    {
        var elapsedMs = ToWall(logTimeMs) - storedWallMs;
        var wasStoredBeforeSetBack = elapsedMs < -StepMs;
        return Math.Max(0, wasStoredBeforeSetBack ? elapsedMs + SetBackByMs : elapsedMs);
    }

    /// <summary>
    /// Whether the shard was set back less than <see cref="LateRetryMs"/> ago, and has not yet caught up with its earlier wall time.
    /// </summary>
    private bool WasJustSetBack(long wallMs)
    {
        var setBackToMs = SetBackFromMs - SetBackByMs;
        return wallMs < SetBackFromMs && wallMs < setBackToMs + LateRetryMs;
    }
}
