using Flotilla.Data;

namespace Flotilla.Redis.Collections;

/// <summary>The <see cref="Page"/> objects of a <see cref="Collection"/>. The first few are reused by the next command.</summary>
/// <param name="memory">The allocator for the bytes of changed pages; null to use the heap.</param>
internal sealed class PagePool(PageMemory? memory)
{
    private const int MaxReused = 16;

    private readonly List<Page> _reused = [];
    private readonly KeyList<long> _numbers = new(); // The number of each registered page, at the same position.
    private int _takenCount;

    /// <summary>The pages that the command has read or created. The top page is not among them.</summary>
    public List<Page> Registered { get; } = [];

    /// <summary>The registered page with a number; null for none.</summary>
    public Page? Find(long number) => _numbers.IndexOf(number) is >= 0 and var index ? Registered[index] : null;

    /// <summary>Registers a page whose number is not registered yet.</summary>
    public void Register(Page page)
    {
        _numbers.Add(page.Number);
        Registered.Add(page);
    }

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
        _numbers.Clear();
        Registered.Clear();
        if (Registered.Capacity > 4 * MaxReused)
        {
            Registered.TrimExcess();
        }
    }
}
