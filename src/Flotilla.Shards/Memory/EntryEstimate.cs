using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Collections;
using Flotilla.Shards.Epochs;
using Flotilla.Shards.Moves;
using Flotilla.Shards.Redis;
using Flotilla.Shards.Transactions;

namespace Flotilla.Shards.Memory;

/// <summary>
/// A generous estimate of the memory that an entry takes: its payload, the records that it names, and their copies. It reads these records
/// one by one, so they need not fit together.
/// </summary>
internal sealed class EntryEstimate
{
    /// <summary>More than an element takes in a page beside its bytes.</summary>
    private const int BytesBesideElement = 8;

    private readonly SortedDictionary<ReadOnlyMemory<byte>, int> _mentions = new(StateMachine.ByKey); // of keys not measured yet
    private readonly List<int> _copies = []; // the number of sources of each command that copies records
    private readonly bool _isStep;
    private long _bytes;
    private long _largestBytes; // A source may be a copy that the entry has yet to make, so each counts as the largest record.

    public EntryEstimate(Entry entry)
    {
        _bytes = entry.Payload.Length;
        _isStep = !HasCommands(entry);
        if (!_isStep)
        {
            var commands = new List<Command>();
            _ = CommandCodec.Decode(entry.Payload, commands);
            commands.ForEach(Add);
        }
    }

    /// <summary>The estimate, once <see cref="TryMeasure"/> has returned true.</summary>
    public long Bytes => _bytes + _copies.Sum(sources => Math.Min(sources * _largestBytes, 2L * EntryLimits.Unnamed.BatchBytes));

    /// <summary>Whether an entry has commands of clients, and is no step of the shard itself.</summary>
    public static bool HasCommands(Entry entry) =>
        entry.Kind == EntryKind.Command && !EpochStepCodec.IsStep(entry.Payload.Span) && !ShardLogCodec.IsStep(entry.Payload.Span);

    /// <summary>Continues to measure. False if it has requested a record from the disk.</summary>
    public bool TryMeasure(ChecksummedStore store)
    {
        if (_isStep)
        {
            _bytes = store.Cache!.WholeBytes; // A step names no keys, and may rewrite every record.
        }

        while (_mentions.Count > 0)
        {
            var (key, mentions) = _mentions.First();
            if (!store.Fetch(key.Span))
            {
                return false;
            }

            var size = key.Length + (store.TryGet(key.Span, out var record) ? SizeOf(record.Value) : 0);
            _bytes += RecordMemory.Of(Math.Min(size, mentions * (long)EntryLimits.Unnamed.BatchBytes), 1);
            _largestBytes = Math.Max(_largestBytes, size);
            _mentions.Remove(key);
        }

        return true;
    }

    private static long SizeOf(ReadOnlyMemory<byte> value) =>
        Root.Read(value) is { Height: > 0 } root ? root.Bytes + (root.Count * BytesBesideElement) : value.Length;

    private void Add(Command command)
    {
        foreach (var key in StateMachine.KeysOf(command).Where(static key => !key.IsEmpty))
        {
            _mentions[key] = _mentions.GetValueOrDefault(key) + 1;
        }

        var share = TransactionStep.ShareOf(in command);
        if (share.Kind != CommandKind.RedisBatch)
        {
            return;
        }

        foreach (var (redis, arguments) in RedisBatch.Decode(in share).Expanded)
        {
            if (redis.Name is "copy" or "sort" or "bitop" || redis.Name.EndsWith("store", StringComparison.Ordinal))
            {
                _copies.Add(Math.Max(1, redis.KeysOf(arguments).Count() - 1));
            }

            var padding = RedisBatchCost.OffsetOf(redis, arguments);
            _bytes += padding;
            _largestBytes = Math.Max(_largestBytes, padding);
        }
    }
}
