using System.Buffers;
using Flotilla.Contracts;
using Flotilla.Shards.Requests.Results;
using Flotilla.Topology;

namespace Flotilla.Backup.Restoring;

/// <summary>Collects the idempotency keys of a backup by slot, in batches that fit into one put. Expired keys are left out.</summary>
internal sealed class KeyBatches(TimeProvider time)
{
    private readonly Dictionary<Slot, (ArrayBufferWriter<byte> Body, int Count)> _bySlot = [];
    private readonly List<(byte[] Key, byte[] Body, int Count)> _full = [];

    /// <summary>Adds a key.</summary>
    public void Add(RestoredKey key)
    {
        if (key.DueMs <= time.UtcMs())
        {
            return;
        }

        var (body, count) = _bySlot.TryGetValue(key.Slot, out var batch) ? batch : (new ArrayBufferWriter<byte>(), 0);
        body.Write(key.Encoded.Span);
        _bySlot[key.Slot] = (body, ++count);
        if (count == RestoredKeys.MaxPerCommand || body.WrittenCount >= RestoredKeys.FullBytes)
        {
            Close(key.Slot);
        }
    }

    /// <summary>
    /// Returns the full batches once, or with <paramref name="all"/> every batch: a key in the slot, the body of the put, and the
    /// number of idempotency keys in it.
    /// </summary>
    public IReadOnlyList<(byte[] Key, byte[] Body, int Count)> Take(bool all)
    {
        if (all)
        {
            foreach (var slot in _bySlot.Keys.ToArray())
            {
                Close(slot);
            }
        }

        (byte[] Key, byte[] Body, int Count)[] taken = [.. _full];
        _full.Clear();
        return taken;
    }

    private void Close(Slot slot)
    {
        _ = _bySlot.Remove(slot, out var batch);
        _full.Add((RestoredKeys.KeyIn(slot), batch.Body.WrittenSpan.ToArray(), batch.Count));
    }
}
