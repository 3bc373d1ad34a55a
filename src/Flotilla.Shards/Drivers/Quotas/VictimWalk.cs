using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Quotas;

/// <summary>
/// Chooses the records to evict from one cache (a key prefix whose quota evicts), by an approximation of least recently used (LRU). It
/// needs no index: it walks through the cache's keys in order, a page at a time, and starts again at the end. One such pass is a
/// <em>round</em>. A record that the walk visits and does not pick is <em>spared</em>.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>The time of a record is the log index of its last write, or of its last read (<see cref="RecentReads"/>).</item>
/// <item>Each round samples the times of the records that it spares. The next round picks those that are not newer than the oldest quarter
/// of that sample. So the threshold holds for the whole cache, not for one page. The first round uses its own sample so far.</item>
/// <item>If writers are waiting and many pages in a row have no old record, the walk picks the oldest quarter of each further page.</item>
/// </list>
/// </remarks>
internal sealed class VictimWalk(StateMachine machine, RecentReads reads, int quota)
{
    private const int SampleSize = 1024;
    private const int Quarters = 4;

    /// <summary>After so many pages in a row without an old record, an urgent walk also picks newer records.</summary>
    private const int MaxPagesWithoutOldRecord = 16;

    private readonly byte[] _prefix = machine.Store.Quotas.Table.PrefixOf(quota);
    private readonly PrefixCursor _cursor = new(machine.Store, machine.Store.Quotas.Table.PrefixOf(quota));
    private readonly List<ulong> _sample = [];
    private SplitMix64 _random = new(machine.LastApplied.Value);
    private byte[]? _nextKey; // The next key to visit; null between two rounds.
    private long _sparedInRound;
    private int _pagesWithoutOldRecord; // in a row
    private ulong? _oldUpTo; // The time up to which a record counts as old, by the last round's sample.

    /// <summary>The last page needs records from the disk to go on.</summary>
    public bool WaitsForDisk { get; private set; }

    /// <summary>How many rounds have ended since the walk last picked a record that can be evicted at once.</summary>
    public int IdleRounds { get; set; }

    /// <summary>Reads the next page, and picks its old records until they have so many bytes.</summary>
    public List<SizedRecord> Pick(long bytes, bool isUrgent)
    {
        var page = _cursor.Read(_nextKey ?? _prefix);
        var records = page.Records.Where(MayEvict).Select(record => (Record: record, Time: TimeOf(record))).ToList();
        records.Sort(static (a, b) => a.Time.CompareTo(b.Time));
        var oldUpTo = _oldUpTo ?? OldestQuartileOf(_sample.Concat(records.Select(static one => one.Time)));
        if (records.Count > 0)
        {
            _pagesWithoutOldRecord = records[0].Time > oldUpTo ? _pagesWithoutOldRecord + 1 : 0;
            if (isUrgent && _pagesWithoutOldRecord > MaxPagesWithoutOldRecord)
            {
                oldUpTo = records[records.Count / Quarters].Time;
            }
        }

        var victims = new List<SizedRecord>();
        foreach (var (record, time) in records)
        {
            // A marker record of an output cache stays as long as the web page that it points to, so the marker's own age says nothing.
            // A picked marker may therefore free no bytes, and a spared one stays out of the sample.
            var isMarker = CacheMarks.PageOf(record.Key) is not null;
            if (time <= oldUpTo && bytes > 0)
            {
                victims.Add(record);
                if (!isMarker)
                {
                    bytes -= record.Bytes;
                    IdleRounds = 0;
                }
            }
            else if (!isMarker)
            {
                Sample(time);
            }
        }

        Advance(page);
        return victims;
    }

    private static ulong OldestQuartileOf(IEnumerable<ulong> times)
    {
        var ordered = times.Order().ToList();
        return ordered.Count > 0 ? ordered[ordered.Count / Quarters] : ulong.MaxValue;
    }

    private bool MayEvict(SizedRecord record)
    {
        var isOfThisCache = machine.Store.Quotas.Table.IndexOf(record.Key) == quota;
        if (!isOfThisCache || CacheMarks.IsRemovedTag(record.Key))
        {
            return false;
        }

        var isLocked = machine.Transactions.HolderOf(record.Key) is not null;
        return !isLocked && !machine.Ownership.Frozen.Contains(Slot.Of(record.Key));
    }

    // The log index of the record's last use. If the record has moved here with its slot, its version is an index of another shard's log,
    // and does not count.
    private ulong TimeOf(SizedRecord record)
    {
        var isOfThisLog = record.Version.SlotEpoch == machine.Ownership.EpochOf(Slot.Of(record.Key))
            && record.Version.Counter <= machine.LastApplied.Next.Value;
        return Math.Max(isOfThisLog ? record.Version.Counter : 0, reads.LastReadOf(record.Key));
    }

    // Reservoir sampling (Vitter, 1985).
    private void Sample(ulong time)
    {
        _sparedInRound++;
        if (_sample.Count < SampleSize)
        {
            _sample.Add(time);
        }
        else
        {
            var place = _random.Next() % (ulong)_sparedInRound;
            if (place < SampleSize)
            {
                _sample[(int)place] = time;
            }
        }
    }

    private void Advance(PrefixPage page)
    {
        var table = machine.Store.Quotas.Table;
        _nextKey = page.Next;
        WaitsForDisk = page.WaitsForDisk;

        // Skip a quota with a longer prefix inside this one. It may have many keys, and none of them belongs to this cache.
        // The table is sorted by prefix, so such a quota has a higher index.
        var quotaOfNextKey = _nextKey is null ? quota : table.IndexOf(_nextKey);
        if (quotaOfNextKey > quota)
        {
            _nextKey = Prefixes.Behind(table.PrefixOf(quotaOfNextKey));
            WaitsForDisk = false;
        }

        // The walk has reached the end of the cache's keys, so the round ends.
        if (_nextKey is null || !_nextKey.AsSpan().StartsWith(_prefix))
        {
            _oldUpTo = _sample.Count > 0 ? OldestQuartileOf(_sample) : null;
            _sample.Clear();
            _sparedInRound = 0;
            _nextKey = null;
            IdleRounds++;
        }
    }
}
