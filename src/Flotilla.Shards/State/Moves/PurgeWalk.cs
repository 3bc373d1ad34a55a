using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Redis;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// Deletes the records that slot moves leave behind: those of slots that have moved away, and those that arrived for a move that was
/// aborted. Records are sorted by key and not by slot, so a purge must <em>walk</em> over all records. One walk serves all slots that are
/// pending when it begins. It advances in steps, each a log entry with a key range that the leader chooses. Part of the replicated state.
/// </summary>
/// <remarks>No record is added to such a slot meanwhile: the shard does not own it, and no move stages a waiting slot.</remarks>
internal sealed class PurgeWalk
{
    private (SlotSet Slots, RecordCursor Cursor)? _openCursor; // Reused while the slots stay the same. Not part of the state.

    /// <summary>The slots that wait, including those of the current walk.</summary>
    public SlotSet Pending { get; set; } = SlotSet.Empty;

    /// <summary>
    /// The waiting slots that still have all records with which they left. A recovery can return to these copies. Always empty below format
    /// level <see cref="Primitives.FormatLevel.SlotRepair"/>.
    /// </summary>
    public SlotSet Intact { get; set; } = SlotSet.Empty;

    /// <summary>The slots of the current walk; null if there is none.</summary>
    public SlotSet? Walking { get; set; }

    /// <summary>The number of the current walk, or of the last one.</summary>
    public uint Walk { get; set; }

    /// <summary>The first key that the walk has not examined; empty between walks.</summary>
    public byte[] At { get; set; } = [];

    /// <summary>Applies a step, if it is the next one. The records are deleted while <paramref name="removal"/> is enumerated.</summary>
    /// <returns>False if it has no effect.</returns>
    public bool Step(ShardLogEntry.Purge step, ChecksummedStore store, ExpiryIndex expiry, out IEnumerable<Pause> removal)
    {
        removal = [];
        var beginsNextWalk = Walking is null && step.Walk == Walk + 1 && step.From.IsEmpty && !Pending.IsEmpty;
        var continuesWalk = Walking is not null && step.Walk == Walk && step.From.Span.SequenceEqual(At);
        var isLast = step.To.IsEmpty;
        var advances = isLast || step.To.Span.SequenceCompareTo(step.From.Span) > 0;
        if (!(beginsNextWalk || continuesWalk) || !advances)
        {
            return false;
        }

        Walk = step.Walk;
        Walking ??= Pending;
        Intact = Intact.Except(Walking);
        At = step.To.ToArray();
        removal = Remove(Walking, step.From.ToArray(), isLast ? null : EndOfSearch(At, Walking), store, expiry);
        if (isLast)
        {
            Pending = Pending.Except(Walking);
            Walking = null;
        }

        return true;
    }

    /// <summary>Keeps the records that some slots still have.</summary>
    public void Spare(SlotSet slots)
    {
        Pending = Pending.Except(slots);
        Intact = Intact.Except(slots);
        Walking = Walking?.Except(slots);
        if (Walking is { IsEmpty: true })
        {
            Walking = null;
            At = [];
        }
    }

    /// <summary>
    /// Computes the next step of a walk, which examines up to this many records, and the number of records that the step deletes. Null if
    /// no slot is waiting, or if the next records must be read from the disk.
    /// </summary>
    public ShardLogEntry.Purge? Next(ChecksummedStore store, int visits, out int removes)
    {
        removes = 0;
        if (Pending.IsEmpty)
        {
            return null;
        }

        var from = Walking is null ? [] : At;
        var slots = Walking ?? Pending;
        var stepEnd = new StepEndFinder(slots, visits + 1); // The one further record is the first of the next step.
        var firstOnDisk = CursorOf(slots, store).VisitKnown(from, ref stepEnd);
        removes = stepEnd.PurgedRecords;
        if (firstOnDisk is not null && firstOnDisk.AsSpan().SequenceEqual(from))
        {
            return null; // Not even the first record of the step is in memory.
        }

        var walk = Walking is null ? Walk + 1 : Walk;
        var to = RedisDatabase.SkipOther(firstOnDisk ?? stepEnd.Key, slots);
        return new ShardLogEntry.Purge(walk, from, to);
    }

    // All keys of a Redis database share a prefix that ends with '}', and are in one slot. Next jumps over a database that is not being
    // purged, so a step may end just after it. The search then stops at the database's prefix, so that its records need not be read.
    private static byte[] EndOfSearch(byte[] end, SlotSet slots)
    {
        byte[] prefix = [.. end.AsSpan(..^1), (byte)'}'];
        var endsAfterSkippedDatabase = end.AsSpan().SequenceEqual(RedisDatabase.SkipOther(prefix, slots));
        return endsAfterSkippedDatabase ? prefix : end;
    }

    private RecordCursor CursorOf(SlotSet slots, ChecksummedStore store)
    {
        if (_openCursor is not { } open || !ReferenceEquals(open.Slots, slots))
        {
            _openCursor = (slots, store.OpenCursor(slots, hasValues: false));
        }

        return _openCursor.Value.Cursor;
    }

    // Deletes the slots' records in a key range, and pauses whenever the next records must be read from the disk. A null end means that the
    // range includes all remaining keys.
    private IEnumerable<Pause> Remove(SlotSet slots, byte[] from, byte[]? end, ChecksummedStore store, ExpiryIndex expiry)
    {
        while (true)
        {
            var finder = new KeyFinder(slots, end);
            var firstOnDisk = CursorOf(slots, store).VisitKnown(from, ref finder);
            foreach (var (key, valueBytes, expiresAtMs) in finder.Found)
            {
                store.Purge(key, valueBytes, expiresAtMs);
                expiry.Change(key, expiresAtMs, 0);
            }

            var isPastEnd = firstOnDisk is not null && end is not null && firstOnDisk.AsSpan().SequenceCompareTo(end) >= 0;
            if (firstOnDisk is null || isPastEnd)
            {
                if (end is null)
                {
                    _openCursor = null; // The walk is complete.
                }

                yield break;
            }

            from = firstOnDisk;
            yield return Pause.ForRecords;
        }
    }

    private readonly struct KeyFinder(SlotSet slots, byte[]? end) : IRecordVisitor
    {
        public List<(byte[] Key, int ValueBytes, long ExpiresAtMs)> Found { get; } = [];

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            if (end is not null && key.SequenceCompareTo(end) >= 0)
            {
                return false;
            }

            if (slots.Contains(Slot.Of(key)))
            {
                Found.Add((key.ToArray(), RecordSelection.LengthOf(value), expiresAtMs));
            }

            return true;
        }
    }

    // Visits up to `left` records. Key is the key of the last record, at which the step ends; null if there are fewer records.
    // PurgedRecords counts the records before that key that belong to the purged slots.
    private struct StepEndFinder(SlotSet slots, int left) : IRecordVisitor
    {
        private int _left = left;

        public byte[]? Key { get; private set; }

        public int PurgedRecords { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            _left--;
            if (_left == 0)
            {
                Key = key.ToArray();
            }
            else if (slots.Contains(Slot.Of(key)))
            {
                PurgedRecords++;
            }

            return _left > 0;
        }
    }
}
