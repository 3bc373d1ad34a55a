using System.Text;
using Flotilla.Shards.State.Watching;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Keeps the values of watched keys that this node's replicas drop from their history early. A single transaction can write more than the
/// whole history, so even a feed that keeps up could not read its first events there. Writes to unwatched keys take no space here.
/// The watches may be at any node or router, whose <see cref="FilterAnnouncer"/> says what they want. Thread-safe.
/// </summary>
/// <param name="maxBytes">The limit, which the watched keys and prefixes share. The newest value is kept whatever its size.</param>
internal sealed class RescuedValues(long maxBytes) : IValueRescuer
{
    private const int OverheadBytes = 400;

    /// <summary>
    /// Values and filters are kept for one to two such intervals. A feed that keeps up has read a value by then, and has announced its
    /// filters again.
    /// </summary>
    private const int KeptMs = 5000;

    private readonly Lock _gate = new();
    private readonly Dictionary<Name, ReadOnlyMemory<byte>> _values = [];
    private readonly Dictionary<ulong, Share> _shareByFilter = [];
    private FilterHashes _watched = new(); // Announced in this interval or the previous one.
    private FilterHashes _announced = new(); // Announced in this interval.
    private volatile bool _isActive;
    private long _bytes;

    /// <inheritdoc/>
    public long MaxLargeEntryBytes => _isActive ? maxBytes : 0;

    /// <summary>Rescues the values that these filters want, for some seconds.</summary>
    /// <param name="filters">Their <see cref="FilterHashes"/>.</param>
    public void Want(IReadOnlyList<ulong> filters)
    {
        if (filters.Count == 0)
        {
            return;
        }

        lock (_gate)
        {
            foreach (var hash in filters)
            {
                _watched.Add(hash);
                _announced.Add(hash);
            }

            if (!_isActive)
            {
                _isActive = true;
                _ = Machine.Current.Pool.Run(ExpireAsync);
            }
        }
    }

    /// <inheritdoc/>
    public void Offer(in ShardEvent put)
    {
        if (!_isActive)
        {
            return;
        }

        lock (_gate)
        {
            if (_watched.FindNarrowest(put.Key.Span) is { } filter)
            {
                Keep(filter, Name.Of(in put), put.Value.Length < Data.Record.LongBytes ? put.Value.ToArray() : put.Value);
            }
        }
    }

    /// <inheritdoc/>
    public bool TryFind(in ShardEvent put, out ReadOnlyMemory<byte> value)
    {
        lock (_gate)
        {
            return _values.TryGetValue(Name.Of(in put), out value);
        }
    }

    private void Keep(ulong filter, Name name, ReadOnlyMemory<byte> value)
    {
        if (!_values.TryAdd(name, value))
        {
            return;
        }

        var bytes = OverheadBytes + (sizeof(char) * name.Key.Length) + value.Length;
        if (_bytes + bytes > maxBytes)
        {
            // Freeing a quarter makes this rare, since it sorts all shares.
            ShrinkTo(Math.Max(0, Math.Min(maxBytes - bytes, maxBytes / 4 * 3)));
        }

        if (!_shareByFilter.TryGetValue(filter, out var share))
        {
            _shareByFilter[filter] = share = new Share();
        }

        share.OldestFirst.Enqueue((name, bytes, Machine.Current.NowMs));
        share.Bytes += bytes;
        _bytes += bytes;
    }

    /// <summary>
    /// Drops the oldest values of the filters that use the most. A filter within an equal share loses nothing, so a burst under one prefix
    /// does not end the watches of another.
    /// </summary>
    private void ShrinkTo(long targetBytes)
    {
        var equalShareBytes = targetBytes / Math.Max(1, _shareByFilter.Count);
        foreach (var (filter, share) in _shareByFilter.OrderByDescending(static pair => pair.Value.Bytes).ToList())
        {
            while (_bytes > targetBytes && share.Bytes > equalShareBytes)
            {
                DropOldest(filter, share);
            }
        }
    }

    private void DropOldest(ulong filter, Share share)
    {
        var (name, bytes, _) = share.OldestFirst.Dequeue();
        _values.Remove(name);
        share.Bytes -= bytes;
        _bytes -= bytes;
        if (share.OldestFirst.Count == 0)
        {
            _shareByFilter.Remove(filter);
        }
    }

    /// <summary>Forgets old filters and values regularly, until none is left.</summary>
    private async Task ExpireAsync()
    {
        while (true)
        {
            await Machine.Current.Delay(KeptMs);
            lock (_gate)
            {
                _watched = _announced;
                _announced = new FilterHashes();
                DropValuesAddedBefore(Machine.Current.NowMs - KeptMs);
                if (_watched.IsEmpty && _values.Count == 0)
                {
                    _isActive = false;
                    return;
                }
            }
        }
    }

    private void DropValuesAddedBefore(long timeMs)
    {
        foreach (var (filter, share) in _shareByFilter.ToList())
        {
            while (share.OldestFirst.TryPeek(out var oldest) && oldest.AddedAtMs < timeMs)
            {
                DropOldest(filter, share);
            }
        }
    }

    /// <summary>Identifies a write. The key has one character for each byte.</summary>
    private readonly record struct Name(string Key, Version Version, EventPosition After)
    {
        public static Name Of(in ShardEvent put) => new(Encoding.Latin1.GetString(put.Key.Span), put.Version, put.After);
    }

    /// <summary>The values for which one filter is the narrowest that wants them.</summary>
    private sealed class Share
    {
        public Queue<(Name Name, long Bytes, long AddedAtMs)> OldestFirst { get; } = new();

        public long Bytes { get; set; }
    }
}
