using System.Buffers;
using Flotilla.Contracts;
using Flotilla.Shards.Requests.Results;
using Flotilla.Topology;

namespace Flotilla.Backup.Restoring;

/// <summary>Idempotency keys of one slot, which a single put restores.</summary>
/// <param name="Key">An arbitrary record key in the slot. It only routes the put to the right shard.</param>
/// <param name="Body">The encoded idempotency keys.</param>
/// <param name="Count">The number of idempotency keys.</param>
internal sealed record KeyBatch(byte[] Key, byte[] Body, int Count);

/// <summary>Collects the idempotency keys of a backup by slot, in batches that fit into one put. Expired keys are left out.</summary>
internal sealed class KeyBatches(TimeProvider time)
{
    private readonly Dictionary<Slot, (ArrayBufferWriter<byte> Body, int Count)> _bySlot = [];
    private readonly List<KeyBatch> _full = [];

    /// <summary>Adds an idempotency key to its slot's batch, unless the key has expired.</summary>
    public void Add(RestoredKey key)
    {
        if (key.DueMs <= time.UtcMs())
        {
            return;
        }

        var (body, count) = _bySlot.TryGetValue(key.Slot, out var batch) ? batch : (new ArrayBufferWriter<byte>(), 0);
        body.Write(key.Encoded.Span);
        count++;
        _bySlot[key.Slot] = (body, count);
        if (count == RestoredKeys.MaxPerCommand || body.WrittenCount >= RestoredKeys.FullBytes)
        {
            FinishBatch(key.Slot);
        }
    }

    /// <summary>Removes and returns the batches that are full.</summary>
    public IReadOnlyList<KeyBatch> TakeFull()
    {
        KeyBatch[] taken = [.. _full];
        _full.Clear();
        return taken;
    }

    /// <summary>Removes and returns all batches, including those that are not full.</summary>
    public IReadOnlyList<KeyBatch> TakeAll()
    {
        foreach (var slot in _bySlot.Keys.ToArray())
        {
            FinishBatch(slot);
        }

        return TakeFull();
    }

    private void FinishBatch(Slot slot)
    {
        _ = _bySlot.Remove(slot, out var batch);
        _full.Add(new KeyBatch(RestoredKeys.KeyIn(slot), batch.Body.WrittenSpan.ToArray(), batch.Count));
    }
}
