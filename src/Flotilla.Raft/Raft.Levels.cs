using Flotilla.Primitives;
using Flotilla.Raft.Membership;

namespace Flotilla.Raft;

/// <content>
/// Rolling upgrades (docs/operate/upgrade.md). The <i>format level</i> of a log says which formats and features its entries may use. The
/// level stays at its old value while members of two releases form one group, and an operator raises it to end the upgrade.
/// <list type="number">
/// <item>The configuration names the level of the log. Entries that need a level come after the entry that raised it.</item>
/// <item>A leader raises the level only after every member, including learners, has said that it can read it. Configurations
/// change one at a time, so no leader can add a member between that check and the entry. Each configuration inherits the level of
/// the previous one, so the level never decreases.</item>
/// <item>A process that cannot read the level rejects the entry that raises it (<see cref="IsWellFormed"/>), and so all later
/// entries (Log Matching). A replica therefore never holds entries that it cannot read, even if an operator downgrades its
/// process at that moment.</item>
/// <item>A snapshot holds committed entries only. A node that has committed a level does not connect to a process that cannot
/// read it, and does not accept it as a new member. The host takes care of both.</item>
/// <item>A log below <see cref="FormatLevel.Oldest"/> is <i>converted</i>: its leader raises it to that level without asking anybody
/// (<see cref="Convert"/>). That is safe because the host connects to no process that cannot read that level.</item>
/// </list>
/// </content>
public sealed partial class Raft
{
    /// <summary>The highest format level that new entries of this log may use.</summary>
    public int Level => Configuration.Level;

    private bool IsConverted => Level >= FormatLevel.Oldest;

    /// <summary>
    /// The members that cannot read a level. The level cannot be raised while there are any. <paramref name="readers"/> says whether
    /// another node's process can read the level; for this replica, <see cref="RaftOptions.NewestLevel"/> decides.
    /// </summary>
    public IReadOnlyList<NodeId> WhoCannotRead(int level, Func<NodeId, bool> readers) =>
        [
            .. Configuration.Members
                .Select(static member => member.Id)
                .Where(id => id == _self ? level > _options.NewestLevel : !readers(id))
        ];

    /// <summary>Raises a log of an old format level to the oldest level that is served, if this replica leads.</summary>
    public ChangeOutcome Convert(Instant now) => RaiseLevel(FormatLevel.Oldest, static _ => true, now);

    /// <summary>Raises the format level of the log, if this replica leads and every member can read the level.</summary>
    /// <param name="level">The new level. Nothing changes if it is not above the current one.</param>
    /// <param name="readers">Whether a node's process has said that it can read this level.</param>
    /// <param name="now">The time.</param>
    public ChangeOutcome RaiseLevel(int level, Func<NodeId, bool> readers, Instant now)
    {
        _now = now;
        var outcome = MayChange();
        if (outcome != ChangeOutcome.Accepted)
        {
            return outcome;
        }

        if (level <= Configuration.Level)
        {
            return ChangeOutcome.AlreadyDone;
        }

        if (WhoCannotRead(level, readers).Count > 0)
        {
            return ChangeOutcome.CannotRead;
        }

        return Change(Configuration.AtLevel(level));
    }
}
