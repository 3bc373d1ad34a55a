using System.Runtime.InteropServices;

namespace Flotilla.Data;

/// <summary>
/// Distinct keys in the order in which they were added, with a fast search for the position of a key. Most commands use a few keys, and
/// comparing these is cheaper than hashing them. So the list builds a hash table only when it has become longer.
/// </summary>
/// <typeparam name="TKey">The type of the keys.</typeparam>
public sealed class KeyList<TKey>
    where TKey : struct, IEquatable<TKey>
{
    private const int MaxComparedKeys = 10;
    private const int MaxRetainedCapacity = 64;

    private readonly List<TKey> _keys = [];
    private readonly Dictionary<TKey, int> _positions = []; // Either empty, or has all keys.

    /// <summary>The position of a key, from 0; -1 if the list does not have it.</summary>
    public int IndexOf(TKey key)
    {
        if (_positions.Count > 0)
        {
            return _positions.TryGetValue(key, out var position) ? position : -1;
        }

        var keys = CollectionsMarshal.AsSpan(_keys);
        for (var i = 0; i < keys.Length; i++)
        {
            if (keys[i].Equals(key))
            {
                return i;
            }
        }

        return -1;
    }

    /// <summary>Appends a key that the list does not have.</summary>
    public void Add(TKey key)
    {
        _keys.Add(key);
        if (_positions.Count > 0 || _keys.Count > MaxComparedKeys)
        {
            for (var i = _positions.Count; i < _keys.Count; i++)
            {
                _positions.Add(_keys[i], i);
            }
        }
    }

    /// <summary>Removes the key that was added last.</summary>
    public void RemoveLast()
    {
        _positions.Remove(_keys[^1]);
        _keys.RemoveAt(_keys.Count - 1);
    }

    /// <summary>Removes all keys, and releases the memory of a long list.</summary>
    public void Clear()
    {
        _keys.Clear();
        _positions.Clear();
        if (_keys.Capacity > MaxRetainedCapacity)
        {
            _keys.TrimExcess();
            _positions.TrimExcess();
        }
    }
}

/// <summary>A key that is compared by its bytes.</summary>
/// <param name="Bytes">The bytes, which must not change while the key is in use.</param>
public readonly record struct ByteKey(ReadOnlyMemory<byte> Bytes)
{
    /// <inheritdoc/>
    public bool Equals(ByteKey other)
    {
        if (Bytes.Length != other.Bytes.Length)
        {
            return false;
        }

        // Keys often share a long prefix, such as the keys of a collection's pages, and differ in their last byte.
        var bytes = Bytes.Span;
        var otherBytes = other.Bytes.Span;
        return bytes.IsEmpty || (bytes[^1] == otherBytes[^1] && bytes.SequenceEqual(otherBytes));
    }

    /// <inheritdoc/>
    public override int GetHashCode() => SameBytes.Instance.GetHashCode(Bytes.Span);
}
