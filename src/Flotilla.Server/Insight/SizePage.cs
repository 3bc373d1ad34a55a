using Flotilla.Contracts.Http;
using Flotilla.Data;
using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Topology;

namespace Flotilla.Server.Insight;

/// <summary>
/// Requests the sizes under a prefix, starting at a key. Keys are grouped by the segment after their first <c>Depth</c> bytes.
/// </summary>
internal sealed record SizeQuestion(int Shard, byte[] Prefix, byte[] From, int Depth, int Limit);

/// <summary>
/// One page of the report on what uses the space (<c>GET /sizes</c>). For a range of a shard's keys, it has the totals, the largest
/// prefixes and the largest records. <c>Next</c> is the key at which the next page begins; null after the last page.
/// </summary>
internal sealed record SizePage(SizesDocument Sizes, byte[]? Next)
{
    /// <summary>The most prefixes that a page, or a sum of pages, keeps.</summary>
    public const int MaxPrefixes = 2000;

    private const string TooMany = "There are too many prefixes to count all. The total is right, but a row may be too low or missing.";

    // Reading a page pins a disk snapshot and the changes in memory, so a page must be finished quickly.
    private const int PageBytes = 64 << 20;
    private const int RecordCost = 128; // Counted for each record in addition to its bytes, so that tiny records also fill a page.

    /// <summary>Reads a page. It may block.</summary>
    public static SizePage Read(IRecordView records, SlotSet slots, SizeQuestion question, int pageBytes = PageBytes)
    {
        var counter = new Counter(slots, question, pageBytes);
        _ = records.VisitVisible(question.Prefix, question.From, ref counter);
        return counter.Finish();
    }

    /// <summary>Adds up the sizes of two ranges, and keeps the <c>limit</c> largest records.</summary>
    public static SizesDocument Sum(SizesDocument a, SizesDocument b, int limit)
    {
        var prefixes = a.Prefixes.Concat(b.Prefixes).GroupBy(static row => (row.Prefix, row.PrefixBase64))
            .Select(static same => same.Aggregate(static (x, y) => x with { Keys = x.Keys + y.Keys, Bytes = x.Bytes + y.Bytes }))
            .OrderByDescending(static row => row.Bytes).ToList();
        var largest = a.Largest.Concat(b.Largest).OrderByDescending(static record => record.Bytes).Take(limit);
        string[] newWarnings = prefixes.Count > MaxPrefixes ? [TooMany] : [];
        var warnings = a.Warnings.Concat(b.Warnings).Union(newWarnings, StringComparer.Ordinal);
        return new(a.Keys + b.Keys, a.Bytes + b.Bytes, [.. prefixes.Take(MaxPrefixes)], [.. largest], [.. warnings]);
    }

    /// <summary>Counts the records of a page. Keys arrive in order, so only one prefix is counted at a time.</summary>
    private struct Counter(SlotSet slots, SizeQuestion question, int pageBytes) : IRecordVisitor
    {
        private readonly PriorityQueue<PrefixSize, long> _prefixes = new();
        private readonly PriorityQueue<KeySize, long> _largest = new();
        private (byte[] Prefix, long Keys, long Bytes) _group = ([], 0, 0);
        private (long Keys, long Bytes, long Prefixes) _total;
        private long _readBytes;
        private byte[]? _next;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
        {
            if (_readBytes >= pageBytes)
            {
                _next = key.ToArray();
                return false;
            }

            _readBytes += RecordCost + key.Length + value.Length;
            if (slots.Contains(Slot.Of(key)))
            {
                // The record of a collection stores the total size of its elements, so the elements are not read.
                Count(key, RecordTypes.Of(value), key.Length + Root.SizeOf(value, value.Length));
            }

            return true;
        }

        public SizePage Finish()
        {
            BeginGroup([]); // Adds the last group to the totals.
            string[] warnings = _total.Prefixes > MaxPrefixes ? [TooMany] : [];
            return new(new(_total.Keys, _total.Bytes, RowsOf(_prefixes), RowsOf(_largest), warnings), _next);
        }

        private static T[] RowsOf<T>(PriorityQueue<T, long> largest) => [.. largest.UnorderedItems.Select(static row => row.Element)];

        // Each queue is a min-heap of the largest rows so far. Returns whether a row of this size belongs in the queue, and in that case
        // removes the smallest row if the queue is full.
        private static bool TryMakeSpace<T>(PriorityQueue<T, long> largest, int capacity, long bytes)
        {
            if (largest.Count < capacity)
            {
                return true;
            }

            if (!largest.TryPeek(out _, out var smallestBytes) || smallestBytes >= bytes)
            {
                return false;
            }

            _ = largest.Dequeue();
            return true;
        }

        private void Count(ReadOnlySpan<byte> key, RecordType type, long bytes)
        {
            var prefix = PrefixOf(key);
            if (!prefix.SequenceEqual(_group.Prefix))
            {
                BeginGroup(prefix);
            }

            _group.Keys++;
            _group.Bytes += bytes;
            if (TryMakeSpace(_largest, question.Limit, bytes))
            {
                var shownKey = Shown.Cut(key);
                _largest.Enqueue(new KeySize(Shown.Text(shownKey), Shown.Base64(shownKey), RecordTypes.NameOf(type), bytes), bytes);
            }
        }

        // The prefix under which a key is counted: that of its Redis database, or else the key up to the first separator after Depth.
        // Empty if there is no such separator. The key then counts towards the total, but towards no prefix.
        private readonly ReadOnlySpan<byte> PrefixOf(ReadOnlySpan<byte> key)
        {
            var databaseBytes = RedisDatabase.PrefixLength(key);
            if (databaseBytes > question.Depth)
            {
                return key[..databaseBytes];
            }

            var separator = key[question.Depth..].IndexOfAny(":/"u8);
            return separator >= 0 ? key[..(question.Depth + separator + 1)] : [];
        }

        // Adds the current group, a run of keys with one prefix, to the totals and the rows. Then begins a group for the next prefix.
        private void BeginGroup(ReadOnlySpan<byte> next)
        {
            var (prefix, keys, bytes) = _group;
            _total.Keys += keys;
            _total.Bytes += bytes;
            _total.Prefixes += prefix.Length > 0 ? 1 : 0;
            _group = (next.ToArray(), 0, 0);
            if (prefix.Length > 0 && TryMakeSpace(_prefixes, MaxPrefixes, bytes))
            {
                var shownKey = Shown.Cut(prefix);
                _prefixes.Enqueue(new PrefixSize(Shown.Text(shownKey), Shown.Base64(shownKey), keys, bytes), bytes);
            }
        }
    }
}
