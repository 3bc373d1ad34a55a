using Flotilla.Data;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Adds up the sizes of the records whose keys a command names, to find out whether they would fit into memory together. It reads them one
/// after another, so they need not fit while they are measured.
/// </summary>
internal sealed class NamedRecords
{
    private readonly List<ReadOnlyMemory<byte>> _keys;
    private int _next;
    private int _prefetchedUpTo;

    public NamedRecords(IEnumerable<ReadOnlyMemory<byte>> keys)
    {
        _keys = [.. keys];
        _keys.Sort(BytewiseOrder.Instance);
    }

    /// <summary>The keys in sorted order. A key that the command repeats is repeated here, but measured once.</summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> Keys => _keys;

    /// <summary>The total size of the values that have been measured so far.</summary>
    public long Bytes { get; private set; }

    /// <summary>Measures until all keys are done or the sum exceeds the limit. False if it has requested records from the disk.</summary>
    public bool TryMeasure(ChecksummedStore store, long maxBytes)
    {
        for (; _next < _keys.Count && Bytes <= maxBytes; _next++)
        {
            var key = _keys[_next].Span;
            var isRepeated = _next > 0 && key.SequenceEqual(_keys[_next - 1].Span);
            if (isRepeated)
            {
                continue;
            }

            if (!store.Fetch(key))
            {
                // Request the following records too, so that their disk reads overlap.
                var from = Math.Max(_prefetchedUpTo, _next);
                _prefetchedUpTo = _next + ChecksummedStore.FetchedTogether;
                store.Prefetch(_keys.Take(from.._prefetchedUpTo));
                return false;
            }

            Bytes += store.TryGet(key, out var record) ? record.Value.Length : 0;
        }

        return true;
    }
}
