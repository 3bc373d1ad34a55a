namespace Flotilla.Shards.State;

/// <summary>Why a state machine has paused in the middle of an entry. Steps that may pause are iterators that yield this value.</summary>
public enum Pause
{
    /// <summary>The state machine is not paused: it is between two entries.</summary>
    None,

    /// <summary>The state machine has used up its budget of <c>Work</c>, and yields to other tasks.</summary>
    ForOthers,

    /// <summary>The state machine is waiting for records that it has requested from the disk.</summary>
    ForRecords,

    /// <summary>A script has asked other nodes how many subscribers a channel has.</summary>
    ForSubscribers,
}
