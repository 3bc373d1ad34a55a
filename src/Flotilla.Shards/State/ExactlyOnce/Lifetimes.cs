using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// The lives of a shard's idempotency keys and sessions: how much of the log time counts against them. Time in which the shard
/// served nobody does not, apart from some seconds.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>No entry takes more than a step from a life</b> (<see cref="StepMs"/>). If log time moves further, all lives end later
/// by the rest. So a write that was answered before an outage can be repeated after it, however long it was. The same holds for
/// machines that were suspended, and for a wall clock that leaps. None of them has to be recognized as such.</item>
/// <item><b>All replicas decide alike</b>, since this follows from the stamps, the tables and the format level, which is part of
/// the log. The tables hold plain log times. So snapshots, moves of slots and backups need to know nothing of it.</item>
/// <item><b>Idle time counts.</b> While a key lives, the leader enters the time before a step is over (<see cref="NextMs"/>). So a
/// key ends in time on an idle shard, where its client may then use it again, and ended keys do not fill the table. These are
/// about 20 entries after the last write with a key, whatever its life. Sessions need none: no ended session is used again, and
/// few are open.</item>
/// <item><b>What has ended stays ended</b>, and keys end in the same order as before. All ends move by the same time, which is less
/// than log time moves.</item>
/// <item><b>A write with an end time stays at most once.</b> It is executed only before that log time, which does not wait, and
/// its result is kept at least until then.</item>
/// <item><b>What arrives with a slot lives anew</b>, since the log times of two shards may differ by any time. It may then have ended by
/// the clock of its new shard, although it lived at the old one.</item>
/// <item><b>Below <see cref="FormatLevel.Outages"/></b>, the group may have members of earlier releases, where any jump of log time
/// ends keys and sessions. So it does everywhere. But each replica remembers the keys that such a jump ended, beside the state, and
/// answers retries from there. Snapshots do not contain these.</item>
/// </list>
/// </remarks>
internal sealed class Lifetimes(SessionTable sessions, IdempotencyTable keys)
{
    private const long ShortestStepMs = 10_000;
    private const int StepsOfLongLife = 16;

    private readonly IdempotencyTable _outlived = new(); // by 7, not part of the state

    /// <summary>The group's format level.</summary>
    public int Level { get; set; } = FormatLevel.First;

    /// <summary>The most log time that one entry takes from a life of this length.</summary>
    public static long StepMs(long lifeMs) => Math.Max(ShortestStepMs, lifeMs / StepsOfLongLife);

    /// <summary>The log time at which the leader must enter the time, unless another entry comes before.</summary>
    public long NextMs(long logTimeMs) => keys.NextStepMs(logTimeMs);

    /// <summary>Log time moves, if <paramref name="toMs"/> is later. Returns the later one.</summary>
    public long Advance(long fromMs, long toMs)
    {
        if (toMs <= fromMs)
        {
            return fromMs;
        }

        _outlived.Skip(fromMs, toMs);
        if (KnowsOutages)
        {
            keys.Skip(fromMs, toMs);
            sessions.Skip(fromMs, toMs);
        }
        else
        {
            keys.CopyOutlived(fromMs, toMs, _outlived);
        }

        return toMs;
    }

    /// <summary>Adds a key that arrived with its slot.</summary>
    public void Learn(int lane, in KeyRecord key, long logTimeMs) => keys.Learn(lane, in key, KnowsOutages ? logTimeMs : 0);

    /// <summary>The last use of a session that arrived with slots.</summary>
    public long LastUseOf(CopiedSession session, long logTimeMs) => KnowsOutages ? logTimeMs : session.LastUsedMs;

    /// <summary>Removes what has ended, before an entry with this many commands.</summary>
    public void RemoveExpired(long logTimeMs, int commands)
    {
        sessions.RemoveExpired(logTimeMs);
        keys.RemoveExpired(logTimeMs, commands);
        _outlived.RemoveExpired(logTimeMs, commands);
    }

    /// <summary>Finds the result of a write whose key has ended only because of a jump of log time.</summary>
    public bool TryRecallOutlived(WriteIdentity.ByKey once, in Command command, Slot slot, long logTimeMs, out CommandResult answer) =>
        _outlived.TryRecall(once, in command, slot, logTimeMs, out answer);

    private bool KnowsOutages => Level >= FormatLevel.Outages;
}
