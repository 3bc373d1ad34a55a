namespace Flotilla.Shards;

/// <summary>Why a state machine stands in the middle of an entry. Steps that may pause are iterators, and yield this.</summary>
internal enum Pause
{
    /// <summary>It stands between two entries.</summary>
    None,

    /// <summary>It has done its share of <see cref="Work"/>.</summary>
    ForOthers,

    /// <summary>It has requested records from the disk.</summary>
    ForRecords,
}
