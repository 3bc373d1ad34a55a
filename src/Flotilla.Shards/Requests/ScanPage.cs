using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Topology;

namespace Flotilla.Shards.Requests;

/// <summary>One page of a scan.</summary>
/// <param name="Code">The result code.</param>
/// <param name="Records">The records, in key order. The receiver owns their memory.</param>
/// <param name="More">There may be more records after the last one.</param>
public sealed record ScanPage(ResultCode Code, IReadOnlyList<Record> Records, bool More)
{
    /// <summary>
    /// The slots that the page covers: those that the shard owned in the state that was read. A slot may move between
    /// the pages of two shards. So pages of several shards are complete only if together they cover every slot.
    /// </summary>
    public SlotSet Slots { get; init; } = SlotSet.Empty;

    /// <summary>Why the replica has refused the page, if the code is not specific enough. Other nodes receive only its text.</summary>
    public Reason? Reason { get; init; }

    /// <summary>The number of all records in these slots, if it was asked for and is known without reading them.</summary>
    public long? Count { get; init; }

    /// <summary>
    /// Whether the scan found an expired record that a script may still renew. The scan must wait until that is decided.
    /// </summary>
    internal bool MeetsHold { get; init; }

    /// <summary>
    /// If it was asked for: an encoded <c>ShardMoment</c>, which identifies the state that was read. Empty in the modes
    /// quorum and async.
    /// </summary>
    public ReadOnlyMemory<byte> Moment { get; init; }

    /// <summary>
    /// For <see cref="ScanRequest.Keys"/>: a hash over the missing keys. If two pages have the same hash, those keys were missing for the
    /// whole time between the two reads.
    /// </summary>
    public ulong Absences { get; init; }

    /// <summary>The shard's wall time at the read, in Unix milliseconds. 0 in quorum and async.</summary>
    public long TimeMs { get; init; }

    /// <summary>The page for a client: its expiry times are wall times instead of log times.</summary>
    internal ScanPage InWallTime(ShardTime time) => time.OffsetMs == 0
        ? this
        : this with { Records = [.. Records.Select(record => record with { ExpiresAtMs = time.ToWall(record.ExpiresAtMs) })] };
}
