using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// Stores a chunk of data that the target shard of a slot move has received, without serving the data yet.
/// <para>Records go directly among the shard's other records, where they are invisible as long as the shard does not own their slot.
/// Idempotency keys go directly into their table. So the Accept entry that completes the move copies no records, however many were staged.
/// Only sessions are kept aside, in the <see cref="IncomingMove"/>.</para>
/// <para>Data that is stored but not served yet is called <em>staged</em>. The move has a <em>digest</em> for each slot: the sum of the
/// checksums of the slot's staged records, which must match the source's in the end.</para>
/// </summary>
internal sealed class Staging(
    IncomingMove move, ChecksummedStore store, ExpiryIndex expiry, StagedKeys staged, Lifetimes lifetimes, long logTimeMs)
{
    /// <summary>Whether all items belong to the move. Otherwise the chunk has no effect.</summary>
    public bool Fits(List<ChunkItem> items)
    {
        var slots = move.Slots.Slots;
        var hasSession = move.Sessions.Count > 0;
        foreach (var item in items)
        {
            // A Result belongs to the last Session before it. SessionsAnew drops all sessions, so no Result may follow it directly.
            if (item.Kind is ChunkItemKind.Session or ChunkItemKind.SessionsAnew)
            {
                hasSession = item.Kind == ChunkItemKind.Session;
            }

            var fits = item.Kind switch
            {
                ChunkItemKind.SessionsAnew => true,
                ChunkItemKind.Session => item.Session.Lineage < move.Lineages.Count,
                ChunkItemKind.Result => hasSession && slots.Contains(item.Result.Slot),
                ChunkItemKind.Key => slots.Contains(item.KeyRecord.Slot),
                _ => slots.Contains(item.Slot),
            };
            if (!fits)
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Applies the items in order.</summary>
    public IEnumerable<Pause> Apply(List<ChunkItem> items)
    {
        var at = 0;
        while (at < items.Count)
        {
            IEnumerable<Pause> work;
            if (items[at].Kind == ChunkItemKind.Reset)
            {
                work = Reset(items[at].Slot);
                at++;
            }
            else
            {
                // The items up to the next Reset are applied together, so that their records are fetched together.
                var untilReset = items.Skip(at).TakeWhile(static item => item.Kind != ChunkItemKind.Reset).ToList();
                work = store.ForEach(untilReset, KeyToFetch, Apply);
                at += untilReset.Count;
            }

            foreach (var pause in work)
            {
                yield return pause;
            }
        }
    }

    // The key of the record that must be in memory before the item is applied; empty if none is needed.
    private ReadOnlyMemory<byte> KeyToFetch(ChunkItem item) => IsNew(item) ? default : item.Key;

    // Whether the key certainly has no record here, so that no disk lookup is needed. This is the usual case: the slots were empty when the
    // move began, and the source sends its keys in ascending order.
    private bool IsNew(in ChunkItem item) => move.HighestKey is { } highest && item.Key.Span.SequenceCompareTo(highest) > 0;

    private void Apply(ChunkItem item)
    {
        switch (item.Kind)
        {
            case ChunkItemKind.Record when IsNew(item):
                Insert(item);
                break;
            case ChunkItemKind.Gone when IsNew(item):
                break;
            case ChunkItemKind.Record:
                Put(item);
                break;
            case ChunkItemKind.Gone:
                Remove(item.Slot, item.Key.Span);
                break;
            case ChunkItemKind.Key:
                lifetimes.Learn(item.Lane, item.KeyRecord, logTimeMs);
                break;
            case ChunkItemKind.SessionsAnew:
                move.Sessions.Clear();
                break;
            case ChunkItemKind.Session:
                move.Sessions.Add(item.Session);
                break;
            case ChunkItemKind.Result:
                move.Sessions[^1].Results.Add(item.Result);
                break;
            default:
                throw new InvalidOperationException($"The codec let item {item.Kind} through.");
        }
    }

    private void Insert(in ChunkItem item)
    {
        var key = item.Key.Span;
        move.HighestKey = key.ToArray();
        staged.Add(move, item.Slot, key);
        expiry.Change(key, 0, item.ExpiresAtMs);
        store.Cache?.Bypass(key);
        store.Insert(key, item.Value.Span, item.Version, item.ExpiresAtMs);
        move.Digests[DigestIndexOf(item.Slot)] += ItemDigest.OfRecord(key, item.Value.Span, item.Version, item.ExpiresAtMs);
    }

    private void Put(in ChunkItem item)
    {
        var key = item.Key.Span;
        var index = DigestIndexOf(item.Slot);
        if (store.TryGet(key, out var old))
        {
            move.Digests[index] -= ItemDigest.OfRecord(key, old.Value.Span, old.Version, old.ExpiresAtMs);
            expiry.Change(key, old.ExpiresAtMs, item.ExpiresAtMs);
        }
        else
        {
            staged.Add(move, item.Slot, key);
            expiry.Change(key, 0, item.ExpiresAtMs);
        }

        store.Put(key, item.Value.Span, item.Version, item.ExpiresAtMs);
        move.Digests[index] += ItemDigest.OfRecord(key, item.Value.Span, item.Version, item.ExpiresAtMs);
    }

    private void Remove(Slot slot, ReadOnlySpan<byte> key)
    {
        if (store.TryGet(key, out var old))
        {
            var index = DigestIndexOf(slot);
            move.Digests[index] -= ItemDigest.OfRecord(key, old.Value.Span, old.Version, old.ExpiresAtMs);
            expiry.Change(key, old.ExpiresAtMs, 0);
            store.Remove(key);
            staged.Delete(move, slot, key);
        }
    }

    // Removes all staged records of a slot, a few at a time.
    private IEnumerable<Pause> Reset(Slot slot)
    {
        var index = DigestIndexOf(slot);
        byte[] from = [];
        while (true)
        {
            var keys = staged.Next(move, slot, from);
            if (keys is null)
            {
                yield return Pause.ForRecords; // The next keys are being read from the disk.
                continue;
            }

            if (keys.Count == 0)
            {
                break;
            }

            from = [.. keys[^1], 0]; // The last key with a zero byte appended is the smallest key after it.
            foreach (var pause in store.ForEach(keys, static key => key, key => Remove(slot, key)))
            {
                yield return pause;
            }
        }

        if (move.Digests[index] != 0)
        {
            throw new InvalidOperationException($"Slot {slot} has nothing staged any more, and the digest {move.Digests[index]}.");
        }
    }

    // The position of a slot among the slots of the move, which is also the index of its digest.
    private int DigestIndexOf(Slot slot) => move.Slots.Slots.CountBelow(slot);
}
