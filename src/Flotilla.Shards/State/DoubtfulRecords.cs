using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State;

/// <summary>
/// Collects the records that this shard's log wrote after a given entry. Their mode epochs may differ, since a renewal may be among these
/// entries. Other records cannot be mistaken for them: records from register epochs have clock-based counters far above all log indexes,
/// and records from other shards have earlier slot epochs.
/// </summary>
internal struct DoubtfulRecords(LogIndex after, LogIndex last, SlotEpochs slots) : IRecordVisitor
{
    private const int RecordsPerPass = 4096;
    private const int BytesPerPass = 1 << 20;

    private int _visited;
    private long _doubtfulBytes;

    public List<byte[]> Keys { get; } = [];

    /// <summary>The key at which this pass stopped, so that a large cache does not block the event loop; null if it did not stop.</summary>
    public byte[]? Next { get; private set; }

    public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        if (++_visited > RecordsPerPass || _doubtfulBytes >= BytesPerPass)
        {
            Next = key.ToArray();
            return false;
        }

        if (version.Counter > after.Value && version.Counter <= last.Value && version.SlotEpoch == slots[Slot.Of(key)].Value)
        {
            Keys.Add(key.ToArray());
            _doubtfulBytes += value.Length;
        }

        return true;
    }
}
