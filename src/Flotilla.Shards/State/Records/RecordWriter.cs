using System.Runtime.InteropServices;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Notifications;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Page = Flotilla.Redis.Collections.Page;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Records;

/// <summary>When a change was made, and by which kind of command.</summary>
/// <param name="LogTimeMs">The log time. For a prepared write of a transaction, it is the time of the Prepare.</param>
/// <param name="IsRedis">A Redis command made the change. Such a command itself frees the pages of a collection that it replaces.</param>
internal readonly record struct WriteOrigin(long LogTimeMs, bool IsRedis)
{
    /// <summary>The change only removes expired hash fields. No script can have seen those, so the slot keeps its mark.</summary>
    public bool IsExpiry { get; init; }
}

/// <summary>
/// Writes and removes records for commands, for expiry, and for the merge that ends a period in a leaderless mode (a <em>register
/// epoch</em>). It also updates everything that depends on the records: the expiry index, the events for watchers, the pages of
/// collections, and the history of removed keys.
/// <para>A large collection consists of a visible root record and of pages, which are <em>hidden</em> records that clients cannot
/// see.</para>
/// </summary>
internal sealed class RecordWriter(StateMachine machine) : IWriteTarget, IMergeTarget
{
    private const int LeastSpareBytes = 64;

    /// <summary>
    /// Longer roots and pages are not rewritten in place. A buffer stays in memory until the next checkpoint, even if its record is
    /// removed. So short commands that move a long element back and forth would fill the memory.
    /// </summary>
    private const int MaxRewrittenBytes = 2 * Page.FullBytes;

    /// <summary>The spare capacity for the version and the length of a rewritten page, which are stored as varints.</summary>
    private const int VersionGrowthBytes = 32;

    private ChecksummedStore Store => machine.Store;

    private LogIndex CurrentEntry => machine.LastApplied.Next;

    private bool ChecksumsEdits => machine.Level >= ReplayRule.EditChecksums;

    private WriteOrigin NonRedisOrigin => new(machine.LogTimeMs, IsRedis: false);

    public bool TryFind(ReadOnlyMemory<byte> key, long nowMs, out Record record) =>
        Store.TryGet(key.Span, out record) && !LogTime.IsExpired(record.ExpiresAtMs, nowMs);

    /// <summary>The expiry time of a stored record, even if it has passed; 0 for none.</summary>
    public long ExpiryOf(ReadOnlyMemory<byte> key) =>
        machine.Expiry.Count > 0 && Store.TryGet(key.Span, out var record) ? record.ExpiresAtMs : 0;

    public void Put(in Record record, long oldExpiryMs) => Put(in record, oldExpiryMs, NonRedisOrigin);

    public void Remove(ReadOnlyMemory<byte> key, in Record old) => Delete(key.Span, in old, NonRedisOrigin);

    /// <summary>Writes one change of a batch that has succeeded.</summary>
    public void Write(in ChangeSet.Change change, in Version version, WriteOrigin origin)
    {
        var key = change.Key;
        if (!change.IsRemoval && HiddenKeys.Is(HiddenKind.Page, key.Span))
        {
            PutPage(key.Span, change.Value, version, change.IsNew);
        }
        else if (HiddenRange.Contains(key.Span))
        {
            WriteHidden(key.Span, change.Record is { } hidden ? hidden with { Version = version } : null, change.IsNew);
        }
        else if (!change.IsRemoval)
        {
            Put(new Record(key, change.Value, version, change.ExpiresAtMs), ExpiryOf(key), origin);
        }
        else if (TryFind(key, origin.LogTimeMs, out var old))
        {
            Delete(key.Span, in old, origin);
        }
        else if (change.WasWritten)
        {
            // The batch created the key and removed it again. Nothing is stored, but a WATCH of the key must still notice the write.
            machine.History.MissingKeys.Note(key.Span, version, CurrentEntry);
        }
    }

    /// <summary>Commits the edits that a command has made in the buffer of a page, which now has this length.</summary>
    public void CommitEdits(in ValueBuffer page, int length, in Version version) =>
        Store.CommitEdits(in page, length, in version, hasEdits: ChecksumsEdits);

    /// <summary>Removes a record that was taken from the expiry index.</summary>
    public void Expire(byte[] key)
    {
        Version? version = !HiddenRange.Contains(key) && Store.TryGet(key, out var record) ? record.Version : null;
        Remove(key, version, ShardEventKind.Expire, NonRedisOrigin);
        if (version is not null)
        {
            machine.KeyEvents?.Add(KeyEventKinds.Expired, "expired", key);
        }
    }

    /// <summary>Evicts a record to free space in its quota.</summary>
    public void Evict(ReadOnlySpan<byte> key, in Record old)
    {
        machine.Guards.NoteWrite(key);
        machine.KeyEvents?.Add(KeyEventKinds.Evicted, "evicted", key);
        Remove(key, old.Version, ShardEventKind.Delete, NonRedisOrigin);
        machine.Expiry.Change(key, old.ExpiresAtMs, 0);
    }

    /// <summary>Writes a hidden record, or removes it for null. Hidden records produce no events for watchers.</summary>
    public void WriteHidden(ReadOnlySpan<byte> key, in Record? record, bool isNew)
    {
        if (isNew)
        {
            Store.Cache?.KnowMissing(key);
        }

        // The old expiry time is looked up only if there can be one: a new record has none, and pages never expire.
        var isPage = HiddenKeys.Is(HiddenKind.Page, key);
        var oldExpiryMs = !isNew && !isPage && Store.TryGet(key, out var old) ? old.ExpiresAtMs : 0;
        machine.Expiry.Change(key, oldExpiryMs, record?.ExpiresAtMs ?? 0);
        if (record is { } written)
        {
            Store.Put(in written);
        }
        else
        {
            Store.Remove(key);
        }
    }

    Version IMergeTarget.VersionOf(ReadOnlySpan<byte> key) => Store.TryGet(key, out var record) ? record.Version : Version.None;

    void IMergeTarget.Put(in Item item) => Put(new Record(item.Key, item.Value, item.Stamp.Version, item.ExpiresAtMs), ExpiryOf(item.Key));

    void IMergeTarget.Remove(ReadOnlyMemory<byte> key)
    {
        if (Store.TryGet(key.Span, out var record))
        {
            Remove(key, in record);
        }
        else
        {
            // The removed record was never here, but its write may have been acknowledged.
            machine.Removals.Note(key.Span, machine.Epochs.State.ModeEpoch);
        }
    }

    private void Put(in Record record, long oldExpiryMs, WriteOrigin origin)
    {
        var (key, value, version, expiryMs) = record;
        NoteWrite(key.Span, origin);
        machine.History.RecentChanges.Note(key.Span, CurrentEntry);
        if (machine.KeyEvents is { } events)
        {
            NotifyOfPut(events, in record, oldExpiryMs, origin);
        }

        RememberVersionAtEpochEnd(key.Span, origin);
        if (!DropsPagesItself(origin, oldExpiryMs))
        {
            DropPages(key.Span, value.Span, origin);
        }

        if (origin.IsRedis && machine.Level >= ReplayRule.Collections && Root.HeaderBytesOf(value.Span) is > 0 and var headerBytes)
        {
            PutRoot(in record);

            // Watchers get only the type and the size of a collection.
            machine.Events?.Add(ShardEventKind.Put, key.Span, value.Span[..headerBytes], version);
        }
        else if (value.Length < Record.LongBytes)
        {
            Store.Put(key.Span, value.Span, version, expiryMs);
            machine.Events?.Add(ShardEventKind.Put, key.Span, value.Span, version);
        }
        else
        {
            value = CopyUnlessFillsBuffer(value);
            Store.PutKept(key.Span, value, version, expiryMs);
            machine.Events?.AddPut(key.Span, value, version);
        }

        machine.Expiry.Change(key.Span, oldExpiryMs, expiryMs);
    }

    private void NoteWrite(ReadOnlySpan<byte> key, WriteOrigin origin)
    {
        if (!origin.IsExpiry)
        {
            machine.Guards.NoteWrite(key);
        }
    }

    // The next commands probably write the collection again, so the cache changes its root in place.
    private void PutRoot(in Record root)
    {
        var (key, value, version, expiryMs) = root;
        if (value.Length <= MaxRewrittenBytes)
        {
            Store.Rewrite(key.Span, value.Span, version, expiryMs, SpareBytesOf(value.Length));
        }
        else
        {
            PutWithoutRewrite(key.Span, value, version, expiryMs);
        }
    }

    private void PutPage(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> page, in Version version, bool isNew)
    {
        if (isNew)
        {
            Store.Cache?.KnowMissing(key);
        }

        var length = page.Length;
        if (length <= MaxRewrittenBytes)
        {
            // A page is split before it exceeds its full size, unless it has long elements.
            var spareBytes = length <= Page.FullBytes ? Page.FullBytes - length + VersionGrowthBytes : SpareBytesOf(length);
            Store.RewritePage(key, page.Span, version, spareBytes, hasEdits: ChecksumsEdits);
        }
        else
        {
            PutWithoutRewrite(key, page, version, expiryMs: 0);
        }
    }

    private void PutWithoutRewrite(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value, Version version, long expiryMs)
    {
        if (value.Length < Record.LongBytes)
        {
            Store.Put(key, value.Span, version, expiryMs);
        }
        else
        {
            Store.PutKept(key, CopyUnlessFillsBuffer(value), version, expiryMs);
        }
    }

    // The capacity for growth that a rewritten value gets, if its final size is unknown.
    private static int SpareBytesOf(int valueBytes) => Math.Max(LeastSpareBytes, valueBytes / 4);

    // Redis commands have events of their own. Other writes count as SET.
    private void NotifyOfPut(KeyEvents events, in Record record, long oldExpiryMs, WriteOrigin origin)
    {
        var key = record.Key.Span;
        if (LogTime.IsExpired(oldExpiryMs, origin.LogTimeMs))
        {
            events.Add(KeyEventKinds.Expired, "expired", key); // The expired record is replaced before expiry could remove it.
        }

        if (origin.IsRedis)
        {
            return;
        }

        if (!TryFind(record.Key, origin.LogTimeMs, out _))
        {
            events.Add(KeyEventKinds.NewKeys, "new", key);
        }

        events.Add(KeyEventKinds.Strings, "set", key);
        if (record.ExpiresAtMs != 0)
        {
            events.Add(KeyEventKinds.Generic, "expire", key);
        }
    }

    // The value is a slice of a payload or an item, which never change. A long value that takes up most of that buffer is kept without a
    // copy. Other values are copied, so that they don't keep the whole buffer in memory.
    private static ReadOnlyMemory<byte> CopyUnlessFillsBuffer(ReadOnlyMemory<byte> value)
    {
        if (!MemoryMarshal.TryGetArray(value, out var buffer))
        {
            return value.ToArray();
        }

        var wastedBytes = buffer.Array!.Length - value.Length;
        return wastedBytes <= value.Length / 8 ? value : value.ToArray();
    }

    private void Delete(ReadOnlySpan<byte> key, in Record old, WriteOrigin origin)
    {
        NoteWrite(key, origin);
        if (!origin.IsRedis)
        {
            machine.KeyEvents?.Add(KeyEventKinds.Generic, "del", key);
        }

        Remove(key, old.Version, ShardEventKind.Delete, origin);
        machine.Expiry.Change(key, old.ExpiresAtMs, 0);
    }

    // visibleVersion is null if clients could not see the record.
    private void Remove(ReadOnlySpan<byte> key, Version? visibleVersion, ShardEventKind cause, WriteOrigin origin)
    {
        RememberVersionAtEpochEnd(key, origin);
        DropPages(key, [], origin);
        Store.Remove(key);
        machine.Removals.Note(key, machine.Epochs.State.ModeEpoch);
        if (visibleVersion is { } version)
        {
            machine.History.NoteRemoval(key, version, CurrentEntry);
            machine.Events?.Add(cause, key, [], version);
        }
    }

    // A Redis command decides itself whether to drop the pages, because RENAME must keep them. It cannot do so for an expired record, which
    // it does not see.
    private static bool DropsPagesItself(WriteOrigin origin, long oldExpiryMs) =>
        origin.IsRedis && !LogTime.IsExpired(oldExpiryMs, origin.LogTimeMs);

    // Called before a record is replaced or removed. If the record is a collection with pages, this writes a hidden garbage record that
    // expires in the next millisecond. The pages are deleted when that record expires.
    private void DropPages(ReadOnlySpan<byte> key, ReadOnlySpan<byte> newValue, WriteOrigin origin)
    {
        if (!Store.HasHidden || !Store.TryGet(key, out var old) || DropsPagesItself(origin, old.ExpiresAtMs))
        {
            return;
        }

        if (Garbage.Of(old.Value) is not { } garbage || old.Value.Span.SequenceEqual(newValue))
        {
            return; // The record has no pages, or keeps them because its value stays the same.
        }

        // No garbage record is written into a slot that has moved away, because the purge that deletes the slot's records might miss it.
        var isSlotOwned = machine.Ownership.EpochOf(Slot.Of(key)) != 0;
        if (isSlotOwned)
        {
            WriteHidden(garbage.Key, new Record(garbage.Key, garbage.Value, old.Version, origin.LogTimeMs + 1), isNew: true);
        }
    }

    // Called before a record changes. If the key is unchanged since the last register epoch ended, this saves its version in LastEnd. A
    // client that retries a write of that epoch needs the version to learn whether the write took effect.
    private void RememberVersionAtEpochEnd(ReadOnlySpan<byte> key, WriteOrigin origin)
    {
        if (machine.LastEnd is not { } end || machine.Epochs.State.IsRunning || !end.IsOpen(origin.LogTimeMs))
        {
            return;
        }

        var slot = Slot.Of(key);
        var storedVersion = Store.TryGet(key, out var record) ? record.Version : Version.None;
        var firstVersionAfterEpoch = machine.StretchOf(slot) with { ModeEpoch = end.ModeEpoch };

        // A missing key is unchanged if it has lost no record since the epoch began. A record is unchanged if its version is old.
        var isUnchanged = storedVersion.IsNone
            ? machine.Removals.NoneFrom(firstVersionAfterEpoch.ModeEpoch - 1, key)
            : storedVersion.CompareTo(firstVersionAfterEpoch) < 0;
        if (isUnchanged)
        {
            end.Note(key, storedVersion);
        }
    }
}
