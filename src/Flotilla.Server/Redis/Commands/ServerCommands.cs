using System.Globalization;
using System.Text;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Redis.Notifications;
using Flotilla.Server.Redis.Clients;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary>Commands about the server. Clients read some of them when they connect.</summary>
internal static class ServerCommands
{
    /// <summary>The Redis version whose commands Flotilla implements, as far as it supports them.</summary>
    public const string RedisVersion = "7.4.0";

    /// <summary>The maximum size of the patterns for names of settings or commands, because they are matched on the event loop.</summary>
    public const int MaxPatternBytes = 4096;

    /// <summary>The error for patterns that exceed <c>MaxPatternBytes</c>.</summary>
    public const string LongPattern = "ERR the patterns of this command may have at most 4096 bytes";

    /// <summary>How long one attempt of <c>WAIT</c> waits for the replicas.</summary>
    private const int WaitRoundMs = 1000;

    /// <summary>The pause between two attempts of <c>WAIT</c>.</summary>
    private const int WaitPauseMs = 100;

    private static readonly string[] Admin = ["admin", "noscript", "loading", "stale"];

    public static RedisCommand[] All { get; } =
    [
        RedisCommand.Of(
            "config", [],
            new("config|get", -3, Admin, GetSettings),
            new("config|set", -4, Admin, ConfigSet.RunAsync)),
        new("time", 1, ["loading", "stale", "fast"], Time),
        new("role", 1, ["noscript", "loading", "stale", "fast"], ReplicationRole.Role),
        RedisCommand.Of(
            "acl", [],
            new RedisCommand("acl|whoami", 2, ["noscript", "loading", "stale"], static (client, _) => client.ReplyWith(client.State.User))),
        new("wait", 3, ["noscript"], WaitAsync),
        new("move", 3, ["fast"], static (client, _) => client.Fail(
            "ERR MOVE is not supported, because databases may be on different shards: write the key there, and delete it here")),
        new("swapdb", 3, ["fast"], static (client, _) => client.Fail(
            "ERR SWAPDB is not supported, because databases may be on different shards: let the clients select the other one")),
    ];

    /// <summary>Whether a pattern matches a lower-case name, ignoring the pattern's case.</summary>
    public static bool Matches(ReadOnlyMemory<byte> pattern, string name) =>
        Glob.Matches(Encoding.UTF8.GetBytes(Encoding.UTF8.GetString(pattern.Span).ToLowerInvariant()), Encoding.ASCII.GetBytes(name));

    private static ValueTask Time(RedisClient client, RespCommand command)
    {
        var now = client.Served.Gateway.Clock.GetUtcNow();
        var micros = (now - DateTimeOffset.UnixEpoch).Ticks / TimeSpan.TicksPerMicrosecond;
        client.Reply.WriteArrayHeader(2);
        client.Reply.WriteBulkString((micros / 1_000_000).ToString(CultureInfo.InvariantCulture));
        client.Reply.WriteBulkString((micros % 1_000_000).ToString(CultureInfo.InvariantCulture));
        return default;
    }

    /// <summary>
    /// <c>WAIT</c>: waits until the requested number of additional replicas have all acknowledged writes, and replies with their number.
    /// </summary>
    private static async ValueTask WaitAsync(RedisClient client, RespCommand command)
    {
        if (!RespInteger.TryParse(command[1].Span, out var wanted))
        {
            client.Reply.WriteError(DataErrors.NotInteger);
            return;
        }

        if (!RespInteger.TryParse(command[2].Span, out var timeoutMs))
        {
            client.Reply.WriteError("ERR timeout is not an integer or out of range");
            return;
        }

        if (timeoutMs < 0)
        {
            client.Reply.WriteError("ERR timeout is negative");
            return;
        }

        // Inside EXEC, WAIT must not block. And a shard in the mode quorum or async (IsOpen) never confirms more replicas than its mode
        // guarantees, so waiting for more would be in vain.
        var mayWait = !client.Transaction.IsRunning
            && !client.Served.Gateway.Status.Shards.Any(shard => shard.IsOpen && wanted > GuaranteedReplicas(shard));
        var began = Machine.Current.GetTimestamp();
        var replicas = 0;
        client.Blocking.IsBlocked = true;
        while (client.Served.Probes is { } probes)
        {
            var roundMs = Math.Min(LeftMs(), WaitRoundMs);

            // The probes count all copies, whereas WAIT leaves out the leader's copy.
            var counting = new ValueTask<int>(probes.CountCopiesAsync(Math.Min(wanted, int.MaxValue) + 1, roundMs));
            var copies = await (mayWait ? client.Tracking.SendFlushesDuringAsync(counting) : counting);
            replicas = Math.Max(replicas, copies - 1);
            if (replicas >= wanted || LeftMs() == 0 || client.HasEnded)
            {
                break;
            }

            if (client.GetsMessages)
            {
                await client.SendMessagesAsync(); // The wait may never end.
            }

            await PauseAsync(client, Math.Min(LeftMs(), WaitPauseMs));
        }

        client.Blocking.IsBlocked = false;
        client.Reply.WriteInteger(replicas);

        static int GuaranteedReplicas(ShardStatus shard) => shard.Mode == "async" ? 0 : shard.Voters.Count / 2;

        int LeftMs()
        {
            if (!mayWait)
            {
                return 0;
            }

            if (timeoutMs == 0)
            {
                return int.MaxValue; // As in Redis, a timeout of 0 means that the command waits forever.
            }

            var elapsedMs = (long)Machine.Current.GetElapsedTime(began).TotalMilliseconds;
            return (int)Math.Clamp(timeoutMs - elapsedMs, 0, int.MaxValue);
        }
    }

    // Keeps receiving during the pause, because the portable poller notices a disconnect only when the client's bytes are read.
    private static async Task PauseAsync(RedisClient client, int ms)
    {
        var pause = Machine.Current.Delay(ms);
        while (!pause.IsCompleted && !client.HasEnded)
        {
            await client.Stream.ReceiveAheadAsync([pause]);
        }
    }

    private static ValueTask GetSettings(RedisClient client, RespCommand command)
    {
        if (command.Bytes > MaxPatternBytes)
        {
            return client.Fail(LongPattern);
        }

        var (server, slow) = (client.Server, client.Served.Traffic.Slow);
        (string Name, object? Value)[] settings =
        [
            ("appendonly", "yes"), ("appendfsync", "always"), ("cluster-enabled", client.Ends.IsCluster ? "yes" : "no"),
            ("maxclients", server.Connections.Most), ("port", client.Ends.To.Port),
            ("maxmemory", DatabaseQuota.Of(client)?.MaxBytes ?? client.Served.Gateway.Status.Memory?.NearestLimit.Limit),
            ("maxmemory-policy", DatabaseQuota.PolicyOf(client)),
            (KeyEventSetting.Name, KeyEventSetting.TextOf(server.Subscribers.Notified())),
            ("proto-max-bulk-len", server.Options.MaxValueBytes), ("replica-read-only", "yes"), ("save", ""), ("slave-read-only", "yes"),
            ("timeout", 0), ("databases", client.State.DatabaseCount),
            (SlowLogCommands.Threshold, slow.ThresholdMicros), (SlowLogCommands.MaxLength, slow.MaxLength),
        ];
        var patterns = RespArguments.Of(command)[2..];
        var found = Array.FindAll(
            settings, setting => setting.Value is not null && Array.Exists(patterns, pattern => Matches(pattern, setting.Name)));
        client.Reply.WriteMapHeader(found.Length);
        foreach (var (name, value) in found)
        {
            client.Reply.WriteBulkString(name);
            client.Reply.WriteBulkString(string.Create(CultureInfo.InvariantCulture, $"{value}"));
        }

        return default;
    }
}
