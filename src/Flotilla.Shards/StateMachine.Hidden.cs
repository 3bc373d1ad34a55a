using Flotilla.Data;
using Flotilla.Shards.Collections;
using Flotilla.Topology;

namespace Flotilla.Shards;

/// <content>Hidden records (<see cref="HiddenKeys"/>). Watchers hear nothing of them.</content>
public sealed partial class StateMachine
{
    private bool WritesForRedis => _redisBatch is not null || _finishing is { IsOfRedis: true };

    private void WriteHidden(ReadOnlySpan<byte> key, in Record? record, bool isNew)
    {
        if (isNew)
        {
            _store.Cache?.KnowMissing(key);
        }

        var isPage = HiddenKeys.Is(HiddenKind.Page, key);
        _expiry.Change(key, !isNew && !isPage && _store.TryGet(key, out var old) ? old.ExpiresAtMs : 0, record?.ExpiresAtMs ?? 0);
        if (isPage && record is { } page)
        {
            _store.PutDeferred(in page);
        }
        else if (record is { } written)
        {
            _store.Put(in written);
        }
        else
        {
            _store.Remove(key);
        }
    }

    // Called before a record is replaced or removed. Redis commands drop the pages of those that they see, since RENAME keeps them.
    // A slot that has left gets no new record, which its purge might miss.
    private void DropPages(ReadOnlySpan<byte> key, ReadOnlySpan<byte> next)
    {
        if (_store.HasHidden && _store.TryGet(key, out var old) && (!WritesForRedis || IsExpired(old.ExpiresAtMs, LogTimeMs))
            && Garbage.Of(old.Value) is { } garbage && !old.Value.Span.SequenceEqual(next) && Ownership.EpochOf(Slot.Of(key)) != 0)
        {
            WriteHidden(garbage.Key, new Record(garbage.Key, garbage.Value, old.Version, LogTimeMs + 1), isNew: true);
        }
    }
}
