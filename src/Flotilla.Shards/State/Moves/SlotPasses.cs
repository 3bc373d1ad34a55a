using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// One stage of copying slots to another shard, such as sending all records, the changed records, or the sessions. The source shard runs a
/// pass in small steps, each of which appends items to a <em>chunk</em>, the next message for the target shard.
/// </summary>
internal abstract class SlotPass
{
    /// <summary>Whether the pass is waiting for records that it has requested from the disk.</summary>
    public bool Waits { get; protected set; }

    /// <summary>
    /// Continues until the chunk has this many bytes, it has used up <paramref name="visits"/> (the number of items that it may still
    /// examine), or it <see cref="Waits"/>.
    /// </summary>
    /// <returns>True when the pass is complete.</returns>
    public abstract bool Advance(EncodedWriter chunk, int chunkBytes, ref int visits);
}

/// <summary>The work that one step of a <see cref="RecordScan"/> has done.</summary>
/// <param name="Visited">The number of records that the step examined.</param>
/// <param name="ReadBytes">The size of the keys and values of the examined records.</param>
/// <param name="Moving">The number of examined records that belong to the move.</param>
/// <param name="MovingBytes">The size of the keys and values of the records that belong to the move.</param>
internal readonly record struct ScanStep(int Visited, long ReadBytes, int Moving, long MovingBytes);

/// <summary>
/// Scans all records in key order, and sends those of the moving slots that have not been sent or changed yet
/// (<see cref="MovingRecords"/>). The first scan also computes the slots' digests. One scan serves all slots, because records are ordered
/// by key and slots are hashes.
/// </summary>
internal sealed class RecordScan(MovingRecords records) : SlotPass
{
    private readonly RecordCursor _cursor = records.Store.OpenCursor(records.Slots, hasValues: true);
    private byte[] _from = [];

    /// <summary>The work of the last <see cref="Advance"/>.</summary>
    public ScanStep Last { get; private set; }

    public override bool Advance(EncodedWriter chunk, int chunkBytes, ref int visits)
    {
        var visitor = new Visitor(records, chunk, chunkBytes, visits);
        var firstOnDisk = _cursor.VisitKnown(_from, ref visitor);

        // The work also includes the records of other slots, which the cursor has skipped without showing them to the visitor.
        var read = _cursor.TakeSkipped().Plus(visits - visitor.VisitsLeft, visitor.ReadBytes);

        // The next step begins where this one stopped, or after that key's Redis database if the database is not moving.
        var next = RedisDatabase.SkipOther(firstOnDisk ?? visitor.Next, records.Slots);
        Last = new ScanStep(read.Count, read.Bytes, visitor.Moving, visitor.MovingBytes);
        visits = visitor.VisitsLeft;
        _from = next ?? [];
        Waits = firstOnDisk is not null;
        records.Scanned(read.Bytes, next);
        return next is null;
    }

    private struct Visitor(MovingRecords records, EncodedWriter chunk, int chunkBytes, int visits) : IRecordVisitor
    {
        public int VisitsLeft { get; private set; } = visits;

        public long ReadBytes { get; private set; }

        public int Moving { get; private set; }

        public long MovingBytes { get; private set; }

        /// <summary>The key to continue at; null at the end.</summary>
        public byte[]? Next { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            if (VisitsLeft == 0 || chunk.Length >= chunkBytes)
            {
                Next = key.ToArray();
                return false;
            }

            VisitsLeft--;
            ReadBytes += key.Length + value.Length;
            var slot = Slot.Of(key);
            var index = records.Indexes.IndexOf(slot);
            if (index >= 0)
            {
                Moving++;
                MovingBytes += key.Length + value.Length;
                var isFirstScan = records.Unscanned is not null;
                if (isFirstScan)
                {
                    records.Digests[index] += ItemDigest.OfRecord(key, value, version, records.AtTarget(expiresAtMs));
                }

                if (records.IsAhead(slot, key) && !records.IsChanged(key))
                {
                    Chunk.Record(chunk, key, value, version, records.AtTarget(expiresAtMs));
                }
            }

            return true;
        }
    }
}

/// <summary>Sends the current state of the keys that clients have changed. It skips records that the scan has yet to reach.</summary>
internal sealed class RecordChanges(MovingRecords records) : SlotPass
{
    private readonly BTree _keys = records.TakeChanged();

    public override bool Advance(EncodedWriter chunk, int chunkBytes, ref int visits)
    {
        var next = new KeysOf(Math.Min(visits, ChecksummedStore.FetchedTogether));
        _keys.Visit([], ref next);
        records.Store.Prefetch(next.Keys.Select(static key => (ReadOnlyMemory<byte>)key));
        Waits = false;
        foreach (var key in next.Keys)
        {
            if (chunk.Length >= chunkBytes)
            {
                break;
            }

            Waits = !records.Store.Fetch(key);
            if (Waits)
            {
                break;
            }

            if (!records.Store.TryGet(key, out var record))
            {
                Chunk.Gone(chunk, key);
            }
            else if (!records.IsAhead(Slot.Of(key), key))
            {
                Chunk.Record(chunk, key, record.Value.Span, record.Version, records.AtTarget(record.ExpiresAtMs));
            }

            _keys.Remove(key);
            records.Sent(key, record.Value.Length);
            visits--;
        }

        return _keys.Count == 0;
    }
}

/// <summary>Sends the idempotency keys of the move's slots that were added since an older image.</summary>
internal sealed class KeyScan(KeyImage image, KeyImage? older, MovingRecords records) : SlotPass
{
    private readonly List<KeyImage.Run> _runs = [.. image.Since(older)];
    private int _runIndex; // A run is a range of keys in one page of the idempotency table.
    private int _keysDoneInRun;

    public override bool Advance(EncodedWriter chunk, int chunkBytes, ref int visits)
    {
        while (_runIndex < _runs.Count)
        {
            var run = _runs[_runIndex];
            while (run.From + _keysDoneInRun < run.To)
            {
                if (visits == 0 || chunk.Length >= chunkBytes)
                {
                    return false;
                }

                visits--;
                var key = run.Page[run.From + _keysDoneInRun];
                var isMoving = records.Indexes.IndexOf(key.Slot) >= 0;
                if (isMoving)
                {
                    KeyRecordCodec.Write(chunk, run.Lane, key with { DueMs = records.AtTarget(key.DueMs) });
                }

                _keysDoneInRun++;
            }

            _runIndex++;
            _keysDoneInRun = 0;
        }

        return true;
    }
}

/// <summary>Drops the staged data of slots before they are sent whole.</summary>
internal sealed class Resets(SlotSet slots) : SlotPass
{
    // A chunk has only a few resets, because the target must delete all staged records of each such slot while it applies the chunk.
    private const int MaxResetsPerChunk = 64;

    private readonly Slot[] _slots = [.. slots.Slots()];
    private int _next;

    public override bool Advance(EncodedWriter chunk, int chunkBytes, ref int visits)
    {
        for (var n = 0; n < MaxResetsPerChunk && _next < _slots.Length; n++, _next++)
        {
            Chunk.Reset(chunk, _slots[_next]);
        }

        if (chunk.Length > 0)
        {
            visits = 0; // Using up the budget makes the caller send the chunk at once.
        }

        return _next == _slots.Length;
    }
}

/// <summary>Sends the sessions from the time of the Freeze.</summary>
internal sealed class SessionScan(IReadOnlyList<CopiedSession> sessions) : SlotPass
{
    private const int SessionItself = -1;

    private bool _hasBegun;
    private int _sessionIndex;
    private int _resultIndex = SessionItself; // Each session is written before its results.

    public override bool Advance(EncodedWriter chunk, int chunkBytes, ref int visits)
    {
        if (!_hasBegun)
        {
            Chunk.SessionsAnew(chunk); // Makes the target drop the sessions of earlier attempts.
            _hasBegun = true;
        }

        while (_sessionIndex < sessions.Count)
        {
            if (chunk.Length >= chunkBytes)
            {
                return false;
            }

            var session = sessions[_sessionIndex];
            if (_resultIndex == SessionItself)
            {
                Chunk.Session(chunk, session);
            }
            else
            {
                Chunk.Result(chunk, session.Results[_resultIndex]);
            }

            _resultIndex++;
            if (_resultIndex == session.Results.Count)
            {
                _sessionIndex++;
                _resultIndex = SessionItself;
            }
        }

        return true;
    }
}

/// <summary>The index of each slot among those of a move; below 0 for other slots. Faster than counting.</summary>
internal sealed class SlotIndexes
{
    private readonly short[] _indexes = new short[Slot.Count];

    public SlotIndexes(SlotSet slots)
    {
        _indexes.AsSpan().Fill(-1);
        short index = 0;
        foreach (var slot in slots.Slots())
        {
            _indexes[slot.Value] = index++;
        }
    }

    public int IndexOf(Slot slot) => _indexes[slot.Value];
}
