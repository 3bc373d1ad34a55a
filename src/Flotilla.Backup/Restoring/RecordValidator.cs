using Flotilla.Backup.Format;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Rebuild;
using Flotilla.Backup.Transport;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Backup.Restoring;

/// <summary>Finds each record of a backup that is malformed or that the cluster would refuse, without writing anything.</summary>
/// <param name="target">The cluster.</param>
/// <param name="selection">The records to restore, and their keys in the cluster.</param>
/// <param name="nowMs">The cluster's time. Records that have expired are not restored, and so not refused.</param>
/// <param name="refuse">Called with the key of each refused record, and the reason.</param>
internal sealed class RecordValidator(RestoreTarget target, Selection selection, long nowMs, Action<byte[], string> refuse) : IDisposable
{
    private RecordSpool? _spool;

    /// <summary>The number of refused records.</summary>
    public long Refused { get; private set; }

    /// <summary>Whether the backup has unexpired idempotency keys. Known only after the reader of <see cref="ReaderOf"/> has run.</summary>
    public bool HasIdempotencyKeys { get; private set; }

    /// <summary>
    /// Tries to accept all records at once, from the largest sizes that the backup's verification has found. Returns false if some record
    /// might be refused. The caller must then check each record with <see cref="ReaderOf"/>. This method does not know which records have
    /// expired, so it counts space for all of them.
    /// </summary>
    public bool TryWithoutReading(RecordExtremes extremes, SlotCover cover)
    {
        var fitsLimits = extremes.KeyBytes <= target.MaxKeyBytes && extremes.ValueBytes <= target.MaxValueBytes;
        var needsOnlyPuts = !extremes.HasRedisTypes && !BulkPuts.IsBeyondMaxTtl(extremes.ExpiresAtMs, nowMs);
        var keepsKeys = selection.NewPrefix is null; // A new prefix changes the lengths and the slots of the keys.
        var mayWriteAllKeys = target.MayWrite(prefix: []);
        var acceptsAll = fitsLimits && needsOnlyPuts && keepsKeys && mayWriteAllKeys;
        if (!acceptsAll)
        {
            return false;
        }

        foreach (var slot in SlotSet.All.Slots())
        {
            target.Capacity.Add(slot, cover.BytesOf(slot));
        }

        return true;
    }

    /// <summary>Creates a reader that validates each record. <paramref name="cover"/> comes from the verification of the backup.</summary>
    public BackupReader ReaderOf(StoredBackup backup, SlotCover cover, CancellationToken stop) =>
        new(backup, selection)
        {
            VerifiedCover = cover,
            NowMs = () => nowMs,
            OnKey = key => HasIdempotencyKeys |= key.DueMs > nowMs,
            OnRecord = CheckRecord,
            AfterImage = () => CheckCollectionsAsync(stop),
        };

    /// <inheritdoc/>
    public void Dispose() => _spool?.Dispose();

    private bool HasExpired(long expiresAtMs) => expiresAtMs > 0 && expiresAtMs <= nowMs;

    private void CheckRecord(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        if (CollectionRestorer.IsPartOfCollection(key, value))
        {
            (_spool ??= new RecordSpool()).Add(key, value, expiresAtMs);
            return;
        }

        var newKey = selection.NewKeyOf(key);
        if (!HasExpired(expiresAtMs) && PutRefusal(newKey, value, expiresAtMs) is { } refusal)
        {
            Refused++;
            refuse(newKey.ToArray(), refusal);
        }
        else
        {
            CountNeededSpace(newKey, value.Length, expiresAtMs);
        }
    }

    private void CountNeededSpace(ReadOnlySpan<byte> key, long bytes, long expiresAtMs)
    {
        if (RestoreCapacity.OutlastsRestore(expiresAtMs, nowMs))
        {
            target.Capacity.Add(Slot.Of(key), bytes);
        }
    }

    private string? PutRefusal(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs)
    {
        var refusal = target.KeyRefusal(key) ?? target.ValueRefusal(value.Length);
        if (RecordTypes.Of(value) != RecordType.String)
        {
            refusal ??= RecordTypes.RefusalOf(value.ToArray());
        }

        if (BulkPuts.IsBeyondMaxTtl(expiresAtMs, nowMs))
        {
            refusal ??= target.CommandRefusal("an expiry in over 100 years", key);
        }

        return refusal;
    }

    private async Task CheckCollectionsAsync(CancellationToken stop)
    {
        using var spool = _spool;
        _spool = null;
        foreach (var collection in (spool?.Collections(selection) ?? []).Where(collection => !HasExpired(collection.ExpiresAtMs)))
        {
            var refusal = target.KeyRefusal(collection.Key)
                ?? target.CommandRefusal("a collection", collection.Key)
                ?? (collection.HasExpiringFields ? target.LevelRefusal("a field with a TTL", FormatLevel.FieldExpiry) : null)
                ?? await BuildRefusalAsync(collection, stop);
            if (refusal is not null)
            {
                Refused++;
                refuse(collection.Key, refusal);
            }
            else
            {
                CountNeededSpace(collection.Key, collection.Bytes, collection.ExpiresAtMs);
            }
        }
    }

    /// <summary>Plans the transactions that would build a collection. Returns why the cluster would refuse one of them, or null.</summary>
    private async Task<string?> BuildRefusalAsync(BackedUpCollection collection, CancellationToken stop)
    {
        var longest = 0;
        try
        {
            await foreach (var part in new BuildPlan(collection, collection.Key, collection.ExpiresAtMs, target.MaxKeyBytes).PartsAsync())
            {
                stop.ThrowIfCancellationRequested();
                if (part.IsTooLarge)
                {
                    return "an element does not fit into a command";
                }

                if (target.KeyRefusal(part.Key) is { } refusal)
                {
                    return refusal;
                }

                longest = Math.Max(longest, part.Commands.Max(LongestValueIn));
            }
        }
        catch (MalformedPayloadException)
        {
            return "a page of this collection is missing or malformed in the backup";
        }

        return target.ValueRefusal(longest);
    }

    private static int LongestValueIn(ReadOnlyMemory<byte>[] command)
    {
        var keyPositions = DataCommand.Find(command[0].Span)!.KeysAmong(command);
        return command.Where((_, position) => !keyPositions.Contains(position)).Max(static word => word.Length);
    }
}
