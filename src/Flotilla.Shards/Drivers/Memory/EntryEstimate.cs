using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Redis.Collections;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Drivers.Memory;

/// <summary>
/// A generous estimate of the memory that applying a log entry takes: the payload, the records that its commands name, and the copies that
/// they make. <see cref="EntryGuard"/> uses it for entries that may be too large. The records are read one by one, so they need not fit
/// into memory together.
/// </summary>
internal sealed class EntryEstimate
{
    /// <summary>An upper bound for the overhead of an element in a page.</summary>
    private const int BytesBesideElement = 8;

    // For each key whose record is not measured yet: how often the entry's commands name it.
    private readonly SortedDictionary<ReadOnlyMemory<byte>, int> _mentions = new(BytewiseOrder.Instance);

    // For each command that copies records: the number of its source keys.
    private readonly List<int> _sourceCounts = [];
    private readonly bool _hasCommands;
    private long _bytes;

    // The size of the largest record. It stands in for the size of every source, because a source may be a copy that does not exist yet.
    private long _largestBytes;

    public EntryEstimate(Entry entry)
    {
        _bytes = entry.Payload.Length;
        _hasCommands = EntryRun.HasCommands(entry);
        if (_hasCommands)
        {
            var commands = new List<ParsedCommand>();
            _ = CommandCodec.Parse(entry.Payload, commands, out _);
            commands.ForEach(Add);
        }
    }

    /// <summary>
    /// The estimate, once <see cref="TryMeasure"/> has returned true. A command that copies counts with the largest record for each of its
    /// sources, up to twice the limit for the writes of a batch.
    /// </summary>
    public long Bytes => _bytes + _sourceCounts.Sum(sources => Math.Min(sources * _largestBytes, 2L * EntryLimits.Unnamed.BatchBytes));

    /// <summary>Continues to measure. False if it has requested a record from the disk.</summary>
    public bool TryMeasure(ChecksummedStore store)
    {
        if (!_hasCommands)
        {
            _bytes = store.Cache!.WholeBytes; // An entry without client commands names no keys, and may rewrite every record.
        }

        while (_mentions.Count > 0)
        {
            var (key, mentions) = _mentions.First();
            if (!store.Fetch(key.Span))
            {
                return false;
            }

            // However large a collection is, each mention of its key counts with no more than the limit for the writes of a batch.
            var size = key.Length + (store.TryGet(key.Span, out var record) ? SizeOf(record.Value) : 0);
            _bytes += RecordMemory.Of(Math.Min(size, mentions * (long)EntryLimits.Unnamed.BatchBytes), 1);
            _largestBytes = Math.Max(_largestBytes, size);
            _mentions.Remove(key);
        }

        return true;
    }

    // The value of a large collection is only the root of a tree of pages, so the size of its elements counts instead.
    private static long SizeOf(ReadOnlyMemory<byte> value) =>
        Root.Read(value) is { Height: > 0 } root ? root.Bytes + (root.Count * BytesBesideElement) : value.Length;

    private void Add(ParsedCommand command)
    {
        foreach (var key in command.Keys().Where(static key => !key.IsEmpty))
        {
            _mentions[key] = _mentions.GetValueOrDefault(key) + 1;
        }

        foreach (var (redis, arguments) in command.Redis?.Expanded ?? [])
        {
            if (redis.Copies || redis.Name == "bitop")
            {
                var sources = redis.KeysOf(arguments).Count() - 1; // One of the keys is the destination.
                _sourceCounts.Add(Math.Max(1, sources));
            }

            // Commands such as SETRANGE fill a value up to their offset, and so make a long value from short arguments.
            var padding = RedisBatchCost.OffsetOf(redis, arguments);
            _bytes += padding;
            _largestBytes = Math.Max(_largestBytes, padding);
        }
    }
}
