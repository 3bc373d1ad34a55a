using System.Globalization;
using System.Text;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary><c>CLIENT</c>: the settings of a connection, and the clients of this node.</summary>
internal static class ClientCommands
{
    /// <summary>The error for a name that <see cref="NameIn"/> refuses.</summary>
    public const string BadName = "ERR Client names cannot contain spaces, newlines or special characters.";

    /// <summary>Bounds client names, because a name lives as long as its connection and its memory is not accounted for.</summary>
    private const int MaxNameBytes = 1024;

    private static readonly string[] UsualFlags = ["noscript", "loading", "stale"];
    private static readonly string[] AdminFlags = ["admin", .. UsualFlags];

    public static RedisCommand Client { get; } = RedisCommand.Of(
        "client", [],
        new("client|id", 2, UsualFlags, static (client, _) => client.ReplyWith(client.Id)),
        new("client|getname", 2, UsualFlags, GetName),
        new("client|setname", 3, UsualFlags, SetName),
        new("client|setinfo", 4, UsualFlags, SetInfo),
        new("client|info", 2, UsualFlags, static (client, _) => client.ReplyVerbatim(LineOf(client))),
        new("client|list", -2, AdminFlags, List),
        new("client|kill", -3, AdminFlags, Kill),
        new("client|unblock", -3, AdminFlags, Unblock),
        new("client|no-evict", 3, AdminFlags, SetNoEvictOrNoTouch),
        new("client|no-touch", 3, UsualFlags, SetNoEvictOrNoTouch),
        new("client|tracking", -3, UsualFlags, TrackingCommands.SetTrackingAsync),
        new("client|caching", 3, UsualFlags, TrackingCommands.SetCaching),
        new("client|getredir", 2, UsualFlags, static (client, _) => client.ReplyWith(TrackingCommands.RedirectOf(client))),
        new("client|trackinginfo", 2, UsualFlags, TrackingCommands.Describe),
        new("client|reply", 3, UsualFlags, SetReply));

    /// <summary>
    /// Parses a client name, and truncates a long one. Null unless it is visible ASCII without spaces, as Redis requires.
    /// </summary>
    public static string? NameIn(ReadOnlyMemory<byte> text)
    {
        var isVisibleAscii = !text.Span.ContainsAnyExceptInRange((byte)'!', (byte)'~');
        return isVisibleAscii ? Encoding.ASCII.GetString(text.Span[..Math.Min(text.Length, MaxNameBytes)]) : null;
    }

    private static bool Is(ReadOnlyMemory<byte> text, string word) => RespArguments.Is(text, word);

    private static ValueTask GetName(RedisClient client, RespCommand command)
    {
        if (client.Name.Length > 0)
        {
            client.Reply.WriteBulkString(client.Name);
        }
        else
        {
            client.Reply.WriteNull();
        }

        return default;
    }

    private static ValueTask SetName(RedisClient client, RespCommand command)
    {
        if (NameIn(command[2]) is not { } name)
        {
            return client.Fail(BadName);
        }

        client.Name = name;
        return client.ReplyOk();
    }

    private static ValueTask SetNoEvictOrNoTouch(RedisClient client, RespCommand command)
    {
        var isOn = Is(command[2], "on");
        if (!isOn && !Is(command[2], "off"))
        {
            return client.Fail(DataErrors.Syntax);
        }

        if (Is(command[1], "no-evict"))
        {
            client.Stream.IsSpared = isOn;
        }
        else
        {
            client.State.IsNoTouch = isOn;
        }

        return client.ReplyOk();
    }

    private static ValueTask SetInfo(RedisClient client, RespCommand command)
    {
        var isName = Is(command[2], "lib-name");
        if (!isName && !Is(command[2], "lib-ver"))
        {
            return client.Fail($"ERR Unrecognized option '{Encoding.UTF8.GetString(command[2].Span)}'");
        }

        if (NameIn(command[3]) is not { } text)
        {
            return client.Fail($"ERR {(isName ? "lib-name" : "lib-ver")} cannot contain spaces, newlines or special characters.");
        }

        client.Library = isName ? client.Library with { Name = text } : client.Library with { Version = text };
        return client.ReplyOk();
    }

    private static ValueTask SetReply(RedisClient client, RespCommand command)
    {
        var mode = command[2];
        if (Is(mode, "on"))
        {
            client.State.Silence = ReplySilence.None;
            return client.ReplyOk();
        }

        if (!Is(mode, "off") && !Is(mode, "skip"))
        {
            return client.Fail(DataErrors.Syntax);
        }

        if (Is(mode, "off"))
        {
            client.State.Silence = ReplySilence.All;
        }
        else if (client.State.Silence == ReplySilence.None)
        {
            client.State.Silence = ReplySilence.Next;
        }

        return default;
    }

    private static ValueTask List(RedisClient client, RespCommand command)
    {
        if (client.RefuseIfForbidden("client list"))
        {
            return default;
        }

        Func<RedisClient, bool>? isSelected = static _ => true;
        if (command.Count == 4 && Is(command[2], "type"))
        {
            isSelected = OfType(command[3]);
            if (isSelected is null)
            {
                return client.Fail(UnknownType(command[3]));
            }
        }
        else if (command.Count > 3 && Is(command[2], "id"))
        {
            var ids = new HashSet<long>();
            for (var i = 3; i < command.Count; i++)
            {
                if (!RespInteger.TryParse(command[i].Span, out var id))
                {
                    return client.Fail("ERR Invalid client ID");
                }

                ids.Add(id);
            }

            isSelected = other => ids.Contains(other.Id);
        }
        else if (command.Count > 2)
        {
            return client.Fail(DataErrors.Syntax);
        }

        var selected = client.Server.Clients.Values.Where(isSelected).OrderBy(static other => other.Ends.Id);
        return client.ReplyVerbatim(string.Concat(selected.Select(LineOf)));
    }

    private static ValueTask Unblock(RedisClient client, RespCommand command)
    {
        var reason = command.Count == 4 && Is(command[3], "error") ? Unblocking.Error : Unblocking.Timeout;
        if (client.RefuseIfForbidden("client unblock"))
        {
            return default;
        }

        if (command.Count > 4)
        {
            return client.Fail(DataErrors.Syntax);
        }

        if (command.Count == 4 && reason == Unblocking.Timeout && !Is(command[3], "timeout"))
        {
            return client.Fail("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
        }

        if (!RespInteger.TryParse(command[2].Span, out var id))
        {
            return client.Fail(DataErrors.NotInteger);
        }

        var wasBlocked = client.Server.FindClient(id) is { } other && other.Blocking.TryUnblock(reason);
        return client.ReplyWith(wasBlocked ? 1 : 0);
    }

    /// <summary><c>CLIENT KILL</c>. Takes either an address (the old form), or filters that must all match.</summary>
    private static ValueTask Kill(RedisClient client, RespCommand command)
    {
        if (client.RefuseIfForbidden("client kill"))
        {
            return default;
        }

        if (command.Count == 3)
        {
            var address = Encoding.UTF8.GetString(command[2].Span);
            return Disconnect(client, other => $"{other.Ends.From}" == address) > 0 ? client.ReplyOk() : client.Fail("ERR No such client");
        }

        // As in Redis, the last filter of a kind counts.
        var filters = new Dictionary<string, Func<RedisClient, bool>>(StringComparer.Ordinal);
        var skipsSelf = true;
        for (var i = 2; i < command.Count; i += 2)
        {
            if (i + 1 == command.Count)
            {
                return client.Fail(DataErrors.Syntax); // The last filter has no value.
            }

            var name = Encoding.UTF8.GetString(command[i].Span).ToLowerInvariant();
            var value = command[i + 1];
            if (name == "skipme" && (Is(value, "yes") || Is(value, "no")))
            {
                skipsSelf = Is(value, "yes");
            }
            else if (FilterOf(client, name, value, out var error) is { } filter)
            {
                filters[name] = filter;
            }
            else
            {
                return client.Fail(error);
            }
        }

        return client.ReplyWith(Disconnect(client, IsSelected));

        bool IsSelected(RedisClient other) => !(skipsSelf && other == client) && filters.Values.All(matches => matches(other));
    }

    // The test for one filter of CLIENT KILL. Null if the name or the value is invalid; only then does `error` apply.
    private static Func<RedisClient, bool>? FilterOf(RedisClient client, string name, ReadOnlyMemory<byte> value, out string error)
    {
        var text = Encoding.UTF8.GetString(value.Span);
        error = name switch
        {
            "id" => "ERR client-id should be greater than 0",
            "maxage" when RespInteger.TryParse(value.Span, out _) => "ERR maxage should be greater than 0",
            "maxage" => "ERR maxage is not an integer or out of range",
            "type" => UnknownType(value),
            "user" => $"ERR No such user '{text}'",
            _ => DataErrors.Syntax,
        };
        return name switch
        {
            "id" when RespInteger.TryParse(value.Span, out var id) && id > 0 => other => other.Id == id,
            "maxage" when RespInteger.TryParse(value.Span, out var seconds) && seconds > 0 => other => AgeOf(other) >= seconds,
            "addr" => other => $"{other.Ends.From}" == text,
            "laddr" => other => $"{other.Ends.To}" == text,
            "user" when text == "default" || client.Served.Authorizer is not null => other => other.State.User == text,
            "type" => OfType(value),
            _ => null,
        };
    }

    /// <summary>
    /// The filter for a client type; null for an unknown type. No client is a master or a replica, because other nodes never connect to
    /// these ports.
    /// </summary>
    private static Func<RedisClient, bool>? OfType(ReadOnlyMemory<byte> type)
    {
        if (Is(type, "normal"))
        {
            return static other => other.Subscriptions.Count == 0;
        }

        if (Is(type, "pubsub"))
        {
            return static other => other.Subscriptions.Count > 0;
        }

        var isReplicationType = Is(type, "master") || Is(type, "replica") || Is(type, "slave");
        return isReplicationType ? static _ => false : null;
    }

    private static string UnknownType(ReadOnlyMemory<byte> type) => $"ERR Unknown client type '{Encoding.UTF8.GetString(type.Span)}'";

    private static int Disconnect(RedisClient client, Func<RedisClient, bool> isSelected)
    {
        var selected = client.Server.Clients.Values.Where(isSelected).ToArray();
        foreach (var other in selected)
        {
            if (other == client)
            {
                client.IsLeaving = true;
            }
            else
            {
                _ = client.Server.Clients.TryRemove(other.Ends.Id, out _); // The next CLIENT LIST must not show the killed client.
                other.Abort();
            }
        }

        return selected.Length;
    }

    private static long AgeOf(RedisClient client) => (long)(Machine.Current.GetUtcNow() - client.Since).TotalSeconds;

    private static string LineOf(RedisClient client)
    {
        var idle = (long)Machine.Current.GetElapsedTime(client.Meter.Arrived).TotalSeconds;
        var (transaction, subscriptions) = (client.Transaction, client.Subscriptions);
        var flags = (subscriptions.Count > 0 ? "P" : "") + (transaction.IsOpen ? "x" : "") + (client.Blocking.IsBlocked ? "b" : "")
            + TrackingCommands.LettersOf(client)
            + (client.Redirects.ReadsHere ? "r" : "") + (client.Stream.IsSpared ? "e" : "") + (client.State.IsNoTouch ? "T" : "");
        return string.Create(
            CultureInfo.InvariantCulture,
            $"id={client.Id} addr={client.Ends.From} laddr={client.Ends.To} name={client.Name} age={AgeOf(client)} idle={idle} "
            + $"flags={(flags == "" ? "N" : flags)} db={client.State.DatabaseNumber} "
            + $"sub={subscriptions.Counts.Channels} psub={subscriptions.Counts.Patterns} ssub={subscriptions.Counts.Sharded} "
            + $"multi={(transaction.IsOpen ? transaction.Count : -1)} cmd={client.LastCommand} user={client.State.User} "
            + $"redir={TrackingCommands.RedirectOf(client)} "
            + $"resp={client.State.Protocol} lib-name={client.Library.Name} lib-ver={client.Library.Version}\n");
    }
}
