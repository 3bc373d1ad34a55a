using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Segments;

/// <summary>The kind of a <see cref="PendingChange"/>.</summary>
internal enum PendingKind
{
    /// <summary>Adds entries.</summary>
    Entries,

    /// <summary>Releases entries.</summary>
    Release,

    /// <summary>Removes all entries.</summary>
    Reset,

    /// <summary>Removes the group.</summary>
    Forget,

    /// <summary>Adds a register record.</summary>
    Registers,

    /// <summary>Releases register records.</summary>
    ReleaseRegisters,
}

/// <summary>
/// A change to the index that is applied once its batch is durable. <c>Count</c> is the number of entries from <c>Index</c> on.
/// <c>Offset</c> and <c>Bytes</c> locate the log record within the batch. <c>Number</c> is the number of a register record.
/// </summary>
internal readonly record struct PendingChange(
    PendingKind Kind,
    GroupLog Log,
    LogIndex Index,
    Term Term,
    int Count = 0,
    int Offset = 0,
    int Bytes = 0,
    ulong Number = 0);

/// <summary>
/// The in-memory index of the write-ahead log: for each Raft group, where its entries are on disk, and its <i>small states</i> (term,
/// vote and the like: everything but entries and register records). An entry is <i>released</i> once the group no longer needs it.
/// <i>Register records</i> hold the writes of the modes <c>quorum</c> and <c>async</c>, which bypass Raft. A <i>run</i> locates
/// consecutive entries of a group in one segment file. The <i>appending thread</i> is the one thread that writes the log.
/// <para>A lock protects the durable state of the groups, because any thread may read it while the appending thread changes it. The
/// lock is held for lookups and updates only, never during disk operations.</para>
/// </summary>
internal sealed partial class GroupIndex
{
    private readonly IDisk _disk;
    private readonly Lock _lock = new();
    private readonly Dictionary<GroupId, GroupLog> _groups;
    private readonly List<GroupLog> _beingRemoved = []; // Groups that were removed by a batch that is not durable yet.
    private ulong _currentSegment;

    internal GroupIndex(IDisk disk, Dictionary<GroupId, GroupLog> recovered)
    {
        _disk = disk;
        _groups = recovered;
        foreach (var log in recovered.Values)
        {
            log.Pending.Last = log.Last;
            log.Pending.Released = log.Released;
            log.Pending.LastRegisters = log.Registers.Last;
            log.Pending.ReleasedRegisters = log.Registers.Released;
            log.Replayed?.Finish(log.HardState.Commit);
        }
    }

    /// <summary>The groups. Only for the appending thread.</summary>
    public IEnumerable<GroupId> Groups => _groups.Keys;

    /// <summary>The number of groups. Only for the appending thread.</summary>
    public int Count => _groups.Count;

    /// <summary>The durable state of a group.</summary>
    public RaftRecovery Recovered(GroupId group)
    {
        lock (_lock)
        {
            return _groups.TryGetValue(group, out var log)
                ? new RaftRecovery(
                    log.HardState,
                    log.Identity,
                    log.Last,
                    [.. log.Terms],
                    log.Base,
                    log.Replayed?.CostAboveCommit ?? 0,
                    log.Replayed?.Configurations)
                : RaftRecovery.Empty;
        }
    }

    /// <summary>The first readable entry of a group.</summary>
    public LogIndex FirstIndex(GroupId group)
    {
        lock (_lock)
        {
            return _groups.TryGetValue(group, out var log) ? log.FirstReadable : new LogIndex(1);
        }
    }

    /// <summary>
    /// The group's log, which is created if there is none. Only for the appending thread. Only this thread adds groups, so it can
    /// search without the lock.
    /// </summary>
    public GroupLog GetOrAdd(GroupId group)
    {
        if (_groups.TryGetValue(group, out var log))
        {
            return log;
        }

        log = new GroupLog(group);
        lock (_lock)
        {
            _groups.Add(group, log);
        }

        return log;
    }

    /// <summary>The group's log, or null. Only for the appending thread.</summary>
    public GroupLog? Find(GroupId group) => _groups.GetValueOrDefault(group);

    /// <summary>
    /// Removes a group, which is dropped once this is durable. Returns null if there is none. Only for the appending thread.
    /// </summary>
    public GroupLog? Take(GroupId group)
    {
        lock (_lock)
        {
            if (_groups.Remove(group, out var log))
            {
                _beingRemoved.Add(log);
            }

            return log;
        }
    }

    /// <summary>See <see cref="Wal.TryRead"/>.</summary>
    public bool TryRead(GroupId group, LogIndex from, LogIndex through, int maxBytes, List<Entry> into)
    {
        // Read one run at a time: find it under the lock, pin its segment against recycling, and read it without the lock.
        var next = from;
        long bytesLeft = Math.Max(1, maxBytes);
        var initialCount = into.Count;
        int? changesAtFirstRun = null;
        while (next <= through && bytesLeft > 0)
        {
            Run run;
            lock (_lock)
            {
                if (!_groups.TryGetValue(group, out var log) || !log.TryFind(next, out run))
                {
                    break;
                }

                // Stop if entries were replaced or released meanwhile, so that the result does not mix two states of the log.
                changesAtFirstRun ??= log.Changes;
                if (log.Changes != changesAtFirstRun)
                {
                    break;
                }

                run.Segment.Pin();
            }

            try
            {
                using var reader = new RunReader(_disk, group, run);
                next = reader.Read(next, through, ref bytesLeft, into, initialCount);
            }
            finally
            {
                run.Segment.Unpin();
            }
        }

        return next > from;
    }

    /// <summary>
    /// Makes a durable batch visible to readers: the changes of the batch at <paramref name="offset"/>, and the small states in
    /// it.
    /// </summary>
    public void Publish(List<PendingChange> changes, List<GroupLog> dirty, Segment segment, long offset)
    {
        lock (_lock)
        {
            foreach (var change in changes)
            {
                Apply(change, segment, offset + change.Offset);
            }

            foreach (var log in dirty)
            {
                log.HardState = log.Pending.HardState ?? log.HardState;
                log.Identity = log.Pending.Identity ?? log.Identity;
                log.Pending.HardState = null;
                log.Pending.Identity = null;
                log.Pending.IsDirty = false;
            }
        }
    }

    /// <summary>See <see cref="Wal.LogBytes"/>.</summary>
    public long BytesAfter(GroupId group, LogIndex after)
    {
        lock (_lock)
        {
            return _groups.TryGetValue(group, out var log) ? log.BytesAfter(after) : 0;
        }
    }

    /// <summary>Sets the current segment.</summary>
    public void SetCurrentSegment(ulong sequence)
    {
        lock (_lock)
        {
            _currentSegment = sequence;
        }
    }

    /// <summary>See <see cref="Wal.OldestPins"/>.</summary>
    public IReadOnlyList<SegmentPin> OldestPins()
    {
        lock (_lock)
        {
            var pins = new List<SegmentPin>();
            var oldest = ulong.MaxValue;
            foreach (var log in _groups.Values)
            {
                var firstNeeded = Earlier(log.FirstRun?.Segment, log.Registers.FirstRun?.Segment);
                if (firstNeeded is null || firstNeeded.Sequence == _currentSegment)
                {
                    continue;
                }

                // Collect the groups that need the oldest segment seen so far, and start over whenever a group needs an older one.
                if (firstNeeded.Sequence < oldest)
                {
                    oldest = firstNeeded.Sequence;
                    pins.Clear();
                }

                if (firstNeeded.Sequence == oldest)
                {
                    pins.Add(new SegmentPin(
                        log.Id,
                        Through: log.LastUpTo(oldest),
                        SegmentsBehind: (int)(_currentSegment - oldest),
                        Registers: log.Registers.LastIn(firstNeeded),
                        Bytes: log.BytesAfter(LogIndex.Zero),
                        Segment: oldest));
                }
            }

            pins.Sort(static (a, b) => a.Group.Value.CompareTo(b.Group.Value));
            return pins;
        }
    }

    /// <summary>See <see cref="Wal.LastInOlderHalf"/>.</summary>
    public LogIndex LastInOlderHalf(GroupId group, ulong oldest)
    {
        lock (_lock)
        {
            return _groups.TryGetValue(group, out var log) ? log.LastUpTo((oldest + _currentSegment) / 2) : LogIndex.Zero;
        }
    }

    /// <summary>Adds the durable state of every group, except its entries, to the first batch of a new segment.</summary>
    public void AddSmallStates(BatchWriter head)
    {
        lock (_lock)
        {
            // The durable state of a removed group counts until the removal is durable, even if the group was created again.
            var staying = _groups.Values.Where(log => !_beingRemoved.Exists(removed => removed.Id == log.Id));
            foreach (var log in staying.Concat(_beingRemoved))
            {
                head.AddHardState(log.Id, log.HardState);
                if (log.Identity != IdentityState.Empty)
                {
                    head.AddIdentity(log.Id, log.Identity);
                }

                if (log.Last > LogIndex.Zero)
                {
                    head.AddLast(log.Id, log.Last, log.LastTerm);
                }

                if (log.Released > LogIndex.Zero)
                {
                    head.AddReleased(log.Id, log.Base);
                }

                if (log.Registers.Last > 0)
                {
                    head.AddRegistersReleased(log.Id, log.Registers.Released, log.Registers.Last);
                }
            }
        }
    }

    /// <summary>The first of these segments, oldest first, that has entries which are still needed; null if there is none.</summary>
    public ulong? OldestLive(IReadOnlyList<Segment> segments)
    {
        lock (_lock)
        {
            foreach (var segment in segments)
            {
                if (segment.LiveRuns > 0)
                {
                    return segment.Sequence;
                }
            }
        }

        return null;
    }

    private void Apply(in PendingChange change, Segment segment, long recordOffset)
    {
        var log = change.Log;
        switch (change.Kind)
        {
            case PendingKind.Registers:
                log.Registers.Publish(change.Number, segment, recordOffset, change.Bytes);
                break;
            case PendingKind.ReleaseRegisters:
                log.Registers.Release(change.Number);
                break;
            case PendingKind.Release:
                log.Release(new LogBase(change.Index, change.Term));
                break;
            case PendingKind.Reset:
                log.Reset(new LogBase(change.Index, change.Term));
                break;
            case PendingKind.Forget:
                log.Forget();
                _beingRemoved.Remove(log);
                break;
            default:
                log.Publish(change.Index, change.Count, change.Term, segment, recordOffset, change.Bytes);
                break;
        }

        var changesEntries = change.Kind is not (PendingKind.Registers or PendingKind.ReleaseRegisters);
        if (changesEntries)
        {
            log.Replayed = null; // What recovery noted about the group's entries is now out of date.
        }
    }

    private static Segment? Earlier(Segment? a, Segment? b)
    {
        if (a is null || b is null)
        {
            return a ?? b;
        }

        return b.Sequence < a.Sequence ? b : a;
    }
}
