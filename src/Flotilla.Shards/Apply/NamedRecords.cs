using Flotilla.Data;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Apply;

/// <summary>Adds up the sizes of the records that a command names. They need not be in memory together.</summary>
internal sealed class NamedRecords
{
    private readonly List<ReadOnlyMemory<byte>> _keys;
    private int _next;
    private int _prefetched;

    public NamedRecords(IEnumerable<ReadOnlyMemory<byte>> keys)
    {
        _keys = [.. keys];
        _keys.Sort(BytewiseOrder.Instance);
    }

    /// <summary>The keys in order. Some may come twice.</summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> Keys => _keys;

    /// <summary>The bytes of their values so far.</summary>
    public long Bytes { get; private set; }

    /// <summary>Measures until all keys are done or the sum exceeds the limit. False if it has requested records from the disk.</summary>
    public bool TryMeasure(ChecksummedStore store, long maxBytes)
    {
        for (; _next < _keys.Count && Bytes <= maxBytes; _next++)
        {
            var key = _keys[_next].Span;
            if (_next > 0 && key.SequenceEqual(_keys[_next - 1].Span))
            {
                continue;
            }

            if (!store.Fetch(key))
            {
                (var from, _prefetched) = (Math.Max(_prefetched, _next), _next + ChecksummedStore.FetchedTogether);
                store.Prefetch(_keys.Take(from.._prefetched));
                return false;
            }

            Bytes += store.TryGet(key, out var record) ? record.Value.Length : 0;
        }

        return true;
    }
}
