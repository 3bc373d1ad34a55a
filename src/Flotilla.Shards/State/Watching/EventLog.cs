using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Watching;

/// <summary>
/// The in-memory change feed that watches read: the newest changes that one replica has applied, in order, up to a limit in bytes. The
/// events are stored in a linked list of segments, and the oldest segments are dropped. The <em>floor</em> is the position before the
/// oldest event that is still kept. A <em>notice</em> is an event about a slot move or the shard's end, and not about a record.
/// </summary>
/// <remarks>
/// <para>Events are not part of the state. Replicas with the same state may keep more or fewer of them, and one that
/// starts from a snapshot has none. But events that two replicas keep are equal, and at equal positions.</para>
/// <para><b>Why events can't be read from the log.</b> An entry says what was requested. Only the state at that time shows the
/// effect: whether a condition held, a session had already executed the write, a record existed, or which records expired.</para>
/// <para><b>Older events.</b> Large values fill the log within seconds, and would end the watches of all other keys whose readers pause
/// for that long. So removed events go on to a second log of half the size, the <em>older log</em>, without their large values. A reader
/// finds a gap there only if it wants such a value, and the <see cref="Rescuer"/> has not kept it. Events are copied to the older log
/// before this log's floor passes them.</para>
/// <para><b>Large entries.</b> Readers see no event of an entry before the whole entry is applied, and one transaction can have more
/// events than both logs hold. So the older log grows by the size of such an entry, until the readers have had the time to pass it.</para>
/// <para><b>Threads.</b> The replica writes, and any number of threads read at the same time without a lock. Bytes
/// that a reader has seen never change. A reader must not go beyond the last entry that the writer is known to have applied. A removed
/// segment stays in memory as long as a reader holds one of its events, so readers should drop events once they are delivered.</para>
/// <para><b>Garbage.</b> Segments live long enough to be copied twice by the collector. So a new segment takes over the array of a removed
/// one that nobody has read:</para>
/// <list type="number">
/// <item>A reader borrows a segment before it reads its bytes, and the writer takes no borrowed array back.</item>
/// <item>The floor passes a segment before its array is taken back. So a reader that can't borrow it finds a gap.</item>
/// </list>
/// </remarks>
public sealed class EventLog
{
    private const int FirstSegmentBytes = 2 << 10;
    private const int MaxSegmentBytes = 64 << 10;

    /// <summary>Most readers are within this many segments of the end, so the search for their position begins there.</summary>
    private const int RecentSegments = 32;

    /// <summary>The longest value among the older events.</summary>
    private const int SmallValueBytes = 128;

    /// <summary>The most bytes that an event takes besides its key and value.</summary>
    private const int EventOverheadBytes = 48;

    /// <summary>A reader that keeps up has read an event within this time.</summary>
    private const double ReadWithinMs = 1000;

    /// <summary>A log that shrinks by more than this gives up its older events, because copying so many could stall the replica.</summary>
    private const int MaxBytesCopiedAtOnce = 64 << 20;

    private readonly ulong _indexOffset;
    private volatile EventLog? _olderLog; // the second log, see "Older events" in the remarks; null if there is none
    private long _bytesUntilOlderLogIsDropped; // counts down as segments are allocated
    private long _entryBytes; // what the events of the current entry would take in the older log
    private long _extraOlderBytes; // see "Large entries" in the remarks
    private Instant? _largeEntryEndedAt; // for the last entry that was large, or took long to apply
    private volatile EventSegment _head;
    private volatile EventSegment _recent; // at most RecentSegments before the tail, and never before the head
    private int _segmentsAfterRecent;
    private EventSegment _tail;
    private long _bytes;
    private int _nextSegmentBytes = FirstSegmentBytes;
    private LogIndex _entry;
    private uint _ordinal; // the number of events of the current entry so far
    private EventPosition _afterNewest;

    /// <summary>Creates a log that begins after an entry.</summary>
    /// <param name="maxBytes">The most bytes to keep, unless a single event is larger.</param>
    /// <param name="from">The last entry that was applied before.</param>
    /// <param name="offset">What positions add to the index of an entry (<see cref="Renewal.EventsFrom"/>).</param>
    public EventLog(long maxBytes, LogIndex from, ulong offset = 0)
    {
        _indexOffset = offset;
        MaxBytes = maxBytes;
        _entry = WithOffset(from);
        _afterNewest = End(from);
        _head = _recent = _tail = new EventSegment([], _afterNewest);
    }

    private EventLog(long maxBytes, EventPosition from)
    {
        MaxBytes = maxBytes;
        _afterNewest = from;
        _head = _recent = _tail = new EventSegment([], from);
    }

    /// <summary>The most bytes to keep.</summary>
    public long MaxBytes { get; internal set; }

    /// <summary>Events before this position are not kept, or only for some keys. Any thread.</summary>
    public EventPosition Floor => _head.Before;

    /// <summary>The position after all events of the entries up to this one. Any thread.</summary>
    public EventPosition End(LogIndex applied) => EventPosition.After(WithOffset(applied));

    /// <summary>Bytes in memory without the older events, including free space in the last segment. Only for the writer's thread.</summary>
    public long Bytes => _bytes;

    /// <summary>Bytes in memory, including the older events. Only for the writer's thread.</summary>
    public long TotalBytes => _bytes + (_olderLog?.Bytes ?? 0);

    /// <summary>
    /// When the oldest event after the floor was added. Null if there is none, or if it was restored. Only for the writer's thread.
    /// </summary>
    public Instant? OldestAddedAt => (_head.Bytes.Length == 0 ? _head.Next : _head)?.CreatedAt;

    /// <summary>The time of the events that are added next.</summary>
    internal Instant? Now { get; set; }

    /// <summary>Gets the values that the log drops before its readers have had the time to see them; null if nobody wants them.</summary>
    internal IValueRescuer? Rescuer { get; set; }

    private long MaxOlderBytes => (MaxBytes / 2) + _extraOlderBytes;

    private bool IsEntryLarge => _entryBytes > MaxBytes / 4;

    /// <summary>Lowers the limit, and frees the memory beyond it at once. Only for the writer's thread.</summary>
    public void ShrinkTo(long maxBytes)
    {
        MaxBytes = Math.Min(MaxBytes, maxBytes);
        if (_bytes - MaxBytes > MaxBytesCopiedAtOnce)
        {
            _bytesUntilOlderLogIsDropped = 0;
            DropOldest();
            ExtendOlderLog(); // The remaining segments may contain large values.
        }

        DropOldest();
        _olderLog?.ShrinkTo(MaxOlderBytes);
    }

    /// <summary>
    /// The newest events, to restore after a restart. Their memory never changes. The last item is empty, and marks their end.
    /// </summary>
    /// <param name="maxBytes">The most bytes to save, unless the newest segment alone is larger.</param>
    internal List<SavedEvents> Save(long maxBytes = long.MaxValue)
    {
        var first = _head;
        var bytes = _bytes;
        while (bytes > maxBytes && first != _tail)
        {
            bytes -= first.MemoryBytes;
            first = first.Next!;
        }

        var saved = new List<SavedEvents>();
        for (var segment = first; segment is not null; segment = segment.Next)
        {
            _ = segment.TryLend(); // Keeps the array from being reused. It cannot fail, since only this thread takes arrays back.
            var events = segment.Bytes.AsMemory(0, segment.Length);
            saved.Add(new SavedEvents(segment.Before, events, segment.LongValue) { Token = segment.Token });
        }

        return [.. saved, new SavedEvents(_afterNewest, default, default)];
    }

    /// <summary>Adds the next part of <see cref="Save"/> to a log that nobody uses yet.</summary>
    internal void Restore(SavedEvents saved)
    {
        var segment = new EventSegment(saved.Segment.ToArray(), saved.Before) { Length = saved.Segment.Length };
        segment.LongValue = saved.LongValue.ToArray();
        _head = _bytes == 0 ? segment : _head; // The first restored segment replaces the empty one.
        _tail.Next = segment;
        _recent = _tail = segment;
        _afterNewest = saved.Before;
        _bytes += saved.Segment.Length + saved.LongValue.Length;
        ExtendOlderLog(); // The segment may contain a large value.
    }

    /// <summary>Starts the events of an entry.</summary>
    internal void Begin(LogIndex entry)
    {
        _entry = WithOffset(entry);
        _ordinal = 0;
    }

    /// <summary>Ends the events of an entry. Readers can see them from now on.</summary>
    internal void NoteApplied(Instant now)
    {
        var tookLong = Now is { } beganAt && now.MsSince(beganAt) > ReadWithinMs / 4;
        if (IsEntryLarge || tookLong)
        {
            _largeEntryEndedAt = now;
        }

        _entryBytes = 0;
    }

    /// <summary>Frees the extra memory for large entries once the readers have had the time to pass them. Call it regularly.</summary>
    internal void FreeExtraMemory(Instant now)
    {
        if (_extraOlderBytes == 0 || IsEntryLarge || IsRecent(_largeEntryEndedAt, now))
        {
            return;
        }

        _extraOlderBytes = 0;
        if (_olderLog is { } older)
        {
            older.MaxBytes = MaxOlderBytes;
            older.DropOldest();
        }
    }

    /// <summary>Adds a change of a record.</summary>
    internal void Add(ShardEventKind kind, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version)
    {
        CountInEntry(key.Length, value.Length);
        if (value.Length > SmallValueBytes)
        {
            ExtendOlderLog();
            _bytesUntilOlderLogIsDropped += value.Length; // In a small log, the value's own segment could use up the extension.
        }

        Append(kind, key, value, version);
    }

    private void CountInEntry(int keyBytes, int valueBytes)
    {
        _entryBytes += EventOverheadBytes + keyBytes + (valueBytes > SmallValueBytes ? 0 : valueBytes);
        if (IsEntryLarge && Rescuer is { MaxLargeEntryBytes: > 0 and var allowedBytes })
        {
            _extraOlderBytes = Math.Min(Math.Max(_extraOlderBytes, _entryBytes), allowedBytes);
            ExtendOlderLog();
        }
    }

    private void Append(ShardEventKind kind, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version)
    {
        var size = HeadSize() + VersionEncoding.SizeOf(version) + Encoded.BytesSize(key.Length) + Encoded.BytesSize(value.Length);
        var segment = SegmentFor(size);
        var at = WriteHead(segment, kind);
        at = VersionEncoding.Write(segment.Bytes, at, version);
        at = Encoded.WriteBytes(segment.Bytes, at, key);
        segment.Length = Encoded.WriteBytes(segment.Bytes, at, value);
    }

    /// <summary>
    /// Adds a put with a value of <see cref="Data.Record.LongBytes"/> or more. The value is not copied, since nobody changes it any more.
    /// </summary>
    internal void AddPut(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value, Version version)
    {
        CountInEntry(key.Length, value.Length);
        ExtendOlderLog();
        var segment = AddSegment(HeadSize() + VersionEncoding.SizeOf(version) + Encoded.BytesSize(key.Length));
        var at = WriteHead(segment, EventSegmentReader.LongPut);
        at = VersionEncoding.Write(segment.Bytes, at, version);
        segment.LongValue = value;
        segment.Length = Encoded.WriteBytes(segment.Bytes, at, key);
        _bytes += value.Length;
        DropOldest();
    }

    /// <summary>Notes that the entry froze the slots of a move from here.</summary>
    internal void AddFrozen(LogIndex move) => AddNotice(ShardEventKind.Frozen, default, move);

    /// <summary>Notes that the entry accepted slots from another shard.</summary>
    internal void AddCame(ShardId source, MoveId move) => AddNotice(ShardEventKind.Came, source, move.Begin, move.Source);

    /// <summary>
    /// Notes that the entry retired the shard, and whether it ever owned slots. The field for the move holds that flag, as 1 or 0.
    /// </summary>
    internal void AddEnded(bool hasOwned) => AddNotice(ShardEventKind.Ended, default, move: hasOwned ? new LogIndex(1) : default);

    /// <summary>Reads the next events. False if some of them are no longer kept. Any thread.</summary>
    /// <param name="from">The reader's position.</param>
    /// <param name="applied">The last entry that is known to be applied. Later events are not read.</param>
    /// <param name="filter">The keys that the reader wants. Notices of arrived slots and of the end are always included.</param>
    /// <param name="maxBytes">Stops after about this many bytes of wanted events, but reads at least one…</param>
    /// <param name="maxScanned">… or after this many bytes of any events.</param>
    /// <param name="to">Receives the events. Their memory never changes.</param>
    /// <param name="reached">The reader's new position. If no events are left, it is after those of <paramref name="applied"/>.</param>
    public bool Read(
        EventPosition from, LogIndex applied, in EventFilter filter, int maxBytes, int maxScanned,
        List<ShardEvent> to, out EventPosition reached)
    {
        ArgumentNullException.ThrowIfNull(to);
        var end = End(applied);
        if (EventScan.Read(SegmentAfter(from), from, end, in filter, maxBytes, maxScanned, rescuer: null, to, out reached))
        {
            return true;
        }

        // This log has dropped the events. The floor is read before the older log, which is then certain to be complete up to that floor.
        var floor = Floor;
        var olderEnd = floor < end ? floor : end;
        return EventScan.Read(_olderLog?.SegmentAfter(from), from, olderEnd, in filter, maxBytes, maxScanned, Rescuer, to, out reached);
    }

    /// <summary>
    /// Whether the Freeze of a move from here comes after a position, so that a reader there has not seen it yet. Null
    /// if the events are no longer kept. Only for a move whose Freeze is applied. Any thread.
    /// </summary>
    public bool? IsFreezeAhead(EventPosition from, LogIndex move)
    {
        var floor = Floor;
        if (from >= floor)
        {
            return EventScan.FindsFreeze(SegmentAfter(from), from, move);
        }

        // The reader is before the floor. So the older events are searched first, and then this log from its floor on.
        return EventScan.FindsFreeze(_olderLog?.SegmentAfter(from), from, move) switch
        {
            null => null,
            true => true,
            false => EventScan.FindsFreeze(SegmentAfter(floor), floor, move),
        };
    }

    private LogIndex WithOffset(LogIndex entry) => new(entry.Value + _indexOffset);

    /// <summary>The segment with the events after a position; null if some were dropped.</summary>
    private EventSegment? SegmentAfter(EventPosition from)
    {
        var recent = _recent;
        var segment = from >= recent.Before ? recent : _head;
        if (from < segment.Before)
        {
            return null;
        }

        while (segment.Next is { } next && next.Before <= from)
        {
            segment = next;
        }

        return segment;
    }

    private void AddNotice(ShardEventKind kind, ShardId source, LogIndex move, GroupId group = default)
    {
        var segment = SegmentFor(
            HeadSize() + Encoded.VarintSize((uint)source.Value) + Encoded.VarintSize(move.Value) + Encoded.VarintSize(group.Value));
        var at = WriteHead(segment, kind);
        at = Encoded.WriteVarint(segment.Bytes, at, (uint)source.Value);
        at = Encoded.WriteVarint(segment.Bytes, at, move.Value);
        segment.Length = Encoded.WriteVarint(segment.Bytes, at, group.Value);
    }

    // Every event begins with a head: its kind, the index of its entry, and its number within that entry.
    private int HeadSize() => 1 + Encoded.VarintSize(_entry.Value) + Encoded.VarintSize(_ordinal);

    private int WriteHead(EventSegment segment, ShardEventKind kind)
    {
        var at = segment.Length;
        segment.Bytes[at] = (byte)kind;
        at = Encoded.WriteVarint(segment.Bytes, at + 1, _entry.Value);
        at = Encoded.WriteVarint(segment.Bytes, at, _ordinal++);
        _afterNewest = new EventPosition(_entry.Previous, _ordinal);
        return at;
    }

    private EventSegment SegmentFor(int size)
    {
        if (_tail.Bytes.Length - _tail.Length >= size)
        {
            return _tail;
        }

        if (!_tail.LongValue.IsEmpty)
        {
            return AddSegment(Math.Max(size, FirstSegmentBytes)); // Another long value may end this segment soon.
        }

        // A small log needs small segments. Otherwise each new segment would push out even the newest events.
        var space = Math.Max(size, _nextSegmentBytes);
        _nextSegmentBytes = Math.Min(2 * _nextSegmentBytes, (int)Math.Clamp(MaxBytes / 4, FirstSegmentBytes, MaxSegmentBytes));
        return AddSegment(space);
    }

    private EventSegment AddSegment(int space)
    {
        _bytes += space;
        _bytesUntilOlderLogIsDropped -= space;
        var dropped = DropOldest();

        // Reuses the array of the dropped segment, if it has the right size and no reader has borrowed it.
        var array = dropped?.Bytes.Length == space && dropped.TryTakeBack() ? dropped.Bytes : GC.AllocateUninitializedArray<byte>(space);
        var segment = new EventSegment(array, _afterNewest) { CreatedAt = Now };
        _tail.Next = segment;
        _tail = segment;
        if (++_segmentsAfterRecent > RecentSegments)
        {
            AdvanceRecent();
        }

        DropOldest(); // The previous tail could not be dropped until now.
        return segment;
    }

    private void AdvanceRecent()
    {
        _recent = _recent.Next!;
        _segmentsAfterRecent--;
    }

    /// <summary>Removes segments until the log is within its limit. Returns the last of them.</summary>
    private EventSegment? DropOldest()
    {
        EventSegment? dropped = null;
        while (_bytes > MaxBytes && _head != _tail)
        {
            dropped = _head;
            KeepAsOlder(dropped);
            if (_recent == dropped)
            {
                AdvanceRecent();
            }

            _bytes -= dropped.MemoryBytes;
            _head = _head.Next!;
        }

        return dropped;
    }

    // Small values alone gain little from a second log, and would pay for a copy of each event. So older events are kept only until
    // the newest large value or large entry has passed through both logs.
    private void ExtendOlderLog() => _bytesUntilOlderLogIsDropped = MaxBytes + (MaxBytes / 2);

    private void KeepAsOlder(EventSegment segment)
    {
        if (_bytesUntilOlderLogIsDropped <= 0)
        {
            _olderLog = null;
            return;
        }

        var older = _olderLog ??= new EventLog(MaxOlderBytes, segment.Before);
        older.MaxBytes = MaxOlderBytes;
        var rescuer = IsPushedOutEarly(segment) ? Rescuer : null;
        var reader = new EventSegmentReader(segment);
        while (reader.TryRead(out var read))
        {
            older.AddOlder(in read);
            if (read.Value.Length > SmallValueBytes)
            {
                rescuer?.Offer(in read);
            }
        }
    }

    // A segment has the time at which its entry began. Readers may have seen it much later, if that entry was large.
    private bool IsPushedOutEarly(EventSegment segment) =>
        Now is { } now && (IsRecent(segment.Next!.CreatedAt, now) || IsRecent(_largeEntryEndedAt, now));

    private static bool IsRecent(Instant? time, Instant now) => time is { } then && now.MsSince(then) < ReadWithinMs;

    private void AddOlder(in ShardEvent read)
    {
        _entry = read.After.Through.Next;
        _ordinal = read.Before.Next;
        if (read.Kind is ShardEventKind.Frozen or ShardEventKind.Came or ShardEventKind.Ended)
        {
            AddNotice(read.Kind, read.Source, read.Move, read.SourceGroup);
        }
        else if (read.Value.Length > SmallValueBytes)
        {
            Append(EventSegmentReader.LostPut, read.Key.Span, [], read.Version);
        }
        else
        {
            Append(read.Kind, read.Key.Span, read.Value.Span, read.Version);
        }
    }
}
