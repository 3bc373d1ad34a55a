namespace Flotilla.Redis.Collections;

/// <summary>The <see cref="Page"/> objects of a <see cref="Collection"/>. The first few are reused by the next command.</summary>
/// <param name="memory">The allocator for the bytes of changed pages; null to use the heap.</param>
internal sealed class PagePool(PageMemory? memory)
{
    private const int MaxReused = 16;

    private readonly List<Page> _reused = [];
    private int _takenCount;

    /// <summary>The pages that the collection has registered under their numbers.</summary>
    public Dictionary<long, Page> ByNumber { get; } = [];

    /// <summary>A page that is valid until <see cref="ReleaseAll"/>. A new page has neither bytes nor a key.</summary>
    public Page Take(long number, int height, ReadOnlyMemory<byte> bytes, ReadOnlyMemory<byte> key)
    {
        if (_takenCount == _reused.Count && _reused.Count < MaxReused)
        {
            _reused.Add(new Page(memory));
        }

        var page = _takenCount < _reused.Count ? _reused[_takenCount++] : new Page(memory);
        page.Load(number, height, bytes, key);
        return page;
    }

    /// <summary>Takes all pages back, and drops their references to memory.</summary>
    public void ReleaseAll()
    {
        for (var i = 0; i < _takenCount; i++)
        {
            _reused[i].Load(number: 0, height: 0, bytes: default, key: default);
        }

        _takenCount = 0;
        ByNumber.Clear();
        if (ByNumber.Capacity > 4 * MaxReused)
        {
            ByNumber.TrimExcess();
        }
    }
}
