using Flotilla.Raft;

namespace Flotilla.Shards.State.Watching;

/// <summary>
/// Searches the segments of an <see cref="EventLog"/>, on any thread. Each method starts at the segment that has the events after the
/// reader's position, which is null if the log has dropped them.
/// </summary>
internal static class EventScan
{
    /// <summary>Whether the Freeze of a move comes after a position. Null if the events after that position are no longer kept.</summary>
    public static bool? FindsFreeze(EventSegment? segment, EventPosition from, LogIndex move)
    {
        if (segment is null)
        {
            return null;
        }

        for (; segment is not null; segment = segment.Next)
        {
            if (!segment.TryLend())
            {
                return null;
            }

            var reader = new EventSegmentReader(segment);
            while (reader.TryRead(out var read))
            {
                if (read.Kind == ShardEventKind.Frozen && read.Move == move && read.After > from)
                {
                    return true;
                }
            }
        }

        return false;
    }

    /// <summary>Reads the events between two positions, as <see cref="EventLog.Read"/> describes.</summary>
    public static bool Read(
        EventSegment? segment, EventPosition from, EventPosition end, in EventFilter filter, int maxBytes, int maxScanned,
        IValueRescuer? rescuer, List<ShardEvent> to, out EventPosition reached)
    {
        reached = from;
        if (segment is null)
        {
            return false;
        }

        var wantedBytes = 0L;
        var scannedBytes = 0L;
        for (; segment is not null; segment = segment.Next)
        {
            if (!segment.TryLend())
            {
                return reached > from; // The writer has overtaken this reader. The next read reports the gap.
            }

            var reader = new EventSegmentReader(segment);
            while (reader.TryRead(out var read))
            {
                if (read.After <= from)
                {
                    continue;
                }

                if (read.After > end)
                {
                    reached = EventPosition.Max(from, end);
                    return true;
                }

                var isWanted = filter.Takes(in read);
                var storedBytes = read.Cost;
                var isValueLost = read.Kind == EventSegmentReader.LostPut;
                if (filter.MaxValueBytes is { } maxValueBytes && (isValueLost || read.Value.Length > maxValueBytes))
                {
                    read = read with { Kind = ShardEventKind.Put, Value = default, IsValueOmitted = true };
                }
                else if (isWanted && isValueLost)
                {
                    if (rescuer is null || !rescuer.TryFind(in read, out var value))
                    {
                        return wantedBytes > 0; // Delivers the events so far. Without any, it reports the gap.
                    }

                    read = read with { Kind = ShardEventKind.Put, Value = value };
                }

                var exceedsMaxBytes = isWanted && wantedBytes > 0 && wantedBytes + read.Cost > maxBytes;
                if (exceedsMaxBytes || scannedBytes > maxScanned)
                {
                    return true;
                }

                scannedBytes += storedBytes;
                reached = read.After;
                if (isWanted)
                {
                    wantedBytes += read.Cost;
                    to.Add(read);
                }
            }
        }

        reached = EventPosition.Max(from, end);
        return true;
    }
}
