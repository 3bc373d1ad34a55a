using Flotilla.Raft;

namespace Flotilla.Storage.Segments;

/// <summary>
/// A Raft group that still needs the oldest segment file of the write-ahead log. Segments are recycled oldest first, so the group keeps
/// all later segments alive too, until it <i>releases</i> (gives up) its records there. These are Raft entries, and <i>register
/// records</i>, which hold the writes of the modes <c>quorum</c> and <c>async</c>.
/// </summary>
/// <param name="Group">The group.</param>
/// <param name="Through">
/// The group's last entry in the oldest segment; 0 if it has none there. The group must release its entries up to here.
/// </param>
/// <param name="SegmentsBehind">The number of later segments, including the current one; at least 1.</param>
/// <param name="Registers">
/// The number of the group's last register record in the oldest segment; 0 if it has none there. The group must release its register
/// records up to here.
/// </param>
/// <param name="Bytes">The approximate size of all entries that the group keeps, in all segments.</param>
/// <param name="Segment">The sequence number of the oldest segment.</param>
public readonly record struct SegmentPin(
    GroupId Group,
    LogIndex Through,
    int SegmentsBehind,
    ulong Registers = 0,
    long Bytes = 0,
    ulong Segment = 0);
