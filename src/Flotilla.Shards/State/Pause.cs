namespace Flotilla.Shards.State;

/// <summary>Why a state machine stands in the middle of an entry. Steps that may pause are iterators, and yield this.</summary>
public enum Pause
{
    /// <summary>It stands between two entries.</summary>
    None,

    /// <summary>It has done its share of <c>Work</c>.</summary>
    ForOthers,

    /// <summary>It has requested records from the disk.</summary>
    ForRecords,

    /// <summary>A script has asked other nodes how many subscribers a channel has.</summary>
    ForSubscribers,
}
