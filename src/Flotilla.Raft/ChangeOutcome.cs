namespace Flotilla.Raft;

/// <summary>The result of a request to change the configuration.</summary>
public enum ChangeOutcome
{
    /// <summary>Appended. This leader or the next one completes the change.</summary>
    Accepted = 0,

    /// <summary>The configuration is already as requested.</summary>
    AlreadyDone = 1,

    /// <summary>This replica does not lead.</summary>
    NotLeader = 2,

    /// <summary>This leader has not committed an entry of its term yet, or is handing over: retry shortly.</summary>
    NotReady = 3,

    /// <summary>The previous change is not complete: retry after it.</summary>
    ChangeUnderWay = 4,

    /// <summary>Another data directory is the member with this node id: remove it first.</summary>
    MembershipIsTaken = 5,

    /// <summary>The last voter can't be removed.</summary>
    LastVoter = 6,

    /// <summary>The group already has the maximum number of members.</summary>
    TooManyMembers = 7,

    /// <summary>The members are frozen (<see cref="Raft.HoldsMembers"/>), and nothing has changed: retry.</summary>
    HeldBack = 8,

    /// <summary>A member cannot read the format level (<see cref="Raft.WhoCannotRead"/>).</summary>
    CannotRead = 9,

    /// <summary>A recovery has shut out this data directory. The node can join with an empty one.</summary>
    ShutOut = 10,
}
