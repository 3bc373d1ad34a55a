using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Redis;

namespace Flotilla.Server.Redis.Tracking;

/// <summary>A message that tells a client to drop one key from its cache.</summary>
/// <param name="Key">The key of the record, with the prefix of its database.</param>
/// <param name="NameStart">Where the name begins under which the client knows the key.</param>
/// <param name="Cause">For a client with <c>NOLOOP</c>: the change, which may turn out to be the client's own. Otherwise null.</param>
internal readonly record struct Invalidation(ReadOnlyMemory<byte> Key, int NameStart, WatchEvent? Cause = null)
{
    /// <summary>The key as the client knows it.</summary>
    public ReadOnlySpan<byte> Name => Key.Span[NameStart..];

    /// <summary>The invalidation of a record, for a client that uses the record's database.</summary>
    public static Invalidation Of(ReadOnlyMemory<byte> key) => new(key, RedisDatabase.PrefixLength(key.Span));
}

/// <summary>The contents of an <see cref="InvalidationQueue"/>.</summary>
/// <param name="FlushesAll">The client must drop its whole cache.</param>
/// <param name="Keys">The single keys that the client must drop.</param>
internal readonly record struct Invalidations(bool FlushesAll, IReadOnlyList<Invalidation> Keys);

/// <summary>
/// Invalidations that wait. If they need too much memory, they are replaced by one message that flushes the whole cache. Not thread-safe.
/// </summary>
/// <param name="memory">The memory that all queues share.</param>
internal sealed class InvalidationQueue(RequestMemory memory)
{
    private const int BytesPerItem = 128;
    private const int MaxSearched = 1024;

    /// <summary>A queue may always have this size, so that clients which do not read can't cause flushes for the others.</summary>
    private const int GuaranteedBytes = 4 << 10;

    private List<Invalidation>? _keys;
    private bool _flushesAll;
    private long _bytes;

    /// <summary>Whether the queue may invalidate a key. A long queue is not searched.</summary>
    public bool MayContain(ReadOnlyMemory<byte> key) => _flushesAll || _keys is { Count: > MaxSearched } || IndexOf(key) >= 0;

    /// <summary>Removes one invalidation of a key, if it is found. Its memory stays counted until <see cref="Take"/>.</summary>
    public void Remove(ReadOnlyMemory<byte> key)
    {
        if (IndexOf(key) is >= 0 and var index)
        {
            _keys!.RemoveAt(index);
        }
    }

    /// <summary>Adds the invalidation of one key.</summary>
    public void Add(in Invalidation invalidation)
    {
        if (_flushesAll)
        {
            return;
        }

        var bytes = BytesPerItem + invalidation.Key.Length;
        var fits = _bytes + bytes <= memory.MaxBytes / 4 && memory.Held + bytes <= memory.MaxBytes;
        if (!fits && _bytes + bytes > GuaranteedBytes)
        {
            FlushAll();
            return;
        }

        memory.Take(bytes);
        _bytes += bytes;
        _keys ??= [];
        _keys.Add(invalidation);
    }

    /// <summary>Replaces the contents by a message that flushes the whole cache.</summary>
    public void FlushAll()
    {
        _ = Take();
        _flushesAll = true;
    }

    /// <summary>Returns the contents, and leaves the queue empty.</summary>
    public Invalidations Take()
    {
        var taken = new Invalidations(_flushesAll, _keys ?? (IReadOnlyList<Invalidation>)[]);
        memory.Return(_bytes);
        _bytes = 0;
        _keys = null;
        _flushesAll = false;
        return taken;
    }

    private int IndexOf(ReadOnlyMemory<byte> key) =>
        _keys is { Count: <= MaxSearched } ? _keys.FindIndex(queued => queued.Key.Span.SequenceEqual(key.Span)) : -1;
}
