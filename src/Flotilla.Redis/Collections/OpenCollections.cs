using Flotilla.Data;

namespace Flotilla.Redis.Collections;

/// <summary>
/// The collections that one command has opened, by their keys. The next commands reuse the <see cref="Collection"/> objects, so that a
/// write to a collection allocates little. A collection must therefore not be used after its command has ended.
/// </summary>
internal sealed class OpenCollections(DataRun call)
{
    private const int MaxReused = 4;

    private readonly KeyList<ByteKey> _keys = new();
    private readonly List<Collection> _latest = []; // For each key, the collection that was opened last under it.
    private readonly List<Collection> _reused = [];
    private int _openedCount;

    /// <summary>The collection that was opened last under a key; null for none.</summary>
    public Collection? Find(ReadOnlyMemory<byte> key) => _keys.IndexOf(new(key)) is >= 0 and var index ? _latest[index] : null;

    /// <summary>Opens a collection. An earlier one under the same key stays readable, but is not saved.</summary>
    public Collection Open(ReadOnlyMemory<byte> key, in Root stored, long expiresAtMs, bool existed)
    {
        var collection = _openedCount < _reused.Count ? _reused[_openedCount] : new Collection(call);
        if (_openedCount == _reused.Count && _reused.Count < MaxReused)
        {
            _reused.Add(collection);
        }

        _openedCount++;
        collection.Open(key, in stored, expiresAtMs, existed);
        if (_keys.IndexOf(new(key)) is >= 0 and var index)
        {
            _latest[index] = collection;
        }
        else
        {
            _keys.Add(new(key));
            _latest.Add(collection);
        }

        return collection;
    }

    /// <summary>Writes the changes of all collections.</summary>
    public void Save()
    {
        foreach (var collection in _latest)
        {
            collection.Save();
        }
    }

    /// <summary>Ends the command, and discards what was not saved.</summary>
    public void Close()
    {
        for (var i = 0; i < Math.Min(_openedCount, _reused.Count); i++)
        {
            _reused[i].Close();
        }

        _keys.Clear();
        _latest.Clear();
        if (_openedCount > MaxReused)
        {
            _latest.TrimExcess();
        }

        _openedCount = 0;
    }
}
