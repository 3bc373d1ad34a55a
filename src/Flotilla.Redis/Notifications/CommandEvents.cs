using System.Text;

namespace Flotilla.Redis.Notifications;

/// <summary>What one command has done to a key.</summary>
/// <param name="Existed">The key had a record before the command.</param>
/// <param name="Exists">The key has a record now.</param>
/// <param name="IsChanged">The command has written or removed the key's record.</param>
/// <param name="Expires">The key's current record has an expiry.</param>
internal readonly record struct KeyChange(bool Existed, bool Exists, bool IsChanged, bool Expires);

/// <summary>
/// Derives the keyspace notifications of a command that has run, as Redis 7.2 sends them. The events follow from the command's name and
/// from the keys that it changed. So the commands need almost no code for notifications, and notifications cost nothing while they are off.
/// </summary>
/// <param name="call">The command.</param>
/// <param name="changeOf">Says what it has done to a key.</param>
/// <param name="notify">Gets the class, name and key of each event.</param>
internal sealed class CommandEvents(
    DataRun call, Func<ReadOnlyMemory<byte>, KeyChange> changeOf, Action<KeyEventKinds, string, ReadOnlyMemory<byte>> notify)
{
    private string Name => call.Command.Name;

    private KeyEventKinds Kind => call.Command.Group switch
    {
        "list" => KeyEventKinds.Lists,
        "set" => KeyEventKinds.Sets,
        "hash" => KeyEventKinds.Hashes,
        "sortedset" => KeyEventKinds.SortedSets,
        "stream" => KeyEventKinds.Streams,
        "keyspace" => Name == "sort" ? KeyEventKinds.Lists : KeyEventKinds.Generic,
        _ => KeyEventKinds.Strings,
    };

    /// <summary>Emits all events of the command, in Redis's order.</summary>
    public void Notify()
    {
        switch (Name)
        {
            case "rename" or "renamenx" when changeOf(call[1]).IsChanged:
                notify(KeyEventKinds.NewKeys, "new", call[2]);
                notify(KeyEventKinds.Generic, "rename_from", call[1]);
                notify(KeyEventKinds.Generic, "rename_to", call[2]);
                break;
            case "copy" when changeOf(call[2]).IsChanged:
                notify(KeyEventKinds.NewKeys, "new", call[2]);
                notify(KeyEventKinds.Generic, "copy_to", call[2]);
                break;
            case DataCommands.AnnounceName:
                NotifyAsAnnounced();
                break;
            case "set" when call.HasPutExpired:
                NotifyOfExpiredSet();
                break;
            case "hsetex" when changeOf(call[1]) is { IsChanged: true } change:
                NotifyOfFieldsSet(change);
                break;
            case "lmove" or "blmove":
                NotifyOfMove(from: call.Option(3), to: call.Option(4));
                break;
            case "rpoplpush" or "brpoplpush":
                NotifyOfMove(from: "RIGHT", to: "LEFT");
                break;
            case "smove":
                NotifyOf(call[1], "srem");
                NotifyOf(call[2], "sadd");
                break;
            case "ltrim" when changeOf(call[1]) is { Existed: true, IsChanged: false }:
                notify(KeyEventKinds.Lists, Name, call[1]); // Redis reports a trim even if it removes nothing.
                break;
            case "bitfield" when call.HasOnlyPadded:
                NotifyIf(!changeOf(call[1]).Existed, KeyEventKinds.NewKeys, "new");
                break;
            case "xreadgroup" or "xclaim" or "xautoclaim":
                call.NewConsumersIn?.ForEach(key => notify(KeyEventKinds.Streams, "xgroup-createconsumer", key));
                break;
            case "xack" or "flushdb":
                break; // Redis sends no events for these.
            default:
                NotifyOfEachKey();
                break;
        }
    }

    private void NotifyAsAnnounced()
    {
        for (var at = 1; at + 1 < call.Count; at += 2)
        {
            var name = Encoding.ASCII.GetString(call[at].Span);
            notify(name == "new" ? KeyEventKinds.NewKeys : KeyEventKinds.Generic, name, call[at + 1]);
        }
    }

    /// <summary>Redis stores a value even if its expiry time has passed, and then lets it expire.</summary>
    private void NotifyOfExpiredSet()
    {
        NotifyIf(!changeOf(call[1]).Existed, KeyEventKinds.NewKeys, "new");
        notify(KeyEventKinds.Strings, "set", call[1]);
        notify(KeyEventKinds.Generic, "expire", call[1]);
        notify(KeyEventKinds.Expired, "expired", call[1]);
    }

    /// <summary>Redis stores the fields even if their expiry time has passed, and then deletes them.</summary>
    private void NotifyOfFieldsSet(KeyChange change)
    {
        NotifyIf(!change.Existed, KeyEventKinds.NewKeys, "new");
        notify(KeyEventKinds.Hashes, "hset", call[1]);
        NotifyIf(call.FieldEvent is not null, KeyEventKinds.Hashes, call.FieldEvent!);
        NotifyIf(!change.Exists, KeyEventKinds.Generic, "del");
    }

    private void NotifyOfEachKey()
    {
        var seen = new HashSet<ReadOnlyMemory<byte>>(Data.SameBytes.Instance);
        foreach (var key in call.Command.KeysOf(call.Arguments))
        {
            if (seen.Add(key))
            {
                NotifyOf(key, EventOf(key));
            }
            else if (Name is "mset" or "msetnx" && changeOf(key).IsChanged)
            {
                notify(KeyEventKinds.Strings, "set", key); // A key that is named again is also set again.
            }
        }

        var mayHaveSetExpiry = Name is "setex" or "psetex" || (Name == "set" && !HasOption("KEEPTTL", from: 3));
        if (mayHaveSetExpiry)
        {
            NotifyIf(changeOf(call[1]) is { IsChanged: true, Expires: true }, KeyEventKinds.Generic, "expire");
        }

        NotifyIf(Name == "xadd" && call.HasTrimmed, KeyEventKinds.Streams, "xtrim");
    }

    private void NotifyIf(bool hasHappened, KeyEventKinds kind, string name)
    {
        if (hasHappened)
        {
            notify(kind, name, call[1]);
        }
    }

    /// <summary>Redis reports the push to the destination before the pop from the source.</summary>
    private void NotifyOfMove(string from, string to)
    {
        NotifyOf(call[2], to == "LEFT" ? "lpush" : "rpush");
        NotifyOf(call[1], from == "LEFT" ? "lpop" : "rpop");
    }

    /// <summary>
    /// Emits the events of one changed key: <c>new</c> if it was created, then the named event, then <c>del</c> if it is gone. A removed
    /// key gets the named event only if the command took the last element of its collection.
    /// </summary>
    private void NotifyOf(ReadOnlyMemory<byte> key, string name)
    {
        var change = changeOf(key);
        if (!change.IsChanged || change is { Existed: false, Exists: false })
        {
            return;
        }

        if (!change.Existed)
        {
            notify(KeyEventKinds.NewKeys, "new", key);
        }

        // A command that stores an empty result, such as SINTERSTORE, removes its key without taking elements from it.
        var worksOnElements = Kind is not (KeyEventKinds.Generic or KeyEventKinds.Strings) && !call.Command.Copies;
        if (change.Exists || worksOnElements)
        {
            notify(name is "expire" or "persist" ? KeyEventKinds.Generic : Kind, name, key);
        }

        if (!change.Exists)
        {
            notify(KeyEventKinds.Generic, "del", key);
        }
    }

    private string EventOf(ReadOnlyMemory<byte> key) => Name switch
    {
        "setex" or "psetex" or "setnx" or "getset" or "mset" or "msetnx" or "bitop" => "set",
        "incr" or "decr" or "decrby" => "incrby",
        "pexpire" or "expireat" or "pexpireat" => "expire",
        "getex" => changeOf(key).Expires ? "expire" : "persist",
        "bitfield" => "setbit",
        "pfmerge" => "pfadd",
        "hmset" or "hsetnx" => "hset",
        "lpushx" or "rpushx" => Name[..^1], // Without the "x".
        "blpop" or "brpop" or "bzpopmin" or "bzpopmax" => Name[1..], // Without the "b".
        "lmpop" or "blmpop" => OptionBehindKeys() == "LEFT" ? "lpop" : "rpop",
        "zmpop" or "bzmpop" => OptionBehindKeys() == "MIN" ? "zpopmin" : "zpopmax",
        "zadd" => call.Reply.Last.Span[0] == ':' ? "zadd" : "zincr", // With INCR, the reply is a score instead of an integer.
        "zincrby" => "zincr",
        "sort" => "sortstore",
        "xgroup" => $"xgroup-{call.Option(1).ToLowerInvariant()}",
        _ => call.FieldEvent ?? Name,
    };

    private string OptionBehindKeys() => call.Option(call.Command.KeysAmong(call.Arguments).Last + 1);

    private bool HasOption(string option, int from) => call.Arguments.Skip(from).Any(word => Ascii.EqualsIgnoreCase(word.Span, option));
}
