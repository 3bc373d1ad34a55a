using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Quotas;

/// <summary>Cycles through the keys of one cache, and picks the records that were least recently used. It needs no index.</summary>
/// <remarks>
/// <list type="number">
/// <item>The time of a record is the log index of its last write, or of its last read (<see cref="RecentReads"/>).</item>
/// <item>Each round samples the times of the records that it spares. The next round picks those that are not newer than the oldest quarter
/// of that sample. So it does not matter whether the keys in use lie together. The first round goes by its own sample so far.</item>
/// <item>If writers wait while it passes a long stretch of new records, it picks the oldest quarter of each page there.</item>
/// </list>
/// </remarks>
internal sealed class VictimWalk(StateMachine machine, RecentReads reads, int quota)
{
    private const int SampleSize = 1024;
    private const int OldestPart = 4;

    /// <summary>How many pages without an old record are a long stretch.</summary>
    private const int LongStretch = 16;

    private readonly byte[] _prefix = machine.Store.Quotas.Table.PrefixOf(quota);
    private readonly PrefixCursor _cursor = new(machine.Store, machine.Store.Quotas.Table.PrefixOf(quota));
    private readonly List<ulong> _sample = [];
    private SplitMix64 _random = new(machine.LastApplied.Value);
    private byte[]? _hand; // The next key to visit; null between two rounds.
    private long _spared; // in this round
    private int _newPages; // in a row
    private ulong? _oldUpTo; // The time up to which a record counts as old, by the last round's sample.

    /// <summary>The last page needs records from the disk to go on.</summary>
    public bool WaitsForDisk { get; private set; }

    /// <summary>How many rounds have ended since the walk last picked a record that can be evicted at once.</summary>
    public int IdleRounds { get; set; }

    /// <summary>Reads the next page, and picks its old records until they have so many bytes.</summary>
    public List<SizedRecord> Pick(long bytes, bool isUrgent)
    {
        var page = _cursor.Read(_hand ?? _prefix);
        var records = page.Records.Where(MayGo).Select(record => (Record: record, Time: TimeOf(record))).ToList();
        records.Sort(static (a, b) => a.Time.CompareTo(b.Time));
        var oldUpTo = _oldUpTo ?? OldestOf(_sample.Concat(records.Select(static one => one.Time)));
        if (records.Count > 0)
        {
            _newPages = records[0].Time > oldUpTo ? _newPages + 1 : 0;
            oldUpTo = isUrgent && _newPages > LongStretch ? records[records.Count / OldestPart].Time : oldUpTo;
        }

        var victims = new List<SizedRecord>();
        foreach (var (record, time) in records)
        {
            // The marks of an output cache stay as long as their pages, so their times say nothing.
            var isMark = CacheMarks.PageOf(record.Key) is not null;
            if (time <= oldUpTo && bytes > 0)
            {
                victims.Add(record);
                bytes -= isMark ? 0 : record.Bytes;
                IdleRounds = isMark ? IdleRounds : 0;
            }
            else if (!isMark)
            {
                Sample(time);
            }
        }

        Advance(page);
        return victims;
    }

    private static ulong OldestOf(IEnumerable<ulong> times) =>
        times.Order().ToList() is [_, ..] ordered ? ordered[ordered.Count / OldestPart] : ulong.MaxValue;

    private bool MayGo(SizedRecord record) =>
        machine.Store.Quotas.Table.IndexOf(record.Key) == quota && !CacheMarks.IsRemovedTag(record.Key)
        && machine.Transactions.HolderOf(record.Key) is null && !machine.Ownership.Frozen.Contains(Slot.Of(record.Key));

    // The version of a record that has come with its slot is an index of another log.
    private ulong TimeOf(SizedRecord record)
    {
        var isOfThisLog = record.Version.SlotEpoch == machine.Ownership.EpochOf(Slot.Of(record.Key))
            && record.Version.Counter <= machine.LastApplied.Next.Value;
        return Math.Max(isOfThisLog ? record.Version.Counter : 0, reads.LastReadOf(record.Key));
    }

    // Reservoir sampling (Vitter, 1985).
    private void Sample(ulong time)
    {
        _spared++;
        if (_sample.Count < SampleSize)
        {
            _sample.Add(time);
        }
        else if (_random.Next() % (ulong)_spared is < SampleSize and var place)
        {
            _sample[(int)place] = time;
        }
    }

    private void Advance(PrefixPage page)
    {
        var table = machine.Store.Quotas.Table;
        _hand = page.Next;
        WaitsForDisk = page.WaitsForDisk;

        // The keys of an inner quota may be many, and none is of this cache.
        if (_hand is not null && table.IndexOf(_hand) is var inner && inner > quota)
        {
            _hand = Prefixes.Behind(table.PrefixOf(inner));
            WaitsForDisk = false;
        }

        if (_hand is null || !_hand.AsSpan().StartsWith(_prefix))
        {
            _oldUpTo = _sample.Count > 0 ? OldestOf(_sample) : null;
            _sample.Clear();
            _spared = 0;
            _hand = null;
            IdleRounds++;
        }
    }
}
