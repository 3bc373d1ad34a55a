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

    /// <summary>A feed that has not asked for a value within this time has read it in the history, or does not keep up.</summary>
    private const int KeptMs = 5000;

    private readonly Lock _gate = new(); // Not the lock of the feed, for which a replica's loop could wait long.
    private readonly FilterIndex<object> _watches = new();
    private readonly Dictionary<Name, ReadOnlyMemory<byte>> _values = [];
    private readonly Queue<(Name Name, long AddedAtMs)> _oldestFirst = new();
    private volatile bool _hasWatches;
    private bool _isExpiring;
    private long _bytes;

    /// <summary>Rescues the values that a watch wants, until <see cref="RemoveWatch"/>.</summary>
    public void AddWatch(object watch, EventFilter filter)
    {
        lock (_gate)
        {
            _watches.Add(filter, watch);
            _hasWatches = true;
        }
    }

    /// <summary>Forgets a watch, if it was added.</summary>
    public void RemoveWatch(object watch, EventFilter filter)
    {
        lock (_gate)
        {
            _watches.Remove(filter, watch);
            _hasWatches = !_watches.IsEmpty;
        }
    }

    /// <inheritdoc/>
    public void Offer(in ShardEvent put)
    {
        if (!_hasWatches)
        {
            return;
        }

        lock (_gate)
        {
            if (_watches.HasSubscriber(put.Key.Span))
            {
                Keep(Name.Of(in put), put.Value.Length < Data.Record.LongBytes ? put.Value.ToArray() : put.Value);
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

    private void Keep(Name name, ReadOnlyMemory<byte> value)
    {
        if (!_values.TryAdd(name, value))
        {
            return;
        }

        _oldestFirst.Enqueue((name, Machine.Current.NowMs));
        _bytes += BytesOf(name, value);
        while (_bytes > maxBytes && _oldestFirst.Count > 1)
        {
            DropOldest();
        }

        if (!_isExpiring)
        {
            _isExpiring = true;
            _ = Machine.Current.Pool.Run(ExpireAsync);
        }
    }

    private void DropOldest()
    {
        var oldest = _oldestFirst.Dequeue().Name;
        _values.Remove(oldest, out var value);
        _bytes -= BytesOf(oldest, value);
    }

    /// <summary>Drops old values regularly, until none is left.</summary>
    private async Task ExpireAsync()
    {
        while (true)
        {
            await Machine.Current.Delay(KeptMs);
            lock (_gate)
            {
                while (_oldestFirst.TryPeek(out var oldest) && Machine.Current.NowMs - oldest.AddedAtMs >= KeptMs)
                {
                    DropOldest();
                }

                if (_oldestFirst.Count == 0)
                {
                    _isExpiring = false;
                    return;
                }
            }
        }
    }

    /// <summary>Identifies a write. The key has one character for each byte.</summary>
    private readonly record struct Name(string Key, Version Version)
    {
        public static Name Of(in ShardEvent put) => new(Encoding.Latin1.GetString(put.Key.Span), put.Version);
    }
}
