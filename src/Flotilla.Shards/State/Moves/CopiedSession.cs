using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// A copy of a client session that moves to another shard together with some slots, so that the new owner recognizes retries of writes that
/// the old owner has executed. It has the stored results of the session's writes to these slots.
/// <para>A move groups its slots into <em>lineages</em>: the slots of one lineage are served by the same sessions.</para>
/// </summary>
/// <param name="Lineage">The lineage of the move that it serves: its index in <see cref="ShardLogEntry.Receive.Lineages"/>.</param>
/// <param name="Origin">The group that opened the session.</param>
/// <param name="Id">The session's id in that group.</param>
/// <param name="Terms">The session's terms.</param>
/// <param name="LastUsedMs">The log time of its last use, at the source.</param>
/// <param name="Mark">The client has the results of all sequences below this one.</param>
internal sealed record CopiedSession(int Lineage, GroupId Origin, SessionId Id, SessionTerms Terms, long LastUsedMs, ulong Mark)
{
    /// <summary>Results of writes to the lineage's slots, by sequence. Only staging a chunk adds to them.</summary>
    public List<RecordedResult> Results { get; } = [];

    /// <summary>The sum of the digests of the session and its results.</summary>
    public UInt128 Digest()
    {
        var sum = ItemDigest.OfSession(this);
        foreach (var result in Results)
        {
            sum += ItemDigest.OfResult(this, in result);
        }

        return sum;
    }

    /// <summary>
    /// The sessions in a table that serve slots of one lineage, in order. These are the copies that arrived with the
    /// slots, and the shard's own sessions that were opened after the slots had last left it.
    /// </summary>
    /// <param name="table">The source shard's sessions.</param>
    /// <param name="lineage">The number under which the table holds the copies that arrived with the slots; 0 if none arrived.</param>
    /// <param name="leftAt">The log index at which the slots last left this shard; 0 if they never did.</param>
    /// <param name="ownGroup">The source shard's group.</param>
    /// <param name="slots">The slots. Only the results of writes to them are copied.</param>
    /// <param name="lineageInMove">The <see cref="Lineage"/> that the new copies get.</param>
    /// <param name="logTimeMs">The log time. Sessions that have expired by then are left out.</param>
    public static IEnumerable<CopiedSession> Of(
        SessionTable table, int lineage, LogIndex leftAt, GroupId ownGroup, SlotSet slots, int lineageInMove, long logTimeMs)
    {
        var found = new List<CopiedSession>();

        // In the table, lineage 0 holds the shard's own sessions.
        Add(table.Of(0), found, s => s.Key.Id.Index > leftAt, ownGroup, slots, lineageInMove, logTimeMs);
        if (lineage != 0)
        {
            Add(table.Of(lineage), found, _ => true, ownGroup, slots, lineageInMove, logTimeMs);
        }

        return found;
    }

    private static void Add(
        ReadOnlySpan<Session> sessions, List<CopiedSession> to, Func<Session, bool> servesSlots,
        GroupId ownGroup, SlotSet slots, int lineageInMove, long logTimeMs)
    {
        foreach (var session in sessions)
        {
            if (session.DueMs <= logTimeMs || !servesSlots(session))
            {
                continue;
            }

            var origin = session.Key.Lineage == 0 ? ownGroup : session.Key.Origin;
            var copy = new CopiedSession(lineageInMove, origin, session.Key.Id, session.Terms, session.LastUsedMs, session.Mark);
            foreach (ref readonly var result in session.Results)
            {
                if (slots.Contains(result.Slot))
                {
                    copy.Results.Add(result);
                }
            }

            to.Add(copy);
        }
    }
}
