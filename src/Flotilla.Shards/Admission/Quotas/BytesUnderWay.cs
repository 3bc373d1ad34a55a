using System.Runtime.InteropServices;
using Flotilla.Raft;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Shards.Admission.Quotas;

/// <summary>
/// For each quota, the bytes of the writes that the leader has admitted, but that are not applied yet. The quota's usage does not include
/// them so far. Without this count, a burst of writes could all pass the check, and together exceed the quota by far.
/// </summary>
internal sealed class BytesUnderWay
{
    private readonly Dictionary<PrefixCount, long> _all = [];
    private readonly Dictionary<PrefixCount, long> _unproposed = [];
    private readonly Queue<(LogIndex LastEntry, PrefixCount Quota, long Bytes)> _proposed = new();

    public bool HasUnproposed => _unproposed.Count > 0;

    public long Of(PrefixCount quota) => _all.GetValueOrDefault(quota);

    public void Add(PrefixCount quota, long bytes)
    {
        CollectionsMarshal.GetValueRefOrAddDefault(_all, quota, out _) += bytes;
        CollectionsMarshal.GetValueRefOrAddDefault(_unproposed, quota, out _) += bytes;
    }

    /// <summary>Records that all writes added so far are in the log, at or before the given entry.</summary>
    public void NoteProposed(LogIndex lastEntry)
    {
        foreach (var (quota, bytes) in _unproposed)
        {
            _proposed.Enqueue((lastEntry, quota, bytes));
        }

        _unproposed.Clear();
    }

    /// <summary>Forgets the writes up to an entry. False if there were none.</summary>
    public bool ForgetUpTo(LogIndex applied)
    {
        var before = _proposed.Count;
        while (_proposed.TryPeek(out var oldest) && oldest.LastEntry <= applied)
        {
            _proposed.Dequeue();
            _all[oldest.Quota] -= oldest.Bytes;
            if (_all[oldest.Quota] == 0)
            {
                _all.Remove(oldest.Quota);
            }
        }

        return _proposed.Count < before;
    }
}
