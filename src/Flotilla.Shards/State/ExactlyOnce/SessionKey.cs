using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Moves;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// Identifies a client session in a shard's <see cref="SessionTable"/>. Either the shard has opened the session itself, or the session is a
/// copy that arrived when slots moved here from another shard. A copy deduplicates only the writes to the slots that it arrived with
/// (<see cref="MoveRules.SessionKeyOf"/>).
/// </summary>
/// <param name="Lineage">0 for the shard's own sessions; otherwise a number for the slots that the copy arrived with.</param>
/// <param name="Origin">The group that opened the session; none for the shard's own.</param>
/// <param name="Id">The session's id in that group.</param>
internal readonly record struct SessionKey(int Lineage, GroupId Origin, SessionId Id) : IComparable<SessionKey>
{
    /// <summary>The key of a session that this shard opened.</summary>
    public static SessionKey Own(SessionId id) => new(0, default, id);

    /// <summary>The shard's own sessions come first, by age, then copies by lineage.</summary>
    public int CompareTo(SessionKey other)
    {
        var order = Lineage.CompareTo(other.Lineage);
        if (order == 0)
        {
            order = Origin.Value.CompareTo(other.Origin.Value);
        }

        return order == 0 ? Id.CompareTo(other.Id) : order;
    }
}
