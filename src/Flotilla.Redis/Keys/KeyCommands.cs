using System.Text;
using Flotilla.Redis.Collections;
using Flotilla.Topology;

namespace Flotilla.Redis.Keys;

/// <summary>Commands for whole records of any type.</summary>
internal static class KeyCommands
{
    public static void Delete(DataRun call)
    {
        var removed = 0;
        for (var at = 1; at < call.Count; at++)
        {
            if (call.Records.TryFind(call[at], out _))
            {
                call.Writable.Remove(call[at]);
                removed++;
            }
        }

        call.Reply.Number(removed);
    }

    /// <summary>A key counts as often as it is named.</summary>
    public static void Exists(DataRun call)
    {
        var existing = 0;
        for (var at = 1; at < call.Count; at++)
        {
            existing += call.Records.TryFind(call[at], out _) ? 1 : 0;
        }

        call.Reply.Number(existing);
    }

    public static void Type(DataRun call) => call.Reply.Status(call.Records.TryFind(call[1], out var record)
        ? Encoding.ASCII.GetBytes(RecordTypes.NameOf(RecordTypes.Of(record.Value.Span)))
        : "none"u8);

    public static void Rename(DataRun call)
    {
        if (TryRename(call, onlyIfAbsent: false, out _))
        {
            call.Reply.Ok();
        }
    }

    public static void RenameIfAbsent(DataRun call)
    {
        if (TryRename(call, onlyIfAbsent: true, out var isRenamed))
        {
            call.Reply.Number(isRenamed);
        }
    }

    public static void Copy(DataRun call)
    {
        var replaces = false;
        for (var at = 3; at < call.Count; at++)
        {
            switch (call.Option(at))
            {
                case "REPLACE":
                    replaces = true;
                    break;
                case "DB" when at < call.Count - 1:
                    if (!call.TryInteger(call[++at], out var database) || !TryStayIn(call, database))
                    {
                        return;
                    }

                    break;
                default:
                    _ = call.Fail(DataErrors.Syntax);
                    return;
            }
        }

        if (call[1].Span.SequenceEqual(call[2].Span))
        {
            _ = call.Fail("ERR source and destination objects are the same");
        }
        else if (LeavesSlot(call))
        {
            _ = call.Fail(DataErrors.CollectionLeavesSlot);
        }
        else if (!call.Records.TryFind(call[1], out var record) || (!replaces && call.Records.TryFind(call[2], out _)))
        {
            call.Reply.Number(0);
        }
        else if (Root.Read(record.Value) is { } root && call.TryOpen(1, root.Type, out var source))
        {
            var copy = call.Create(2, root.Type, record.ExpiresAtMs);
            copy.Head = source.Head;
            copy.Append(source.Read(0, source.Count));
            call.Reply.Number(1);
        }
        else
        {
            call.Writable.Put(call[2], record.KeepValue(), record.ExpiresAtMs);
            call.Reply.Number(1);
        }
    }

    /// <summary>
    /// Checks the <c>DB</c> option of <c>COPY</c>, which cannot copy into another database. Inside a <see cref="RedisDatabase"/>, the
    /// client's node or the script's leader has already checked the number. Elsewhere it must be 0.
    /// </summary>
    private static bool TryStayIn(DataRun call, long database)
    {
        const string outOfRange = "ERR DB index is out of range";
        if (database == 0 || call.Records.IsDatabase)
        {
            return true;
        }

        return database is > 0 and < RedisDatabase.Numbers ? call.FailAtLimit(outOfRange) : call.Fail(outOfRange);
    }

    /// <summary>
    /// Whether the command would take a value other than a string to another slot. That is refused, because the pages of a collection
    /// belong to its slot.
    /// </summary>
    private static bool LeavesSlot(DataRun call) =>
        !call.Records.IsDatabase && Slot.Of(call[1].Span) != Slot.Of(call[2].Span)
        && call.Records.TryFind(call[1], out var record) && RecordTypes.Of(record.Value.Span) != RecordType.String;

    private static bool TryRename(DataRun call, bool onlyIfAbsent, out bool isRenamed)
    {
        isRenamed = false;
        if (!call.Records.TryFind(call[1], out var record))
        {
            return call.Fail("ERR no such key");
        }

        if (LeavesSlot(call))
        {
            return call.Fail(DataErrors.CollectionLeavesSlot);
        }

        if (!call[1].Span.SequenceEqual(call[2].Span) && !(onlyIfAbsent && call.Records.TryFind(call[2], out _)))
        {
            call.Writable.Put(call[2], record.KeepValue(), record.ExpiresAtMs);
            call.Writable.PutRoot(call[1], default, 0); // Removes the old key, but keeps the pages, which the new key now owns.
            isRenamed = true;
        }

        return true;
    }
}
