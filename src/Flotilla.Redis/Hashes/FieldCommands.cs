using Flotilla.Redis.Elements;
using Flotilla.Redis.Keys;

namespace Flotilla.Redis.Hashes;

/// <summary>
/// The hash commands that take <c>FIELDS count field…</c>: those for the TTLs of fields, and <c>HGETEX</c>, <c>HSETEX</c> and
/// <c>HGETDEL</c>. A command that changes a field sets <see cref="DataRun.FieldEvent"/>.
/// </summary>
internal static class FieldCommands
{
    // The replies for one field.
    private const int NoField = -2;
    private const int NoExpiry = -1;
    private const int ConditionFails = 0;
    private const int Changed = 1;
    private const int Deleted = 2;

    // The limits for one run of RemoveExpired, whose pages must be in memory together. Part of the format.
    private const int MaxRemovedFields = 64;
    private const int MaxRemovedBytes = 256 << 10;

    /// <summary>HEXPIRE and its variants. A time that is over deletes the field.</summary>
    public static void Expire(DataRun call, bool isAbsolute, int unitMs)
    {
        var arguments = new FieldArguments(call);
        if (!Hash.TryOpen(call, out var hash) || !arguments.TryParseExpire(isAbsolute, unitMs))
        {
            return;
        }

        var expiresAtMs = arguments.ExpiresAtMs!.Value;
        BeginReply(call, in hash, arguments);
        foreach (var name in arguments.Names)
        {
            if (hash.Find(name) is null)
            {
                call.Reply.Number(NoField);
            }
            else if (!arguments.Condition.Holds(hash.ExpiryOf(name), expiresAtMs))
            {
                call.Reply.Number(ConditionFails);
            }
            else
            {
                call.Reply.Number(SetExpiry(call, ref hash, name, expiresAtMs));
            }
        }

        SaveIfChanged(call, in hash);
    }

    /// <summary>HTTL and its variants. Unlike <c>TTL</c>, they round up to the next second.</summary>
    public static void Tell(DataRun call, bool isAbsolute, int unitMs)
    {
        var arguments = new FieldArguments(call);
        if (!Hash.TryOpen(call, out var hash) || !arguments.TryParseFields())
        {
            return;
        }

        BeginReply(call, in hash, arguments);
        foreach (var name in arguments.Names)
        {
            if (hash.Find(name) is null)
            {
                call.Reply.Number(NoField);
            }
            else if (hash.ExpiryOf(name) is not 0 and var expiresAtMs)
            {
                var timeMs = isAbsolute ? call.Records.Time.ToWall(expiresAtMs) : expiresAtMs - call.Records.NowMs;
                call.Reply.Number((timeMs + unitMs - 1) / unitMs);
            }
            else
            {
                call.Reply.Number(NoExpiry);
            }
        }
    }

    public static void Persist(DataRun call)
    {
        var arguments = new FieldArguments(call);
        if (!Hash.TryOpen(call, out var hash) || !arguments.TryParseFields())
        {
            return;
        }

        BeginReply(call, in hash, arguments);
        foreach (var name in arguments.Names)
        {
            call.Reply.Number(hash.Find(name) is null ? NoField : ClearExpiry(call, in hash, name));
        }

        SaveIfChanged(call, in hash);
    }

    public static void GetDelete(DataRun call)
    {
        var arguments = new FieldArguments(call);
        if (!Hash.TryOpen(call, out var hash) || !arguments.TryParseFields())
        {
            return;
        }

        BeginReply(call, in hash, arguments);
        foreach (var name in arguments.Names)
        {
            call.Reply.BytesOrNull(hash.Find(name));
            if (hash.Remove(name))
            {
                call.FieldEvent = "hdel";
            }
        }

        SaveIfChanged(call, in hash);
    }

    public static void GetWithExpiry(DataRun call)
    {
        var arguments = new FieldArguments(call);
        if (!Hash.TryOpen(call, out var hash) || !arguments.TryParseOptions(isSet: false))
        {
            return;
        }

        BeginReply(call, in hash, arguments);
        foreach (var name in arguments.Names)
        {
            var value = hash.Find(name);
            call.Reply.BytesOrNull(value);
            if (value is not null && arguments.ExpiresAtMs is { } expiresAtMs)
            {
                _ = SetExpiry(call, ref hash, name, expiresAtMs);
            }
            else if (value is not null && arguments.Persists)
            {
                _ = ClearExpiry(call, in hash, name);
            }
        }

        SaveIfChanged(call, in hash);
    }

    /// <summary>HSETEX. It sets all fields, or none if one of them fails the condition FNX or FXX.</summary>
    public static void SetWithExpiry(DataRun call)
    {
        var arguments = new FieldArguments(call);
        if (!arguments.TryParseOptions(isSet: true) || !Hash.TryOpen(call, out var hash))
        {
            return;
        }

        hash.Expect(arguments.Names, arguments.ExpiresAtMs);
        if (!HasRequiredPresence(hash, arguments))
        {
            call.Reply.Number(0);
            return;
        }

        foreach (var (index, name) in arguments.Names.Index())
        {
            _ = hash.Set(name, arguments.ValueAt(index), arguments.KeepsExpiry);
            if (arguments.ExpiresAtMs is { } expiresAtMs)
            {
                _ = SetExpiry(call, ref hash, name, expiresAtMs);
            }
        }

        if (hash.TrySave())
        {
            call.Reply.Number(1);
        }
    }

    /// <summary>Removes some expired fields of a hash whose timer has expired, and sets the timer for the rest.</summary>
    public static void RemoveExpired(DataRun call)
    {
        call.FieldEvent = "hexpired";
        if (!call.Records.TryFind(call[1], out var record))
        {
            call.Writable.Remove(call[1]); // All fields have expired, so the pages need not be read.
            call.Reply.Ok();
        }
        else if (Hash.Of(call, call[1], in record) is { } hash && hash.Find(RecordTypes.UnfinishedHashField) is null)
        {
            hash.Expiries!.RemoveExpired(MaxRemovedFields, MaxRemovedBytes);
            _ = hash.TrySave();
            call.Reply.Ok();
        }
        else
        {
            _ = call.FailAtLimit("ERR the hash is still being built");
        }
    }

    private static bool HasRequiredPresence(Hash hash, FieldArguments arguments) => arguments.Presence switch
    {
        "FNX" => Array.TrueForAll(arguments.Names, name => hash.Find(name) is null),
        "FXX" => Array.TrueForAll(arguments.Names, name => hash.Find(name) is not null),
        _ => true,
    };

    private static void BeginReply(DataRun call, in Hash hash, FieldArguments arguments)
    {
        hash.Expect(arguments.Names, arguments.ExpiresAtMs);
        call.Reply.Array(arguments.Names.Length);
    }

    // Changes an existing field, and returns the reply of HEXPIRE for it.
    private static int SetExpiry(DataRun call, ref Hash hash, ReadOnlyMemory<byte> name, long expiresAtMs)
    {
        if (expiresAtMs <= call.Records.NowMs)
        {
            _ = hash.Remove(name);
            call.FieldEvent = "hdel";
            return Deleted;
        }

        hash = hash.WithExpiry(name, expiresAtMs);
        call.FieldEvent = "hexpire";
        return Changed;
    }

    // Changes an existing field, and returns the reply of HPERSIST for it.
    private static int ClearExpiry(DataRun call, in Hash hash, ReadOnlyMemory<byte> name)
    {
        if (!hash.ClearExpiry(name))
        {
            return NoExpiry;
        }

        call.FieldEvent = "hpersist";
        return Changed;
    }

    // Saving can fail only for a value that has grown. These commands let only a tree grow, so no error follows their reply.
    private static void SaveIfChanged(DataRun call, in Hash hash)
    {
        if (call.FieldEvent is not null)
        {
            _ = hash.TrySave();
        }
    }
}
