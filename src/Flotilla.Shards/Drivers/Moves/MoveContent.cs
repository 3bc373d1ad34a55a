using Flotilla.Primitives;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// Produces the <em>chunks</em> (messages of limited size) in which a shard sends the data of moving slots to their new shard. An instance
/// serves one attempt of one move.
/// <para>The data is sent in a queue of <em>passes</em>. The first pass scans the shard for all records of the slots. Later passes send the
/// records that clients have changed meanwhile, the idempotency keys, and finally the sessions. During a long scan, <em>early rounds</em>
/// send the changes alongside the scan, so that they don't pile up.</para>
/// </summary>
internal sealed class MoveContent(ChecksummedStore store, SlotEpochs slots, long shiftMs = 0)
{
    // The work of a move is charged to a rate limit, as a cost in bytes. A small record costs its size. A large record takes less work
    // per byte, so it costs a fixed amount plus a fraction of its size. Bytes that are only read cost a smaller fraction.
    private const int CostOfRecord = 128;
    private const int SentBytesPerCost = 8;
    private const int ReadBytesPerCost = 256;

    // For each byte that an early round sends, the scan should read this many (see ScanLags).
    private const int ScannedPerChangedByte = 3;
    private const int MaxScanDebtBytes = 4 << 20;

    private readonly Queue<SlotPass> _passes = [];
    private readonly EncodedWriter _chunk = new(64 << 10);
    private RecordChanges? _earlyRound;
    private bool _roundFilledChunk; // The early round alone has filled the previous chunk.
    private long _scanDebtBytes; // How many bytes the scan must still read to keep up with the early rounds (see ScanLags).
    private bool _isCatchingUp;
    private KeyImage? _sentIdempotencyKeys;
    private UInt128 _sessionsDigest; // A digest is a checksum by which source and target compare their data.

    /// <summary>The records being moved. They must be notified of every change from now on.</summary>
    public MovingRecords Records { get; } = new(store, slots, shiftMs);

    /// <summary>Whether all data up to the last round is in chunks that were handed out.</summary>
    public bool IsDone => _passes.Count == 0 && _earlyRound is null && _chunk.Length == 0;

    /// <summary>Some changes of an early round are not yet in chunks that were handed out.</summary>
    public bool HasEarlyRound => _earlyRound is not null;

    /// <summary>Some changes of a round, early or not, may not yet be in chunks that were handed out.</summary>
    public bool SendsRound => HasEarlyRound || (_isCatchingUp && !IsDone);

    /// <summary>
    /// Whether the scan has read less than three times the bytes that early rounds have sent. The scan should then not be throttled: early
    /// rounds cost work for as long as the scan lasts, so a slower scan would not help the clients.
    /// </summary>
    public bool ScanLags => _scanDebtBytes > 0;

    /// <summary>
    /// Whether resets are being sent. A reset makes the target drop what it has received for a slot. Resets must come first in their
    /// chunks, so no early round may begin meanwhile.
    /// </summary>
    public bool SendsResets => _passes.TryPeek(out var pass) && pass is Resets;

    /// <summary>The number of records examined in scans of the whole shard.</summary>
    public long Visited { get; private set; }

    /// <summary>The number of records that all scans so far have to examine.</summary>
    public long ToVisit { get; private set; }

    /// <summary>The records of the move that the last scan has passed.</summary>
    public long Passed { get; private set; }

    /// <summary>The bytes of the move's keys and values that the last scan has passed.</summary>
    public long PassedBytes { get; private set; }

    /// <summary>The cost of the passes so far, for the rate limit. Early rounds are free, since clients cause that work.</summary>
    public long Cost { get; private set; }

    /// <summary>The cost, for the rate limit, of sending or receiving so many records with so many bytes in total.</summary>
    public static int CostOf(int records, int bytes) => Math.Min(bytes, (records * CostOfRecord) + (bytes / SentBytesPerCost));

    /// <summary>Scans without sending, only to compute the digests that are compared with those of the target's data.</summary>
    public void Compare() => EnqueueScan();

    /// <summary>Sends all slots whole, to a target that has no data of them.</summary>
    public void SendAll(KeyImage idempotencyKeys) => SendRest([], [], idempotencyKeys);

    /// <summary>Resumes an earlier attempt at its saved key (bookmark). Records before that key are only read, for the digests.</summary>
    /// <param name="from">The bookmark's key.</param>
    /// <param name="written">The keys written since the bookmark.</param>
    /// <param name="idempotencyKeys">The idempotency keys.</param>
    public void SendRest(byte[] from, IEnumerable<byte[]> written, KeyImage idempotencyKeys)
    {
        foreach (var key in written)
        {
            Records.NoteEarlier(key);
        }

        Records.BeginScan(slots.Slots, from);
        EnqueueScan();
        SendNewIdempotencyKeys(idempotencyKeys);
    }

    /// <summary>Sends what has changed since the last round, beside the passes.</summary>
    public void BeginEarlyRound() => _earlyRound = new RecordChanges(Records);

    /// <summary>After <see cref="Compare"/>: sends the slots whole whose staged data differs.</summary>
    public void SendDiffering(IReadOnlyList<UInt128> staged, KeyImage idempotencyKeys)
    {
        // A staged digest of 0 means that the target has nothing of the slot, so that the slot needs no reset.
        var differ = SlotSet.Where(Differs);
        var toReset = SlotSet.Where(s => differ.Contains(s) && staged[Records.Indexes.IndexOf(s)] != 0);
        _passes.Enqueue(new Resets(toReset));
        if (!differ.IsEmpty)
        {
            Records.BeginScan(differ, []);
            EnqueueScan();
        }

        SendNewIdempotencyKeys(idempotencyKeys);

        bool Differs(Slot slot)
        {
            var index = Records.Indexes.IndexOf(slot); // Negative if the slot is not part of this move.
            return index >= 0 && staged[index] != Records.FirstDigest(index);
        }
    }

    /// <summary>Sends what has changed since the last round.</summary>
    public void SendChanges(KeyImage idempotencyKeys)
    {
        _isCatchingUp = true;
        _passes.Enqueue(new RecordChanges(Records));
        SendNewIdempotencyKeys(idempotencyKeys);
    }

    /// <summary>Sends the sessions.</summary>
    public void SendSessions(IReadOnlyList<CopiedSession> sessions)
    {
        _sessionsDigest = 0;
        foreach (var session in sessions)
        {
            _sessionsDigest += session.Digest();
        }

        _passes.Enqueue(new SessionScan(sessions));
    }

    /// <summary>Whether <see cref="Next"/> can go on without an answer from the disk.</summary>
    public bool CanAdvance(bool runsPasses) =>
        _earlyRound is { Waits: false } || (runsPasses && _passes.TryPeek(out var pass) && !pass.Waits);

    /// <summary>The next chunk, if one is complete; otherwise null.</summary>
    /// <param name="chunkBytes">The size of a full chunk. An early round gets half of it.</param>
    /// <param name="visits">How many items may be examined. It becomes 0 when only the disk can help.</param>
    /// <param name="runsPasses">If false, only an early round goes on.</param>
    public byte[]? Next(int chunkBytes, ref int visits, bool runsPasses = true)
    {
        var lengthBefore = _chunk.Length;

        // The early round goes first, with half of the chunk. If it has filled the whole previous chunk with a large value, it is skipped
        // once. Otherwise steady writes of such values would starve the passes.
        var roundEndsChunk = false;
        if (!_roundFilledChunk)
        {
            var halfChunkBytes = (chunkBytes + 1) / 2;
            roundEndsChunk = AdvanceEarlyRound(halfChunkBytes, visits);
        }

        _roundFilledChunk = _chunk.Length >= chunkBytes;
        long roundBytes = _chunk.Length - lengthBefore;
        _scanDebtBytes = Math.Min(MaxScanDebtBytes, _scanDebtBytes + (ScannedPerChangedByte * roundBytes));
        if (runsPasses)
        {
            AdvancePasses(chunkBytes, ref visits);
        }

        // Work is left, but none of it can go on now. Zero visits make the caller stop.
        if (!CanAdvance(runsPasses) && (_passes.Count > 0 || HasEarlyRound))
        {
            visits = 0;
        }

        var isComplete = roundEndsChunk || _chunk.Length >= chunkBytes || _passes.Count == 0 || SendsResets;
        if (_chunk.Length == 0 || !isComplete)
        {
            return null;
        }

        var chunk = _chunk.ToArray();
        _chunk.Clear();
        return chunk;
    }

    /// <summary>The digest of the whole move, after everything was sent.</summary>
    public UInt128 Digest(long logTimeMs) => ItemDigest.OfMove(slots, Records.Digests, _sessionsDigest, logTimeMs);

    // True if the round has ended, or has used its part of the chunk.
    private bool AdvanceEarlyRound(int bytes, int visits)
    {
        while (_earlyRound is { } round && visits > 0)
        {
            if (round.Advance(_chunk, bytes, ref visits))
            {
                _earlyRound = null;
                return true;
            }

            if (round.Waits || _chunk.Length >= bytes)
            {
                return !round.Waits;
            }
        }

        return false;
    }

    private void AdvancePasses(int chunkBytes, ref int visits)
    {
        while (_passes.TryPeek(out var pass) && visits > 0 && _chunk.Length < chunkBytes)
        {
            var lengthBefore = _chunk.Length;
            var hasEnded = pass.Advance(_chunk, chunkBytes, ref visits);
            AddToStatistics(pass, _chunk.Length - lengthBefore);
            if (hasEnded)
            {
                _passes.Dequeue();
            }
            else if (pass.Waits)
            {
                return;
            }
        }
    }

    private void AddToStatistics(SlotPass pass, int sentBytes)
    {
        if (pass is not RecordScan { Last: var step })
        {
            Cost += sentBytes;
            return;
        }

        _scanDebtBytes = Math.Max(0, _scanDebtBytes - step.ReadBytes);
        Visited += step.Visited;
        Passed += step.Moving;
        PassedBytes += step.MovingBytes;
        Cost += CostOf(step.Moving, sentBytes) + (step.ReadBytes / ReadBytesPerCost);
    }

    private void EnqueueScan()
    {
        ToVisit += Records.Store.Count;
        Passed = 0;
        PassedBytes = 0;
        _passes.Enqueue(new RecordScan(Records));
    }

    private void SendNewIdempotencyKeys(KeyImage idempotencyKeys)
    {
        _passes.Enqueue(new KeyScan(idempotencyKeys, _sentIdempotencyKeys, Records));
        _sentIdempotencyKeys = idempotencyKeys;
    }
}
