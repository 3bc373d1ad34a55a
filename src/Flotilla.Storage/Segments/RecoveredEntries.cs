using System.Runtime.InteropServices;
using Flotilla.Raft;

namespace Flotilla.Storage.Segments;

/// <summary>
/// Collects what Raft needs to know about a group's entries after a restart, while recovery reads the log: the configuration entries,
/// and the total size (<i>cost</i>) of the uncommitted entries.
/// <para>The commit index that the log stores is only a lower bound (the <i>commit hint</i>), and rises as recovery proceeds. So the
/// cost of each entry above it is kept in a queue, four bytes per entry, until <see cref="Finish"/>.</para>
/// </summary>
internal sealed class RecoveredEntries
{
    private const int MinUnusedForCompaction = 1024;

    // The cost of an entry without a payload.
    private static readonly int FixedCost = default(Entry).Cost;

    private readonly List<Entry> _configurations = [];

    // The queue is _costs from _queueStart on. Its first element is the cost of the entry after _indexBeforeQueue.
    private readonly List<int> _costs = [];
    private int _queueStart;
    private LogIndex _indexBeforeQueue;

    /// <summary>The configuration entries, in order.</summary>
    public IReadOnlyList<Entry> Configurations => [.. _configurations];

    /// <summary>After <see cref="Finish"/>: the cost of all entries after the commit hint.</summary>
    public long CostAboveCommit { get; private set; }

    private int QueueLength => _costs.Count - _queueStart;

    /// <summary>Ends the collection. <paramref name="commit"/> is the last commit hint.</summary>
    public void Finish(LogIndex commit)
    {
        Commit(commit);
        CostAboveCommit = 0;
        foreach (var cost in CollectionsMarshal.AsSpan(_costs)[_queueStart..])
        {
            CostAboveCommit += cost;
        }

        _costs.Clear();
        _costs.Capacity = 0;
        _queueStart = 0;
    }

    /// <summary>Adds an entry. If it does not follow the previous one, the collection starts again.</summary>
    public void Add(LogIndex index, Term term, EntryKind kind, ReadOnlySpan<byte> payload)
    {
        var expectedIndex = _indexBeforeQueue + (ulong)(QueueLength + 1);
        if (index != expectedIndex)
        {
            RestartQueueAfter(index.Previous);
        }

        _costs.Add(FixedCost + payload.Length);
        if (kind == EntryKind.Configuration)
        {
            _configurations.Add(new Entry(index, term, kind, payload.ToArray()));
        }
    }

    /// <summary>Entries from <paramref name="first"/> on are replaced.</summary>
    public void Truncate(LogIndex first)
    {
        _configurations.RemoveAll(e => e.Index >= first);
        if (first <= _indexBeforeQueue)
        {
            RestartQueueAfter(first.Previous);
        }
        else
        {
            var entriesBeforeFirst = first - _indexBeforeQueue - 1;
            var keptCount = (int)Math.Min((ulong)QueueLength, entriesBeforeFirst);
            _costs.RemoveRange(_queueStart + keptCount, QueueLength - keptCount);
        }
    }

    /// <summary>Entries up to <paramref name="through"/> are committed.</summary>
    public void Commit(LogIndex through)
    {
        if (through <= _indexBeforeQueue)
        {
            return;
        }

        var committed = (int)Math.Min((ulong)QueueLength, through - _indexBeforeQueue);
        _queueStart += committed;
        _indexBeforeQueue += (ulong)committed;

        // The list is compacted when half of it is unused, so each cost moves at most once on average.
        if (_queueStart > MinUnusedForCompaction && _queueStart * 2 > _costs.Count)
        {
            _costs.RemoveRange(0, _queueStart);
            _queueStart = 0;
        }
    }

    /// <summary>Entries up to <paramref name="through"/> were released.</summary>
    public void Release(LogIndex through)
    {
        _configurations.RemoveAll(e => e.Index <= through);
        Commit(through);
    }

    /// <summary>All entries were removed.</summary>
    public void Reset()
    {
        _configurations.Clear();
        RestartQueueAfter(LogIndex.Zero);
    }

    private void RestartQueueAfter(LogIndex index)
    {
        _costs.Clear();
        _queueStart = 0;
        _indexBeforeQueue = index;
    }
}
