using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State;

/// <summary>
/// Finds the records that need new versions after a forced recovery. The last entries in the surviving replica's log are <em>doubtful</em>:
/// they may never have been committed, so the lost replicas may have given the same versions to other writes (see <see cref="Renewal"/>).
/// One instance makes one <em>pass</em>, which visits a limited number of records.
/// <para>A record was written by a doubtful entry if its version has the slot's current epoch, and a counter that is a log index above
/// <c>after</c> and up to <c>last</c>. No other record matches: writes of the leaderless modes have clock-based counters far above all log
/// indexes, and records from other shards have earlier slot epochs. The mode epoch is not compared, because a doubtful entry may have
/// raised it. From <see cref="Primitives.FormatLevel.RenewedSlots"/> on, that is also true of the slot epoch, and <c>slots</c> is null. A
/// record from another shard may then get a new version needlessly, which only fails a compare-and-swap.</para>
/// </summary>
internal struct DoubtfulRecords(LogIndex after, LogIndex last, SlotEpochs? slots) : IRecordVisitor
{
    private const int RecordsPerPass = 4096;
    private const int BytesPerPass = 1 << 20;

    private int _visited;
    private long _doubtfulBytes;

    /// <summary>The keys of the doubtful records that this pass has found.</summary>
    public List<byte[]> Keys { get; } = [];

    /// <summary>The key at which this pass stopped, so that a large cache does not block the event loop; null if it did not stop.</summary>
    public byte[]? Next { get; private set; }

    public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        _visited++;
        if (_visited > RecordsPerPass || _doubtfulBytes >= BytesPerPass)
        {
            Next = key.ToArray();
            return false;
        }

        var isOfDoubtfulEntry = version.Counter > after.Value && version.Counter <= last.Value;
        if (isOfDoubtfulEntry && (slots is null || version.SlotEpoch == slots[Slot.Of(key)].Value))
        {
            Keys.Add(key.ToArray());
            _doubtfulBytes += value.Length;
        }

        return true;
    }
}
