using Flotilla.Redis.Elements;
using Flotilla.Redis.Strings;

namespace Flotilla.Redis.Hashes;

/// <summary>
/// The commands for hashes. <c>call[1]</c> is the key, and the fields and values follow from <c>call[2]</c> on. A <c>Try</c> method that
/// returns false has written the error reply. <c>call.Fail</c> writes an error and returns false.
/// </summary>
internal static class HashCommands
{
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
        if (!Hash.TryOpen(call, out var hash))
        {
            return;
        }

        var exists = hash.Find(call[2]) is not null;
        if (exists || TryPut(hash, call[2], call[3]))
        {
            call.Reply.Number(!exists);
        }
    }

    public static void Get(DataRun call)
    {
        if (Hash.TryOpen(call, out var hash))
        {
            call.Reply.BytesOrNull(hash.Find(call[2]));
        }
    }

    public static void GetMany(DataRun call)
    {
        if (Hash.TryOpen(call, out var hash))
        {
            hash.Expect(step: 1);
            call.Reply.Array(call.Count - 2);
            for (var at = 2; at < call.Count; at++)
            {
                call.Reply.BytesOrNull(hash.Find(call[at]));
            }
        }
    }

    public static void GetAll(DataRun call)
    {
        if (Hash.TryOpen(call, out var hash))
        {
            call.Reply.Map(hash.Count);
            foreach (var field in hash.Fields)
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
        if (Hash.TryOpen(call, out var hash))
        {
            call.Reply.Number(hash.Count);
        }
    }

    public static void Exists(DataRun call)
    {
        if (Hash.TryOpen(call, out var hash))
        {
            call.Reply.Number(hash.Find(call[2]) is not null);
        }
    }

    public static void Length(DataRun call)
    {
        if (Hash.TryOpen(call, out var hash))
        {
            call.Reply.Number(hash.Find(call[2])?.Length ?? 0);
        }
    }

    /// <summary>HDEL. Deleting the last field removes the record.</summary>
    public static void Delete(DataRun call)
    {
        if (!Hash.TryOpen(call, out var hash))
        {
            return;
        }

        hash.Expect(step: 1);
        var removed = 0;
        for (var at = 2; at < call.Count; at++)
        {
            removed += hash.Remove(call[at]) ? 1 : 0;
        }

        if (removed == 0 || hash.TrySave())
        {
            call.Reply.Number(removed);
        }
    }

    /// <summary><c>HINCRBY key field increment</c>.</summary>
    public static void Add(DataRun call)
    {
        if (call.TryInteger(call[3], out var amount)
            && Hash.TryOpen(call, out var hash)
            && NumberCommands.TrySum(call, hash.Find(call[2]), amount, out var sum, "ERR hash value is not an integer")
            && TryPut(hash, call[2], NumberCommands.TextOf(sum)))
        {
            call.Reply.Number(sum);
        }
    }

    /// <summary><c>HINCRBYFLOAT key field increment</c>. A missing field counts as zero.</summary>
    public static void AddFraction(DataRun call)
    {
        var isAmountValid = (Fraction.TryParse(call[3].Span, out var amount) || call.Fail(Doubles.Invalid))
            && (amount.IsFinite || call.Fail("ERR value is NaN or Infinity"));
        if (!isAmountValid || !Hash.TryOpen(call, out var hash))
        {
            return;
        }

        var number = Fraction.Zero;
        if (hash.Find(call[2]) is { } old && !Fraction.TryParse(old.Span, out number))
        {
            _ = call.Fail("ERR hash value is not a float");
            return;
        }

        if (Fraction.TrySum(call, number, amount, out var sum) && TryPut(hash, call[2], sum))
        {
            call.Reply.Bytes(sum);
        }
    }

    /// <summary><c>HRANDFIELD key [count [WITHVALUES]]</c>.</summary>
    public static void Pick(DataRun call)
    {
        if (!Picks.TryCount(call, "WITHVALUES", out var count) || !Hash.TryOpen(call, out var hash))
        {
            return;
        }

        var picked = hash.Pick(count);
        var withValues = call.Count == 4;
        Picks.BeginReply(call, picked.Count);
        foreach (var (name, value) in picked)
        {
            call.Reply.Row(name, withValues);
            if (withValues)
            {
                call.Reply.Bytes(value.Span);
            }
        }
    }

    /// <summary>HSCAN. A small hash is returned whole, whatever the cursor, as in Redis.</summary>
    public static void Scan(DataRun call)
    {
        var scan = new MemberScan(call);
        if (scan.TryCursor()
            && Hash.TryOpen(call, out var hash)
            && scan.TryOptions(keyExists: hash.Count > 0, mayOmitValues: call.Records.HasCollections))
        {
            foreach (var (name, value) in scan.Page(in hash))
            {
                scan.Offer(name, value);
            }

            scan.Reply();
        }
    }

    private static void List(DataRun call, Func<HashField, ReadOnlyMemory<byte>> part)
    {
        if (Hash.TryOpen(call, out var hash))
        {
            call.Reply.Array(hash.Count);
            foreach (var field in hash.Fields)
            {
                call.Reply.Bytes(part(field).Span);
            }
        }
    }

    private static bool TrySet(DataRun call, out int added)
    {
        added = 0;
        if (call.Count % 2 != 0)
        {
            return call.FailForCount(); // A field lacks its value.
        }

        if (!Hash.TryOpen(call, out var hash))
        {
            return false;
        }

        hash.Expect(step: 2);
        for (var at = 2; at < call.Count; at += 2)
        {
            added += hash.Set(call[at], call[at + 1]) ? 1 : 0;
        }

        return hash.TrySave();
    }

    // As in Redis, an increment keeps the field's TTL.
    private static bool TryPut(Hash hash, ReadOnlyMemory<byte> name, ReadOnlyMemory<byte> value)
    {
        _ = hash.Set(name, value, keepsExpiry: true);
        return hash.TrySave();
    }
}
