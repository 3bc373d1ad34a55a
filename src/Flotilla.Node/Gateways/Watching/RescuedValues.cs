using System.Text;
using Flotilla.Shards.State.Watching;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Keeps the values of watched keys that this node's replicas drop from their history early. A single transaction can write more than the
/// whole history, so even a feed that keeps up could not read its first events there. Writes to unwatched keys take no space here.
/// Thread-safe.
/// </summary>
/// <param name="maxBytes">Beyond this limit the oldest values are dropped. The newest one is kept whatever its size.</param>
internal sealed class RescuedValues(long maxBytes) : IValueRescuer
{
    private const int OverheadBytes = 200;

    private readonly Lock _gate = new(); // Not the lock of the feed, for which a replica's loop could wait long.
    private readonly FilterIndex<object> _watches = new();
    private readonly Dictionary<Name, ReadOnlyMemory<byte>> _values = [];
    private readonly Queue<Name> _oldestFirst = new();
    private long _bytes;

    /// <summary>Rescues the values that a watch wants, until <see cref="RemoveWatch"/>.</summary>
    public void AddWatch(object watch, EventFilter filter)
    {
        lock (_gate)
        {
            _watches.Add(filter, watch);
        }
    }

    /// <summary>Forgets a watch, if it was added. The values are freed with the last watch.</summary>
    public void RemoveWatch(object watch, EventFilter filter)
    {
        lock (_gate)
        {
            _watches.Remove(filter, watch);
            if (_watches.IsEmpty)
            {
                DropOldest(keptCount: 0, keptBytes: 0);
            }
        }
    }

    /// <inheritdoc/>
    public void Offer(in ShardEvent put)
    {
        lock (_gate)
        {
            if (!_watches.HasSubscriber(put.Key.Span))
            {
                return;
            }

            var name = Name.Of(in put);
            var value = put.Value.Length < Data.Record.LongBytes ? put.Value.ToArray() : put.Value;
            if (_values.TryAdd(name, value))
            {
                _oldestFirst.Enqueue(name);
                _bytes += BytesOf(name, value);
                DropOldest(keptCount: 1, maxBytes);
            }
        }
    }

    /// <summary>Finds the value of a put.</summary>
    public bool TryFind(in ShardEvent put, out ReadOnlyMemory<byte> value)
    {
        lock (_gate)
        {
            return _values.TryGetValue(Name.Of(in put), out value);
        }
    }

    private static long BytesOf(Name name, ReadOnlyMemory<byte> value) => OverheadBytes + (sizeof(char) * name.Key.Length) + value.Length;

    private void DropOldest(int keptCount, long keptBytes)
    {
        while (_bytes > keptBytes && _oldestFirst.Count > keptCount)
        {
            var oldest = _oldestFirst.Dequeue();
            _values.Remove(oldest, out var value);
            _bytes -= BytesOf(oldest, value);
        }
    }

    /// <summary>Identifies a write. The key has one character for each byte.</summary>
    private readonly record struct Name(string Key, Version Version)
    {
        public static Name Of(in ShardEvent put) => new(Encoding.Latin1.GetString(put.Key.Span), put.Version);
    }
}
