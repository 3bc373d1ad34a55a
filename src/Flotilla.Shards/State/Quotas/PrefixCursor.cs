using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Redis.Collections;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Quotas;

/// <summary>A record with its size, as quotas count it.</summary>
internal readonly record struct SizedRecord(byte[] Key, Version Version, long Bytes);

/// <summary>Some records under a prefix.</summary>
/// <param name="Records">The records in the slots that the shard owns.</param>
/// <param name="Next">The key at which the next page begins; null at the end.</param>
/// <param name="WaitsForDisk">The next page was requested from the disk.</param>
internal sealed record PrefixPage(List<SizedRecord> Records, byte[]? Next, bool WaitsForDisk);

/// <summary>
/// Reads the keys and sizes of the records under a quota's prefix, page by page. It bypasses the cache. It also skips the hidden key range,
/// which holds internal records such as the pages of large collections.
/// </summary>
internal sealed class PrefixCursor(ChecksummedStore store, byte[] prefix)
{
    /// <summary>The maximum number of records that one page examines.</summary>
    public const int PageRecords = 512;

    private readonly RecordCursor _cursor = store.OpenCursor(
        new RecordSelection(static _ => true, HasValues: false) { End = Prefixes.Behind(prefix), HeadBytes = Root.MaxFieldBytes });

    public PrefixPage Read(byte[] from)
    {
        var visitor = new Visitor(prefix, store.Quotas.Slots);
        var firstOnDisk = _cursor.VisitKnown(from, ref visitor);
        return new PrefixPage(visitor.Records, visitor.Next ?? firstOnDisk, WaitsForDisk: firstOnDisk is not null);
    }

    private struct Visitor(byte[] prefix, SlotSet slots) : IRecordVisitor
    {
        private int _examined;

        public List<SizedRecord> Records { get; } = [];

        public byte[]? Next { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            if (!key.StartsWith(prefix))
            {
                return false;
            }

            if (HiddenRange.Contains(key))
            {
                Next = HiddenRange.Behind.ToArray();
                return false;
            }

            _examined++;
            if (_examined == PageRecords + 1)
            {
                Next = key.ToArray();
                return false;
            }

            if (slots.Contains(Slot.Of(key)))
            {
                // The cursor gives only the first bytes and the length of a value. A collection has its total size in those bytes.
                var bytes = key.Length + Root.SizeOf(RecordSelection.HeadOf(value), RecordSelection.LengthOf(value));
                Records.Add(new SizedRecord(key.ToArray(), version, bytes));
            }

            return true;
        }
    }
}
