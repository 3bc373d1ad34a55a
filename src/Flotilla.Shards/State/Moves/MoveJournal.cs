using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// Lets a new leader of the source shard resume a slot move instead of copying everything again. While the leader copies records in key
/// order, it logs <em>bookmarks</em>, which say how far the copy has come. Each replica keeps the last bookmark, and the keys written
/// since. The journal is not part of the replicated state. A replica starts it at the first bookmark that it applies.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A bookmark has a log index, <c>Through</c>, and a key, <c>From</c>. It makes a promise about each key that no entry after
/// <c>Through</c> has written. If such a key has no record, the target has none either. If it has a record and sorts before <c>From</c>,
/// the target has the same record.</item>
/// <item>The journal has the keys of all entries after <c>_completeAfter</c>. A bookmark whose <c>Through</c> is older is unusable, because
/// some of the keys written since then are unknown.</item>
/// <item>A wrong bookmark loses no data. The leader computes the digests from its own records, so the target would not accept the
/// move.</item>
/// </list>
/// </remarks>
/// <param name="move">The move.</param>
/// <param name="since">The entry after which the journal records all writes.</param>
internal sealed class MoveJournal(OutgoingMove move, LogIndex since)
{
    /// <summary>The journal's memory limit, beyond which it drops the oldest keys.</summary>
    public const int MaxBytes = 8 << 20;

    private const int BytesBesideKey = 48;

    private readonly Queue<(LogIndex Entry, byte[] Key)> _writes = [];
    private LogIndex _completeAfter = since;
    private long _bytes;
    private ShardLogEntry.Bookmark? _bookmark;

    /// <summary>The move.</summary>
    public OutgoingMove Move => move;

    /// <summary>The key at which a leader can continue; null if it can't.</summary>
    public byte[]? From => _bookmark is { } bookmark && bookmark.Through >= _completeAfter ? bookmark.From.ToArray() : null;

    /// <summary>The keys written since the bookmark. They may repeat.</summary>
    public IEnumerable<byte[]> Written => _writes.Select(static write => write.Key);

    /// <summary>Records that an entry writes or removes this key.</summary>
    public void Note(LogIndex entry, ReadOnlySpan<byte> key)
    {
        if (!move.Slots.Slots.Contains(Slot.Of(key)))
        {
            return;
        }

        _writes.Enqueue((entry, key.ToArray()));
        _bytes += key.Length + BytesBesideKey;
        while (_bytes > MaxBytes)
        {
            ForgetOldest();
        }
    }

    /// <summary>Replaces the bookmark, and drops the writes that the target already has according to the new one.</summary>
    public void Keep(ShardLogEntry.Bookmark bookmark)
    {
        _bookmark = bookmark with { From = bookmark.From.ToArray() };
        while (_writes.TryPeek(out var oldest) && oldest.Entry <= bookmark.Through)
        {
            ForgetOldest();
        }
    }

    private void ForgetOldest()
    {
        var oldest = _writes.Dequeue();
        _completeAfter = oldest.Entry;
        _bytes -= oldest.Key.Length + BytesBesideKey;
    }
}
