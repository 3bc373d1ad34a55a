using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// Keeps a shard's idempotency keys and sessions from expiring during an outage, so that a client can still retry its write afterwards.
/// Their lifetimes are measured in <em>log time</em>, the highest timestamp in the applied entries. A jump of log time between two entries
/// counts against a lifetime only up to a limit, called a <em>step</em>: a sixteenth of the lifetime, but at least 10 s.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>No entry deducts more than one step from a lifetime</b> (<see cref="StepMs"/>). If log time advances further, all lifetimes are
/// extended by the excess. So a write that was answered before an outage can be retried after it, however long the outage was. This also
/// covers suspended machines and jumps of the wall clock, without having to detect any of these cases.</item>
/// <item><b>All replicas decide identically</b>, since the outcome follows from the stamps, the tables and the format level, which is part
/// of the log. The tables hold plain log times, so snapshots, slot moves and backups need no special handling.</item>
/// <item><b>Idle time counts.</b> While a key is live, the leader appends a time entry before a step has elapsed (<see cref="NextMs"/>). So
/// a key expires on time on an idle shard, where its client may then reuse it, and expired keys do not fill the table. This takes about 20
/// entries after the last write with a key, whatever its lifetime. Sessions need no time entries: an expired session is never reused, and
/// few are open.</item>
/// <item><b>What has expired stays expired</b>, and keys expire in the same order as before. All expiry times shift by the same amount,
/// which is less than the advance of log time.</item>
/// <item><b>A write with an end time is still executed at most once.</b> It is executed only before that log time, which is never extended,
/// and its result is kept at least until then.</item>
/// <item><b>Keys and sessions that arrive with a slot start a new lifetime</b>, since the log times of two shards may differ by any amount.
/// They could otherwise be expired by the new shard's clock although they were live at the old shard.</item>
/// <item><b>In old entries</b>, below <see cref="ReplayRule.Outages"/>, any jump of log time expires keys and sessions.</item>
/// </list>
/// </remarks>
internal sealed class Lifetimes(SessionTable sessions, IdempotencyTable keys)
{
    private const long ShortestStepMs = 10_000;
    private const int StepsPerLifetime = 16;

    /// <summary>The group's format level.</summary>
    public int Level { get; set; } = FormatLevel.First;

    /// <summary>The most log time that one entry can deduct from a lifetime of this length.</summary>
    public static long StepMs(long lifeMs) => Math.Max(ShortestStepMs, lifeMs / StepsPerLifetime);

    /// <summary>The log time at which the leader must append a time entry, unless another entry comes first.</summary>
    public long NextMs(long logTimeMs) => keys.NextStepMs(logTimeMs);

    /// <summary>Advances the log time if <paramref name="toMs"/> is later. Returns the later of the two times.</summary>
    public long Advance(long fromMs, long toMs)
    {
        if (toMs <= fromMs)
        {
            return fromMs;
        }

        if (KnowsOutages)
        {
            keys.Skip(fromMs, toMs);
            sessions.Skip(fromMs, toMs);
        }

        return toMs;
    }

    /// <summary>Adds a key that arrived with its slot. Its lifetime starts again, if the format level allows that.</summary>
    public void Learn(int lane, in KeyRecord key, long logTimeMs) => keys.Learn(lane, in key, KnowsOutages ? logTimeMs : 0);

    /// <summary>The time of last use for a session that arrived with slots: now, if the format level allows a new lifetime.</summary>
    public long LastUseOf(CopiedSession session, long logTimeMs) => KnowsOutages ? logTimeMs : session.LastUsedMs;

    /// <summary>Removes expired keys and sessions, before an entry with this many commands is applied.</summary>
    public void RemoveExpired(long logTimeMs, int commands)
    {
        sessions.RemoveExpired(logTimeMs);
        keys.RemoveExpired(logTimeMs, commands);
    }

    private bool KnowsOutages => Level >= ReplayRule.Outages;
}
