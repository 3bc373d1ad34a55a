using Flotilla.Data;
using Flotilla.Shards.State.Watching;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Finds the subscribers of a key among many, each of which watches one key or one prefix. A search takes one lookup for the whole key, and
/// one for each length that the prefixes have. Not thread-safe.
/// </summary>
/// <typeparam name="T">A subscriber.</typeparam>
public sealed class FilterIndex<T>
{
    private readonly Dictionary<ReadOnlyMemory<byte>, HashSet<T>> _byKey = new(SameBytes.Instance);
    private readonly Dictionary<ReadOnlyMemory<byte>, HashSet<T>> _byPrefix = new(SameBytes.Instance);
    private readonly SortedList<int, int> _prefixCountByLength = [];

    /// <summary>All subscribers.</summary>
    public IEnumerable<T> All => _byKey.Values.Concat(_byPrefix.Values).SelectMany(static subscribers => subscribers);

    /// <summary>Adds a subscriber.</summary>
    public void Add(EventFilter filter, T subscriber)
    {
        var table = filter.IsKey ? _byKey : _byPrefix;
        var bytes = filter.Bytes.ToArray();
        if (!table.TryGetValue(bytes, out var subscribers))
        {
            table[bytes] = subscribers = [];
            CountPrefix(filter, +1);
        }

        subscribers.Add(subscriber);
    }

    /// <summary>Removes a subscriber, if it is there.</summary>
    public void Remove(EventFilter filter, T subscriber)
    {
        var table = (filter.IsKey ? _byKey : _byPrefix).GetAlternateLookup<ReadOnlySpan<byte>>();
        if (!table.TryGetValue(filter.Bytes.Span, out var subscribers))
        {
            return;
        }

        subscribers.Remove(subscriber);
        if (subscribers.Count == 0)
        {
            table.Remove(filter.Bytes.Span);
            CountPrefix(filter, -1);
        }
    }

    /// <summary>Adds the subscribers of a key to a list.</summary>
    public void Find(ReadOnlySpan<byte> key, List<T> found)
    {
        ArgumentNullException.ThrowIfNull(found);
        AddSubscribers(_byKey, key, found);
        for (var i = 0; i < _prefixCountByLength.Count; i++)
        {
            var length = _prefixCountByLength.GetKeyAtIndex(i);
            if (length > key.Length)
            {
                return;
            }

            AddSubscribers(_byPrefix, key[..length], found);
        }
    }

    private static void AddSubscribers(Dictionary<ReadOnlyMemory<byte>, HashSet<T>> table, ReadOnlySpan<byte> bytes, List<T> found)
    {
        if (table.Count > 0 && table.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(bytes, out var subscribers))
        {
            found.AddRange(subscribers);
        }
    }

    private void CountPrefix(EventFilter filter, int change)
    {
        if (filter.IsKey)
        {
            return;
        }

        var length = filter.Bytes.Length;
        _prefixCountByLength[length] = _prefixCountByLength.GetValueOrDefault(length) + change;
        if (_prefixCountByLength[length] == 0)
        {
            _prefixCountByLength.Remove(length);
        }
    }
}
