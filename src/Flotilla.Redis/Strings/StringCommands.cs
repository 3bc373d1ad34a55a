using Flotilla.Data;

namespace Flotilla.Redis.Strings;

/// <summary>Commands that read and change strings, except those with the options of SET, and those that count.</summary>
internal static class StringCommands
{
    public static void Get(DataRun call)
    {
        if (call.TryFindText(1, out var text))
        {
            call.Reply.ValueOf(in text);
        }
    }

    public static void GetDelete(DataRun call)
    {
        if (call.TryFindText(1, out var text))
        {
            call.Reply.ValueOf(in text);
            call.Writable.Remove(call[1]);
        }
    }

    public static void Length(DataRun call)
    {
        if (call.TryFindText(1, out var text))
        {
            call.Reply.Number(text?.Value.Length ?? 0);
        }
    }

    public static void Append(DataRun call)
    {
        if (call.TryFindText(1, out var text))
        {
            WriteAt(call, text, text?.Value.Length ?? 0, call[2]);
        }
    }

    public static void SetRange(DataRun call)
    {
        if (!call.TryInteger(call[2], out var offset))
        {
            return;
        }

        if (offset < 0)
        {
            _ = call.Fail("ERR offset is out of range");
            return;
        }

        if (!call.TryFindText(1, out var text))
        {
            return;
        }

        if (call[3].IsEmpty)
        {
            call.Reply.Number(text?.Value.Length ?? 0);
        }
        else
        {
            WriteAt(call, text, offset, call[3]);
        }
    }

    public static void GetRange(DataRun call)
    {
        if (!call.TryInteger(call[2], out var start) || !call.TryInteger(call[3], out var end) || !call.TryFindText(1, out var text))
        {
            return;
        }

        var bytes = text is { } stored ? stored.Value.Span : [];

        // Both indexes are inclusive, and negative ones count from the end. As in Redis, an index before the string means its first byte.
        var endsBeforeStart = start < 0 && end < 0 && start > end;
        var first = Math.Max(0, start < 0 ? start + bytes.Length : start);
        var last = Math.Max(0, end < 0 ? end + bytes.Length : end);
        last = Math.Min(last, bytes.Length - 1);
        call.Reply.Bytes(endsBeforeStart || first > last ? [] : bytes[(int)first..((int)last + 1)]);
    }

    /// <summary><c>MGET</c>. A value that is not a string counts as missing.</summary>
    public static void GetMany(DataRun call)
    {
        call.Reply.Array(call.Count - 1);
        for (var at = 1; at < call.Count; at++)
        {
            var isText = call.Records.TryFind(call[at], out var found) && RecordTypes.Of(found.Value.Span) == RecordType.String;
            call.Reply.ValueOf(isText ? found : null);
        }
    }

    public static void SetMany(DataRun call)
    {
        if (TryAcceptMany(call))
        {
            PutMany(call);
            call.Reply.Ok();
        }
    }

    public static void SetManyIfAbsent(DataRun call)
    {
        if (!TryAcceptMany(call))
        {
            return;
        }

        for (var at = 1; at < call.Count; at += 2)
        {
            if (call.Records.TryFind(call[at], out _))
            {
                call.Reply.Number(0);
                return;
            }
        }

        PutMany(call);
        call.Reply.Number(1);
    }

    private static bool TryAcceptMany(DataRun call)
    {
        if (call.Count % 2 == 0)
        {
            return call.FailForCount();
        }

        for (var at = 2; at < call.Count; at += 2)
        {
            if (!call.TryAccept(call[at]))
            {
                return false;
            }
        }

        return true;
    }

    private static void PutMany(DataRun call)
    {
        for (var at = 1; at < call.Count; at += 2)
        {
            call.Writable.Put(call[at], call[at + 1], 0);
        }
    }

    // Puts a part into a string, with zeros before it if the string is too short.
    private static void WriteAt(DataRun call, Record? text, long offset, ReadOnlyMemory<byte> part)
    {
        var old = text?.Value ?? default;
        if (offset > int.MaxValue)
        {
            _ = call.TryFit(offset); // Fails, and writes the error. Adding the part's length could overflow.
        }
        else if (call.TryFit(offset + part.Length, old.Length))
        {
            var changed = new byte[Math.Max(old.Length, (int)offset + part.Length)];
            old.CopyTo(changed);
            part.CopyTo(changed.AsMemory((int)offset));
            if (call.TryPut(call[1], changed, text?.ExpiresAtMs ?? 0, old.Length))
            {
                call.Reply.Number(changed.Length);
            }
        }
    }
}
