namespace Flotilla.Shards.Redis;

/// <summary>Commands for hashes.</summary>
internal static class HashCommands
{
    private const string NoFraction = "ERR value is not a valid float";

    public static void Set(DataRun call)
    {
        if (TrySet(call, out var added))
        {
            call.Reply.Number(added);
        }
    }

    /// <summary>HMSET, the earlier form of HSET.</summary>
    public static void SetMany(DataRun call)
    {
        if (TrySet(call, out _))
        {
            call.Reply.Ok();
        }
    }

    public static void SetIfAbsent(DataRun call)
    {
        if (!TryFind(call, out var hash, out var expiresAtMs))
        {
            return;
        }

        var isThere = hash?.Find(call[2]) is not null;
        if (isThere || TryPut(call, hash, expiresAtMs, call[2], call[3]))
        {
            call.Reply.Number(!isThere);
        }
    }

    public static void Get(DataRun call)
    {
        if (TryFind(call, out var hash, out _))
        {
            Write(call, hash, call[2]);
        }
    }

    public static void GetMany(DataRun call)
    {
        if (TryFind(call, out var hash, out _))
        {
            call.Reply.Array(call.Count - 2);
            for (var at = 2; at < call.Count; at++)
            {
                Write(call, hash, call[at]);
            }
        }
    }

    public static void GetAll(DataRun call)
    {
        if (TryFind(call, out var hash, out _))
        {
            call.Reply.Map(hash?.Count ?? 0);
            foreach (var field in hash?.Fields ?? [])
            {
                call.Reply.Bytes(field.Name.Span);
                call.Reply.Bytes(field.Value.Span);
            }
        }
    }

    public static void Keys(DataRun call) => List(call, static field => field.Name);

    public static void Values(DataRun call) => List(call, static field => field.Value);

    public static void Count(DataRun call)
    {
        if (TryFind(call, out var hash, out _))
        {
            call.Reply.Number(hash?.Count ?? 0);
        }
    }

    public static void Exists(DataRun call)
    {
        if (TryFind(call, out var hash, out _))
        {
            call.Reply.Number(hash?.Find(call[2]) is not null);
        }
    }

    public static void Length(DataRun call)
    {
        if (TryFind(call, out var hash, out _))
        {
            call.Reply.Number(hash?.Find(call[2])?.Length ?? 0);
        }
    }

    /// <summary>The record goes with its last field.</summary>
    public static void Delete(DataRun call)
    {
        if (!TryFind(call, out var hash, out var expiresAtMs))
        {
            return;
        }

        var removed = 0;
        for (var at = 2; at < call.Count && hash is not null; at++)
        {
            removed += hash.Remove(call[at]) ? 1 : 0;
        }

        if (hash is { Count: 0 })
        {
            call.Records.Remove(call[1]);
        }
        else if (removed > 0)
        {
            call.Records.Put(call[1], hash!.Encode(), expiresAtMs);
        }

        call.Reply.Number(removed);
    }

    public static void Add(DataRun call)
    {
        if (call.TryInteger(call[3], out var amount)
            && TryFind(call, out var hash, out var expiresAtMs)
            && NumberCommands.TrySum(call, hash?.Find(call[2]), amount, out var sum, "ERR hash value is not an integer")
            && TryPut(call, hash, expiresAtMs, call[2], NumberCommands.TextOf(sum)))
        {
            call.Reply.Number(sum);
        }
    }

    public static void AddFraction(DataRun call)
    {
        if (!Fraction.TryParse(call[3].Span, out var amount))
        {
            _ = call.Fail(NoFraction);
        }
        else if (!amount.IsFinite)
        {
            _ = call.Fail("ERR value is NaN or Infinity");
        }
        else if (TryFind(call, out var hash, out var expiresAtMs))
        {
            var number = Fraction.Zero;
            if (hash?.Find(call[2]) is { } there && !Fraction.TryParse(there.Span, out number))
            {
                _ = call.Fail("ERR hash value is not a float");
            }
            else if (Fraction.TrySum(call, number, amount, out var sum) && TryPut(call, hash, expiresAtMs, call[2], sum))
            {
                call.Reply.Bytes(sum);
            }
        }
    }

    /// <summary>Lists all fields at once, whatever the cursor. Redis does so too for small hashes.</summary>
    public static void Scan(DataRun call)
    {
        if (call[2].Span.ContainsAnyExceptInRange((byte)'0', (byte)'9')
            || (!call[2].IsEmpty && !ulong.TryParse(call[2].Span, System.Globalization.CultureInfo.InvariantCulture, out _)))
        {
            _ = call.Fail("ERR invalid cursor");
            return;
        }

        ReadOnlyMemory<byte>? pattern = null;
        if (!TryFind(call, out var hash, out _) || (hash is not null && !TryScanOptions(call, out pattern)))
        {
            return;
        }

        var found = hash?.Fields.Where(field => pattern is not { } chosen || Glob.Matches(chosen.Span, field.Name.Span)).ToList() ?? [];
        call.Reply.Array(2);
        call.Reply.Bytes("0"u8);
        call.Reply.Array(found.Count * 2);
        foreach (var field in found)
        {
            call.Reply.Bytes(field.Name.Span);
            call.Reply.Bytes(field.Value.Span);
        }
    }

    private static bool TryScanOptions(DataRun call, out ReadOnlyMemory<byte>? pattern)
    {
        pattern = null;
        for (var at = 3; at < call.Count; at += 2)
        {
            var option = at == call.Count - 1 ? "" : call.Option(at);
            if (option == "MATCH")
            {
                pattern = call[at + 1];
            }
            else if (option != "COUNT")
            {
                return call.Fail(DataErrors.Syntax);
            }
            else if (!call.TryInteger(call[at + 1], out var count) || !(count > 0 || call.Fail(DataErrors.Syntax)))
            {
                return false;
            }
        }

        return true;
    }

    private static void List(DataRun call, Func<HashField, ReadOnlyMemory<byte>> part)
    {
        if (TryFind(call, out var hash, out _))
        {
            call.Reply.Array(hash?.Count ?? 0);
            foreach (var field in hash?.Fields ?? [])
            {
                call.Reply.Bytes(part(field).Span);
            }
        }
    }

    private static void Write(DataRun call, HashValue? hash, ReadOnlyMemory<byte> name)
    {
        if (hash?.Find(name) is { } value)
        {
            call.Reply.Bytes(value.Span);
        }
        else
        {
            call.Reply.Null();
        }
    }

    private static bool TryFind(DataRun call, out HashValue? hash, out long expiresAtMs)
    {
        (hash, expiresAtMs) = (null, 0);
        if (!call.TryFind(1, RecordType.Hash, out var record))
        {
            return false;
        }

        if (record is not { } there)
        {
            return true;
        }

        hash = HashValue.Read(there.Value);
        expiresAtMs = there.ExpiresAtMs;
        return hash is not null || call.Fail("ERR the record begins like a hash, but is none");
    }

    private static bool TrySet(DataRun call, out int added)
    {
        added = 0;
        if (call.Count % 2 != 0)
        {
            return call.FailForCount();
        }

        if (!TryFind(call, out var hash, out var expiresAtMs))
        {
            return false;
        }

        hash ??= HashValue.Empty();
        var oldBytes = hash.EncodedBytes;
        for (var at = 2; at < call.Count; at += 2)
        {
            added += hash.Set(call[at], call[at + 1]) ? 1 : 0;
        }

        return TryPut(call, hash, expiresAtMs, oldBytes);
    }

    private static bool TryPut(DataRun call, HashValue? hash, long expiresAtMs, ReadOnlyMemory<byte> name, ReadOnlyMemory<byte> value)
    {
        hash ??= HashValue.Empty();
        var oldBytes = hash.EncodedBytes;
        _ = hash.Set(name, value);
        return TryPut(call, hash, expiresAtMs, oldBytes);
    }

    private static bool TryPut(DataRun call, HashValue hash, long expiresAtMs, long oldBytes)
    {
        if (!call.TryFit(hash.EncodedBytes, oldBytes))
        {
            return false;
        }

        call.Records.Put(call[1], hash.Encode(), expiresAtMs);
        return true;
    }
}
