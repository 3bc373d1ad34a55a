namespace Flotilla.Data.Pages;

/// <summary>
/// The values that are too long for the slabs of an <see cref="Arena"/>, and stay on the managed heap. Each has a negative page number, the
/// bitwise complement of its index here. Its key is kept too, so that eviction can find the value's record.
/// </summary>
internal sealed class LongValues
{
    private readonly List<(byte[]? Key, ReadOnlyMemory<byte> Value)> _entries = [];
    private readonly Stack<int> _unused = new();
    private int _lastReturned;

    public int Count => _entries.Count - _unused.Count;

    public long Bytes { get; private set; }

    public ReadOnlyMemory<byte> this[PageId page] => _entries[~page.Number].Value;

    public static bool IsLongValue(PageId page) => page.Number < 0;

    public PageId Add(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value)
    {
        if (!_unused.TryPop(out var index))
        {
            index = _entries.Count;
            _entries.Add(default);
        }

        _entries[index] = (key.ToArray(), value);
        Bytes += value.Length;
        return new PageId(~index);
    }

    public void Remove(PageId page)
    {
        Bytes -= this[page].Length;
        _entries[~page.Number] = default;
        _unused.Push(~page.Number);
    }

    /// <summary>Returns the key of the next value, in round-robin order. There must be at least one value.</summary>
    public byte[] NextKey()
    {
        while (true)
        {
            _lastReturned = (_lastReturned + 1) % _entries.Count;
            if (_entries[_lastReturned].Key is { } key)
            {
                return key;
            }
        }
    }
}
