using Flotilla.Primitives;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// Turns the data of a move's slots into chunks for one attempt. It sends all records, then in rounds those that have changed, and
/// finally the sessions.
/// </summary>
internal sealed class MoveContent(ChecksummedStore store, SlotEpochs slots)
{
    private readonly Queue<SlotPass> _passes = [];
    private readonly EncodedWriter _chunk = new(64 << 10);
    private KeyImage? _keys;
    private UInt128 _sessions;

    /// <summary>The records. They must hear of every change from now on.</summary>
    public MovingRecords Records { get; } = new(store, slots);

    /// <summary>The next records must come from the disk.</summary>
    public bool Waits => _passes.TryPeek(out var pass) && pass.Waits;

    /// <summary>Whether all data up to the last round is in chunks that were handed out.</summary>
    public bool IsDone => _passes.Count == 0 && _chunk.Length == 0;

    /// <summary>Records examined in scans of the whole shard.</summary>
    public long Looked { get; private set; }

    /// <summary>The records of the shard when these scans began.</summary>
    public long ToLook { get; private set; }

    /// <summary>Records and deletions that were sent. A record that changed again counts again.</summary>
    public long Sent { get; private set; }

    /// <summary>Only computes the digests, to compare them with the staged ones.</summary>
    public void Compare() => Scan(SlotSet.Empty);

    /// <summary>Sends all slots whole, to a target that has no data of them.</summary>
    public void SendAll(KeyImage keys)
    {
        Scan(slots.Slots);
        SendNewKeys(keys);
    }

    /// <summary>After <see cref="Compare"/>: sends the slots whole whose staged data differs.</summary>
    public void SendDiffering(IReadOnlyList<UInt128> staged, KeyImage keys)
    {
        var differ = SlotSet.Where(s => Records.Indexes.IndexOf(s) is >= 0 and var index && staged[index] != Records.FirstDigest(index));
        var toReset = SlotSet.Where(s => differ.Contains(s) && staged[Records.Indexes.IndexOf(s)] != 0);
        _passes.Enqueue(new Resets(toReset));
        if (!differ.IsEmpty)
        {
            Scan(differ);
        }

        SendNewKeys(keys);
    }

    /// <summary>Sends what has changed since the last round.</summary>
    public void SendChanges(KeyImage keys)
    {
        _passes.Enqueue(new RecordChanges(Records, () => Sent++));
        SendNewKeys(keys);
    }

    /// <summary>Sends the sessions.</summary>
    public void SendSessions(IReadOnlyList<CopiedSession> sessions)
    {
        _sessions = 0;
        foreach (var session in sessions)
        {
            _sessions += session.Digest();
        }

        _passes.Enqueue(new SessionScan(sessions));
    }

    /// <summary>The next chunk, if one is full or the last one is complete; otherwise null.</summary>
    /// <param name="chunkBytes">The size of a full chunk.</param>
    /// <param name="looks">How many items may be examined.</param>
    public byte[]? Next(int chunkBytes, ref int looks)
    {
        while (_passes.TryPeek(out var pass) && looks > 0 && _chunk.Length < chunkBytes)
        {
            if (pass.Advance(_chunk, chunkBytes, ref looks))
            {
                _passes.Dequeue();
            }
            else if (pass.Waits)
            {
                looks = 0;
            }
        }

        if (_chunk.Length == 0 || (_passes.Count > 0 && _chunk.Length < chunkBytes && _passes.Peek() is not Resets))
        {
            return null;
        }

        var chunk = _chunk.ToArray();
        _chunk.Clear();
        return chunk;
    }

    /// <summary>The digest of the whole move, after everything was sent.</summary>
    public UInt128 Digest(long logTimeMs) => ItemDigest.OfMove(slots, Records.Digests, _sessions, logTimeMs);

    private void Scan(SlotSet sent)
    {
        ToLook += Records.Store.Count;
        _passes.Enqueue(new RecordScan(Records, sent, (looked, added) => (Looked, Sent) = (Looked + looked, Sent + added)));
    }

    private void SendNewKeys(KeyImage keys)
    {
        _passes.Enqueue(new KeyScan(keys, _keys, Records.Indexes));
        _keys = keys;
    }
}
