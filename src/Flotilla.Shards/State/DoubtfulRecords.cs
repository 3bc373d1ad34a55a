using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State;

/// <summary>
/// Records that this shard's log wrote after an entry. Their mode epochs may differ, since a renewal may be among these entries.
/// Records of register epochs have counters from a clock, far above all indexes, and those of other shards earlier slot epochs.
/// </summary>
internal struct DoubtfulRecords(LogIndex after, LogIndex last, SlotEpochs slots) : IRecordVisitor
{
    private const int RecordsPerPass = 4096;
    private const int BytesPerPass = 1 << 20;

    private int _visited;
    private long _doubtfulBytes;

    public List<byte[]> Keys { get; } = [];

    /// <summary>The key at which it has stopped, so that a large cache does not hold the loop up; or null.</summary>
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
