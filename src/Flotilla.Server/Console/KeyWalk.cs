using Flotilla.Data;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Console;

/// <summary>What the data browser wants to list.</summary>
/// <param name="Prefix">What all keys begin with. The keys of a Redis database are left out, unless this includes its prefix.</param>
/// <param name="From">The first key of the page.</param>
/// <param name="Type">Only records of this type are listed and counted; null for all.</param>
/// <param name="IsFlat">All records are listed, instead of being grouped by their next prefix.</param>
internal sealed record KeyQuery(byte[] Prefix, byte[] From, RecordType? Type, bool IsFlat);

/// <summary>The keys that share a prefix up to the next separator.</summary>
/// <param name="Prefix">The prefix, including the separator.</param>
/// <param name="Keys">The number of matching keys with the prefix.</param>
/// <param name="IsExact">False if counting stopped early, so that <paramref name="Keys"/> is a lower bound.</param>
internal sealed record KeyGroup(byte[] Prefix, int Keys, bool IsExact);

/// <summary>
/// Collects one page of one level of the data browser's tree: the records directly under a prefix, and the groups of all deeper keys. The
/// caller runs each <see cref="NextScan"/> and passes its answer to <see cref="Add"/>.
/// </summary>
/// <remarks>
/// The work for a page does not grow with the number of keys. A large group is skipped after its first keys, and a page ends after a fixed
/// number of scans, even if it is still empty. Keys are counted and searched without their values, which keeps them out of the cache.
/// </remarks>
internal sealed class KeyWalk
{
    /// <summary>The most records and groups on a page.</summary>
    public const int MaxEntries = 100;

    /// <summary>How many keys of a group are read, from its first match on, before the rest is skipped.</summary>
    public const int MaxCountedKeys = 1000;

    /// <summary>The number of scans after which a page ends.</summary>
    public const int MaxScans = 20;

    private const int KeysPerScan = 2000;

    private readonly KeyQuery _query;
    private readonly Queue<ReadOnlyMemory<byte>> _readablePrefixes;
    private readonly int _maxBytes;
    private GroupCount? _group;
    private bool _needsValues = true;
    private int _scans;
    private long _recordBytes;

    /// <summary>Begins a page.</summary>
    /// <param name="query">What to list.</param>
    /// <param name="readablePrefixes">The parts of the query's prefix that the caller may read, in order.</param>
    /// <param name="maxBytes">The page ends once its records have this size.</param>
    public KeyWalk(KeyQuery query, IEnumerable<ReadOnlyMemory<byte>> readablePrefixes, int maxBytes)
    {
        _query = query;
        _readablePrefixes = new(readablePrefixes);
        _maxBytes = maxBytes;
        MoveTo(query.From);
    }

    /// <summary>The records of the page, in key order.</summary>
    public List<Record> Records { get; } = [];

    /// <summary>The groups of the page, in key order.</summary>
    public List<KeyGroup> Groups { get; } = [];

    /// <summary>How many keys were examined.</summary>
    public int Searched { get; private set; }

    /// <summary>The first key that is still to be examined; null at the end of the listing.</summary>
    public byte[]? Next { get; private set; }

    /// <summary>The scan to run next; null if the page is complete.</summary>
    public ScanRequest? NextScan => Next is null || IsFull || HasUsedAllScans
        ? null
        : new ScanRequest(Next, _readablePrefixes.Peek(), _needsValues ? MaxEntries : KeysPerScan, _maxBytes)
        {
            OmitsValues = !_needsValues,
        };

    private bool IsFull => Records.Count + Groups.Count >= MaxEntries || _recordBytes >= _maxBytes;

    // A group that is being counted gets extra scans, so that the end of a page does not make the count of a small group inexact.
    private bool HasUsedAllScans => _scans >= (_group is { Keys: > 0 } ? 2 * MaxScans : MaxScans);

    /// <summary>Takes the successful answer to <see cref="NextScan"/>.</summary>
    public void Add(ScanAnswer answer)
    {
        var scannedPrefix = _readablePrefixes.Peek();
        var hasValues = _needsValues;
        _scans++;
        if (VisitAll(answer.Records, hasValues))
        {
            var hasMore = answer.Next is { IsEmpty: false } next && next.Span.StartsWith(scannedPrefix.Span);
            var end = hasMore ? answer.Next!.Value.ToArray() : Prefixes.Behind(scannedPrefix.Span);
            if (end is null || !IsSkipped(end))
            {
                MoveTo(end);
            }
        }

        if (_group is not null && (Next is null || !Next.AsSpan().StartsWith(_group.Prefix)))
        {
            EndGroup(isExact: true);
        }
        else if (_group is { Keys: > 0 } && HasUsedAllScans)
        {
            SkipRestOfGroup();
        }
    }

    // Returns false if it has stopped before a record, with which the next scan or the next page must begin.
    private bool VisitAll(IReadOnlyList<Record> records, bool hasValues)
    {
        foreach (var record in records)
        {
            if (!IsSkipped(record.Key.Span) && !TryVisit(record, hasValues))
            {
                MoveTo(record.Key.ToArray());
                return false;
            }
        }

        return true;
    }

    private bool TryVisit(Record record, bool hasValue)
    {
        var key = record.Key.Span;
        _needsValues = false;
        if (_group is not null && !key.StartsWith(_group.Prefix))
        {
            EndGroup(isExact: true);
        }

        var databaseBytes = RedisDatabase.PrefixLength(key);
        if (databaseBytes > _query.Prefix.Length)
        {
            MoveTo(RedisDatabase.Behind(key[..databaseBytes]));
            return true;
        }

        var hasEndedLastGroup = _group is null && _scans > MaxScans;
        if (IsFull || hasEndedLastGroup)
        {
            return false;
        }

        var matches = _query.Type is null || _query.Type == RecordTypes.Of(record.Value.Span);
        _group ??= BeginGroup(key);
        if (_group is not null)
        {
            Count(_group, matches);
        }
        else if (matches)
        {
            // A listed record is likely to be followed by more of them.
            _needsValues = true;
            if (!hasValue)
            {
                return false;
            }

            Records.Add(record);
            _recordBytes += key.Length + record.Value.Length;
        }

        Searched++;
        return true;
    }

    // Returns null for a key that is listed itself. The separators are those of `flotilla sizes`.
    private GroupCount? BeginGroup(ReadOnlySpan<byte> key)
    {
        var depth = _query.Prefix.Length;
        var separator = _query.IsFlat ? -1 : key[depth..].IndexOfAny(":/"u8);
        return separator < 0 ? null : new GroupCount(key[..(depth + separator + 1)].ToArray());
    }

    // A group without a match so far is searched to its end, because it must not be shown unless it has one.
    private void Count(GroupCount group, bool matches)
    {
        if (group.ExaminedSinceMatch == MaxCountedKeys)
        {
            SkipRestOfGroup();
            return;
        }

        group.Keys += matches ? 1 : 0;
        group.ExaminedSinceMatch += group.Keys > 0 ? 1 : 0;
    }

    private void SkipRestOfGroup()
    {
        MoveTo(Prefixes.Behind(_group!.Prefix));
        EndGroup(isExact: false);
    }

    private void EndGroup(bool isExact)
    {
        if (_group is { Keys: > 0 })
        {
            Groups.Add(new KeyGroup(_group.Prefix, _group.Keys, isExact));
        }

        _group = null;
    }

    private bool IsSkipped(ReadOnlySpan<byte> key) => Next is null || key.SequenceCompareTo(Next) < 0;

    // Continues at the first readable key that is not before the given one. Null ends the listing.
    private void MoveTo(byte[]? key)
    {
        Next = null;
        while (key is not null && _readablePrefixes.TryPeek(out var prefix))
        {
            if (key.AsSpan().StartsWith(prefix.Span))
            {
                Next = key;
                return;
            }

            if (key.AsSpan().SequenceCompareTo(prefix.Span) < 0)
            {
                Next = prefix.ToArray();
                return;
            }

            _readablePrefixes.Dequeue();
        }
    }

    private sealed class GroupCount(byte[] prefix)
    {
        public byte[] Prefix => prefix;

        public int ExaminedSinceMatch { get; set; }

        public int Keys { get; set; }
    }
}
