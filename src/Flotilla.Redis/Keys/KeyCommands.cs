using System.Text;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Hashes;
using Flotilla.Topology;

namespace Flotilla.Redis.Keys;

/// <summary>
/// Commands for whole records of any type. For <c>RENAME</c> and <c>COPY</c>, <c>call[1]</c> is the source and <c>call[2]</c> the
/// destination. <c>call.Fail</c>, and any <c>Try</c> method of this class that returns false, have written the error reply.
/// </summary>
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
        if (!TryCopyOptions(call, out var replaces))
        {
            return;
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
            // A collection's pages belong to one key, so the copy needs pages of its own.
            var copy = call.Create(2, root.Type, record.ExpiresAtMs);
            copy.Head = source.Head;
            copy.Append(source.Read(0, source.Count));
            FieldTimer.Copy(call.Writable, in root, copy);
            call.Reply.Number(1);
        }
        else
        {
            call.Writable.Put(call[2], record.KeepValue(), record.ExpiresAtMs);
            call.Reply.Number(1);
        }
    }

    /// <summary>Parses <c>[DB number] [REPLACE]</c>.</summary>
    private static bool TryCopyOptions(DataRun call, out bool replaces)
    {
        replaces = false;
        for (var at = 3; at < call.Count; at++)
        {
            switch (call.Option(at))
            {
                case "REPLACE":
                    replaces = true;
                    break;
                case "DB" when at + 1 < call.Count:
                    at++;
                    if (!call.TryInteger(call[at], out var database) || !TryStayIn(call, database))
                    {
                        return false;
                    }

                    break;
                default:
                    return call.Fail(DataErrors.Syntax);
            }
        }

        return true;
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
    private static bool LeavesSlot(DataRun call)
    {
        var changesSlot = !call.Records.IsDatabase && Slot.Of(call[1].Span) != Slot.Of(call[2].Span);
        return changesSlot && call.Records.TryFind(call[1], out var record) && RecordTypes.Of(record.Value.Span) != RecordType.String;
    }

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

        var isSameKey = call[1].Span.SequenceEqual(call[2].Span);
        if (isSameKey || (onlyIfAbsent && call.Records.TryFind(call[2], out _)))
        {
            return true;
        }

        call.Writable.Put(call[2], record.KeepValue(), record.ExpiresAtMs);
        call.Writable.PutRoot(call[1], default, 0); // Removes the old key, but keeps the pages, which the new key now owns.
        FieldTimer.Rename(call.Writable, record.Value, call[2]);
        isRenamed = true;
        return true;
    }
}
