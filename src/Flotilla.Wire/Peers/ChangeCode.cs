namespace Flotilla.Wire.Peers;

/// <summary>
/// The outcome of an administrative request (a <i>change</i>, see <see cref="ChangeKind"/>), such as adding a member to a shard. The
/// values are sent between nodes, so they are explicit and append-only.
/// </summary>
public enum ChangeCode : byte
{
    /// <summary>Done and committed.</summary>
    Done = 0,

    /// <summary>Begun, and continues by itself. The same request returns the progress.</summary>
    UnderWay = 1,

    /// <summary>The receiver does not lead: nothing was changed.</summary>
    NotLeader = 2,

    /// <summary>The leader has not committed anything yet, or is handing over leadership: retry soon.</summary>
    NotReady = 3,

    /// <summary>Another change is under way: nothing was changed.</summary>
    Busy = 4,

    /// <summary>Another data directory of this node is the member: nothing was changed.</summary>
    MembershipIsTaken = 5,

    /// <summary>The last voter can't be removed.</summary>
    LastVoter = 6,

    /// <summary>The shard has the highest allowed number of members.</summary>
    TooManyMembers = 7,

    /// <summary>The leader has no stream with the node: nothing was changed.</summary>
    Unreachable = 8,

    /// <summary>The remaining voters would have no majority, since too many of them are down: nothing was changed.</summary>
    WouldStop = 9,

    /// <summary>The node or the shard is unknown.</summary>
    Unknown = 10,

    /// <summary>The change is not possible in the shard's present state; nothing was changed.</summary>
    Refused = 11,

    /// <summary>Another node answers at the address: nothing was changed.</summary>
    WrongNode = 12,

    /// <summary>The node at the address belongs to another cluster: nothing was changed.</summary>
    OtherCluster = 13,

    /// <summary>The node takes replicas of another shard only: nothing was changed.</summary>
    OtherShard = 14,

    /// <summary>
    /// The change needs a higher format level, which the shard reaches only when the upgrade is finished: nothing was changed.
    /// </summary>
    NeedsUpgrade = 15,
}
