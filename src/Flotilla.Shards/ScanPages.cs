using Flotilla.Data;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards;

/// <summary>Reads one page of an ordered scan out of a shard's records.</summary>
internal static class ScanPages
{
    /// <summary>The most records on one page.</summary>
    public const int MaxLimit = 10_000;

    /// <summary>
    /// The most bytes on a page, whatever the request says, because the pages of all concurrent scans must fit in memory.
    /// </summary>
    public const int MaxPageBytes = 4 << 20;

    private const int RecordOverheadBytes = 96;

    /// <summary>Copies the requested records, without those that have expired or belong to other slots.</summary>
    /// <returns>Null if records must come from the disk. A page is read at one moment, so it then begins again.</returns>
    public static ScanPage? Read(ChecksummedStore records, SlotSet slots, long logTimeMs, in ScanRequest request)
    {
        if (request.Limit is < 1 or > MaxLimit)
        {
            return new ScanPage(ResultCode.BadRequest, [], false);
        }

        var collector = new Collector(slots, logTimeMs, request);
        if (request.Keys is { } keys)
        {
            for (var i = 0; i < keys.Count; i++)
            {
                var key = keys[i];
                if (!records.Fetch(key.Span))
                {
                    _ = records.Fetch(keys.Take(i + ChecksummedStore.FetchedTogether)); // Not all, since the page may be full before.
                    return null;
                }

                if (records.TryGet(key.Span, out var record) && collector.Admits(key.Span, record.Value.Length, record.ExpiresAtMs))
                {
                    collector.Records.Add(record with { Key = key, Value = record.KeepValue() });
                }
                else if (collector.More)
                {
                    break;
                }
            }

            return new ScanPage(ResultCode.Ok, collector.Records, collector.More);
        }

        return records.VisitKnown(request.Prefix.Span, request.From.Span, ref collector) is null
            ? new ScanPage(ResultCode.Ok, collector.Records, collector.More) : null;
    }

    private struct Collector(SlotSet slots, long logTimeMs, ScanRequest request) : IRecordVisitor
    {
        private readonly int _maxBytes = Math.Min(request.MaxBytes, MaxPageBytes);
        private long _bytes;

        public List<Record> Records { get; } = new(request.Keys?.Count ?? 0);

        public bool More { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            if (Admits(key, value.Length, expiresAtMs))
            {
                // One array for key and value halves the allocations.
                var copy = new byte[key.Length + value.Length];
                key.CopyTo(copy);
                value.CopyTo(copy.AsSpan(key.Length));
                Records.Add(new Record(copy.AsMemory(0, key.Length), copy.AsMemory(key.Length), version, expiresAtMs));
            }

            return !More;
        }

        /// <summary>Whether a record is the next one of the page. Sets <see cref="More"/> if it would be, but the page is full.</summary>
        public bool Admits(ReadOnlySpan<byte> key, int valueBytes, long expiresAtMs)
        {
            if (StateMachine.IsExpired(expiresAtMs, logTimeMs) || !slots.Contains(Slot.Of(key)))
            {
                return false;
            }

            _bytes += key.Length + valueBytes + RecordOverheadBytes;
            More = Records.Count == request.Limit || (Records.Count > 0 && _bytes > _maxBytes);
            return !More;
        }
    }
}
