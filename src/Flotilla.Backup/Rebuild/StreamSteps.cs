using System.Text;
using Flotilla.Redis.Streams;
using static Flotilla.Server.Requests.ElementPage;

namespace Flotilla.Backup.Rebuild;

/// <summary>The commands that build a stream with its groups, consumers and pending entries.</summary>
/// <remarks>
/// Only an entry that exists can be claimed, but a pending entry may have been deleted, or lie above the stream's last id. So the groups
/// come first, and claim placeholders. Then the stream is emptied, and gets its real entries and its counters. In the commands, "-" is
/// the name of a temporary group or consumer, or the field and the value of a placeholder entry.
/// <para>
/// A client can set a counter of a stream close to the maximum of 64 bits, so that it later overflows and becomes negative. No command
/// accepts a negative counter. To copy one, these steps set the maximum, and then repeat an operation that increments the counter.
/// </para>
/// </remarks>
internal static class StreamSteps
{
    /// <summary>Reads the stream up to its current last entry.</summary>
    public static async IAsyncEnumerable<BuildStep> ReadAsync(ICollectionSource source)
    {
        if (await source.StreamAsync() is not { } stream)
        {
            yield break;
        }

        // Creating and destroying a group with MKSTREAM leaves an empty stream.
        yield return new("XGROUP CREATE", Words("- 0 MKSTREAM"));
        yield return new("XGROUP DESTROY", Words("-"));
        await foreach (var step in source.GroupsAsync().SelectMany(group => GroupAsync(source, group)))
        {
            yield return step;
        }

        // A negative entries-added counter has overflowed. Set it before the entries are added, which raise it to its final value.
        if (stream.Added < 0)
        {
            foreach (var step in SetEntriesAdded(stream.Added.Value - stream.Length))
            {
                yield return step;
            }
        }

        var last = IdOf(stream.LastId);
        await foreach (var entry in source.ElementsAsync().TakeWhile(entry => IdOf(Encoding.ASCII.GetString(entry[0].Span)) <= last))
        {
            yield return new("XADD", entry);
        }

        var added = stream.Added >= 0 ? $"ENTRIESADDED {stream.Added}" : "";
        yield return new("XSETID", Words(stream.LastId), $"{added} MAXDELETEDID {stream.MaxDeletedId}");
    }

    /// <summary>Creates a group with its consumers and pending entries. The stream is empty before and afterwards.</summary>
    private static async IAsyncEnumerable<BuildStep> GroupAsync(ICollectionSource source, GroupState group)
    {
        foreach (var step in CreateGroup(group))
        {
            yield return step;
        }

        await foreach (var consumer in source.ConsumersAsync(group))
        {
            yield return new("XGROUP CREATECONSUMER", [group.Name, consumer]);
        }

        await foreach (var pending in source.PendingAsync(group))
        {
            ReadOnlyMemory<byte>[] claim = [group.Name, pending.Consumer, .. Words($"0 {pending.Id}")];
            var deliveries = Settable(pending.Deliveries);

            // Add a placeholder with the pending entry's ID, and let the consumer claim it.
            yield return new("XADD", Words($"MAXLEN 1 {pending.Id} - -"));
            yield return new("XCLAIM", [.. claim, .. Words($"FORCE JUSTID RETRYCOUNT {deliveries}")], pending.TimeOption);

            // If the delivery counter has overflowed, each further claim raises it by one, until it has the source's value.
            for (; deliveries != pending.Deliveries; deliveries++)
            {
                yield return new("XCLAIM", claim, pending.TimeOption);
            }
        }

        // Remove the last placeholder, and reset the stream's last ID and its counter.
        yield return new("XTRIM", Words("MAXLEN 0"));
        yield return new("XSETID", Words("0 ENTRIESADDED 0"));
    }

    private static IEnumerable<BuildStep> CreateGroup(GroupState group)
    {
        // -1 means that the counter is unknown. An overflowed counter lies near the minimum instead.
        var hasOverflowed = group.EntriesRead < long.MinValue / 2;
        if (!hasOverflowed)
        {
            var read = group.EntriesRead >= 0 ? $"ENTRIESREAD {group.EntriesRead}" : "";
            return [new("XGROUP CREATE", [group.Name, .. Words(group.LastId)], read)];
        }

        // An overflowed counter can't be set directly. But a group that reads the last entry inherits the stream's entries-added counter.
        return
        [
            new("XGROUP CREATE", [group.Name, .. Words("0")]),
            .. SetEntriesAdded(unchecked(group.EntriesRead - 1)),
            new("XADD", Words($"{group.LastId} - -")),
            new("XREADGROUP GROUP", Words(">")) { BeforeKey = [group.Name, .. Words("- NOACK STREAMS")] },
            new("XGROUP DELCONSUMER", [group.Name, .. Words("-")]),
            new("XTRIM", Words("MAXLEN 0")),
            new("XSETID", Words("0 ENTRIESADDED 0")),
        ];
    }

    // Sets the entries-added counter of an empty stream.
    private static IEnumerable<BuildStep> SetEntriesAdded(long added)
    {
        yield return new("XSETID", Words($"0 ENTRIESADDED {Settable(added)}"));
        for (var count = Settable(added); count != added; count++)
        {
            yield return new("XADD", Words("MAXLEN 0 * - -"));
        }

        yield return new("XSETID", Words("0"));
    }

    // No option accepts a counter that has overflowed. So it is set to the maximum, and then made to overflow again.
    private static long Settable(long counter) => counter < 0 ? long.MaxValue : counter;
}
