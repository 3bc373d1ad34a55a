using System.Text;
using Flotilla.Primitives;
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
    private const int RequestIntervalMs = 20;

    private static readonly TimeSpan LongestSpread = TimeSpan.FromSeconds(2);

    public static async ValueTask RunAsync(RedisClient client, RespCommand command)
    {
        var given = new Dictionary<string, long>(StringComparer.Ordinal);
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
            error = Read(command[i], command[i + 1].Span, given);
        }

        // Applications set the keyspace notifications at each start, so only an actual change of them needs the permission.
        var changesEvents = given.TryGetValue(KeyEventSetting.Name, out var kinds) && kinds != (long)client.Server.Subscribers.Notified();
        var changesNothing = given.Count == 1 && given.ContainsKey(KeyEventSetting.Name) && !changesEvents;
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
        log.ThresholdMicros = given.GetValueOrDefault(SlowLogCommands.Threshold, log.ThresholdMicros);
        log.MaxLength = (int)given.GetValueOrDefault(SlowLogCommands.MaxLength, log.MaxLength);
        await client.ReplyOk();
    }

    // Parses one setting and adds it to the requested changes, or returns the error.
    private static string? Read(ReadOnlyMemory<byte> word, ReadOnlySpan<byte> text, Dictionary<string, long> given)
    {
        var name = Array.Find(
            [SlowLogCommands.Threshold, SlowLogCommands.MaxLength, KeyEventSetting.Name], known => RespArguments.Is(word, known));
        if (name is null)
        {
            return $"ERR CONFIG SET changes only {KeyEventSetting.Name}, {SlowLogCommands.Threshold} and {SlowLogCommands.MaxLength}";
        }

        long value;
        var why = name switch
        {
            SlowLogCommands.Threshold => ReadNumber(text, -1, long.MaxValue, out value),
            SlowLogCommands.MaxLength => ReadNumber(text, 0, SlowLog.Longest, out value),
            _ => ReadEvents(text, out value),
        };
        if (why is null && !given.TryAdd(name, value))
        {
            why = "duplicate parameter";
        }

        return why is null ? null : $"ERR CONFIG SET failed (possibly related to argument '{name}') - {why}";
    }

    private static string? ReadNumber(ReadOnlySpan<byte> text, long least, long most, out long value) =>
        !RespInteger.TryParse(text, out value) ? "argument couldn't be parsed into an integer"
        : value < least || value > most ? $"argument must be between {least} and {most} inclusive"
        : null;

    private static string? ReadEvents(ReadOnlySpan<byte> text, out long value)
    {
        var kinds = KeyEventSetting.Parse(Encoding.Latin1.GetString(text));
        value = (long)kinds.GetValueOrDefault();
        return kinds is not null ? null
            : text.Contains((byte)'m') ? "there are no events for reads of missing keys (m)"
            : "Invalid event class character. Use 'Ag$lshzxeKEtdn'.";
    }

    // Returns once the other nodes know the setting too, since any of them may lead the next write.
    private static async Task<string?> SetEventsAsync(RedisClient client, KeyEventKinds kinds)
    {
        if (client.Served.Users is not { } document || !client.Served.Gateway.Status.Shards.Any(Publishing.HasReservedChannels))
        {
            return RedisErrors.NeedsLevel(KeyEventSetting.Name, FormatLevel.ReservedChannels);
        }

        await client.FlushAsync(); // Finished replies must not wait for a shard.
        var answer = await document.SetKeyspaceEventsAsync(kinds, client.Server.Options.RequestTimeout);
        if (answer.Code != ChangeCode.Done)
        {
            return $"UNCERTAIN the setting may not have changed: {answer.Detail}";
        }

        var began = Machine.Current.GetTimestamp();
        while (!await PubSubCommand.AllNotifyAsync(client, kinds) && Machine.Current.GetElapsedTime(began) < LongestSpread)
        {
            await Machine.Current.Delay(RequestIntervalMs);
        }

        return null;
    }
}
