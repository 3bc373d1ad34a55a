using System.Text;
using Flotilla.Redis.Notifications;
using Flotilla.Server.Insight;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// <c>CONFIG SET</c>, which changes either all the given settings or none. The slow log settings apply to this node. The setting for
/// keyspace notifications applies to the whole cluster, and survives restarts.
/// </summary>
internal static class ConfigSet
{
    private const int PollIntervalMs = 20;

    private static readonly TimeSpan PropagationTimeout = TimeSpan.FromSeconds(2);

    public static async ValueTask RunAsync(RedisClient client, RespCommand command)
    {
        var requested = new Dictionary<string, long>(StringComparer.Ordinal);
        string? error = null;
        if (command.Count % 2 != 0)
        {
            error = "ERR syntax error";
        }
        else if (client.IsLoading)
        {
            error = RedisErrors.Loading;
        }

        for (var i = 2; error is null && i < command.Count; i += 2)
        {
            error = ReadSetting(command[i], command[i + 1].Span, requested);
        }

        // Applications set the keyspace notifications at each start, so only an actual change of them needs the permission.
        var setsEvents = requested.TryGetValue(KeyEventSetting.Name, out var kinds);
        var changesEvents = setsEvents && kinds != (long)client.Server.Subscribers.Notified();
        var changesNothing = requested.Count == 1 && setsEvents && !changesEvents;
        if (error is null && !changesNothing && client.RefuseIfForbidden("config set"))
        {
            return;
        }

        if (error is null && changesEvents)
        {
            error = await SetEventsAsync(client, (KeyEventKinds)kinds);
        }

        if (error is not null)
        {
            client.Reply.WriteError(error);
            return;
        }

        var log = client.Served.Traffic.Slow;
        log.ThresholdMicros = requested.GetValueOrDefault(SlowLogCommands.Threshold, log.ThresholdMicros);
        log.MaxLength = (int)requested.GetValueOrDefault(SlowLogCommands.MaxLength, log.MaxLength);
        await client.ReplyOk();
    }

    // Parses one setting and adds it to the requested changes, or returns the error.
    private static string? ReadSetting(ReadOnlyMemory<byte> word, ReadOnlySpan<byte> text, Dictionary<string, long> requested)
    {
        var name = Array.Find(
            [SlowLogCommands.Threshold, SlowLogCommands.MaxLength, KeyEventSetting.Name], known => RespArguments.Is(word, known));
        if (name is null)
        {
            return $"ERR CONFIG SET changes only {KeyEventSetting.Name}, {SlowLogCommands.Threshold} and {SlowLogCommands.MaxLength}";
        }

        long value;
        var problem = name switch
        {
            SlowLogCommands.Threshold => ReadNumber(text, -1, long.MaxValue, out value),
            SlowLogCommands.MaxLength => ReadNumber(text, 0, SlowLog.Longest, out value),
            _ => ReadEvents(text, out value),
        };
        if (problem is null && !requested.TryAdd(name, value))
        {
            problem = "duplicate parameter";
        }

        return problem is null ? null : $"ERR CONFIG SET failed (possibly related to argument '{name}') - {problem}";
    }

    // Like ReadEvents, returns why the text is invalid, or null if it is valid.
    private static string? ReadNumber(ReadOnlySpan<byte> text, long min, long max, out long value)
    {
        if (!RespInteger.TryParse(text, out value))
        {
            return "argument couldn't be parsed into an integer";
        }

        return value < min || value > max ? $"argument must be between {min} and {max} inclusive" : null;
    }

    private static string? ReadEvents(ReadOnlySpan<byte> text, out long value)
    {
        var kinds = KeyEventSetting.Parse(Encoding.Latin1.GetString(text));
        value = (long)kinds.GetValueOrDefault();
        if (kinds is not null)
        {
            return null;
        }

        return text.Contains((byte)'m')
            ? "there are no events for reads of missing keys (m)"
            : "Invalid event class character. Use 'Ag$lshzxeKEtdn'.";
    }

    // Stores the setting for keyspace notifications in the cluster's document of users. Then waits, up to a timeout, until the other nodes
    // know the setting too, since any of them may lead the next write. Returns the error, or null.
    private static async Task<string?> SetEventsAsync(RedisClient client, KeyEventKinds kinds)
    {
        if (client.Served.Users is not { } document)
        {
            return $"ERR this process can't change {KeyEventSetting.Name}";
        }

        await client.FlushAsync(); // Finished replies must not wait for a shard.
        var answer = await document.SetKeyspaceEventsAsync(kinds, client.Server.Options.RequestTimeout);
        if (answer.Code != ChangeCode.Done)
        {
            return $"UNCERTAIN the setting may not have changed: {answer.Detail}";
        }

        var began = Machine.Current.GetTimestamp();
        while (!await PubSubCommand.AllNotifyAsync(client, kinds) && Machine.Current.GetElapsedTime(began) < PropagationTimeout)
        {
            await Machine.Current.Delay(PollIntervalMs);
        }

        return null;
    }
}
