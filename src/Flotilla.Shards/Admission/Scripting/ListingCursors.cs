using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>
/// Translates the cursors of <c>SCAN</c> in Lua scripts. Redis clients expect a number, but a scan continues at a key. So the cursor is a
/// hash of that key, and this class remembers the keys of the newest cursors, in two generations. A cursor that is too old, or that another
/// leader has made, is unknown here. The scan then starts over, and does not continue at a wrong key.
/// </summary>
internal sealed class ListingCursors
{
    private const int GenerationBytes = 256 << 10;
    private const int BytesBesideKey = 64;

    /// <summary>Lua writes numbers with up to 14 digits exactly.</summary>
    private const ulong HighestCursor = 99_999_999_999_999;

    private Dictionary<long, byte[]> _recent = [];
    private Dictionary<long, byte[]> _older = [];
    private int _recentBytes;

    /// <summary>The cursor for the key that the next page begins with; never 0.</summary>
    public long Add(byte[] key)
    {
        if (_recentBytes > GenerationBytes)
        {
            _older = _recent;
            _recent = [];
            _recentBytes = 0;
        }

        var hash = new StableHash(0);
        hash.Add(key);
        var cursor = (long)(1 + (hash.Value % HighestCursor));
        _recent[cursor] = key;
        _recentBytes += key.Length + BytesBesideKey;
        return cursor;
    }

    /// <summary>The key of a cursor; null if it is unknown.</summary>
    public byte[]? Find(long cursor) => _recent.GetValueOrDefault(cursor) ?? _older.GetValueOrDefault(cursor);
}
