using Flotilla.Data;
using Flotilla.Shards.ExactlyOnce;
using Flotilla.Topology;

namespace Flotilla.Shards.Moves;

/// <summary>
/// Turns the data of a move's slots into chunks for one attempt. It sends the first view of the state whole, then the changes
/// from view to view, and finally the sessions. It knows each slot's digest as the target will have it after all chunks so far.
/// </summary>
/// <remarks>
/// Changes are found by comparing two views (<see cref="IRecordView.VisitChanges"/>), so the state machine records nothing for
/// an open move. Memory is limited to the pages that copy-on-write keeps: those written since the last view, during one round.
/// </remarks>
internal sealed class MoveContent(SlotEpochs slots)
{
    private readonly SlotIndexes _indexes = new(slots.Slots);
    private readonly UInt128[] _digests = new UInt128[slots.Count];
    private readonly Queue<SlotPass> _passes = [];
    private readonly EncodedWriter _chunk = new(64 << 10);
    private IRecordView? _view;
    private KeyImage? _keys;
    private UInt128 _sessions;

    /// <summary>Whether all data up to the last view is in chunks that were handed out.</summary>
    public bool IsDone => _passes.Count == 0 && _chunk.Length == 0;

    /// <summary>Records examined in scans of a whole view.</summary>
    public long Looked { get; private set; }

    /// <summary>Records to examine in these scans.</summary>
    public long ToLook { get; private set; }

    /// <summary>Records and deletions that were sent. A record that changed again counts again.</summary>
    public long Sent { get; private set; }

    /// <summary>Only computes the digests of a view, to compare them with the staged ones.</summary>
    public void Compare(IRecordView view)
    {
        _view = view;
        ToLook += view.Count;
        _passes.Enqueue(new RecordScan(view, _indexes, _digests, SlotSet.Empty, Scanned));
    }

    /// <summary>Sends all slots whole, to a target that has no data of them.</summary>
    public void SendAll(IRecordView view, KeyImage keys)
    {
        _view = view;
        _keys = keys;
        ToLook += view.Count;
        _passes.Enqueue(new RecordScan(view, _indexes, _digests, slots.Slots, Scanned));
        _passes.Enqueue(new KeyScan(keys, null, _indexes));
    }

    /// <summary>After <see cref="Compare"/>: sends the slots whole whose staged data differs.</summary>
    public void SendDiffering(IReadOnlyList<UInt128> staged, KeyImage keys)
    {
        _keys = keys;
        var differ = SlotSet.Where(s => _indexes.IndexOf(s) is >= 0 and var index && staged[index] != _digests[index]);
        var toReset = SlotSet.Where(s => differ.Contains(s) && staged[_indexes.IndexOf(s)] != 0);
        _passes.Enqueue(new Resets(toReset));
        if (!differ.IsEmpty)
        {
            ToLook += _view!.Count;
            _passes.Enqueue(new RecordScan(_view, _indexes, null, differ, Scanned));
        }

        _passes.Enqueue(new KeyScan(keys, null, _indexes));
    }

    /// <summary>Sends what has changed since the last view.</summary>
    public void SendChanges(IRecordView view, KeyImage keys)
    {
        _passes.Enqueue(new RecordChanges(_view!, view, _indexes, _digests, n => Sent += n));
        _passes.Enqueue(new KeyScan(keys, _keys, _indexes));
        _view = view;
        _keys = keys;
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
    public UInt128 Digest(long logTimeMs) => ItemDigest.OfMove(slots, _digests, _sessions, logTimeMs);

    private void Scanned(int looked, int sent)
    {
        Looked += looked;
        Sent += sent;
    }
}
