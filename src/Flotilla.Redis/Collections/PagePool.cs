using Flotilla.Data;

namespace Flotilla.Redis.Collections;

/// <summary>
/// The <see cref="Page"/> objects of a <see cref="Collection"/>, which it loads from their records and saves there. The first few objects
/// are reused by the next command.
/// </summary>
internal sealed class PagePool(DataRun call)
{
    private const int MaxReused = 16;

    private readonly List<Page> _reused = [];
    private readonly KeyList<long> _numbers = new(); // The number of each registered page, at the same position.
    private int _takenCount;

    // Its first _reusedKeyBytes are the key of the page that was looked up last; 0 before the command's first page.
    private byte[] _reusedKey = [];
    private int _reusedKeyBytes;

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
    public Page Take(long number, int height, ReadOnlyMemory<byte> bytes, ReadOnlyMemory<byte> key, int handle = PageEdits.NoHandle)
    {
        if (_takenCount == _reused.Count && _reused.Count < MaxReused)
        {
            _reused.Add(new Page(call.PageMemory, call.PageEdits));
        }

        var page = _takenCount < _reused.Count ? _reused[_takenCount++] : new Page(call.PageMemory, call.PageEdits);
        page.Load(number, height, bytes, key, handle);
        return page;
    }

    /// <summary>Reads a page of the collection with this ID. If the page is only on disk, this requests it and returns null.</summary>
    public Page? Fetch(ReadOnlyMemory<byte> id, long number, int height)
    {
        if (call.EditsInPlace && call.Writable.TryOpenInPlace(ReusedKeyOf(id, number), out var handle))
        {
            return Take(number, height, call.PageEdits!.BytesOf(handle), key: default, handle);
        }

        var key = KeyOf(id.Span, number);
        return call.Records.TryFetchPage(key, out var bytes) ? Take(number, height, bytes, key) : null;
    }

    /// <summary>Writes the registered pages that have changed.</summary>
    public void SaveChanged(ReadOnlySpan<byte> id)
    {
        foreach (var page in Registered)
        {
            if (page.IsChanged && page.IsInPlace)
            {
                call.PageEdits!.Save(page.Handle);
            }
            else if (page.IsChanged)
            {
                var key = page.Key.IsEmpty ? KeyOf(id, page.Number) : page.Key;
                call.Writable.PutHidden(key, Collection.RequireFitsRecord(page.Bytes), expiresAtMs: 0, page.StoredBytes);
            }
        }
    }

    /// <summary>Takes all pages back, and drops their references to memory.</summary>
    public void ReleaseAll()
    {
        for (var i = 0; i < _takenCount; i++)
        {
            _reused[i].Load(number: 0, height: 0, bytes: default, key: default);
        }

        _takenCount = 0;
        _reusedKeyBytes = 0;
        _numbers.Clear();
        Registered.Clear();
        if (Registered.Capacity > 4 * MaxReused)
        {
            Registered.TrimExcess();
        }
    }

    private ReadOnlyMemory<byte> KeyOf(ReadOnlySpan<byte> id, long number)
    {
        var key = call.Allocate(Root.KeyLength(id));
        Root.WriteKey(key.Span, HiddenKind.Page, id, number);
        return key;
    }

    // As KeyOf, but valid only until the next call. The keys of a collection's pages differ only in the number at their end.
    private ReadOnlySpan<byte> ReusedKeyOf(ReadOnlyMemory<byte> id, long number)
    {
        if (_reusedKeyBytes == 0)
        {
            _reusedKeyBytes = Root.KeyLength(id.Span);
            if (_reusedKey.Length < _reusedKeyBytes)
            {
                _reusedKey = new byte[_reusedKeyBytes];
            }

            Root.WriteKey(_reusedKey.AsSpan(0, _reusedKeyBytes), HiddenKind.Page, id.Span, number);
        }

        var key = _reusedKey.AsSpan(0, _reusedKeyBytes);
        Root.WriteNumber(key, number);
        return key;
    }
}
