using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Tracking;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary>The subcommands of <c>CLIENT</c> for client-side caching.</summary>
internal static class TrackingCommands
{
    /// <summary><c>CLIENT TRACKING ON|OFF [REDIRECT id] [PREFIX prefix]... [BCAST] [OPTIN] [OPTOUT] [NOLOOP]</c>.</summary>
    public static async ValueTask SetTrackingAsync(RedisClient client, RespCommand command)
    {
        if (TrackingOptions.Parse(client.Server, command, out var syntaxError) is not { } options)
        {
            await client.Fail(syntaxError);
        }
        else if (RespArguments.Is(command[2], "on"))
        {
            var error = await TurnOnAsync(client, options);
            await (error is null ? client.ReplyOk() : client.Fail(error));
        }
        else if (RespArguments.Is(command[2], "off"))
        {
            client.Tracking.TurnOff();
            await client.ReplyOk();
        }
        else
        {
            await client.Fail(DataErrors.Syntax);
        }
    }

    /// <summary><c>CLIENT CACHING YES|NO</c>.</summary>
    public static ValueTask SetCaching(RedisClient client, RespCommand command)
    {
        if (CachingRefusal(client.Tracking.Session?.Options, command[2]) is { } refusal)
        {
            return client.Fail(refusal);
        }

        client.Tracking.IsCachingGiven = true;
        return client.ReplyOk();
    }

    /// <summary><c>CLIENT TRACKINGINFO</c>.</summary>
    public static ValueTask Describe(RedisClient client, RespCommand command)
    {
        var reply = client.Reply;
        var flags = FlagsOf(client.Tracking);
        var prefixes = client.Tracking.Session?.Options.Prefixes ?? [];
        reply.WriteMapHeader(3);
        reply.WriteBulkString("flags"u8);
        reply.WriteSetHeader(flags.Length);
        Array.ForEach(flags, reply.WriteBulkString);
        reply.WriteBulkString("redirect"u8);
        reply.WriteInteger(RedirectOf(client));
        reply.WriteBulkString("prefixes"u8);
        reply.WriteArrayHeader(prefixes.Count);
        foreach (var prefix in prefixes)
        {
            reply.WriteBulkString(prefix);
        }

        return default;
    }

    /// <summary>The id of the connection that a client redirects to; 0 if there is none, and -1 if the client does not track.</summary>
    public static long RedirectOf(RedisClient client) => client.Tracking.Session is { } session ? session.Options.Redirect?.Id ?? 0 : -1;

    /// <summary>The flags about tracking that <c>CLIENT LIST</c> shows for a client.</summary>
    public static string LettersOf(RedisClient client) => client.Tracking.Session is { } session
        ? "t" + (session.IsRedirectBroken ? "R" : "") + (session.Options.IsBroadcast ? "B" : "")
        : "";

    /// <summary>Registers the keys that the commands of a transaction read. Call it before <c>EXEC</c> runs.</summary>
    public static void RegisterReads(RedisClient client, TransactionCommand[] commands)
    {
        // A queued CLIENT CACHING runs only after the data commands, but must apply to those that follow it in the queue.
        var tracking = client.Tracking;
        foreach (var queued in commands)
        {
            if (queued.Entry.Name == "client|caching" && CachingRefusal(tracking.Session?.Options, queued.Command[2]) is null)
            {
                tracking.IsCachingGiven = true;
            }

            tracking.BeforeCommand(queued.Entry, queued.Command);
        }
    }

    private static async ValueTask<string?> TurnOnAsync(RedisClient client, TrackingOptions options)
    {
        if (client.Server.Sentinel is not null || client.Served.WatchesOfAllKeys is not { } watches)
        {
            return "ERR this port has no keys to track";
        }

        if (client.Served.Authorizer?.CheckAnyKey(client.State.Caller, "client tracking") is { } forbidden)
        {
            return EarlyPermissions.ErrorOf(forbidden);
        }

        if (options.Redirect is { } target && target.State.User != client.State.User)
        {
            return "NOPERM The client you want redirect to belongs to another user";
        }

        var current = client.Tracking.Session?.Options;
        var error = options.Refusal(current) ?? await client.Tracking.TurnOnAsync(options.AddedTo(current), watches);
        if (error is null && client.Transaction.IsRunning)
        {
            // The reads of this transaction have run already, and were not registered with these options.
            client.Tracking.Hold();
            client.Server.Tracker.InvalidateUnknownReads(client.Tracking.Session!);
        }

        return error;
    }

    private static string? CachingRefusal(TrackingOptions? options, ReadOnlyMemory<byte> choice)
    {
        if (options is null)
        {
            return "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled";
        }

        if (RespArguments.Is(choice, "yes"))
        {
            return options.IsOptIn ? null : "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.";
        }

        if (RespArguments.Is(choice, "no"))
        {
            return options.IsOptOut ? null : "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.";
        }

        return DataErrors.Syntax;
    }

    private static string[] FlagsOf(ClientTracking tracking)
    {
        if (tracking.Session is not { Options: var options } session)
        {
            return ["off"];
        }

        (string Name, bool IsSet)[] flags =
        [
            ("on", true), ("bcast", options.IsBroadcast),
            ("optin", options.IsOptIn), ("caching-yes", options.IsOptIn && tracking.IsCachingGiven),
            ("optout", options.IsOptOut), ("caching-no", options.IsOptOut && tracking.IsCachingGiven),
            ("noloop", options.IsNoLoop), ("broken_redirect", session.IsRedirectBroken),
        ];
        return [.. flags.Where(static flag => flag.IsSet).Select(static flag => flag.Name)];
    }
}
