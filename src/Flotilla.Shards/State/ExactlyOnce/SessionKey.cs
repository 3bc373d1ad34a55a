using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Moves;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// Identifies a session in a shard's table. The shard opened the session itself, or it is a copy that arrived with
/// slots and serves only those (<see cref="MoveRules.SessionKeyOf"/>).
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
        var c = Lineage.CompareTo(other.Lineage);
        if (c == 0)
        {
            c = Origin.Value.CompareTo(other.Origin.Value);
        }

        return c == 0 ? Id.CompareTo(other.Id) : c;
    }
}
